//! Long messages, and the names of topics.

use swim_talk::internal::TalkInternals as _;
use swim_talk::{Bytes, Delivery, Dest, Loss, SendError, SubscribeOptions, TalkConfig, TopicId};

use crate::app::{App, Apps as _, NEWS, cluster_of, forwarding, id, ms, run, run_until_whole};

fn config(max_message: usize) -> TalkConfig {
    let mut config = TalkConfig::default();
    (config.long_messages, config.max_message) = (true, max_message);
    config
}

fn lengths(app: &App) -> Vec<Result<usize, u64>> {
    let length = |(_, delivery): &(_, Delivery)| match delivery {
        Delivery::Message(message) => Ok(message.body().len()),
        Delivery::Lost(Loss::Missed { count, .. }) => Err(*count),
        other => panic!("{other:?}"),
    };
    app.delivered.iter().map(length).collect()
}

#[test]
fn long_messages_neither_displace_short_ones_nor_overtake_them() {
    let (mut cluster, nodes, _) = cluster_of(300, 2, config(32 << 20));
    let topic = TopicId::new("models", "raw");
    cluster.open(nodes[1], &[topic], SubscribeOptions::new().max_bytes(32 << 20));
    run(&mut cluster, ms(3_000));
    let sent = [1, 5 << 20, 2, 5 << 20, 3];
    for len in sent {
        assert_eq!(cluster.tell(nodes[0], Dest::All, topic, vec![0; len].into()), Ok(1));
    }
    run(&mut cluster, ms(5_000));
    assert_eq!(lengths(cluster.app(nodes[1])), sent.map(Ok));
    assert_eq!(cluster.app(nodes[0]).talk.max_message_of(id(1)), Some(32 << 20));
}

#[test]
fn a_publisher_of_long_messages_waits_for_its_queue() {
    let (mut cluster, nodes, _) = cluster_of(301, 2, config(1 << 30));
    cluster.open(nodes[1], &[NEWS], SubscribeOptions::new());
    run(&mut cluster, ms(3_000));
    // No time passes, so these pages are never touched.
    let body = Bytes::from(vec![0; 100 << 20]);
    let sent = cluster.with(nodes[0], |app, now| {
        [now, now, now + ms(10_000)].map(|now| app.talk.tell(now, Dest::All, NEWS, body.clone()))
    });
    assert_eq!(sent, Some([Ok(1), Err(SendError::Full), Err(SendError::Full)]));
}

#[test]
fn a_subscriber_of_a_parent_topic_receives_the_name_also_through_forwarders() {
    let (mut cluster, nodes, _) = forwarding(303, 8, 2);
    for &node in &nodes {
        cluster.open(node, &[TopicId::new("room/", "raw")], SubscribeOptions::new());
    }
    run(&mut cluster, ms(3_000));
    let topic = |name| TopicId::new(name, "raw");
    cluster.with(nodes[0], |app, now| {
        for name in ["room/1", "room/1", "room/1", "room/2/é"] {
            app.talk.tell_named(now, Dest::All, topic(name), name, Bytes::new()).unwrap();
        }
        app.talk.tell_named(now, Dest::One(id(5)), topic("room/3"), "room/3", Bytes::new()).unwrap();
        app.talk.broadcast_named(now, topic("room/4"), "room/4", Bytes::new()).unwrap();
        app.step(now);
    });
    run(&mut cluster, ms(3_000));
    let mut names: Vec<_> =
        cluster.app(nodes[5]).messages().map(|message| &**message.topic_name().unwrap()).collect();
    names.sort_unstable();
    assert_eq!(names, ["room/1", "room/1", "room/1", "room/2/é", "room/3", "room/4"]);
}

#[test]
fn a_subscriber_that_was_declared_dead_counts_what_it_missed_on_a_new_topic() {
    let (mut cluster, nodes, _) = cluster_of(304, 2, TalkConfig::default());
    cluster.open(nodes[1], &[TopicId::new("room/", "raw")], SubscribeOptions::new());
    run(&mut cluster, ms(3_000));
    cluster.network.partition(&[&nodes[..1], &nodes[1..]]);
    run(&mut cluster, ms(40_000));
    assert_eq!(cluster.tell(nodes[0], Dest::All, TopicId::new("room/1", "raw"), Bytes::new()), Ok(0));
    cluster.network.repair();
    run_until_whole(&mut cluster, 2);
    run(&mut cluster, ms(20_000));
    assert_eq!(lengths(cluster.app(nodes[1])), [Err(1)]);
}
