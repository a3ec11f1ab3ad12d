//! Reports of broadcasts that no member stores any more when their subscriber returns.

use sim::{Cluster, NodeId};
use swim_talk::{Bytes, Delivery, InboxId, Loss, SubscribeOptions, TopicId};

use crate::app::{App, Apps as _, Runs, addr, cluster, member, ms, run, run_until_whole};

const BUSY: TopicId = TopicId::new("busy", "raw");
const QUIET: TopicId = TopicId::new("quiet", "raw");
const KEYS: TopicId = TopicId::new("keys/", "raw");
/// Number of broadcasts of one sender that members store.
const STORED: u64 = 256;

/// The first member broadcasts, and the last one has an inbox for each of the three topics.
struct Members {
    cluster: Cluster<App>,
    sender: NodeId,
    reader: NodeId,
    inboxes: [InboxId; 3],
    body: Bytes,
}

impl Members {
    /// Starts the reader after the sender has broadcast so often on `BUSY`, and those broadcasts have expired.
    fn new(expired: u64) -> Self {
        let (mut cluster, nodes, _) = cluster(3, 2);
        if expired > 0 {
            for _ in 0..expired {
                cluster.with(nodes[0], |app, now| app.talk.broadcast(now, BUSY, Bytes::new()).unwrap());
            }
            run(&mut cluster, ms(601_000));
        }
        let reader = cluster.add(addr(2), |seed, now| member(2, 1, false, &Runs::default(), seed, now));
        let open = |app: &mut App, now| {
            [BUSY, QUIET, KEYS].map(|topic| app.talk.open(now, &[topic], SubscribeOptions::new()).unwrap())
        };
        let inboxes = cluster.with(reader, open).unwrap();
        run(&mut cluster, ms(3_000));
        Self { cluster, sender: nodes[0], reader, inboxes, body: Bytes::new() }
    }

    fn broadcast(&mut self, topics: impl IntoIterator<Item = TopicId>) {
        for topic in topics {
            self.cluster
                .with(self.sender, |app, now| app.talk.broadcast(now, topic, self.body.clone()).unwrap());
        }
        run(&mut self.cluster, ms(1_000));
    }

    fn broadcast_while_cut_off(&mut self, topics: impl IntoIterator<Item = TopicId>) {
        self.cluster.network.isolate(self.reader);
        run(&mut self.cluster, ms(30_000));
        self.broadcast(topics);
        run(&mut self.cluster, ms(10_000));
        self.cluster.network.rejoin(self.reader);
        run_until_whole(&mut self.cluster, 3);
        run(&mut self.cluster, ms(20_000));
    }

    /// Returns the numbers of delivered and of missed broadcasts in each inbox.
    fn read(&mut self) -> [(u64, u64); 3] {
        let subscribed = [BUSY, QUIET, KEYS];
        let read = |app: &mut App, now| {
            [0, 1, 2].map(|at| {
                let (mut delivered, mut missed) = (0, 0);
                while let Some(delivery) = app.talk.next_delivery(now, self.inboxes[at]) {
                    match delivery {
                        Delivery::Lost(Loss::Missed { count, topic, .. })
                            if topic.is_under(subscribed[at]) =>
                        {
                            missed += count;
                        }
                        Delivery::Message(_) => delivered += 1,
                        other => panic!("{other:?}"),
                    }
                }
                (delivered, missed)
            })
        };
        self.cluster.with(self.reader, read).unwrap()
    }
}

fn key(number: u64) -> TopicId {
    TopicId::new(&format!("keys/{number}"), "raw")
}

#[test]
fn lost_broadcasts_with_a_topic_for_each_key_are_reported() {
    let mut members = Members::new(0);
    members.broadcast([key(0)]);
    members.broadcast_while_cut_off((1..=300).map(key));
    assert_eq!(members.read()[2], (1 + STORED, 300 - STORED));
}

#[test]
fn a_lost_broadcast_on_a_quiet_topic_is_reported_beside_a_busy_one() {
    let mut members = Members::new(0);
    members.broadcast([BUSY]);
    members.broadcast_while_cut_off([QUIET].into_iter().chain([BUSY; 300]));
    assert_eq!(members.read()[1], (0, 1));
}

#[test]
fn lost_broadcasts_whose_topics_are_known_are_reported_only_there() {
    let mut members = Members::new(0);
    members.broadcast([BUSY]);
    members.broadcast_while_cut_off([[BUSY, key(1)]; 150].concat());
    assert_eq!(members.read(), [(1 + 128, 22), (0, 0), (128, 22)]);
}

#[test]
fn the_lost_start_of_a_senders_first_burst_is_reported() {
    let mut members = Members::new(0);
    members.broadcast_while_cut_off([BUSY; 300]);
    assert_eq!(members.read(), [(STORED, 300 - STORED), (0, 0), (0, 0)]);
}

#[test]
fn broadcasts_that_have_expired_before_a_member_started_are_not_reported() {
    let mut members = Members::new(5);
    members.broadcast_while_cut_off([BUSY; 3]);
    assert_eq!(members.read(), [(3, 0), (0, 0), (0, 0)]);

    let mut members = Members::new(5);
    members.broadcast([BUSY; 300]);
    run(&mut members.cluster, ms(20_000));
    assert_eq!(members.read(), [(300, 0), (0, 0), (0, 0)]);
}

#[test]
fn a_lost_broadcast_is_reported_on_its_topic_after_its_sender_has_raised_its_epoch() {
    // Milliseconds by which the clock of the last process is ahead. That of the one before is a minute ahead.
    for (epoch, is_raised) in [(60_000, false), (0, true)] {
        let mut members = Members::new(0);
        let Members { ref mut cluster, sender, .. } = members;
        let restart = |cluster: &mut Cluster<App>, epoch| {
            cluster.crash(sender);
            cluster.restart(sender, |seed, now| member(0, epoch, false, &Runs::default(), seed, now));
        };
        restart(cluster, 60_000);
        run(cluster, ms(3_000));
        restart(cluster, epoch);
        let first = cluster.app(sender).talk.node().local().epoch().get();
        members.broadcast([QUIET]);
        run(&mut members.cluster, ms(5_000));
        let now = members.cluster.app(sender).talk.node().local().epoch().get();
        assert_eq!(now > first, is_raised);
        members.broadcast([BUSY]);
        members.read();
        members.broadcast_while_cut_off([key(1)].into_iter().chain([QUIET; 256]));
        assert_eq!(members.read()[2], (0, 1), "epoch {epoch}");
    }
}

#[test]
fn a_burst_that_members_store_whole_causes_no_report_of_expired_broadcasts() {
    let mut members = Members::new(5);
    members.broadcast_while_cut_off([QUIET; 200]);
    assert_eq!(members.read(), [(0, 0), (200, 0), (0, 0)]);
}

#[test]
fn the_lost_start_of_a_first_burst_of_long_broadcasts_is_reported() {
    let mut members = Members::new(0);
    members.body = vec![0; 64 * 1024].into();
    members.broadcast_while_cut_off([BUSY; 20]);
    assert_eq!(members.read(), [(15, 5), (0, 0), (0, 0)]);
}

#[test]
fn a_later_value_in_a_coalescing_inbox_does_not_hide_a_lost_broadcast_on_another_topic() {
    for later in [0, 1] {
        let mut members = Members::new(0);
        let options = SubscribeOptions::new().coalesce();
        let open = |app: &mut App, now| app.talk.open(now, &[BUSY, QUIET], options).unwrap();
        members.inboxes[0] = members.cluster.with(members.reader, open).unwrap();
        members.broadcast([BUSY]);
        members.broadcast_while_cut_off([QUIET].into_iter().chain([BUSY; 300]));
        members.broadcast(vec![BUSY; later]);
        assert_eq!(members.read()[0], (1, 1), "{later}");
    }
}

#[test]
fn broadcasts_that_have_all_expired_during_a_partition_are_reported() {
    for (before, after) in [(0, 0), (2, 0), (0, 1), (2, 1)] {
        let mut members = Members::new(0);
        members.broadcast((0..before).map(|_| BUSY));
        members.cluster.network.isolate(members.reader);
        run(&mut members.cluster, ms(30_000));
        members.broadcast([BUSY; 3]);
        run(&mut members.cluster, ms(601_000));
        members.broadcast_while_cut_off((0..after).map(|_| BUSY));
        assert_eq!(members.read()[0], (before + after, 3), "{before} before, {after} after");
    }
}

#[test]
fn broadcasts_in_a_stalled_session_are_not_given_up_for_those_that_another_member_has() {
    let mut members = Members::new(0);
    members.broadcast([BUSY]);
    // A member fetches nothing while broadcasts of their sender are arriving.
    run(&mut members.cluster, ms(5_000));
    members.cluster.network.set_kernel(sim::Kernel::Linux);
    members.cluster.network.partition(&[&[members.sender], &[members.reader]]);
    // Until a relay is found, the reader fetches the last ones of each burst.
    members.broadcast([BUSY; 500]);
    members.broadcast([BUSY; 500]);
    run(&mut members.cluster, ms(20_000));
    assert_eq!(members.read()[0], (1_001, 0));
}

#[test]
fn a_burst_of_broadcasts_is_refused_where_it_would_be_lost() {
    let mut members = Members::new(0);
    let (body, mut sent) = (Bytes::from(vec![0; 60_000]), 0);
    for _ in 0..2 {
        let burst = |app: &mut App, now| {
            (0..100).take_while(|_| app.talk.broadcast(now, BUSY, body.clone()).is_ok()).count()
        };
        let count = members.cluster.with(members.sender, burst).unwrap();
        assert!((60..75).contains(&count), "{count}");
        sent += count as u64;
        assert_eq!(crate::lifetime::flush(&mut members.cluster, members.sender, ms(5_000)).1, Ok(()));
    }
    assert_eq!(members.read()[0], (sent, 0));
}
