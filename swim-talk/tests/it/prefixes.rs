//! Subscribers of a parent topic, whose publishers use many topics below it.

use sim::{Cluster, NodeId};
use swim_talk::{Bytes, Delivery, Dest, Loss, SendError, SubscribeOptions, TopicId, WhenFull};

use crate::app::{App, Apps as _, cluster, for_each_seed, ms, run};

const FRAMES: TopicId = TopicId::new("frame/", "raw");

fn frame(number: u64) -> TopicId {
    TopicId::new(&format!("frame/{number}"), "raw")
}

fn subscribe(cluster: &mut Cluster<App>, node: NodeId, options: SubscribeOptions) {
    cluster.open(node, &[FRAMES], options);
    run(cluster, ms(2_000));
}

/// Publishes on these topics until the publisher has to wait. Returns the number of messages that were sent.
fn publish(
    cluster: &mut Cluster<App>,
    node: NodeId,
    topics: impl Iterator<Item = TopicId>,
    len: usize,
) -> u64 {
    let body = Bytes::from(vec![7; len]);
    let publish = |app: &mut App, now| {
        topics
            .take_while(|&topic| app.talk.tell(now, Dest::All, topic, body.clone()) != Err(SendError::Full))
            .count()
    };
    cluster.with(node, publish).unwrap() as u64
}

/// Returns the numbers of delivered and of missed messages.
fn account(app: &App) -> (u64, u64) {
    let missed = app.delivered.iter().map(|(_, delivery)| match delivery {
        Delivery::Lost(Loss::Missed { count, topic, .. }) => {
            assert!(topic.is_under(FRAMES));
            *count
        }
        _ => 0,
    });
    (app.messages().count() as u64, missed.sum())
}

#[test]
fn a_publisher_waits_for_its_subscriber_with_any_number_of_topics() {
    for_each_seed(3, |seed, rng| {
        let (mut cluster, nodes, _) = cluster(seed, 2);
        for _ in 0..=rng.below(2) {
            subscribe(&mut cluster, nodes[1], SubscribeOptions::new().when_full(WhenFull::Wait));
        }
        let inboxes = cluster.app(nodes[1]).inboxes.len() as u64 - 2;
        let (topics, len) = (rng.scaled(1..=2_000), rng.scaled(5_000..=300_000));
        let mut sent = 0;
        for _ in 0..2 {
            cluster.with(nodes[1], |app, _| app.reads = false);
            let before = sent;
            for _ in 0..10 {
                let next = (sent..sent + 1_000).map(|number| frame(number % topics));
                sent += publish(&mut cluster, nodes[0], next, usize::try_from(len).unwrap());
                run(&mut cluster, ms(100));
            }
            let bytes = (sent - before) * len;
            assert!((4_000_000..=9_500_000).contains(&bytes), "{topics} topics: {bytes} bytes are unread");
            cluster.read(nodes[1]);
            run(&mut cluster, ms(100));
        }
        assert_eq!(account(cluster.app(nodes[1])), (inboxes * sent, 0));
    });
}

#[test]
fn a_subscriber_that_was_skipped_or_has_subscribed_again_gets_messages_at_once() {
    for is_closed in [false, true] {
        let (mut cluster, nodes, _) = cluster(1, 2);
        let options = SubscribeOptions::new().max_bytes(1 << 20);
        subscribe(&mut cluster, nodes[1], options);
        cluster.with(nodes[1], |app, _| app.reads = false);
        let mut sent = publish(&mut cluster, nodes[0], (0..20).map(frame), 100_000);
        run(&mut cluster, ms(500));
        if is_closed {
            cluster.with(nodes[1], |app, now| app.talk.close(now, app.inboxes.pop().unwrap()));
            run(&mut cluster, ms(100));
            subscribe(&mut cluster, nodes[1], options);
            sent = 0;
        } else {
            run(&mut cluster, ms(12_000));
            assert_eq!(publish(&mut cluster, nodes[0], (100..130).map(frame), 100_000), 30);
            run(&mut cluster, ms(1_000));
        }
        cluster.read(nodes[1]);
        run(&mut cluster, ms(100));
        assert_eq!(publish(&mut cluster, nodes[0], (200..205).map(frame), 100_000), 5);
        run(&mut cluster, ms(1_000));
        assert_eq!(account(cluster.app(nodes[1])), (sent + 5, if is_closed { 0 } else { 30 }));
    }
}

#[depth::large_test]
fn messages_on_70_000_topics_arrive() {
    let (mut cluster, nodes, _) = cluster(2, 2);
    subscribe(&mut cluster, nodes[1], SubscribeOptions::new());

    let mut sent = publish(&mut cluster, nodes[0], [0, 1, 1, 1, 1].into_iter().map(frame), 1);
    for batch in 0..14 {
        run(&mut cluster, ms(100));
        sent +=
            publish(&mut cluster, nodes[0], (0..5_000).map(|number| frame(2 + 5_000 * batch + number)), 1);
    }
    sent += publish(&mut cluster, nodes[0], [0, 0, 1].into_iter().map(frame), 1);
    run(&mut cluster, ms(1_000));
    assert_eq!(account(cluster.app(nodes[1])), (sent, 0));
}

#[test]
fn a_loss_below_a_parent_topic_is_reported_under_it() {
    let (mut cluster, nodes, _) = cluster(3, 2);
    subscribe(
        &mut cluster,
        nodes[1],
        SubscribeOptions::new().max_messages(2).when_full(WhenFull::DropOldest),
    );
    cluster.with(nodes[1], |app, _| app.reads = false);
    publish(&mut cluster, nodes[0], (0..9).map(|number| frame(number % 4)), 1);
    run(&mut cluster, ms(1_000));
    cluster.read(nodes[1]);
    assert_eq!(account(cluster.app(nodes[1])), (2, 7));
}
