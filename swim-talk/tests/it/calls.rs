//! Calls between two members, and requests to members that leave.

use std::time::Duration;

use sim::{Cluster, Link, NodeId, StreamFaults};
use swim_core::Instant;
use swim_talk::{
    Bytes, CallErrorKind, CallEvent, CallId, CallOptions, Delivery, Dest, RawResponse, SubscribeOptions,
    Talk, TalkConfig, TopicId, TraceContext,
};

use crate::app::{App, Apps as _, ECHO, addr, cluster, cluster_of, id, member, ms, run};

/// Returns the duration of a call in milliseconds, with a latency of 10 ms in each direction.
fn duration_of_a_call(cluster: &mut Cluster<App>, node: NodeId) -> u64 {
    let began = cluster.now();
    let call = cluster.ask(node, Dest::One(id(1)), ECHO, "hi", CallOptions::default());
    run(cluster, ms(1_000));
    let (ended, reply) = cluster.app(node).replies[&call].last().unwrap().clone();
    assert_eq!(reply, CallEvent::Answer { from: id(1), body: Bytes::from("hi"), last: true });
    u64::try_from(ended.since(began).as_millis()).unwrap()
}

#[test]
fn a_call_takes_one_round_trip_and_the_first_one_four() {
    let (mut cluster, nodes, _) = cluster(1, 2);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
    // One for TCP, one until the acceptor's challenge has arrived, and one until it has accepted the link.
    assert_eq!(duration_of_a_call(&mut cluster, nodes[0]), 80);
    assert_eq!(duration_of_a_call(&mut cluster, nodes[0]), 20);
}

#[depth::large_test]
fn a_member_can_call_others_before_they_know_it() {
    for (seed, len) in (100..110).flat_map(|seed| [(seed, 8), (seed, 100_000)]) {
        let (mut cluster, nodes, runs) = cluster(seed, 6);
        for &node in &nodes {
            // The response to a long request is then on the other lane.
            cluster.with(node, |app, _| app.response = Some(Bytes::new()));
        }
        let call_all = |cluster: &mut Cluster<App>, new, epoch| {
            let knows_all = |cluster: &Cluster<App>| {
                cluster.machines().get(new).is_some_and(|app| app.talk.node().members().len() == 7)
            };
            assert!(cluster.run_until(cluster.now() + ms(10_000), knows_all).is_some());
            let ask = |app: &mut App, now| {
                (1..6)
                    .map(|to| app.ask(now, Dest::One(id(to)), ECHO, vec![1; len], CallOptions::default()))
                    .collect()
            };
            let calls: Vec<_> = cluster.with(new, ask).unwrap();
            run(cluster, ms(2_000));
            for call in calls {
                let reply = cluster.app(new).reply(call);
                let is_answered = matches!(reply, Some(CallEvent::Answer { .. }));
                assert!(is_answered, "seed {seed}, {len} bytes, epoch {epoch}: {reply:?}");
            }
        };
        let new = cluster.add(addr(6), |seed, now| member(6, 1, false, &runs, seed, now));
        call_all(&mut cluster, new, 1);
        cluster.crash(new);
        // The others have declared it dead by then.
        run(&mut cluster, ms(30_000));
        cluster.restart(new, |seed, now| member(6, 2, false, &runs, seed, now));
        call_all(&mut cluster, new, 2);
    }
}

#[test]
fn a_call_without_a_handler_ends_with_the_reason() {
    let (mut cluster, nodes, _) = cluster(2, 2);
    let unknown = TopicId::new("unknown", "raw");
    let ask =
        |to: Dest<'static>| move |app: &mut App, now| app.ask(now, to, unknown, "hi", CallOptions::default());
    let one = cluster.with(nodes[0], ask(Dest::One(id(1)))).unwrap();
    let any = cluster.with(nodes[0], ask(Dest::Any)).unwrap();
    let nobody = cluster.with(nodes[0], ask(Dest::One(id(7)))).unwrap();
    run(&mut cluster, ms(999));
    assert_eq!(cluster.app(nodes[0]).reply(any), None, "it waits for a handler");
    run(&mut cluster, ms(2));
    let app = cluster.app(nodes[0]);
    let kind = |call| match app.reply(call) {
        Some(CallEvent::Error(_, fault)) => Some(fault.kind()),
        _ => None,
    };
    assert_eq!(
        [one, any, nobody].map(kind),
        [Some(CallErrorKind::NoHandler), Some(CallErrorKind::NoHandler), Some(CallErrorKind::Unreachable)]
    );
}

#[test]
fn a_call_waits_for_a_member_that_starts_to_serve() {
    let (mut cluster, nodes, _) = cluster(3, 3);
    let late = TopicId::new("late", "raw");
    let ask = CallOptions::default().wait_for_handler(ms(4_000));
    let call = cluster.ask(nodes[0], Dest::Any, late, "hi", ask);
    run(&mut cluster, ms(100));
    cluster.open(nodes[2], &[late], SubscribeOptions::default());
    run(&mut cluster, ms(3_000));
    let reply = cluster.app(nodes[0]).reply(call).cloned();
    assert_eq!(reply, Some(CallEvent::Answer { from: id(2), body: Bytes::from("hi"), last: true }));
}

#[test]
fn a_call_ends_at_its_timeout() {
    let (mut cluster, nodes, _) = cluster(4, 2);
    cluster.with(nodes[1], |app, _| app.handling = ms(60_000));
    let ask = CallOptions::default().timeout(ms(500));
    let call = cluster.ask(nodes[0], Dest::Any, ECHO, "slow", ask);
    run(&mut cluster, ms(499));
    assert_eq!(cluster.app(nodes[0]).reply(call), None);
    run(&mut cluster, ms(2));
    let app = cluster.app(nodes[0]);
    assert_eq!(app.reply(call), Some(&CallEvent::Error(Some(id(1)), CallErrorKind::TimedOut.into())));
}

#[test]
fn a_cancelled_request_is_closed_for_its_handler() {
    let (mut cluster, nodes, _) = cluster(5, 2);
    cluster.with(nodes[1], |app, _| app.reads = false);
    let inbox = cluster.app(nodes[1]).inboxes[0];
    let ask =
        |app: &mut App, now| app.talk.ask(now, Dest::Any, ECHO, "x".into(), CallOptions::default()).unwrap();
    let (first, second) = (cluster.with(nodes[0], ask).unwrap(), cluster.with(nodes[0], ask).unwrap());
    run(&mut cluster, ms(100));
    let delivery = cluster.with(nodes[1], |app, now| app.talk.next_delivery(now, inbox)).flatten();
    let Some(Delivery::Message(message)) = delivery else { panic!("{delivery:?}") };
    let request = message.request().unwrap().id();
    cluster.with(nodes[0], |app, now| {
        app.talk.cancel(now, first);
        app.talk.cancel(now, second);
    });
    run(&mut cluster, ms(100));
    cluster.with(nodes[1], |app, now| {
        assert!(!app.talk.is_open(request));
        assert!(app.talk.answer(now, request, RawResponse::Last("late".into())).is_err());
        assert_eq!(app.talk.next_delivery(now, inbox), None, "the other request was not delivered yet");
    });
}

#[test]
fn responses_of_any_length_arrive_unchanged() {
    let (mut cluster, nodes, _) = cluster(6, 2);
    for len in [0, 1, 4_000, 60_000, 65_400, 65_536, 70_000, 1_000_000] {
        let body = Bytes::from_iter((0..len).map(|at: u32| at.to_le_bytes()[at as usize % 3]));
        let call = cluster.ask(nodes[0], Dest::Any, ECHO, body.clone(), CallOptions::default());
        run(&mut cluster, ms(1_000));
        let reply = cluster.app(nodes[0]).reply(call).cloned();
        assert_eq!(reply, Some(CallEvent::Answer { from: id(1), body, last: true }), "{len} bytes");
    }
}

#[test]
fn a_call_to_all_ends_with_the_last_response() {
    let (mut cluster, nodes, _) = cluster(7, 5);
    let call = cluster.ask(nodes[0], Dest::All, ECHO, "all", CallOptions::default());
    run(&mut cluster, ms(100));
    let replies = &cluster.app(nodes[0]).replies[&call];
    assert_eq!(replies.len(), 5);
    assert_eq!(replies[4].1, CallEvent::Done { unanswered: vec![] });
}

#[test]
fn a_call_ends_at_a_limit_of_unread_parts() {
    let (mut cluster, nodes, _) = cluster(4, 2);
    let ask = CallOptions::default().timeout(ms(60_000));
    cluster.with(nodes[1], |app, _| app.reads = false);
    let call = cluster.with(nodes[0], |app, now| app.talk.ask(now, Dest::One(id(1)), ECHO, "hi".into(), ask));
    let call = call.unwrap().unwrap();
    run(&mut cluster, ms(1_000));
    let request = cluster.with(nodes[1], |app, now| match app.talk.next_delivery(now, app.inboxes[0]) {
        Some(Delivery::Message(message)) => message.request().unwrap().id(),
        other => panic!("{other:?}"),
    });
    let request = request.unwrap();
    let part = Bytes::from(vec![0; 1 << 20]);
    for _ in 0..20 {
        let part = RawResponse::Part(part.clone());
        let _sent = cluster.with(nodes[1], |app, now| app.talk.answer(now, request, part));
        run(&mut cluster, ms(500));
    }
    let replies: Vec<_> = cluster
        .with(nodes[0], |app, now| std::iter::from_fn(|| app.talk.next_reply(now, call)).collect())
        .unwrap();
    let Some((CallEvent::Error(Some(from), fault), parts)) = replies.split_last() else {
        panic!("{}", replies.len())
    };
    assert_eq!(
        (*from, fault.kind(), parts.len()),
        (id(1), CallErrorKind::Lost, 16),
        "16 MiB, and the part that exceeds them"
    );
    assert_eq!(cluster.app(nodes[0]).talk.stats().replies_unread, 1);
    assert!(!cluster.app(nodes[1]).talk.is_open(request), "the request was cancelled");
}

#[test]
fn a_request_has_the_trace_of_its_caller() {
    let (mut cluster, nodes, _) = cluster(8, 2);
    cluster.with(nodes[1], |app, _| app.reads = false);
    let trace = TraceContext::new([1; 16], [2; 8], 1);
    // The second request is long, and uses the other lane.
    let asks = [("a", Some(trace)), ("b", None)].map(|(body, trace)| (Bytes::from(body), trace));
    let long = (Bytes::from(vec![0; 200_000]), Some(TraceContext::new([3; 16], [4; 8], 0)));
    let [first, second] = asks;
    for (body, trace) in [first, long, second] {
        let ask = trace.into_iter().fold(CallOptions::new(), CallOptions::trace);
        cluster.ask(nodes[0], Dest::One(id(1)), ECHO, body, ask);
    }
    run(&mut cluster, ms(1_000));
    let requests = cluster.with(nodes[1], |app, now| {
        std::iter::from_fn(|| match app.talk.next_delivery(now, app.inboxes[0])? {
            Delivery::Message(message) => Some((message.body().len(), message.request()?.trace())),
            other => panic!("{other:?}"),
        })
        .collect::<Vec<_>>()
    });
    let mut requests = requests.unwrap();
    requests.sort_by_key(|&(len, trace)| (len, trace.is_none()));
    let expected = [(1, Some(trace)), (1, None), (200_000, Some(TraceContext::new([3; 16], [4; 8], 0)))];
    assert_eq!(requests, expected);
}

fn ask(app: &mut App, now: Instant) -> CallId {
    app.ask(now, Dest::One(id(1)), ECHO, format!("{now}"), CallOptions::default().timeout(ms(10_000)))
}

/// Returns the replies of a member that leaves during a request of 3 s: to that request, and to one that it receives
/// later.
fn replies_of_leaving(leave_time: Duration, leave: fn(&mut Talk, Instant)) -> [CallEvent; 2] {
    let mut config = TalkConfig::default();
    config.leave_time = leave_time;
    let (mut cluster, nodes, _) = cluster_of(81, 3, config);
    cluster.with(nodes[1], |app, _| app.handling = ms(3_000));
    let job = cluster.with(nodes[0], ask).unwrap();
    run(&mut cluster, ms(100));
    cluster.with(nodes[1], |app, now| leave(&mut app.talk, now));
    let late = cluster.with(nodes[2], ask).unwrap();
    run(&mut cluster, ms(12_000));
    assert!(cluster.app(nodes[1]).talk.node().has_left());
    [(0, job), (2, late)].map(|(number, call)| {
        let caller = cluster.app(nodes[number]);
        caller.reply(call).expect("each call ends").clone()
    })
}

#[test]
fn a_leaving_member_finishes_its_requests_within_the_limit() {
    let is_lost = |reply: &CallEvent| match reply {
        CallEvent::Error(_, fault) => fault.kind() == CallErrorKind::Lost,
        _ => false,
    };
    let [job, _] = replies_of_leaving(ms(1_000), Talk::leave);
    assert!(is_lost(&job), "{job:?}");
    let [job, _] = replies_of_leaving(ms(4_000), Talk::leave);
    assert!(matches!(job, CallEvent::Answer { .. }), "{job:?}");
    let [job, _] = replies_of_leaving(ms(1_000), |talk, now| talk.leave_within(now, ms(4_000)));
    assert!(matches!(job, CallEvent::Answer { .. }), "{job:?}");
}

#[test]
fn a_leaving_member_rejects_new_requests() {
    let [_, late] = replies_of_leaving(ms(4_000), Talk::leave);
    let CallEvent::Error(_, fault) = late else { panic!("{late:?}") };
    // On this kind, callers of every release ask another member.
    assert_eq!(fault.kind(), CallErrorKind::Busy);
    assert_eq!(fault.to_string(), "the member did not accept the request: it is leaving the cluster");
}

#[test]
fn a_leaving_member_responds_although_its_link_is_reset() {
    let mut config = TalkConfig::default();
    config.leave_time = ms(4_000);
    let (mut cluster, nodes, _) = cluster_of(82, 3, config);
    cluster.with(nodes[1], |app, _| app.handling = ms(3_000));
    let again = CallOptions::default().timeout(ms(10_000)).idempotent();
    let job = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "job", again);
    run(&mut cluster, ms(100));
    cluster.with(nodes[1], |app, now| app.talk.leave(now));
    cluster.network.set_streams(StreamFaults { reset: 1.0, ..StreamFaults::default() });
    cluster.with(nodes[0], ask).unwrap();
    run(&mut cluster, ms(50));
    cluster.network.set_streams(StreamFaults::default());
    run(&mut cluster, ms(10_000));
    let reply = cluster.app(nodes[0]).reply(job).expect("each call ends");
    assert!(matches!(reply, CallEvent::Answer { .. }), "{reply:?}");
}
