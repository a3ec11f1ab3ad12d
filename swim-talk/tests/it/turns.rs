//! Long messages beside others: topics take turns on a link, and long messages wait for memory.

use sim::{Cluster, Kernel, NodeId};
use swim_talk::{
    Bytes, CallEvent, CallOptions, Delivery, Dest, SendError, SubscribeOptions, TalkConfig, TopicId, WhenFull,
};

use crate::app::{App, Apps as _, ECHO, Members, NEWS, cluster, cluster_of, for_each_seed, id, ms, run};

const BULK: TopicId = TopicId::new("test/bulk", "raw");
const MB: usize = 1_000_000;

/// Starts members whose connections carry so many bytes a second.
fn throttled(seed: u64, size: usize, rate: u64) -> Members {
    let mut members = cluster(seed, size);
    members.0.network.set_kernel(Kernel::Linux);
    members.0.network.set_stream_bandwidth(Some(rate));
    members
}

fn count_on(cluster: &Cluster<App>, node: NodeId, topic: TopicId) -> usize {
    let app = cluster.app(node);
    assert!(app.delivered.iter().all(|(_, it)| matches!(it, Delivery::Message(_))), "a message was missed");
    app.messages().filter(|message| message.topic() == topic).count()
}

#[test]
fn ticks_pass_a_long_call_and_its_response() {
    for_each_seed(3, |seed, rng| {
        let (mut cluster, nodes, _) = throttled(seed, 3, 2_000_000);
        let long = vec![7; 5 * MB + rng.index(3 * MB)];
        let call =
            cluster.ask(nodes[1], Dest::One(id(2)), ECHO, long, CallOptions::new().timeout(ms(60_000)));
        for tick in 1..=40 {
            for (from, to) in [(1, 2), (2, 1)] {
                assert_eq!(cluster.tell(nodes[from], Dest::One(id(to)), NEWS, "tick".into()), Ok(1));
            }
            run(&mut cluster, ms(300));
            assert_eq!([1, 2].map(|reader| count_on(&cluster, nodes[reader], NEWS)), [tick; 2]);
        }
        assert!(matches!(cluster.app(nodes[1]).reply(call), Some(CallEvent::Answer { .. })));
    });
}

#[test]
fn two_long_messages_share_their_link() {
    let (mut cluster, nodes, _) = throttled(4, 2, 2_000_000);
    cluster.open(nodes[1], &[BULK], SubscribeOptions::new());
    run(&mut cluster, ms(2_000));
    assert_eq!(cluster.tell(nodes[0], Dest::All, BULK, vec![7; 12 * MB].into()), Ok(1));
    assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, vec![7; 2 * MB].into()), Ok(1));
    run(&mut cluster, ms(2_400));
    assert_eq!([NEWS, BULK].map(|topic| count_on(&cluster, nodes[1], topic)), [1, 0]);
    run(&mut cluster, ms(5_000));
    assert_eq!(count_on(&cluster, nodes[1], BULK), 1);
}

#[test]
fn each_inbox_reads_in_the_order_of_the_sender_and_waits_for_no_other_inbox() {
    let [prefix, part, done, json, raw, ticks] = [
        ("job/", "raw"),
        ("job/part", "raw"),
        ("job/done", "raw"),
        ("x", "json"),
        ("x", "raw"),
        ("ticks", "raw"),
    ]
    .map(|(name, format)| TopicId::new(name, format));
    for_each_seed(6, |seed, rng| {
        let (mut cluster, nodes, _) = throttled(seed, 2, 2_000_000);
        for topics in [&[prefix][..], &[json, raw], &[ticks]] {
            cluster.open(nodes[1], topics, SubscribeOptions::new());
        }
        run(&mut cluster, ms(2_000));
        let mut sent = Vec::new();
        for round in 1..=8_u8 {
            for _ in 0..4 {
                let topic = [part, done, json, raw][rng.index(4)];
                let len = if rng.chance(0.4) { 300_000 + rng.index(300_000) } else { 1 + rng.index(9_000) };
                let to = if rng.chance(0.5) { Dest::All } else { Dest::One(id(1)) };
                if cluster.tell(nodes[0], to, topic, vec![round; len].into()).is_ok() {
                    sent.push((topic, len));
                }
            }
            assert_eq!(cluster.tell(nodes[0], Dest::All, ticks, "tick".into()), Ok(1));
            if seed % 2 == 1 && round == 8 {
                cluster.black_hole(nodes[1]);
            } else {
                run(&mut cluster, ms(400));
                assert_eq!(count_on(&cluster, nodes[1], ticks), usize::from(round));
            }
        }
        run(&mut cluster, ms(15_000));
        for inbox in [[part, done], [json, raw]] {
            let read =
                cluster.app(nodes[1]).messages().map(|message| (message.topic(), message.body().len()));
            let read: Vec<_> = read.filter(|(topic, _)| inbox.contains(topic)).collect();
            assert!(read.iter().eq(sent.iter().filter(|(topic, _)| inbox.contains(topic))));
        }
    });
}

#[test]
fn the_rest_of_a_request_or_a_response_is_not_sent_after_its_call_has_ended() {
    for (request, response, sender) in [(10 * MB, 1, 0), (1, 10 * MB, 1)] {
        let (mut cluster, nodes, runs) = throttled(5, 2, 1_000_000);
        cluster.with(nodes[1], |app, _| app.response = Some(vec![7; response].into()));
        let options = CallOptions::new().timeout(ms(1_500));
        let call = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, vec![7; request], options);
        run(&mut cluster, ms(15_000));
        let Some(CallEvent::Error(_, error)) = cluster.app(nodes[0]).reply(call) else { panic!("no error") };
        assert_eq!(error.kind().may_have_run(), !runs.borrow().is_empty());
        assert!(cluster.app(nodes[sender]).bytes_sent < 3 * MB);
        assert_eq!(cluster.app(nodes[1]).talk.stats().links_malformed, 0);
    }
}

#[depth::large_test]
fn long_responses_of_twelve_members_wait_for_each_other() {
    let (mut cluster, nodes, _) = cluster(6, 13);
    let response = Bytes::from(vec![7; 15 * MB]);
    // Later ones begin when much of the earlier ones is in memory.
    for (&node, delay) in nodes[1..].iter().zip(0..) {
        cluster.with(node, |app, _| (app.response, app.handling) = (Some(response.clone()), ms(40 * delay)));
    }
    let call = cluster.ask(nodes[0], Dest::All, ECHO, "", CallOptions::new().timeout(ms(60_000)));
    run(&mut cluster, ms(10_000));
    let replies = &cluster.app(nodes[0]).replies[&call];
    assert_eq!(replies.iter().filter(|(_, reply)| matches!(reply, CallEvent::Answer { .. })).count(), 12);
}

#[depth::large_test]
fn a_reader_with_backpressure_misses_nothing_of_many_publishers_of_long_messages() {
    let mut config = TalkConfig::default();
    config.long_messages = true;
    let (mut cluster, nodes, _) = cluster_of(7, 7, config);
    cluster.open(nodes[0], &[BULK], SubscribeOptions::new().when_full(WhenFull::Wait));
    run(&mut cluster, ms(2_000));
    let body = Bytes::from(vec![7; 16 * MB]);
    for &publisher in &nodes[1..] {
        assert_eq!(cluster.tell(publisher, Dest::All, BULK, body.clone()), Ok(1));
        run(&mut cluster, ms(if publisher == nodes[5] { 350 } else { 1 }));
    }
    run(&mut cluster, ms(5_000));
    assert_eq!(count_on(&cluster, nodes[0], BULK), 6);
}

#[test]
fn a_reader_with_backpressure_is_not_skipped_while_a_long_message_is_on_its_way() {
    let (mut cluster, nodes, _) = throttled(8, 2, 100_000);
    cluster.open(nodes[1], &[BULK], SubscribeOptions::new().when_full(WhenFull::Wait));
    run(&mut cluster, ms(2_000));
    let mut left = 2;
    for _ in 0..120 {
        if left > 0 && cluster.tell(nodes[0], Dest::All, BULK, vec![7; 2 * MB].into()) != Err(SendError::Full)
        {
            left -= 1;
        }
        run(&mut cluster, ms(500));
    }
    assert_eq!(count_on(&cluster, nodes[1], BULK), 2);
}

#[test]
fn a_long_message_survives_the_loss_of_its_connection_while_it_waits_for_a_grant() {
    for_each_seed(4, |seed, rng| {
        let (mut cluster, nodes, _) = throttled(seed, 2, 20_000_000);
        assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, "first".into()), Ok(1));
        run(&mut cluster, ms(1_000));
        assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, vec![7; 2 * MB].into()), Ok(1));
        run(&mut cluster, ms(rng.scaled(1..=60)));
        cluster.black_hole(nodes[1]);
        run(&mut cluster, ms(15_000));
        assert_eq!(count_on(&cluster, nodes[1], NEWS), 2);
    });
}
