//! Threats to a whole cluster: changes of the key, restarts of every kind, floods of updates, replays.

use std::time::Duration;

use sim::fault::Eavesdropper;
use sim::{Broken, Cluster, NodeId, Nodes, Rng, Seed, Step};
use swim_core::{DropReason, Fact, Node, State, Suite};

use crate::attack::versions;
use crate::scenarios::{parse, run};
use crate::times;
use crate::toy::addr;

const NODES: u32 = 5;
const SEEDS: u64 = 5;
const SECOND: Duration = Duration::from_secs(1);

/// Starts nodes that share a key and know each other.
fn joined(suite: Suite, seed: u64) -> Nodes {
    println!("seed {seed}, {suite}");
    let mut cluster = Nodes::new(seed).sealed(suite).start(NODES);
    cluster.run_for(10 * SECOND);
    cluster.agreement().unwrap();
    cluster
}

fn dropped(cluster: &Cluster<Node>, reason: DropReason) -> u64 {
    cluster.machines().iter().map(|(_, node)| node.stats().dropped(reason)).sum()
}

/// Each step visits the members in random order, with a random fault after each.
#[depth::large_test]
fn a_cluster_changes_its_key_under_crashes_and_partitions_without_losing_a_frame() {
    let no_frame_is_lost = |step: &Step<'_, Node>| {
        let lost = [DropReason::UnknownKey, DropReason::BadTag, DropReason::PlainRefused];
        let is_lost = lost.iter().any(|reason| step.machine.stats().dropped(*reason) > 0);
        let is_reported = step.events.iter().any(|event| matches!(event.fact, Fact::KeyMismatch { .. }));
        if is_lost || is_reported {
            Err(Broken { rule: "keys", text: "loses a frame".into() })
        } else {
            Ok(())
        }
    };
    for seed in crate::seeds(SEEDS) {
        let mut rng = Rng::new(Seed::from(seed));
        let mut text = format!("cluster {NODES} sealed\nexpect agreement within 10 s\n");
        for new in 2..=4 {
            let suite = ["hmac", "chacha", "aes"][new % 3];
            for step in
                [format!("install {new} {suite}"), format!("use {new}"), format!("remove {}", new - 1)]
            {
                let mut order: Vec<_> = (0..NODES).collect();
                rng.shuffle(&mut order);
                for number in order {
                    let other = rng.below(NODES.into());
                    text += &format!("keys n{number} {step}\n");
                    text += &match rng.below(3) {
                        0 => format!("crash n{other}\nrun 0.5 s\nrestart n{other}\n"),
                        1 => format!("isolate n{other}\nrun 2 s\nreconnect\n"),
                        _ => String::new(),
                    };
                    text += "run 0.5 s\n";
                }
                // Datagrams under the old key arrive before the next step.
                text += "run 1 s\n";
            }
        }
        run(seed, &(text + "expect agreement within 1 min"), vec![Box::new(no_frame_is_lost)]);
    }
}

#[test]
fn a_member_without_the_new_key_is_reported_and_returns_with_the_key() {
    let text = "cluster 5 sealed\nexpect agreement within 10 s\n\
                keys n0..n3 install 2\nkeys n0..n3 use 2\nkeys n0..n3 remove 1\nrun 1 min\nevents of everyone\n\
                keys n4 install 2\nkeys n4 use 2\nexpect agreement within 1 min";
    for seed in crate::seeds(SEEDS) {
        let (told, _) = parse(text).transcript(seed);
        let reports = |by: &str, about: &str| {
            told.lines().any(|line| line.contains(by) && line.contains("KeyMismatch") && line.contains(about))
        };
        assert!(reports("n0: ", "n4") && reports("n4: ", "n") && !told.contains("FAILED"), "{told}");
    }
}

/// With and without a snapshot, at the same address and at another one, before its failure is detected and after.
#[test]
fn a_member_is_alive_everywhere_five_seconds_after_any_restart() {
    let kinds = [(false, false), (false, true), (true, false), (true, true)];
    let times_away = [Duration::from_micros(100), 2 * SECOND, 60 * SECOND];
    let node = NodeId(3);
    for seed in crate::seeds(SEEDS) {
        for ((snapshot, moved), away) in
            kinds.into_iter().flat_map(|kind| times_away.map(|away| (kind, away)))
        {
            println!("snapshot {snapshot}, moved {moved}, away {away:?}");
            let mut cluster = joined(Suite::default(), seed);
            let saved = cluster.crash(node).unwrap().snapshot();
            cluster.run_for(away);
            if moved {
                cluster.change_addr(node, addr(77));
            }
            if snapshot {
                cluster.recover(node, &saved);
            } else {
                cluster.restart(node);
            }
            cluster.until_agreed(5 * SECOND).unwrap();
            assert_eq!(cluster.machines().iter().count(), NODES as usize);
        }
    }
}

/// Returns the time until all nodes have declared a crashed one dead, while another one sets registers.
fn detection_time(seed: u64, writes_per_second: u32) -> Duration {
    let mut cluster = joined(Suite::default(), seed);
    let begin = cluster.now();
    cluster.crash(NodeId(3));
    let pause = SECOND / writes_per_second.max(20);
    let declared_dead = |cluster: &Cluster<Node>| {
        cluster.machines().iter().all(|(_, node)| node.member("n3").is_none_or(|m| m.state() >= State::Dead))
    };
    let mut number = 0_u32;
    while !declared_dead(&cluster) {
        assert!(cluster.now().since(begin) < 120 * SECOND, "never detected");
        cluster.run_for(pause);
        number += 1;
        if writes_per_second > 0 {
            let key = format!("k{}", number % 16);
            cluster.with(NodeId(0), |node, now| node.set(now, &key, &[7; 200]).unwrap());
            let load = cluster.machines().get(NodeId(0)).unwrap().load();
            assert!(load.registers <= 16, "each register is queued once");
        }
    }
    cluster.now().since(begin)
}

#[test]
fn a_flood_of_registers_does_not_delay_the_detection_of_a_crash() {
    let sum = |writes| (0..SEEDS).map(|seed| detection_time(seed, writes)).sum::<Duration>();
    let (idle, flooded) = (sum(0), sum(u32::try_from(times(1_000).min(10_000)).unwrap()));
    assert!(flooded <= idle * 6 / 5, "{flooded:?} instead of {idle:?}");
}

/// Nodes of the other cluster join through addresses of this one. Later some nodes move, and each cluster gets a former
/// address of the other one.
#[depth::large_test]
fn two_clusters_with_the_same_key_stay_separate_when_their_addresses_are_mixed_up() {
    let text = "cluster 5 sealed\nforeigners 5\nrun 20 s\nmove n3\nreassign\nmove n1\nmove n2 reusing\n\
                run 40 s\nexpect agreement\nexpect everyone remembers only everyone";
    for seed in crate::seeds(SEEDS) {
        run(seed, text, Vec::new());
    }
}

#[depth::large_test]
fn a_hundred_sealed_nodes_boot_within_four_seconds_and_detect_a_crash() {
    let text = "cluster 100 sealed\nexpect agreement within 3 s\nrun 20 s\ncrash n50\nexpect agreement within 20 s\n\
                expect no false suspicions";
    run(1, text, Vec::new());
}

#[test]
fn replayed_datagrams_are_dropped_before_and_after_a_restart() {
    for suite in Suite::ALL {
        let mut cluster = joined(suite, 2);
        let eavesdropper = Eavesdropper::new();
        cluster.network.add_rule(eavesdropper.clone());
        cluster.run_for(Duration::from_secs(times(120).min(600)));
        let mut rng = Rng::new(Seed::from(3));
        let restart = cluster.now();
        let replay = |cluster: &mut Cluster<Node>, rng: &mut Rng| {
            let late = |cluster: &Cluster<Node>| {
                [DropReason::Replayed, DropReason::TooOld, DropReason::EarlierEpoch, DropReason::Unproven]
                    .map(|reason| dropped(cluster, reason))
                    .iter()
                    .sum::<u64>()
            };
            let (before, unchanged) = (late(cluster), versions(cluster));
            let mut replays = 0;
            for capture in (0..times(2_000)).filter_map(|_| eavesdropper.pick(rng)) {
                // A copy may be accepted instead of an original that is still in flight, or that the new process dropped
                // because it did not know the sender yet.
                let is_in_flight = cluster.now().since(capture.at) < SECOND;
                let is_first_contact = capture.at >= restart && capture.at.since(restart) < SECOND;
                if !is_in_flight && !is_first_contact {
                    let from = cluster.machines().addr(capture.from).clone();
                    cluster.inject(from, capture.to, &capture.bytes);
                    replays += 1;
                }
            }
            assert!(replays > times(2_000) * 3 / 4, "only {replays} replays");
            cluster.run_for(Duration::ZERO);
            assert_eq!((late(cluster) - before, versions(cluster)), (replays, unchanged));
        };
        replay(&mut cluster, &mut rng);
        cluster.restart(NodeId(4));
        cluster.run_for(20 * SECOND);
        replay(&mut cluster, &mut rng);
        cluster.agreement().unwrap();
    }
}
