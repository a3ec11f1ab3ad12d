//! Broadcasts.

use sim::{Cluster, Kernel, Link, Rng, Seed};
use swim_core::MemberId;
use swim_talk::{Bytes, CallOptions, Delivery, Dest, Loss, SendError, Stamp, SubscribeOptions};

use crate::app::{App, Apps as _, ECHO, NEWS, addr, cluster, id, member, ms, run, run_until_whole};

/// Returns the broadcasts that a member has received, in order. Panics if any are missing.
pub(crate) fn received(app: &App) -> Vec<(Stamp, MemberId, Bytes)> {
    let received = app.delivered.iter().map(|(_, delivery)| match delivery {
        Delivery::Message(message) => {
            (message.stamp().expect("a broadcast"), message.from(), message.body().clone())
        }
        other => panic!("{other:?}"),
    });
    received.collect()
}

fn broadcast(cluster: &mut Cluster<App>, node: sim::NodeId, body: impl Into<Bytes>) {
    let body = body.into();
    cluster.with(node, |app, now| {
        app.talk.broadcast(now, NEWS, body).unwrap();
        app.step(now);
    });
}

#[test]
fn a_broadcast_reaches_all_members_once_and_in_order() {
    let (mut cluster, nodes, _) = cluster(51, 5);
    for number in 0..200_usize {
        broadcast(&mut cluster, nodes[number % 5], number.to_string());
        if number % 5 == 4 {
            run(&mut cluster, ms(20));
        }
    }
    run(&mut cluster, ms(500));
    let orders = nodes[1..].iter().map(|&node| {
        let mut all = received(cluster.app(node));
        for sender in 0..5 {
            let numbers: Vec<usize> = all
                .iter()
                .filter(|(_, from, _)| *from == id(sender))
                .map(|(_, _, body)| std::str::from_utf8(body).unwrap().parse().unwrap())
                .collect();
            assert_eq!(numbers, (0..40).map(|round| round * 5 + sender).collect::<Vec<_>>());
        }
        all.sort();
        all
    });
    let orders: Vec<_> = orders.collect();
    assert!(orders.iter().all(|order| *order == orders[0]), "stamps give all members the same order");
}

#[test]
fn a_long_broadcast_is_rejected() {
    let (mut cluster, nodes, _) = cluster(52, 2);
    let sent = |cluster: &mut Cluster<App>, len: usize| {
        cluster.with(nodes[0], |app, now| app.talk.broadcast(now, NEWS, vec![0; len].into())).unwrap()
    };
    assert_eq!(sent(&mut cluster, 65_537), Err(SendError::TooLong { len: 65_537, max: 65_536 }));
    assert!(sent(&mut cluster, 65_536).is_ok());
    run(&mut cluster, ms(500));
    assert_eq!(received(cluster.app(nodes[1]))[0].2.len(), 65_536);
    cluster.with(nodes[0], |app, now| app.talk.leave(now));
    assert_eq!(sent(&mut cluster, 1), Err(SendError::Leaving));
}

#[depth::large_test]
fn broadcasts_cross_a_healed_partition() {
    let (mut cluster, nodes, _) = cluster(53, 7);
    cluster.network.partition(&[&nodes[..3], &nodes[3..]]);
    for number in 0..200_u32 {
        broadcast(&mut cluster, nodes[1], format!("left {number}"));
        broadcast(&mut cluster, nodes[4], format!("right {number}"));
        run(&mut cluster, ms(1_500));
    }
    for &node in &nodes[1..] {
        assert_eq!(received(cluster.app(node)).len(), 200);
    }
    cluster.network.repair();
    run_until_whole(&mut cluster, 7);
    // The pause behind those that were queued before the verdict, and 16 gossip rounds.
    run(&mut cluster, ms(2_500 + 3_200));
    for &node in &nodes[1..] {
        let bodies = cluster.app(node).bodies();
        for side in ["left", "right"] {
            let of_side: Vec<_> = bodies.iter().filter(|body| body.starts_with(side.as_bytes())).collect();
            let all: Vec<_> = (0..200).map(|number| format!("{side} {number}")).collect();
            assert_eq!(of_side, all.iter().collect::<Vec<_>>(), "{node:?}");
        }
    }
}

/// After an outage, TCP connections resume at different times, some as late as the outage was long.
#[depth::large_test]
fn an_isolated_member_misses_no_broadcast_however_late_its_links_resume() {
    for seed in 100..120 {
        let (mut cluster, nodes, _) = cluster(seed, 5);
        cluster.network.set_kernel(Kernel::Linux);
        let outage = 1_000 + (seed - 100) * 500;
        for round in 0..100_u64 {
            for &node in &nodes {
                broadcast(&mut cluster, node, round.to_string());
            }
            run(&mut cluster, ms(200));
            match round {
                20 => cluster.network.isolate(nodes[3]),
                _ if round == 20 + outage / 200 => cluster.network.rejoin(nodes[3]),
                _ => {}
            }
        }
        run_until_whole(&mut cluster, 5);
        run(&mut cluster, ms(30_000));
        for &node in &nodes[1..] {
            let count = received(cluster.app(node)).len();
            assert_eq!(count, 500, "seed {seed}, {node:?}, isolated for {outage} ms");
        }
    }
}

#[test]
fn the_loss_of_a_first_broadcast_is_reported() {
    let (mut cluster, nodes, _) = cluster(57, 2);
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "opens a link", CallOptions::default());
    run(&mut cluster, ms(100));
    cluster.with(nodes[0], |app, now| app.broadcast_past(now, id(1), "lost".into()));
    let sent = |cluster: &Cluster<App>| cluster.app(nodes[1]).talk.stats().messages_sent;
    let before = sent(&cluster);
    broadcast(&mut cluster, nodes[0], "news");
    for _ in 0..1_000 {
        run(&mut cluster, ms(1));
        if sent(&cluster) > before {
            break;
        }
    }
    // It has requested the missing broadcast, and gets no response.
    cluster.network.isolate(nodes[1]);
    run(&mut cluster, ms(15_000));
    let app = cluster.app(nodes[1]);
    assert_eq!(
        app.delivered[0].1,
        Delivery::Lost(Loss::Missed { from: id(0), topic: NEWS, topic_name: None, count: 1 })
    );
    assert_eq!(app.bodies(), ["news"]);
}

#[test]
fn new_member_replays_broadcasts() {
    let (mut cluster, nodes, runs) = cluster(54, 4);
    for number in 0..50_u32 {
        broadcast(&mut cluster, nodes[1 + number as usize % 2], number.to_string());
        run(&mut cluster, ms(1_000));
    }
    let new = |cluster: &mut Cluster<App>, number: usize, rules: SubscribeOptions| {
        cluster.add(addr(number), |seed, now| {
            let mut app = member(number, 1, false, &runs, seed, now);
            app.open(now, &[NEWS], rules);
            app
        })
    };
    let replays = new(&mut cluster, 4, SubscribeOptions::default().replay());
    let does_not = new(&mut cluster, 5, SubscribeOptions::default());
    run_until_whole(&mut cluster, 6);
    run(&mut cluster, ms(5_000));
    broadcast(&mut cluster, nodes[1], "last");
    run(&mut cluster, ms(500));
    let mut replayed = received(cluster.app(replays));
    replayed.sort();
    let mut others = received(cluster.app(nodes[3]));
    others.sort();
    assert_eq!((replayed.len(), replayed), (51, others));
    assert_eq!(cluster.app(does_not).bodies(), ["last"]);
    // Also in an inbox that is opened later.
    cluster.open(does_not, &[NEWS], SubscribeOptions::default().replay());
    assert_eq!(cluster.app(does_not).bodies().len(), 52);
}

#[test]
fn a_broadcast_while_the_only_peer_is_down_is_handed_to_its_next_process_for_a_replay() {
    let (mut cluster, nodes, runs) = cluster(66, 2);
    cluster.crash(nodes[1]);
    run(&mut cluster, ms(20_000));
    broadcast(&mut cluster, nodes[0], "meanwhile");
    run(&mut cluster, ms(1_500));
    cluster.restart(nodes[1], |seed, now| member(1, 2, true, &runs, seed, now));
    run_until_whole(&mut cluster, 2);
    let flush = cluster.with(nodes[0], |app, now| app.talk.flush(now, ms(1_000))).unwrap();
    run(&mut cluster, ms(1_000));
    assert_eq!(cluster.with(nodes[0], |app, _| app.talk.poll_flush(flush)).flatten(), Some(Ok(())));
    cluster.crash(nodes[0]);
    assert!(cluster.app(nodes[1]).bodies().is_empty());
    cluster.open(nodes[1], &[NEWS], SubscribeOptions::default().replay());
    assert_eq!(cluster.app(nodes[1]).bodies(), ["meanwhile"]);
}

/// The age of a broadcast omits its time in transit. So one that is fetched from a member that lags may seem to be from
/// after the start, and the next ones from before.
#[test]
fn a_new_member_receives_broadcasts_without_a_gap_beside_members_that_lag() {
    for seed in depth::cases(0..40) {
        let (mut cluster, nodes, runs) = cluster(seed, 4);
        let lag = ms(Rng::new(Seed::from(seed)).number(100..=400));
        // The first member is the seed, and the last one sends.
        for &node in &nodes[..3] {
            cluster.network.set_link(nodes[3], node, Link { latency: lag..=lag, loss: 0.0 });
        }
        let mut new = None;
        for round in 0..100 {
            if round == 50 {
                new = Some(cluster.add(addr(4), |seed, now| member(4, 1, true, &runs, seed, now)));
            }
            broadcast(&mut cluster, nodes[3], round.to_string());
            run(&mut cluster, ms(40));
        }
        run(&mut cluster, ms(15_000));
        let delivered = &cluster.app(new.unwrap()).delivered;
        let gap = delivered.iter().find(|(_, delivery)| !matches!(delivery, Delivery::Message(_)));
        assert_eq!(gap, None, "seed {seed}");
        assert!(delivered.len() >= 49, "seed {seed}: {}", delivered.len());
    }
}

#[test]
fn broadcasts_expire_after_ten_minutes() {
    let (mut cluster, nodes, _) = cluster(55, 3);
    broadcast(&mut cluster, nodes[0], "old");
    run(&mut cluster, ms(599_000));
    let replay = |cluster: &mut Cluster<App>| {
        cluster.with(nodes[0], |app, now| {
            app.open(now, &[NEWS], SubscribeOptions::default().replay());
            app.bodies().len()
        })
    };
    assert_eq!(replay(&mut cluster), Some(1));
    run(&mut cluster, ms(1_100));
    assert_eq!(replay(&mut cluster), Some(1));
}

#[test]
fn a_member_learns_how_many_broadcasts_it_has_missed() {
    let (mut cluster, nodes, _) = cluster(56, 4);
    broadcast(&mut cluster, nodes[1], "0");
    run(&mut cluster, ms(1_000));
    cluster.network.isolate(nodes[3]);
    // Until it is declared dead, because earlier ones would stay queued.
    run(&mut cluster, ms(20_000));
    // More than the others store.
    for number in 1..=300_u32 {
        broadcast(&mut cluster, nodes[1], number.to_string());
    }
    run(&mut cluster, ms(60_000));
    cluster.network.rejoin(nodes[3]);
    run_until_whole(&mut cluster, 4);
    run(&mut cluster, ms(20_000));
    let delivered = &cluster.app(nodes[3]).delivered;
    let missed = Delivery::Lost(Loss::Missed { from: id(1), topic: NEWS, topic_name: None, count: 44 });
    assert_eq!((delivered.len(), &delivered[1].1), (2 + 256, &missed));
    assert_eq!(cluster.app(nodes[3]).bodies()[1], "45");
}

/// The others evict their oldest broadcasts while the new member fetches them, so these leave gaps that nobody can fill.
#[depth::large_test]
fn a_member_that_joins_while_all_stores_are_full_misses_no_later_broadcast() {
    const SENDERS: usize = 6;
    for seed in 200..203 {
        println!("seed {seed}");
        let mut rng = Rng::new(Seed::from(seed));
        let (mut cluster, nodes, runs) = cluster(seed, SENDERS);
        let slowest = ms(rng.number(20..=400));
        cluster.network.set_links(Link { latency: ms(1)..=slowest, loss: 0.0 });
        let pause = ms(rng.number(60..=150));
        let send = |cluster: &mut Cluster<App>, rounds: usize, body: &'static str| {
            for _ in 0..rounds {
                nodes.iter().for_each(|&node| broadcast(cluster, node, body));
                run(cluster, pause);
            }
        };
        send(&mut cluster, 180, "before");
        let new = cluster.add(addr(SENDERS), |seed, now| member(SENDERS, 1, true, &runs, seed, now));
        send(&mut cluster, 250, "after");
        run(&mut cluster, ms(15_000));
        let later = received(cluster.app(new)).into_iter().filter(|(_, _, body)| body == "after");
        assert_eq!(later.count(), SENDERS * 250);
    }
}
