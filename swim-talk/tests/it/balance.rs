//! Calls to any member that serves a topic.

use std::collections::BTreeSet;

use sim::{Cluster, Link, NodeId};
use swim_core::ZONE;
use swim_talk::{CallEvent, CallOptions, Dest};

use crate::app::{App, Apps as _, ECHO, NEWS, Runs, addr, cluster, id, member, ms, run};

#[depth::large_test]
fn idle_members_are_preferred() {
    let (mut cluster, nodes, _) = cluster(21, 5);
    for &node in &nodes {
        cluster.with(node, |app, _| app.handling = ms(10));
    }
    cluster.with(nodes[4], |app, _| app.handling = ms(500));
    let calls: Vec<_> = (0..1_000)
        .map(|number: u32| {
            run(&mut cluster, ms(5));
            cluster.ask(nodes[0], Dest::Any, ECHO, number.to_string(), CallOptions::default())
        })
        .collect();
    run(&mut cluster, ms(5_000));
    let served = |number: usize| cluster.app(nodes[number]).served;
    let shares: Vec<u32> = (1..5).map(served).collect();
    assert_eq!(shares.iter().sum::<u32>(), 1_000);
    assert!(shares[3] < 50 && shares[..3].iter().all(|&share| share > 200), "{shares:?}");
    let app = cluster.app(nodes[0]);
    assert!(calls.iter().all(|&call| matches!(app.reply(call), Some(CallEvent::Answer { .. }))));
}

#[test]
fn six_calls_to_three_handlers_take_as_long_as_two() {
    let (mut cluster, nodes, _) = cluster(22, 4);
    for &node in &nodes {
        cluster.with(node, |app, _| app.handling = ms(300));
    }
    let calls = cluster.with(nodes[0], |app, now| {
        let mut ask = |number: u8| app.ask(now, Dest::Any, ECHO, vec![number], CallOptions::default());
        (0..6).map(&mut ask).collect::<Vec<_>>()
    });
    run(&mut cluster, ms(700));
    let app = cluster.app(nodes[0]);
    assert!(calls.unwrap().iter().all(|&call| matches!(app.reply(call), Some(CallEvent::Answer { .. }))));
    assert!((1..4).all(|number| cluster.app(nodes[number]).served == 2));
}

#[depth::large_test]
fn rolling_restart_loses_no_call() {
    for seed in 0..1 {
        let (mut cluster, nodes, runs) = cluster(seed, 4);
        for &node in &nodes {
            cluster.with(node, |app, _| app.handling = ms(50));
        }
        let mut calls = Vec::new();
        for round in 0..2_400_u32 {
            // One member after the other leaves, and restarts five seconds later.
            let (number, at) = (1 + (round / 800) as usize, round % 800);
            if at == 100 {
                cluster.with(nodes[number], |app, now| app.talk.leave(now));
            }
            if at == 600 {
                assert!(cluster.app(nodes[number]).talk.node().has_left(), "seed {seed}");
                cluster.restart(nodes[number], |seed, now| member(number, 2, true, &runs, seed, now));
                cluster.with(nodes[number], |app, _| app.handling = ms(50));
            }
            let ask = |app: &mut crate::app::App, now| {
                app.ask(now, Dest::Any, ECHO, round.to_string(), CallOptions::default())
            };
            calls.push(cluster.with(nodes[0], ask).unwrap());
            run(&mut cluster, ms(10));
        }
        run(&mut cluster, ms(5_000));
        let app = cluster.app(nodes[0]);
        for call in calls {
            assert!(
                matches!(app.reply(call), Some(CallEvent::Answer { .. })),
                "seed {seed}: {:?}",
                app.replies[&call]
            );
        }
    }
}

#[depth::large_test]
fn calls_stay_in_the_region_from_the_first_minute_on() {
    let (mut cluster, runs) = (Cluster::new(24), Runs::default());
    let add = |number| {
        cluster.add(addr(number), |seed, now| {
            let mut app = member(number, 1, number > 0, &runs, seed, now);
            app.handling = ms(2);
            app
        })
    };
    let nodes: Vec<_> = (0..8).map(add).collect();
    let is_far = |a: usize, b: usize| a % 2 != b % 2;
    for (a, b) in (0..64).map(|pair| (pair / 8, pair % 8)).filter(|&(a, b)| is_far(a, b)) {
        cluster.network.set_link(nodes[a], nodes[b], Link { latency: ms(24)..=ms(25), loss: 0.0 });
    }
    run(&mut cluster, ms(3_000));
    for number in 0..600 {
        cluster.ask(nodes[0], Dest::Any, ECHO, number.to_string(), CallOptions::default());
        run(&mut cluster, ms(100));
    }
    let served = |number: usize| cluster.app(nodes[number]).served;
    let far: u32 = (0..8).filter(|&number| is_far(0, number)).map(served).sum();
    assert!(far < 20, "{far} of 600 calls left the region");
}

/// Starts three zones of 16 members with a round trip of `apart` milliseconds between them. The first member serves
/// nothing.
fn three_zones(seed: u64, apart: u64) -> (Cluster<App>, Vec<NodeId>) {
    let (mut cluster, runs) = (Cluster::new(seed), Runs::default());
    let add = |number| {
        cluster.add(addr(number), |seed, now| {
            let mut app = member(number, 1, number > 0, &runs, seed, now);
            app.handling = ms(20);
            app.talk.set(now, ZONE, ["a", "b", "c"][number % 3].as_bytes()).unwrap();
            app
        })
    };
    let nodes: Vec<_> = (0..48).map(add).collect();
    for (a, b) in (0..48 * 48).map(|pair| (pair / 48, pair % 48)).filter(|&(a, b)| a % 3 != b % 3) {
        let latency = ms(apart / 2)..=ms(apart / 2);
        cluster.network.set_link(nodes[a], nodes[b], Link { latency, loss: 0.0 });
    }
    run(&mut cluster, ms(3_000));
    (cluster, nodes)
}

/// Returns the number of calls that leave the zone of their caller.
fn calls_to_other_zones(cluster: &mut Cluster<App>, nodes: &[NodeId], calls: u32, interval: u64) -> u32 {
    let served = |cluster: &Cluster<App>| -> u32 {
        let others = (0..48).filter(|number| number % 3 != 0);
        others.map(|number| cluster.app(nodes[number]).served).sum()
    };
    let before = served(cluster);
    for number in 0..calls {
        cluster.ask(nodes[0], Dest::Any, ECHO, number.to_string(), CallOptions::default());
        run(cluster, ms(interval));
    }
    run(cluster, ms(1_000));
    served(cluster) - before
}

#[depth::large_test]
fn calls_stay_in_the_zone_from_the_first_one_on() {
    for apart in [2, 100] {
        let (mut cluster, nodes) = three_zones(25, apart);
        let slow = calls_to_other_zones(&mut cluster, &nodes, 95, 100);
        let later = calls_to_other_zones(&mut cluster, &nodes, 200, 100);
        let quick = calls_to_other_zones(&mut cluster, &nodes, 1_000, 1);
        println!("{apart} ms apart: {slow} of 95 calls, {later} of 200 and {quick} of 1000 left the zone");
        assert!(slow <= 4 && later == 0 && quick <= 50);
    }
}

#[depth::large_test]
fn calls_leave_a_zone_whose_members_are_twice_as_slow() {
    let (mut cluster, nodes) = three_zones(26, 10);
    for number in (3..48).step_by(3) {
        cluster.with(nodes[number], |app, _| app.handling = ms(2_000));
    }
    let elsewhere = calls_to_other_zones(&mut cluster, &nodes, 200, 100);
    assert!(elsewhere > 150, "{elsewhere} of 200 calls left the zone");
}

#[test]
fn the_nearest_members_are_those_with_the_shortest_round_trips() {
    let (mut cluster, nodes, _) = cluster(25, 8);
    for (far, &node) in (1..).zip(&nodes[1..]) {
        for (from, to) in [(nodes[0], node), (node, nodes[0])] {
            cluster.network.set_link(from, to, Link { latency: ms(9 - far)..=ms(9 - far), loss: 0.0 });
        }
    }
    run(&mut cluster, ms(120_000));
    let call = cluster.ask(nodes[0], Dest::Nearest(3), ECHO, "hi", CallOptions::new());
    assert_eq!(cluster.tell(nodes[0], Dest::Nearest(2), NEWS, "hi".into()), Ok(2));
    run(&mut cluster, ms(1_000));
    let replies = &cluster.app(nodes[0]).replies[&call];
    let from = replies.iter().filter_map(|(_, reply)| match reply {
        CallEvent::Answer { from, .. } => Some(*from),
        _ => None,
    });
    assert_eq!(from.collect::<BTreeSet<_>>(), BTreeSet::from([id(5), id(6), id(7)]));
    let told: Vec<usize> = (0..8).filter(|&member| !cluster.app(nodes[member]).bodies().is_empty()).collect();
    assert_eq!(told, [6, 7]);
}
