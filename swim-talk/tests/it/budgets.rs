//! The budgets of the send queues: messages, streamed responses and the protocol take no room from each other.

use std::iter;

use sim::{Cluster, Kernel, NodeId};
use swim_core::Instant;
use swim_talk::{
    Bytes, CallEvent, CallOptions, ClaimState, Delivery, Dest, InboxId, LockSettings, RawResponse, Request,
    ResponseError, SendError, SubscribeOptions, TopicId, TraceContext, WhenFull,
};

use crate::app::{App, Apps as _, DATE, NEWS, cluster, id, ms, run};

const ROWS: TopicId = TopicId::new("test/rows", "raw");
const FILES: TopicId = TopicId::new("test/files", "raw");
const MIB: usize = 1 << 20;

fn bytes(len: usize) -> Bytes {
    vec![7; len].into()
}

/// Opens a service on `ROWS` that only the test reads.
fn serve(cluster: &mut Cluster<App>, node: NodeId) -> InboxId {
    let inbox = cluster.with(node, |app, now| app.talk.open(now, &[ROWS], SubscribeOptions::new()));
    run(cluster, ms(3_000));
    inbox.unwrap().unwrap()
}

#[track_caller]
fn next_request(cluster: &mut Cluster<App>, node: NodeId, inbox: InboxId) -> Request {
    match cluster.with(node, |app, now| app.talk.next_delivery(now, inbox)).unwrap() {
        Some(Delivery::Message(message)) => message.request().unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Sends parts until the queue is full, and returns their bytes.
fn fill_with_parts(app: &mut App, now: Instant, request: Request) -> usize {
    let part = bytes(100_000);
    let mut answer = || app.talk.answer(now, request.id(), RawResponse::Part(part.clone()));
    let sent = iter::repeat_with(&mut answer).take(1_000).take_while(Result::is_ok).count();
    assert_eq!(answer(), Err(ResponseError::Full));
    sent * part.len()
}

/// Sends messages on `ROWS` to the first member until the queue is full, and returns their bytes.
fn fill_with_messages(app: &mut App, now: Instant) -> usize {
    let body = bytes(100_000);
    let mut tell = || app.talk.tell(now, Dest::One(id(0)), ROWS, body.clone());
    let sent = iter::repeat_with(&mut tell).take(1_000).take_while(Result::is_ok).count();
    assert_eq!(tell(), Err(SendError::Full));
    sent * body.len()
}

#[test]
fn a_stream_and_the_messages_on_its_topic_have_4_mib_each_whichever_comes_first() {
    for is_stream_first in [true, false] {
        let (mut cluster, nodes, _) = cluster(1, 2);
        let inbox = serve(&mut cluster, nodes[1]);
        cluster.ask(nodes[0], Dest::One(id(1)), ROWS, "all", CallOptions::new().in_parts());
        run(&mut cluster, ms(200));
        let request = next_request(&mut cluster, nodes[1], inbox);
        let fill = |app: &mut App, now| {
            if is_stream_first {
                [fill_with_parts(app, now, request), fill_with_messages(app, now)]
            } else {
                [fill_with_messages(app, now), fill_with_parts(app, now, request)]
            }
        };
        let filled = cluster.with(nodes[1], fill).unwrap();
        assert!(filled.iter().all(|bytes| bytes.abs_diff(4 * MIB) < 200_000), "{filled:?}");
    }
}

#[depth::large_test]
fn a_request_that_fills_the_queue_keeps_its_credit_and_its_trace() {
    let (mut cluster, nodes, _) = cluster(2, 2);
    let inbox = serve(&mut cluster, nodes[1]);
    let trace = TraceContext::new([1; 16], [2; 8], 1);
    let options = CallOptions::new().in_parts();
    for (options, trace) in [(options, None), (options.trace(trace), Some(trace))] {
        let call = cluster.ask(nodes[0], Dest::One(id(1)), ROWS, bytes(5_000_000), options);
        run(&mut cluster, ms(2_000));
        let request = next_request(&mut cluster, nodes[1], inbox);
        assert_eq!(request.trace(), trace);
        cluster.with(nodes[1], |app, now| app.talk.answer(now, request.id(), RawResponse::End).unwrap());
        run(&mut cluster, ms(200));
        assert_eq!(cluster.app(nodes[0]).reply(call), Some(&CallEvent::End(id(1))));
    }
}

/// Returns a cluster in which `m1` has nothing to do, and `m2` to `m6` subscribe to `FILES` over slow links.
fn with_slow_subscribers(seed: u64) -> (Cluster<App>, Vec<NodeId>) {
    let (mut cluster, nodes, _) = cluster(seed, 7);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(100_000));
    for &node in &nodes[2..] {
        cluster.open(node, &[FILES], SubscribeOptions::new());
    }
    run(&mut cluster, ms(3_000));
    (cluster, nodes)
}

/// Publishes one message whose copies exceed the total of all queues for over 20 s.
fn exceed_total(cluster: &mut Cluster<App>, node: NodeId) {
    assert_eq!(cluster.tell(node, Dest::All, FILES, bytes(15 * MIB)), Ok(5));
}

#[test]
fn a_lock_is_renewed_while_all_queues_are_full() {
    let (mut cluster, nodes) = with_slow_subscribers(3);
    let settings = LockSettings::new(["m2"], ms(2_000)).unwrap();
    for node in [nodes[0], nodes[2]] {
        cluster.with(node, |app, now| app.talk.open_locks(now, settings.clone(), None, DATE).unwrap());
    }
    let claim = cluster.with(nodes[0], |app, now| app.talk.claim_lock(now, "leader", None).unwrap()).unwrap();
    run(&mut cluster, ms(5_000));
    exceed_total(&mut cluster, nodes[0]);
    run(&mut cluster, ms(4_000));
    let state = cluster.with(nodes[0], |app, now| app.talk.claim_state(now, claim)).unwrap();
    assert!(matches!(state, ClaimState::Held { .. }), "{state:?}");
}

#[test]
fn a_call_is_cancelled_and_a_request_rejected_while_all_queues_are_full() {
    let (mut cluster, nodes) = with_slow_subscribers(4);
    let inbox = serve(&mut cluster, nodes[1]);
    let call = cluster.ask(nodes[0], Dest::One(id(1)), ROWS, "all", CallOptions::new());
    run(&mut cluster, ms(200));
    let request = next_request(&mut cluster, nodes[1], inbox);
    exceed_total(&mut cluster, nodes[0]);
    cluster.with(nodes[0], |app, now| app.talk.cancel(now, call));
    let rejected = cluster.ask(nodes[1], Dest::One(id(0)), ROWS, "all", CallOptions::new());
    run(&mut cluster, ms(200));
    assert!(!cluster.app(nodes[1]).talk.is_open(request.id()));
    assert!(matches!(cluster.app(nodes[1]).reply(rejected), Some(CallEvent::Error(..))));
}

#[test]
fn a_subscriber_reports_its_reads_while_all_its_queues_are_full() {
    let (mut cluster, nodes) = with_slow_subscribers(5);
    cluster.open(nodes[0], &[ROWS], SubscribeOptions::new().when_full(WhenFull::Wait));
    run(&mut cluster, ms(3_000));
    cluster.with(nodes[0], |app, _| app.reads = false);
    while cluster.tell(nodes[1], Dest::All, ROWS, bytes(100_000)).is_ok() {}
    run(&mut cluster, ms(10_500));
    exceed_total(&mut cluster, nodes[0]);
    cluster.read(nodes[0]);
    run(&mut cluster, ms(200));
    assert_eq!(cluster.tell(nodes[1], Dest::All, ROWS, bytes(100_000)), Ok(1));
}

#[test]
fn a_long_and_a_short_message_reach_an_idle_member_while_the_queues_to_others_are_full() {
    let (mut cluster, nodes) = with_slow_subscribers(6);
    exceed_total(&mut cluster, nodes[0]);
    assert_eq!(cluster.tell(nodes[0], Dest::One(id(1)), NEWS, bytes(MIB)), Ok(1));
    assert_eq!(cluster.tell(nodes[0], Dest::One(id(1)), NEWS, bytes(MIB)), Err(SendError::Full));
    assert_eq!(cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "short".into()), Ok(1));
    run(&mut cluster, ms(12_000));
    assert!(cluster.app(nodes[1]).bodies() == [bytes(MIB), "short".into()]);
}

#[test]
fn the_first_credit_arrives_with_its_request_while_another_topic_fills_the_frames() {
    let (mut cluster, nodes, _) = cluster(7, 2);
    cluster.open(nodes[1], &[ROWS], SubscribeOptions::new());
    run(&mut cluster, ms(3_000));
    // It responds at once. Without credit, it would take the caller for one that reads no parts.
    cluster.with(nodes[1], |app, _| app.ends_streams = true);
    let calls = cluster.with(nodes[0], |app, now| {
        app.ask(now, Dest::One(id(1)), FILES, bytes(600_000), CallOptions::new());
        [(); 3].map(|()| app.ask(now, Dest::One(id(1)), ROWS, bytes(100_000), CallOptions::new().in_parts()))
    });
    run(&mut cluster, ms(1_000));
    for call in calls.unwrap() {
        assert_eq!(cluster.app(nodes[0]).reply(call), Some(&CallEvent::End(id(1))));
    }
}

#[test]
fn a_handler_that_waits_for_the_queue_is_woken_when_cancelled_calls_empty_it() {
    let (mut cluster, nodes, _) = cluster(8, 2);
    let inbox = serve(&mut cluster, nodes[1]);
    let calls =
        [(); 8].map(|()| cluster.ask(nodes[0], Dest::One(id(1)), ROWS, "all", CallOptions::new().in_parts()));
    run(&mut cluster, ms(200));
    let requests = calls.map(|_| next_request(&mut cluster, nodes[1], inbox));
    cluster.network.set_stream_bandwidth(Some(100_000));
    let waits = cluster.with(nodes[1], |app, now| {
        fill_with_parts(app, now, requests[0]);
        requests.map(|request| app.talk.wait_to_answer(request.id()))
    });
    for &call in &calls[..7] {
        cluster.with(nodes[0], |app, now| app.talk.cancel(now, call));
    }
    run(&mut cluster, ms(200));
    assert!(cluster.app(nodes[1]).named.contains(&waits.unwrap()[7]));
}
