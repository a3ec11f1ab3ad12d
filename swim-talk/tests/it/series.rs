//! The messages of one sender keep their order, also across its restarts, and each loss is reported in its place.

use std::time::Duration;

use sim::fault::{Firewall, Paths};
use sim::{Cluster, NodeId};
use swim_core::{ClusterId, Config, Epoch, Instant, Local, Member, Name, Node};
use swim_talk::{
    Bytes, Delivery, Dest, InboxId, Loss, Raw, SendError, SubscribeOptions, Talk, TalkConfig, Topic, TopicId,
    WhenFull,
};

use crate::app::{App, Apps as _, Runs, addr, id, ms, run, sealed};

const TOPIC: TopicId = TopicId::new("series/a", "raw");
const OTHER: TopicId = TopicId::new("series/b", "raw");
const PREFIX: TopicId = TopicId::new("series/", "raw");
/// The date at which a cluster starts, in milliseconds since 1970.
const TODAY: u64 = 1_800_000_000_000;
const DAY: u64 = 86_400_000;
const SENDER: usize = 1;

/// Member 0 is the seed and has the inbox, and member 1 sends.
struct Members {
    cluster: Cluster<App>,
    nodes: Vec<NodeId>,
    config: TalkConfig,
    /// Number of messages that were accepted. Each begins with its number.
    sent: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Item {
    Message(u64),
    Missed(u64),
}

fn process(config: TalkConfig, number: usize, epoch: u64, seed: [u8; 32], now: Instant) -> App {
    let (cluster, name) = (ClusterId::from_name("talk"), Name::new(&format!("m{number}")).unwrap());
    let local = Local { cluster, name, addr: addr(number), epoch: Epoch::new(epoch).unwrap() };
    let mut node = Node::new(Config::lan(), local, sealed(), seed, now).unwrap();
    node.join(now, &[addr(0), addr(1)]);
    let mut app = App::new(Talk::new(node, config).unwrap(), Runs::default());
    app.reads = false;
    app
}

fn waits() -> SubscribeOptions {
    SubscribeOptions::new().when_full(WhenFull::Wait)
}

fn drops() -> SubscribeOptions {
    SubscribeOptions::new().when_full(WhenFull::DropOldest)
}

impl Members {
    fn new(topic: TopicId, options: SubscribeOptions) -> Self {
        let mut members = Self::start(TalkConfig::default(), 2, 0);
        members.subscribe(0, topic, options);
        members
    }

    /// Starts members whose sender has been running for `age` milliseconds.
    fn start(config: TalkConfig, size: usize, age: u64) -> Self {
        Self::with_epochs(config, size, TODAY - age, TODAY)
    }

    fn with_epochs(config: TalkConfig, size: usize, of_sender: u64, of_others: u64) -> Self {
        let mut cluster = Cluster::new(160);
        let mut nodes = Vec::new();
        for number in 0..size {
            let epoch = if number == SENDER { of_sender } else { of_others };
            nodes.push(cluster.add(addr(number), |seed, now| process(config, number, epoch, seed, now)));
        }
        run(&mut cluster, ms(2_000));
        Self { cluster, nodes, config, sent: 0 }
    }

    fn subscribe(&mut self, member: usize, topic: TopicId, options: SubscribeOptions) {
        self.cluster.open(self.nodes[member], &[topic], options);
        self.run(1_000);
    }

    fn run(&mut self, millis: u64) {
        run(&mut self.cluster, ms(millis));
    }

    /// Restarts a member, and returns as soon as it has joined.
    fn restart(&mut self, member: usize) {
        let (config, node) = (self.config, self.nodes[member]);
        let epoch = TODAY + u64::try_from(self.cluster.now().since(Instant::ZERO).as_millis()).unwrap();
        self.cluster.restart(node, |seed, now| process(config, member, epoch, seed, now));
        let until = self.cluster.now() + Duration::from_secs(5);
        assert!(self.cluster.run_until(until, |cluster| !cluster.app(node).talk.is_joining()).is_some());
    }

    fn body(&self, len: usize) -> Bytes {
        let mut body = vec![0; len.max(8)];
        body[..8].copy_from_slice(&(self.sent + 1).to_be_bytes());
        body.into()
    }

    fn tell(&mut self, to: Dest<'_>, topic: TopicId, len: usize) -> Result<usize, SendError> {
        let body = self.body(len);
        let receivers = self.cluster.tell(self.nodes[SENDER], to, topic, body)?;
        self.sent += 1;
        Ok(receivers)
    }

    fn publish(&mut self, topic: TopicId, count: usize, len: usize) {
        for _ in 0..count {
            assert!(self.tell(Dest::All, topic, len).unwrap() > 0);
            self.run(5);
        }
        self.run(100);
    }

    fn next_of(&mut self, member: usize, inbox: InboxId) -> Option<Item> {
        let delivery = self.cluster.with(self.nodes[member], |app, now| app.talk.next_delivery(now, inbox));
        Some(match delivery.unwrap()? {
            Delivery::Message(message) => {
                Item::Message(u64::from_be_bytes(*message.body().first_chunk().unwrap()))
            }
            Delivery::Lost(Loss::Missed { count, .. }) => Item::Missed(count),
            other => panic!("{other:?}"),
        })
    }

    fn next(&mut self) -> Option<Item> {
        self.next_of(0, *self.cluster.app(self.nodes[0]).inboxes.last().unwrap())
    }

    fn read_all(&mut self) -> Vec<Item> {
        std::iter::from_fn(|| self.next()).collect()
    }
}

fn messages(numbers: impl IntoIterator<Item = u64>) -> Vec<Item> {
    numbers.into_iter().map(Item::Message).collect()
}

/// Returns the numbers of delivered and of missed messages.
fn totals(items: &[Item]) -> (u64, u64) {
    let (mut delivered, mut missed) = (0, 0);
    for item in items {
        match item {
            Item::Message(_) => delivered += 1,
            Item::Missed(count) => missed += count,
        }
    }
    (delivered, missed)
}

#[test]
fn the_messages_of_a_sender_that_restarts_after_months_arrive() {
    for age in [DAY, 30 * DAY, 80 * DAY, 400 * DAY] {
        let mut members = Members::start(TalkConfig::default(), 2, age);
        members.subscribe(0, TOPIC, SubscribeOptions::new());
        for _ in 0..2 {
            for to in [Dest::All, Dest::One(id(0))] {
                assert_eq!(members.tell(to, TOPIC, 8), Ok(1));
            }
            members.run(100);
            members.restart(SENDER);
        }
        assert_eq!(members.read_all(), messages(1..=4), "after {} days", age / DAY);
    }
}

/// The first message of the new process reaches some subscribers before the news of its start.
#[test]
fn the_messages_of_a_sender_that_restarts_after_months_arrive_before_the_gossip() {
    let mut config = TalkConfig::default();
    config.max_direct = 2;
    let mut members = Members::start(config, 8, 30 * DAY);
    for member in 2..8 {
        members.subscribe(member, TOPIC, SubscribeOptions::new());
    }
    members.publish(TOPIC, 2, 8);
    // Only the seed hears of the restart from the sender, and the others only from its gossip.
    members.restart(SENDER);
    members.publish(TOPIC, 2, 8);
    for member in 2..8 {
        let inbox = members.cluster.app(members.nodes[member]).inboxes[0];
        let items: Vec<Item> = std::iter::from_fn(|| members.next_of(member, inbox)).collect();
        assert_eq!(items, messages(1..=4), "m{member}");
    }
}

#[test]
fn a_restarted_publisher_waits_for_a_subscriber_that_still_reads_its_earlier_messages() {
    // A window takes longer to read than a publisher waits for a subscriber that does not read.
    for (subscribed, topics) in [(TOPIC, [TOPIC; 3]), (PREFIX, [TOPIC, OTHER, TOPIC])] {
        let mut members = Members::new(subscribed, waits());
        let mut items = Vec::new();
        for topic in topics {
            let last = members.sent + 25;
            while members.sent < last {
                while members.sent < last && members.tell(Dest::All, topic, 100_000).is_ok() {}
                members.run(1_500);
                items.extend(members.next());
            }
            members.restart(SENDER);
        }
        items.extend(members.read_all());
        assert_eq!(items, messages(1..=75));
    }
}

#[test]
fn short_runs_of_a_publisher_lose_nothing_at_a_subscriber_with_backpressure() {
    let mut members = Members::new(TOPIC, waits());
    for _ in 0..6 {
        members.publish(TOPIC, 2, 500_000);
        members.restart(SENDER);
    }
    assert_eq!(members.read_all(), messages(1..=12));
}

#[test]
fn a_publisher_in_a_crash_loop_fills_a_bounded_part_of_an_inbox_with_backpressure() {
    let mut members = Members::new(TOPIC, waits().max_messages(2));
    for _ in 0..10 {
        while members.tell(Dest::All, TOPIC, 8).is_ok() {
            members.run(200);
        }
        members.restart(SENDER);
    }
    // Each process sends one message before it learns of the pause.
    assert_eq!(members.read_all(), messages(1..=11));
}

#[test]
fn a_full_inbox_counts_the_lost_messages_of_each_run_of_a_sender() {
    for when_full in [WhenFull::DropOldest, WhenFull::DropNewest] {
        let mut members = Members::new(TOPIC, SubscribeOptions::new().max_messages(3).when_full(when_full));
        for _ in 0..7 {
            members.publish(TOPIC, 2, 8);
            members.restart(SENDER);
        }
        let expected = match when_full {
            WhenFull::DropOldest => [vec![Item::Missed(11)], messages(12..=14)],
            _ => [messages(1..=3), vec![Item::Missed(11)]],
        };
        assert_eq!(members.read_all(), expected.concat());
    }
}

#[test]
fn a_loss_on_a_quiet_topic_is_reported_in_its_place_beside_a_busy_one() {
    let mut members = Members::new(PREFIX, drops().max_messages(2));
    members.publish(OTHER, 1, 8);
    members.publish(TOPIC, 2, 8);
    assert_eq!(members.read_all(), [Item::Missed(1), Item::Message(2), Item::Message(3)]);

    let options = SubscribeOptions::new().max_messages(2).when_full(WhenFull::DropNewest);
    let mut members = Members::new(PREFIX, options);
    members.publish(TOPIC, 2, 8);
    members.publish(OTHER, 1, 8);
    assert_eq!(members.next(), Some(Item::Message(1)));
    members.publish(TOPIC, 1, 8);
    assert_eq!(members.read_all(), [Item::Message(2), Item::Missed(1), Item::Message(4)]);
}

#[test]
fn losses_on_many_topics_do_not_keep_a_slow_subscriber_from_its_messages() {
    let mut members = Members::new(PREFIX, drops().max_messages(2));
    let mut items = Vec::new();
    for number in 0..200 {
        members.tell(Dest::All, TopicId::new(&format!("series/{number}"), "raw"), 8).unwrap();
        if number % 4 == 3 {
            members.run(10);
            items.extend(members.next());
        }
    }
    assert!(totals(&items).0 >= 2, "{items:?}");
    items.extend(members.read_all());
    let (delivered, missed) = totals(&items);
    assert_eq!(delivered + missed, 200);
}

#[test]
fn a_coalescing_subscriber_with_backpressure_that_has_read_everything_blocks_no_publisher() {
    let mut members = Members::new(TOPIC, waits().coalesce());
    for round in 1..=3 {
        members.publish(TOPIC, 10, 100_000);
        assert_eq!(members.read_all(), messages([10 * round]));
        members.run(100);
    }
}

#[test]
fn the_next_process_of_a_skipped_subscriber_gets_all_messages() {
    let mut members = Members::new(TOPIC, waits());
    while members.tell(Dest::All, TOPIC, 100_000).is_ok() {}
    // No connection is left whose end would show the restart.
    members.run(100_000);
    members.restart(0);
    members.subscribe(0, TOPIC, waits());
    let before = members.sent;
    members.publish(TOPIC, 5, 100_000);
    assert_eq!(members.read_all(), messages(before + 1..=before + 5));
}

#[test]
fn messages_to_matching_members_that_do_not_fit_the_send_queue_are_reported_as_missed() {
    let is_first = |member: &Member<'_>| member.name().id() == id(0);
    for to in [Dest::All, Dest::Where(&is_first), Dest::Nearest(1)] {
        let mut members = Members::new(TOPIC, drops().max_bytes(usize::MAX));
        let body = members.body(500_000);
        members.cluster.with(members.nodes[SENDER], |app, now| {
            for _ in 0..20 {
                app.talk.tell(now, to, TOPIC, body.clone()).unwrap();
            }
        });
        members.run(1_000);
        let (delivered, missed) = totals(&members.read_all());
        assert!(missed > 0 && delivered + missed == 20, "{to:?}: {delivered} arrived, {missed} are missed");
    }
}

#[test]
fn a_message_that_is_longer_than_an_inbox_arrives_with_the_short_ones_around_it() {
    for when_full in [WhenFull::DropOldest, WhenFull::DropNewest] {
        let mut members = Members::new(PREFIX, SubscribeOptions::new().max_bytes(4_000).when_full(when_full));
        for (topic, len) in [(OTHER, 8), (TOPIC, 5_000), (OTHER, 8)] {
            members.publish(topic, 1, len);
        }
        assert_eq!(members.read_all(), messages(1..=3));
        // It holds only one of them.
        members.publish(TOPIC, 3, 5_000);
        assert_eq!(totals(&members.read_all()), (1, 2));
    }
}

#[test]
fn a_handler_that_publishes_on_its_own_topic_neither_loses_jobs_nor_waits_for_them() {
    const WORK: Topic<Bytes, Bytes, Raw> = Topic::new("work");
    for options in [SubscribeOptions::new(), waits()] {
        let mut members = Members::start(TalkConfig::default(), 2, 0);
        let serve = |app: &mut App, now| app.talk.serve(now, &[&WORK], options.max_active(1)).unwrap();
        let service = members.cluster.with(members.nodes[0], serve).unwrap();
        for _ in 0..100 {
            members.tell(Dest::One(id(0)), WORK.id(), 8).unwrap();
        }
        members.run(100);
        let result = Bytes::from(vec![0; 100_000]);
        let handle_all = |app: &mut App, now| {
            let mut handled = 0;
            while let Some((_, request)) = app.talk.next_request(now, &service) {
                assert_eq!(app.talk.publish(now, WORK.id(), "", result.clone()), Ok(0));
                app.talk.respond(now, request, Ok(Bytes::new()));
                handled += 1;
            }
            (handled, app.talk.stats().messages_missed)
        };
        assert_eq!(members.cluster.with(members.nodes[0], handle_all), Some((100, 0)), "{options:?}");
    }
}

#[test]
fn a_new_subscription_misses_no_message_from_before_it() {
    for unsubscribed in [0, 1] {
        let mut members = Members::new(TOPIC, SubscribeOptions::new());
        members.publish(TOPIC, 3, 8);
        members.cluster.with(members.nodes[0], |app, now| app.talk.close(now, app.inboxes.pop().unwrap()));
        members.run(1_000);
        for _ in 0..unsubscribed {
            assert_eq!(members.tell(Dest::All, TOPIC, 8), Ok(0));
        }
        members.subscribe(0, TOPIC, SubscribeOptions::new());

        members.cluster.reset_streams(members.nodes[0]);
        members.run(3_000);
        members.publish(TOPIC, 1, 8);
        assert_eq!(members.read_all(), messages([4 + unsubscribed]));
    }
}

#[test]
fn a_leave_that_times_out_reports_the_messages_of_many_topics_as_missed() {
    let mut members = Members::new(PREFIX, SubscribeOptions::new());
    let [reader, sender] = [0, SENDER].map(|member| vec![members.nodes[member]]);
    members.cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[reader, sender])));
    for number in 0..100 {
        assert_eq!(members.tell(Dest::All, TopicId::new(&format!("series/{number}"), "raw"), 8), Ok(1));
    }
    members.cluster.with(members.nodes[SENDER], |app, now| app.talk.leave_within(now, ms(2_000)));
    members.run(10_000);
    assert_eq!(totals(&members.read_all()), (0, 100));
}

#[test]
fn published_messages_do_not_let_a_sender_overrun_the_jobs_of_a_service_with_backpressure() {
    const WORK: Topic<Bytes, Bytes, Raw> = Topic::new("work");
    for publishes in [false, true] {
        let mut members = Members::start(TalkConfig::default(), 2, 0);
        let serve = |app: &mut App, now| app.talk.serve(now, &[&WORK], waits()).unwrap();
        let service = members.cluster.with(members.nodes[0], serve).unwrap();
        members.run(1_000);
        let handle = |app: &mut App, now| {
            let (_, request) = app.talk.next_request(now, &service)?;
            app.talk.respond(now, request, Ok(Bytes::new()));
            Some(())
        };
        let mut handled = 0;
        for _ in 0..80 {
            while members.sent < 60 && members.tell(Dest::All, WORK.id(), 100_000).is_ok() {
                let publish = |app: &mut App, now| app.talk.publish(now, WORK.id(), "", Bytes::new());
                if publishes {
                    assert_eq!(members.cluster.with(members.nodes[SENDER], publish), Some(Ok(0)));
                }
            }
            members.run(500);
            handled += members.cluster.with(members.nodes[0], handle).flatten().iter().count();
        }
        assert_eq!(handled, 60, "{publishes}");
    }
}

#[test]
fn a_message_that_is_too_long_for_its_receivers_is_missed_in_its_place() {
    for age in [0, 30 * DAY] {
        let mut config = TalkConfig::default();
        config.max_direct = 2;
        let mut members = Members::start(config, 5, age);
        members.config.max_message = 100_000;
        for member in 2..5 {
            members.restart(member);
            members.subscribe(member, TOPIC, SubscribeOptions::new());
        }
        members.publish(TOPIC, 1, 8);
        assert_eq!(members.tell(Dest::Where(&|_| true), TOPIC, 200_000), Ok(3));
        members.run(100);
        members.publish(TOPIC, 1, 8);
        for member in 2..5 {
            let inbox = members.cluster.app(members.nodes[member]).inboxes[0];
            let items: Vec<Item> = std::iter::from_fn(|| members.next_of(member, inbox)).collect();
            assert_eq!(
                items,
                [Item::Message(1), Item::Missed(1), Item::Message(3)],
                "m{member} after {} days",
                age / DAY
            );
        }
    }
}

#[test]
fn the_messages_of_a_restarted_sender_arrive_at_members_whose_clocks_were_never_set() {
    for epoch in [TODAY, 20_000] {
        let mut config = TalkConfig::default();
        config.max_direct = 2;
        let mut members = Members::with_epochs(config, 8, TODAY - 10 * DAY, epoch);
        for member in 2..8 {
            members.subscribe(member, TOPIC, SubscribeOptions::new());
        }
        members.publish(TOPIC, 2, 8);
        // So that the messages overtake the gossip about the restart.
        let sides = [members.nodes[..2].to_vec(), members.nodes[2..].to_vec()];
        members.cluster.network.add_rule(Firewall::between(&sides));
        members.restart(SENDER);
        members.publish(TOPIC, 2, 8);
        for member in 2..8 {
            let inbox = members.cluster.app(members.nodes[member]).inboxes[0];
            let items: Vec<Item> = std::iter::from_fn(|| members.next_of(member, inbox)).collect();
            assert_eq!(items, messages(1..=4), "m{member} with the epoch {epoch}");
        }
    }
}
