//! Backpressure with default settings: a slow subscriber loses nothing, and one that stops delays others for a bounded time.

use sim::{Cluster, NodeId, StreamFaults};
use swim_talk::{
    Bytes, CallEvent, CallOptions, Delivery, Dest, Loss, SendError, SubscribeOptions, TopicId, WhenFull,
};

use crate::app::{App, Apps as _, ECHO, NEWS, cluster, for_each_seed, id, ms, run};
use crate::lifetime::{flush, leave};

const ROWS: TopicId = TopicId::new("test/rows", "raw");

/// The first member sends numbered messages. The second one has an inbox for 100, which only the test reads.
struct Feed {
    cluster: Cluster<App>,
    nodes: Vec<NodeId>,
    sent: u64,
    read: u64,
    missed: u64,
}

impl Feed {
    fn new(seed: u64, options: SubscribeOptions) -> Self {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        cluster.with(nodes[1], |app, now| {
            app.reads = false;
            app.open(now, &[ROWS], options.max_messages(100));
        });
        run(&mut cluster, ms(2_000));
        Self { cluster, nodes, sent: 0, read: 0, missed: 0 }
    }

    fn send(&mut self, to: Dest<'_>) -> Result<usize, SendError> {
        let body = Bytes::copy_from_slice(&self.sent.to_be_bytes());
        self.cluster.tell(self.nodes[0], to, ROWS, body).inspect(|_| self.sent += 1)
    }

    /// Sends until the subscriber has paused the topic.
    fn fill(&mut self) {
        while self.send(Dest::All).is_ok() {
            assert!(self.sent < 1_000, "no pause");
            run(&mut self.cluster, ms(2));
        }
    }

    /// Reads at most so many items. Each must be the next one.
    fn read(&mut self, max: usize) {
        self.cluster.with(self.nodes[1], |app, now| {
            let inbox = *app.inboxes.last().unwrap();
            for delivery in std::iter::from_fn(|| app.talk.next_delivery(now, inbox)).take(max) {
                match delivery {
                    Delivery::Message(message) => {
                        assert_eq!(message.body()[..], (self.read + self.missed).to_be_bytes());
                        self.read += 1;
                    }
                    Delivery::Lost(Loss::Missed { count, .. }) => self.missed += count,
                    other => panic!("{other:?}"),
                }
            }
        });
    }

    fn warnings(&mut self, member: usize) -> String {
        let take = |app: &mut App, _| std::iter::from_fn(|| app.talk.next_warning()).collect::<Vec<_>>();
        self.cluster.with(self.nodes[member], take).unwrap().join("\n")
    }
}

#[test]
fn a_slow_subscriber_loses_nothing_however_it_is_addressed_and_although_connections_break() {
    for_each_seed(4, |seed, rng| {
        let mut feed = Feed::new(seed, SubscribeOptions::new());
        feed.cluster.network.set_streams(StreamFaults { reset: 0.03, ..StreamFaults::default() });
        let (targets, mut refused) = ([Dest::All, Dest::One(id(1)), Dest::Any, Dest::matching(&|_| true)], 0);
        for _ in 0..400 {
            let to = targets[rng.index(targets.len())];
            for _ in 0..rng.below(40) {
                refused += u32::from(feed.send(to).is_err_and(|error| error == SendError::Full));
            }
            feed.read(rng.index(10));
            run(&mut feed.cluster, ms(20));
        }
        feed.cluster.network.set_streams(StreamFaults::default());
        assert_eq!(flush(&mut feed.cluster, feed.nodes[0], ms(10_000)).1, Ok(()));
        feed.read(usize::MAX);
        assert_eq!((feed.read, feed.missed), (feed.sent, 0));
        assert!(refused > 1_000 && feed.sent > 1_000, "{} sent, {refused} refused", feed.sent);
    });
}

#[test]
fn a_subscriber_that_stops_delays_its_senders_for_10_s_and_then_both_ends_are_told() {
    let mut feed = Feed::new(1, SubscribeOptions::new());
    feed.fill();
    run(&mut feed.cluster, ms(9_500));
    assert_eq!(feed.send(Dest::One(id(1))), Err(SendError::Full));
    run(&mut feed.cluster, ms(700));
    for _ in 0..50 {
        assert_eq!(feed.send(Dest::All), Ok(1));
    }
    let error = flush(&mut feed.cluster, feed.nodes[0], ms(1_000)).1.unwrap_err();
    assert_eq!(error.count(), 50, "{error}");
    assert!(feed.warnings(1).contains("has not been read for 10 s"));
    assert!(feed.warnings(0).contains("\"m1\""));

    feed.read(usize::MAX);
    run(&mut feed.cluster, ms(100));
    assert_eq!(feed.send(Dest::All), Ok(1));
    assert_eq!(flush(&mut feed.cluster, feed.nodes[0], ms(1_000)).1, Ok(()));
    feed.read(usize::MAX);
    assert_eq!((feed.read, feed.missed), (feed.sent - 50, 50));
}

#[test]
fn senders_wait_without_a_limit_for_a_subscriber_that_asks_for_that() {
    let mut feed = Feed::new(2, SubscribeOptions::new().when_full(WhenFull::Wait));
    feed.fill();
    for _ in 0..60 {
        run(&mut feed.cluster, ms(2_000));
        assert_eq!(feed.send(Dest::All), Err(SendError::Full));
    }
    feed.read(usize::MAX);
    run(&mut feed.cluster, ms(100));
    assert_eq!(feed.send(Dest::All), Ok(1));
}

#[test]
fn a_full_inbox_delays_neither_other_topics_nor_calls_nor_a_leave() {
    let mut feed = Feed::new(3, SubscribeOptions::new());
    feed.fill();
    let (sender, reader) = (feed.nodes[0], feed.nodes[1]);
    let inbox = feed.cluster.with(reader, |app, _| app.inboxes.pop().unwrap()).unwrap();
    feed.cluster.read(reader);
    assert_eq!(feed.cluster.tell(sender, Dest::All, NEWS, "news".into()), Ok(2));
    let call = feed.cluster.ask(sender, Dest::One(id(1)), ECHO, "call", CallOptions::new());
    run(&mut feed.cluster, ms(200));
    assert_eq!(feed.cluster.app(reader).bodies(), ["news"]);
    assert!(matches!(feed.cluster.app(sender).reply(call), Some(CallEvent::Answer { .. })));

    let (time, missing) = leave(&mut feed.cluster, sender, None);
    assert!(time < ms(2_000) && missing.is_none(), "{time:?}, {missing:?}");
    feed.cluster.with(reader, |app, _| app.inboxes.push(inbox));
    feed.read(usize::MAX);
    assert_eq!((feed.read, feed.missed), (feed.sent, 0));
}

#[test]
fn a_pause_ends_when_its_inbox_is_closed_or_its_member_crashes() {
    for crashes in [false, true] {
        let mut feed = Feed::new(4, SubscribeOptions::new().when_full(WhenFull::Wait));
        feed.cluster.open(feed.nodes[2], &[ROWS], SubscribeOptions::new());
        run(&mut feed.cluster, ms(2_000));
        feed.fill();
        if crashes {
            feed.cluster.crash(feed.nodes[1]);
        } else {
            feed.cluster.with(feed.nodes[1], |app, now| app.talk.close(now, app.inboxes.pop().unwrap()));
        }
        run(&mut feed.cluster, if crashes { ms(15_000) } else { ms(1_000) });
        assert_eq!(feed.send(Dest::All), Ok(1), "{crashes}");
    }
}

#[test]
fn a_message_that_one_receiver_has_no_room_for_reaches_none() {
    let mut feed = Feed::new(5, SubscribeOptions::new());
    feed.cluster.open(feed.nodes[2], &[ROWS], SubscribeOptions::new());
    run(&mut feed.cluster, ms(2_000));
    feed.fill();
    assert_eq!(feed.send(Dest::matching(&|_| true)), Err(SendError::Full));
    run(&mut feed.cluster, ms(500));
    assert_eq!(feed.cluster.app(feed.nodes[2]).bodies().len() as u64, feed.sent);
}

#[test]
fn a_long_burst_of_short_messages_ends_at_the_send_queue() {
    let mut feed = Feed::new(6, SubscribeOptions::new());
    let burst = |app: &mut App, now| {
        let body = Bytes::from(vec![0; 100]);
        (0..1_000_000).take_while(|_| app.talk.tell(now, Dest::All, ROWS, body.clone()).is_ok()).count()
    };
    let sent = feed.cluster.with(feed.nodes[0], burst).unwrap();
    assert!((20_000..45_000).contains(&sent), "{sent}");
}

#[test]
fn the_queues_to_a_crashed_member_keep_no_long_message_from_the_others() {
    let (mut cluster, nodes, _) = cluster(7, 3);
    let topics = ["a", "b", "c"].map(|name| TopicId::new(name, "raw"));
    for topic in topics {
        cluster.open(nodes[1], &[topic], SubscribeOptions::new());
    }
    run(&mut cluster, ms(2_000));
    cluster.network.isolate(nodes[1]);
    let long = Bytes::from(vec![0; 16 << 20]);
    for topic in topics.into_iter().cycle().take(6) {
        let _queued = cluster.tell(nodes[0], Dest::One(id(1)), topic, long.clone());
    }
    for _ in 0..3 {
        assert_eq!(cluster.tell(nodes[0], Dest::One(id(2)), NEWS, long.slice(..200_000)), Ok(1));
        run(&mut cluster, ms(10_000));
    }
}

#[test]
fn a_matching_member_that_was_declared_dead_learns_what_it_has_missed() {
    let mut feed = Feed::new(8, SubscribeOptions::new());
    feed.cluster.network.isolate(feed.nodes[1]);
    run(&mut feed.cluster, ms(30_000));
    for _ in 0..5 {
        assert_eq!(feed.send(Dest::matching(&|_| true)), Ok(0));
    }
    feed.cluster.network.rejoin(feed.nodes[1]);
    run(&mut feed.cluster, ms(60_000));
    feed.read(usize::MAX);
    assert_eq!((feed.read, feed.missed), (0, 5));
}

#[test]
fn a_subscriber_that_drops_its_oldest_messages_gets_the_last_one_of_a_burst() {
    for (count, len) in [(10, 2 << 20), (30_000, 1_000)] {
        let mut feed = Feed::new(9, SubscribeOptions::new().when_full(WhenFull::DropOldest));
        feed.cluster.with(feed.nodes[0], |app, now| {
            for number in 0..count {
                let mut body = u64::to_be_bytes(number).to_vec();
                body.resize(len, 0);
                assert_eq!(app.talk.publish(now, ROWS, "", body.into()), Ok(1));
            }
        });
        let error = flush(&mut feed.cluster, feed.nodes[0], ms(5_000)).1.unwrap_err();
        assert!(error.members[0].lost > 0 && error.to_string().contains("has given up"), "{error}");
        feed.cluster.read(feed.nodes[1]);
        let app = feed.cluster.app(feed.nodes[1]);
        assert_eq!(app.bodies().last().unwrap()[..8], (count - 1).to_be_bytes());
        assert_eq!(app.talk.stats().messages_missed + app.bodies().len() as u64, count);
    }
}
