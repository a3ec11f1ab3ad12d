//! Flow control, and the detection of lost messages.

use std::collections::BTreeMap;
use std::iter;
use std::time::Duration;

use sim::fault::{Firewall, Paths};
use sim::{Cluster, Kernel, Link, NodeId, Rng, Seed, StreamFaults};
use swim_core::Instant;
use swim_talk::internal::Deliveries;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{Bytes, Delivery, Dest, Loss, SendError, SubscribeOptions, TalkConfig, TopicId, WhenFull};

use crate::app::{App, Apps as _, Members, NEWS, addr, cluster, cluster_of, forwarding, id, ms, run};

const TOPIC: TopicId = TopicId::new("test/flow", "raw");

/// Returns the numbers of delivered and missed messages of a sender. Panics if any are out of order.
fn account(app: &App, from: usize) -> (u64, u64) {
    let (mut delivered, mut missed, mut last) = (0, 0, None);
    for (_, delivery) in &app.delivered {
        match delivery {
            Delivery::Message(message) if message.from() == id(from) && message.topic() == TOPIC => {
                let number = message
                    .body()
                    .iter()
                    .take(8)
                    .fold(0, |number: u64, &digit| number * 10 + u64::from(digit - b'0'));
                assert!(last < Some(number), "{number} behind {last:?}");
                (delivered, last) = (delivered + 1, Some(number));
            }
            Delivery::Lost(Loss::Missed { from: sender, topic, count, .. })
                if *sender == id(from) && *topic == TOPIC =>
            {
                missed += count;
            }
            _ => {}
        }
    }
    (delivered, missed)
}

fn body(number: u64, len: usize) -> Bytes {
    let mut body = format!("{number:08}").into_bytes();
    body.resize(len.max(8), b'0');
    body.into()
}

/// Takes as many items from the last inbox as a program gets at once.
fn take(app: &mut App, now: Instant) -> Vec<Delivery> {
    let mut deliveries = Deliveries::default();
    app.talk.take_deliveries(now, *app.inboxes.last().unwrap(), &mut deliveries);
    deliveries.collect()
}

/// Publishes messages without an input between them, until one fails. Returns the number of those that were sent.
fn publish_burst(cluster: &mut Cluster<App>, node: NodeId, bodies: &[Bytes]) -> usize {
    let burst = |app: &mut App, now| {
        bodies.iter().take_while(|&body| app.talk.tell(now, Dest::All, TOPIC, body.clone()).is_ok()).count()
    };
    cluster.with(node, burst).unwrap()
}

/// Starts a cluster whose last member has an inbox with backpressure, and does not read it.
fn with_slow_reader(seed: u64, size: usize) -> (Cluster<App>, Vec<NodeId>) {
    let (mut cluster, nodes, _) = cluster(seed, size);
    cluster.with(nodes[size - 1], |app, now| {
        app.open(now, &[TOPIC], SubscribeOptions::new().max_bytes(1 << 20));
        app.reads = false;
    });
    run(&mut cluster, ms(3_000));
    (cluster, nodes)
}

#[depth::large_test]
fn every_message_is_delivered_or_reported_as_missed() {
    // With seed 19, the last messages of a sender are dropped in favour of those of others.
    for seed in [1, 2, 3, 4, 5, 19] {
        let policies = [WhenFull::DropOldest, WhenFull::DropNewest, WhenFull::DropOldest, WhenFull::Wait];
        account_for_all(seed, cluster(seed, 4), policies);
    }
    // With more receivers than a broadcast has.
    for seed in 6..12 {
        let policies =
            [WhenFull::DropOldest, WhenFull::DropNewest, WhenFull::DropOldest, WhenFull::DropNewest];
        account_for_all(seed, forwarding(seed, 4, 2), policies);
    }
}

fn account_for_all(seed: u64, (mut cluster, nodes, _): Members, policies: [WhenFull; 4]) {
    let mut rng = Rng::new(Seed::from(seed).child(100));
    for (&node, when_full) in nodes.iter().zip(policies) {
        let options = SubscribeOptions::new().max_messages(20).when_full(when_full);
        cluster.open(node, &[TOPIC], options);
    }
    run(&mut cluster, ms(3_000));
    let mut sent = BTreeMap::<usize, u64>::new();
    // Readers count from the first message.
    for (number, &node) in nodes.iter().enumerate() {
        *sent.entry(number).or_default() += 1;
        cluster.tell(node, Dest::All, TOPIC, body(1, 8)).unwrap();
    }
    run(&mut cluster, ms(1_000));
    for _ in 0..400 {
        let number = rng.index(4);
        match rng.below(30) {
            0 => drop(cluster.with(nodes[number], |app, _| app.reads = !app.reads)),
            1 => cluster.network.set_streams(StreamFaults { reset: 0.05, ..StreamFaults::default() }),
            2 => cluster.network.set_streams(StreamFaults::default()),
            _ => {
                let next = sent[&number] + 1;
                let len = if rng.chance(0.05) { 300_000 } else { 20 };
                match cluster.tell(nodes[number], Dest::All, TOPIC, body(next, len)) {
                    Ok(receivers) => {
                        assert_eq!(receivers, 4);
                        sent.insert(number, next);
                    }
                    Err(error) => assert_eq!(error, SendError::Full),
                }
            }
        }
        run(&mut cluster, rng.duration(&(Duration::ZERO..=ms(20))));
    }
    cluster.network.set_streams(StreamFaults::default());
    for &node in &nodes {
        cluster.read(node);
    }
    run(&mut cluster, ms(5_000));
    for (reader, &node) in nodes.iter().enumerate() {
        for (&sender, &count) in &sent {
            let (delivered, missed) = account(cluster.app(node), sender);
            assert_eq!(
                delivered + missed,
                count,
                "seed {seed}: m{reader} got {delivered} and missed {missed} of m{sender}, {:?}",
                cluster.app(node).talk.stats()
            );
        }
    }
}

#[depth::large_test]
fn a_slow_reader_that_drops_messages_does_not_delay_other_members() {
    let (mut cluster, nodes, _) = cluster(41, 4);
    for &node in &nodes[1..] {
        cluster.open(node, &[TOPIC], SubscribeOptions::new().when_full(WhenFull::DropOldest));
    }
    cluster.with(nodes[3], |app, _| app.reads = false);
    run(&mut cluster, ms(3_000));
    for number in 0..20_000_u64 {
        cluster.tell(nodes[0], Dest::All, TOPIC, body(number, 500)).unwrap();
        if number % 30 == 0 {
            run(&mut cluster, ms(1));
        }
    }
    run(&mut cluster, ms(100));
    let read = |number: usize| cluster.app(nodes[number]).bodies().len();
    assert_eq!([read(1), read(2), read(3)], [20_000, 20_000, 0]);
    cluster.read(nodes[3]);
    let (delivered, missed) = account(cluster.app(nodes[3]), 0);
    assert!(delivered + missed == 20_000 && delivered > 5_000 && missed > 5_000, "{delivered}, {missed}");
}

#[depth::large_test]
fn an_inbox_with_backpressure_loses_no_message() {
    let (mut cluster, nodes, _) = cluster(42, 3);
    cluster.with(nodes[1], |app, now| {
        app.open(now, &[TOPIC], SubscribeOptions::new().max_messages(90).when_full(WhenFull::Wait));
        app.reads = false;
    });
    cluster.open(nodes[2], &[TOPIC], SubscribeOptions::default());
    run(&mut cluster, ms(3_000));
    let (mut number, mut refused) = (0, 0);
    for round in 0..4_000 {
        match cluster.tell(nodes[0], Dest::All, TOPIC, body(number + 1, 10_000)) {
            Ok(_) => number += 1,
            Err(_) => refused += 1,
        }
        let read = cluster.app(nodes[1]).bodies().len() as u64;
        assert!((number - read) * 10_000 <= 1 << 20, "more is unread than the inbox and one round trip hold");
        // It reads for 20 ms of every second.
        cluster.with(nodes[1], |app, now| {
            app.reads = round % 1_000 < 20;
            app.step(now);
        });
        run(&mut cluster, ms(1));
    }
    cluster.read(nodes[1]);
    run(&mut cluster, ms(1_000));
    assert!(refused > 1_000 && number > 400, "{number} sent, {refused} refused");
    for node in &nodes[1..] {
        assert_eq!(account(cluster.app(*node), 0), (number, 0));
    }
}

#[test]
fn publishers_wait_for_a_slow_reader_that_never_pauses() {
    let (mut cluster, nodes) = with_slow_reader(57, 3);
    // Messages of the second sender are only read after those that the first one has sent.
    let (mut sent, mut read) = ([0; 2], 0);
    for _ in 0..1_100 {
        for (from, sent) in sent.iter_mut().enumerate() {
            while *sent < 500 {
                let body = body(*sent + 1, 5_000);
                match cluster.tell(nodes[from], Dest::All, TOPIC, body) {
                    Ok(1) => *sent += 1,
                    _ => break,
                }
            }
            run(&mut cluster, ms(50));
        }
        cluster.with(nodes[2], |app, now| {
            let delivery = app.talk.next_delivery(now, *app.inboxes.last().unwrap());
            assert!(
                !matches!(delivery, Some(Delivery::Lost(Loss::Missed { .. }))),
                "{delivery:?} after {read}"
            );
            read += u64::from(delivery.is_some());
        });
    }
    assert_eq!((sent, read), ([500; 2], 1_000));
}

#[test]
fn publishers_wait_for_a_program_that_confirms_that_it_reads_what_it_has_taken() {
    let (mut cluster, nodes) = with_slow_reader(59, 2);
    let (mut sent, mut taken) = (0, Vec::new());
    for _ in 0..30 {
        while cluster.tell(nodes[0], Dest::All, TOPIC, body(sent + 1, 5_000)) == Ok(1) {
            sent += 1;
        }
        run(&mut cluster, ms(1_000));
        cluster.with(nodes[1], |app, now| {
            let inbox = *app.inboxes.last().unwrap();
            if taken.is_empty() {
                taken.extend(take(app, now));
            } else {
                app.talk.confirm_reading(now, inbox);
            }
        });
    }
    assert!((2..sent).contains(&(taken.len() as u64)), "{} of {sent} are taken", taken.len());
    let mut last = 0;
    while last < taken.len() {
        last = taken.len();
        cluster.with(nodes[1], |app, now| {
            taken.extend(take(app, now));
        });
    }
    assert!(taken.iter().all(|delivery| matches!(delivery, Delivery::Message(_))));
    assert_eq!(taken.len() as u64, sent);
}

#[depth::large_test]
fn an_inbox_treats_a_burst_like_single_messages() {
    let inboxes = [
        SubscribeOptions::new(),
        SubscribeOptions::new().max_messages(333).when_full(WhenFull::DropOldest),
        SubscribeOptions::new().max_messages(333).when_full(WhenFull::DropNewest),
        SubscribeOptions::new().max_bytes(50_000).when_full(WhenFull::DropOldest),
        SubscribeOptions::new().max_bytes(50_000).when_full(WhenFull::DropNewest),
        SubscribeOptions::new().coalesce(),
    ];
    let len = |number: usize| if number.is_multiple_of(97) { 5_000 } else { number % 200 };
    let bodies: Vec<Bytes> = (1..=1_000).map(|number| body(number as u64, len(number))).collect();
    for inbox in inboxes {
        let read = |burst: usize| {
            let (mut cluster, nodes, _) = cluster(60, 3);
            for &node in &nodes {
                cluster.open(node, &[TOPIC], inbox);
                cluster.with(node, |app, _| app.reads = false);
            }
            run(&mut cluster, ms(3_000));
            for bodies in bodies.chunks(burst) {
                assert_eq!(publish_burst(&mut cluster, nodes[0], bodies), bodies.len());
                run(&mut cluster, ms(20));
            }
            run(&mut cluster, ms(1_000));
            // One reads message by message, the other one as many as it gets.
            cluster.read(nodes[1]);
            let single: Vec<Delivery> =
                cluster.app(nodes[1]).delivered.iter().map(|(_, item)| item.clone()).collect();
            let batches = iter::from_fn(|| cluster.with(nodes[2], take).filter(|batch| !batch.is_empty()));
            assert_eq!(
                batches.inspect(|batch| assert!(batch.len() < 128)).flatten().collect::<Vec<_>>(),
                single
            );
            cluster.read(nodes[0]);
            assert_eq!(cluster.app(nodes[0]).bodies(), cluster.app(nodes[1]).bodies(), "its own");
            assert_eq!(account(cluster.app(nodes[0]), 0), account(cluster.app(nodes[1]), 0));
            single
        };
        let expected = read(1);
        assert!(!expected.is_empty());
        assert_eq!(read(300), expected, "{inbox:?}");
    }
}

#[test]
fn a_burst_that_is_queued_when_its_link_breaks_takes_a_relay() {
    let bodies: Vec<Bytes> = (1..=5_000).map(|number| body(number, 100)).collect();
    let (mut cluster, nodes, _) = cluster(62, 3);
    cluster.open(nodes[2], &[TOPIC], SubscribeOptions::new());
    run(&mut cluster, ms(3_000));
    publish_burst(&mut cluster, nodes[0], &bodies[..1]);
    run(&mut cluster, ms(100));
    cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[vec![nodes[0]], vec![nodes[2]]])));
    assert_eq!(publish_burst(&mut cluster, nodes[0], &bodies[1..]), 4_999);
    run(&mut cluster, ms(180_000));
    assert_eq!(account(cluster.app(nodes[2]), 0), (5_000, 0));
}

#[test]
fn publishers_skip_an_inbox_that_is_not_read_even_if_another_one_is() {
    let (mut cluster, nodes, _) = cluster(58, 2);
    cluster.with(nodes[1], |app, now| {
        app.reads = false;
        (0..2).for_each(|_| app.open(now, &[TOPIC], SubscribeOptions::new().max_messages(20)));
    });
    run(&mut cluster, ms(3_000));
    let mut sent = 0;
    for _ in 0..300 {
        let body = body(sent + 1, 10_000);
        sent += u64::from(cluster.tell(nodes[0], Dest::All, TOPIC, body) == Ok(1));
        cluster.with(nodes[1], |app, now| app.talk.next_delivery(now, *app.inboxes.last().unwrap()));
        run(&mut cluster, ms(100));
    }
    assert!((190..220).contains(&sent), "{sent} sent in 30 s");
}

/// Publishes a message, and repeats that while a subscriber applies backpressure.
fn publish(cluster: &mut Cluster<App>, from: NodeId, topic: TopicId, body: &Bytes) {
    while cluster.tell(from, Dest::All, topic, body.clone()) != Ok(1) {
        run(cluster, ms(1));
    }
}

#[depth::large_test]
fn a_publisher_waits_for_each_limit_on_the_way_to_its_reader() {
    let topics = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| TopicId::new(name, "raw"));
    let (mut cluster, nodes, _) = cluster(44, 2);
    cluster.open(nodes[1], &topics, SubscribeOptions::new().when_full(WhenFull::Wait));
    run(&mut cluster, ms(3_000));
    // The windows of eight topics exceed the queue of a link.
    for number in 0..20 {
        topics.iter().for_each(|&topic| publish(&mut cluster, nodes[0], topic, &body(number, 60_000)));
    }
    // One long message fills it.
    publish(&mut cluster, nodes[0], topics[0], &body(20, 16 << 20));
    (0..1_000).for_each(|number| publish(&mut cluster, nodes[0], topics[1], &body(number, 8)));
    run(&mut cluster, ms(5_000));
    let reader = cluster.app(nodes[1]);
    assert_eq!((reader.delivered.len(), reader.bodies().len()), (1_161, 1_161));
}

#[depth::large_test]
fn messages_to_some_members_arrive_in_order_or_are_counted() {
    for (seed, cut) in [(45, 3_000), (46, 7_000), (47, 8_000), (48, 20_000), (49, 40_000)] {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        for &node in &nodes[1..] {
            cluster.open(node, &[TOPIC], SubscribeOptions::default());
        }
        run(&mut cluster, ms(3_000));
        let mut sent = [0; 3];
        for round in 0..700 {
            match round {
                100 if seed % 2 == 0 => cluster.network.isolate(nodes[1]),
                100 => cluster.network.partition(&[&nodes[..1], &nodes[1..2]]),
                _ if round == 100 + cut / 100 => cluster.network.repair(),
                _ => {}
            }
            for to in [1, 2] {
                let told = cluster.with(nodes[0], |app, now| {
                    let body = body(sent[to] + 1, 20);
                    match round % 2 {
                        0 => app.talk.tell(now, Dest::One(id(to)), TOPIC, body),
                        _ => {
                            let is_it = |member: &swim_core::Member<'_>| member.name().id() == id(to);
                            app.talk.tell(now, Dest::Where(&is_it), TOPIC, body)
                        }
                    }
                });
                sent[to] += u64::from(matches!(told, Some(Ok(_))));
            }
            run(&mut cluster, ms(100));
        }
        run(&mut cluster, ms(5_000));
        for to in [1, 2] {
            let (delivered, missed) = account(cluster.app(nodes[to]), 0);
            assert_eq!(delivered + missed, sent[to], "seed {seed}: m{to} got {delivered}, missed {missed}");
            assert!(to == 1 || missed == 0, "seed {seed}: m2 was always reachable");
        }
    }
}

/// It reads before it knows the sender that it must report to, because the member that it joins through is down.
#[test]
fn a_restarted_subscriber_does_not_block_publishers() {
    let (mut cluster, nodes, runs) = cluster(58, 4);
    let waits =
        |app: &mut App, now| app.open(now, &[TOPIC], SubscribeOptions::new().when_full(WhenFull::Wait));
    cluster.with(nodes[1], waits);
    run(&mut cluster, ms(3_000));
    let tell = |number| move |app: &mut App, now| app.talk.tell(now, Dest::All, TOPIC, body(number, 35_000));
    cluster.with(nodes[2], tell(0)).unwrap().unwrap();
    run(&mut cluster, ms(100));
    cluster.crash(nodes[0]);
    cluster.crash(nodes[1]);
    run(&mut cluster, ms(100));
    cluster.restart(nodes[1], |seed, now| crate::app::member(1, 2, true, &runs, seed, now));
    cluster.with(nodes[1], waits);
    let mut number = 1;
    for _ in 0..200 {
        while number < 200 && cluster.with(nodes[2], tell(number)).unwrap().is_ok() {
            number += 1;
        }
        run(&mut cluster, ms(10));
    }
    assert_eq!(number, 200);
}

#[test]
fn an_isolated_subscriber_learns_of_the_last_messages_that_it_missed() {
    for (seed, cut) in [(50, 7_000), (51, 20_000), (52, 60_000)] {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        cluster.open(nodes[1], &[TOPIC], SubscribeOptions::default());
        run(&mut cluster, ms(3_000));
        let tell = |cluster: &mut Cluster<App>, number| {
            cluster.tell(nodes[0], Dest::All, TOPIC, body(number, 8)).unwrap();
            run(cluster, ms(100));
        };
        tell(&mut cluster, 1);
        cluster.network.isolate(nodes[1]);
        (2..100).for_each(|number| tell(&mut cluster, number));
        run(&mut cluster, ms(cut));
        cluster.network.repair();
        run(&mut cluster, ms(60_000));
        let (delivered, missed) = account(cluster.app(nodes[1]), 0);
        assert_eq!(delivered + missed, 99, "seed {seed}: {delivered} arrived, {missed} are missed");
    }
}

/// The subscriber drops its links during the outage. The sender detects that when TCP retransmits, long after the
/// outage.
#[test]
fn a_subscriber_learns_what_it_missed_however_late_the_links_of_the_sender_resume() {
    for seed in depth::cases(60..70) {
        let (mut cluster, nodes, _) = cluster(seed, 5);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.open(nodes[1], &[TOPIC], SubscribeOptions::default());
        run(&mut cluster, ms(3_000));
        for number in 1..=50 {
            cluster.tell(nodes[0], Dest::All, TOPIC, body(number, 8)).unwrap();
            run(&mut cluster, ms(10));
            if number == 34 {
                cluster.network.isolate(nodes[0]);
            }
        }
        run(&mut cluster, ms(10_000));
        cluster.network.repair();
        cluster.network.partition(&[&nodes[..1], &nodes[1..2]]);
        run(&mut cluster, ms(40_000));
        cluster.network.repair();
        run(&mut cluster, ms(120_000));
        let (delivered, missed) = account(cluster.app(nodes[1]), 0);
        assert_eq!(delivered + missed, 50, "seed {seed}: {delivered} arrived, {missed} are missed");
    }
}

#[test]
fn a_message_arrives_when_connections_are_stable_again() {
    for seed in depth::cases(53..61) {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        for &node in &nodes[1..] {
            cluster.open(node, &[TOPIC], SubscribeOptions::default());
        }
        run(&mut cluster, ms(3_000));
        let tell = |cluster: &mut Cluster<App>, number, len| {
            cluster.tell(nodes[0], Dest::All, TOPIC, body(number, len)).unwrap();
        };
        tell(&mut cluster, 1, 8);
        run(&mut cluster, ms(1_000));
        cluster.network.set_streams(StreamFaults { reset: 0.2, ..StreamFaults::default() });
        tell(&mut cluster, 2, 190_000);
        run(&mut cluster, ms(7_000));
        cluster.network.set_streams(StreamFaults::default());
        run(&mut cluster, ms(40_000));
        for &node in &nodes[1..] {
            assert_eq!(account(cluster.app(node), 0), (2, 0), "seed {seed}");
        }
    }
}

#[test]
fn a_long_message_is_stored_behind_an_unread_short_one() {
    let (mut cluster, nodes) = with_slow_reader(53, 2);
    publish(&mut cluster, nodes[0], TOPIC, &body(1, 8));
    publish(&mut cluster, nodes[0], TOPIC, &body(2, 3_000_000));
    run(&mut cluster, ms(1_000));
    cluster.read(nodes[1]);
    run(&mut cluster, ms(1_000));
    assert_eq!(account(cluster.app(nodes[1]), 0), (2, 0));
}

#[depth::large_test]
fn messages_sent_while_a_reader_was_down_do_not_block_their_sender() {
    for rounds in 0..50 {
        let (mut cluster, nodes, runs) = cluster(56, 3);
        cluster.network.set_kernel(Kernel::Linux);
        let open =
            |app: &mut App, now| app.open(now, &[TOPIC], SubscribeOptions::new().when_full(WhenFull::Wait));
        cluster.with(nodes[1], open);
        run(&mut cluster, ms(3_000));
        let mut number = 0;
        let mut tell = |cluster: &mut Cluster<App>, len| {
            number += 1;
            cluster.tell(nodes[0], Dest::All, TOPIC, body(number, len))
        };
        assert_eq!(tell(&mut cluster, 8), Ok(1));
        run(&mut cluster, ms(100));
        cluster.crash(nodes[1]);
        for round in 0..rounds {
            assert!(tell(&mut cluster, if round + 3 == rounds { 900_000 } else { 8 }).is_ok());
            run(&mut cluster, ms(100));
        }
        cluster.restart(nodes[1], |seed, now| crate::app::member(1, 2, true, &runs, seed, now));
        cluster.with(nodes[1], open);
        run(&mut cluster, ms(3_000));
        assert_eq!(tell(&mut cluster, 8), Ok(1));
        run(&mut cluster, ms(1_000));
        assert_eq!(tell(&mut cluster, 900_000), Ok(1), "down for {rounds} rounds");
    }
}

#[depth::large_test]
fn copies_for_one_relay_fit_its_queue_together() {
    let topics = ["a", "b", "c", "d", "e", "f"].map(|name| TopicId::new(name, "raw"));
    let (mut cluster, nodes, _) = cluster(55, 3);
    for &node in &nodes[1..] {
        cluster.open(node, &topics, SubscribeOptions::new().when_full(WhenFull::Wait));
    }
    run(&mut cluster, ms(3_000));
    cluster.network.partition(&[&nodes[..1], &nodes[1..2]]);
    // The first message selects a relay.
    let tell = |cluster: &mut Cluster<App>, topic, len| {
        while cluster.tell(nodes[0], Dest::All, topic, body(1, len)) != Ok(2) {
            run(cluster, ms(1));
        }
    };
    tell(&mut cluster, topics[0], 8);
    run(&mut cluster, ms(10_000));
    topics.iter().for_each(|&topic| tell(&mut cluster, topic, 1_100_000));
    run(&mut cluster, ms(10_000));
    for &node in &nodes[1..] {
        assert_eq!(cluster.app(node).bodies().len(), 7);
    }
}

/// Neither the sender nor the member that relays for it can reach the new address at first.
#[test]
fn messages_follow_a_reader_to_its_new_address() {
    for seed in depth::cases(0..20) {
        let (mut cluster, nodes, _) = cluster(seed, 5);
        cluster.open(nodes[1], &[TOPIC], SubscribeOptions::new());
        run(&mut cluster, ms(10_000));
        // Lost packets delay the messages differently.
        cluster.network.set_links(Link { latency: ms(1)..=ms(1), loss: 0.03 });
        for &node in &nodes[2..] {
            cluster.tell(node, Dest::All, NEWS, "news".into()).unwrap();
        }
        run(&mut cluster, ms(100));
        cluster.change_addr(nodes[1], addr(300));
        for &node in &nodes[2..4] {
            cluster.tell(node, Dest::All, NEWS, "news".into()).unwrap();
        }
        for number in 1..=5 {
            cluster.tell(nodes[4], Dest::All, TOPIC, body(number, 200_000)).unwrap();
        }
        run(&mut cluster, ms(200));
        cluster.with(nodes[1], |app, now| app.talk.advertise(now, &addr(300)).unwrap());
        run(&mut cluster, ms(30_000));
        assert_eq!(account(cluster.app(nodes[1]), 4), (5, 0), "seed {seed}");
    }
}

#[depth::large_test]
fn messages_wait_while_no_member_can_connect_to_their_reader() {
    for (seed, blocked) in [(0, 5_000), (1, 20_000), (2, 60_000), (3, 120_000)] {
        let (mut cluster, nodes, _) = cluster(seed, 5);
        cluster.open(nodes[1], &[TOPIC], SubscribeOptions::new());
        run(&mut cluster, ms(3_000));
        let others = [nodes[0], nodes[2], nodes[3], nodes[4]];
        cluster
            .network
            .add_rule(Firewall::datagrams_only(Paths::between(&[vec![nodes[1]], others.to_vec()])));
        cluster.tell(nodes[0], Dest::All, TOPIC, body(1, 8)).unwrap();
        run(&mut cluster, ms(blocked));
        cluster.network.clear_rules();
        cluster.tell(nodes[0], Dest::All, TOPIC, body(2, 8)).unwrap();
        run(&mut cluster, ms(30_000));
        assert_eq!(account(cluster.app(nodes[1]), 0), (2, 0), "{blocked} ms");
    }
}

#[test]
fn a_link_whose_message_is_still_under_way_is_not_closed_in_favour_of_others() {
    for seed in depth::cases(0..5) {
        let mut config = TalkConfig::default();
        config.max_links = 8;
        let (mut cluster, nodes, _) = cluster_of(seed, 12, config);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.open(nodes[1], &[TOPIC], SubscribeOptions::new());
        cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "news".into()).unwrap();
        run(&mut cluster, ms(3_000));
        cluster.network.partition(&[&nodes[..1], &nodes[1..2]]);
        cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, body(1, 8)).unwrap();
        run(&mut cluster, ms(1_200));
        for to in 2..12 {
            cluster.tell(nodes[0], Dest::One(id(to)), NEWS, "news".into()).unwrap();
        }
        run(&mut cluster, ms(2_000));
        cluster.network.repair();
        cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, body(2, 8)).unwrap();
        run(&mut cluster, ms(30_000));
        assert_eq!(account(cluster.app(nodes[1]), 0), (2, 0), "seed {seed}");
    }
}
