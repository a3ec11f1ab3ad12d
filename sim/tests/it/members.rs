//! Clusters of real nodes: pauses, restarts from snapshots, traffic, and network coordinates.

use std::net::SocketAddr;
use std::time::Duration;

use sim::{Cluster, Link, NodeId, Nodes, Rng, Seed, Verdict};
use swim_core::{
    Addr, ClusterId, Config, Epoch, Fact, Instant, Key, Keyring, Local, Name, Node, OperatorKey, State,
};

const SECOND: Duration = Duration::from_secs(1);

const PAUSED: NodeId = NodeId(2);

/// Starts nodes that know each other.
fn joined(seed: u64, nodes: u32) -> Nodes {
    let mut cluster = Nodes::new(seed).start(nodes);
    cluster.run_for(SECOND * 15);
    cluster.agreement().unwrap();
    cluster
}

/// Pauses a node for this time.
fn pause(cluster: &mut Nodes, pause: Duration) {
    cluster.pause(PAUSED);
    cluster.run_for(pause);
    cluster.resume(PAUSED);
}

fn is_alive_everywhere(cluster: &Cluster<Node>) -> bool {
    let state = |node: &Node| node.member("n2").map(|member| member.state());
    cluster.machines().iter().all(|(_, node)| state(node) == Some(State::Alive))
}

#[depth::large_test]
fn a_paused_node_declares_no_member_dead_and_is_alive_again_within_ten_seconds() {
    for (seed, nodes) in [(1, 3), (2, 8), (3, 24)] {
        for millis in [500, 1_100, 1_900, 4_700, 15_000, 60_000, 3_600_000] {
            println!("seed {seed}, {nodes} nodes, {millis} ms");
            let mut cluster = joined(seed, nodes);
            pause(&mut cluster, Duration::from_millis(millis));
            let resumed = cluster.now();
            let back = cluster.run_until(resumed + SECOND * 10, is_alive_everywhere);
            assert!(back.is_some(), "not alive after ten seconds");
            cluster.run_for(SECOND * 60);
            assert!(is_alive_everywhere(&cluster), "dead again");
            let declared = cluster.events().iter().filter(
                |seen| matches!(&seen.event.fact, Fact::Failed { by: Some(by), .. } if by.as_str() == "n2"),
            );
            assert_eq!(declared.count(), 0);
        }
    }
}

#[depth::large_test]
fn a_paused_node_detects_members_that_crashed_during_the_pause() {
    let mut cluster = joined(7, 4);
    let soon = cluster.now() + SECOND * 3_599;
    cluster.at(soon, |cluster| {
        cluster.crash(NodeId(1));
    });
    pause(&mut cluster, SECOND * 3_600);
    cluster.until_agreed(SECOND * 60).unwrap();
}

const NODES: u32 = 12;

/// Starts nodes that know each other, each with a register.
fn with_registers(seed: u64) -> (Nodes, Vec<NodeId>) {
    let mut cluster = Nodes::new(seed).config(Config::local()).judged().start(NODES);
    let nodes: Vec<_> = cluster.machines().nodes().collect();
    for &node in &nodes {
        cluster
            .with(node, |machine, now| machine.set(now, "number", &node.0.to_be_bytes()))
            .unwrap()
            .unwrap();
    }
    cluster.run_for(SECOND * 10);
    cluster.network.set_links(Link { loss: 0.1, ..Link::default() });
    (cluster, nodes)
}

fn snapshots(cluster: &Cluster<Node>) -> Vec<Vec<u8>> {
    cluster.machines().iter().map(|(_, node)| node.snapshot()).collect()
}

/// Checks that all nodes agree within this time, and no law was violated.
#[track_caller]
fn agrees(cluster: &mut Nodes, within: Duration) {
    let agreed = cluster.until_agreed(within);
    assert_eq!(cluster.violation(), None);
    agreed.unwrap();
    assert_eq!(cluster.machines().iter().count(), NODES as usize);
}

#[depth::large_test]
fn restarts_from_old_snapshots_violate_no_law() {
    for seed in 0..5 {
        let (mut cluster, nodes) = with_registers(seed);
        let snapshots = snapshots(&cluster);
        let mut rng = Rng::new(Seed::from(seed).child(7));
        for _ in 0..30 {
            let number = rng.index(nodes.len());
            cluster.crash(nodes[number]);
            cluster.run_for(rng.duration(&(Duration::ZERO..=SECOND * 10)));
            cluster.recover(nodes[number], &snapshots[number]);
        }
        agrees(&mut cluster, SECOND * 60);
    }
}

#[depth::large_test]
fn a_cluster_recovers_from_a_power_failure_without_a_seed() {
    for seed in 0..5 {
        let (mut cluster, nodes) = with_registers(seed);
        let snapshots = snapshots(&cluster);
        for &node in &nodes {
            cluster.crash(node);
        }
        cluster.run_for(SECOND * 3_600);
        for (&node, snapshot) in nodes.iter().zip(&snapshots) {
            cluster.recover(node, snapshot);
        }
        agrees(&mut cluster, SECOND * 20);
    }
}

/// Starts nodes that know each other, and keeps no events.
fn agreed(nodes: u32) -> Nodes {
    let mut cluster = Nodes::new(1);
    cluster.keep_events(false);
    let mut cluster = cluster.start(nodes);
    cluster.until_agreed(SECOND * 30).unwrap();
    cluster
}

/// Returns the datagrams and the bytes that a node sends in a second while `pass` runs the cluster.
fn sent(cluster: &mut Cluster<Node>, pass: impl FnOnce(&mut Cluster<Node>)) -> (f64, f64) {
    let (begun, before) = (cluster.now(), cluster.network.traffic());
    let nodes = cluster.machines().nodes().len() as f64;
    pass(cluster);
    let after = cluster.network.traffic();
    let node_seconds = cluster.now().since(begun).as_secs_f64() * nodes;
    ((after.sent - before.sent) as f64 / node_seconds, (after.bytes - before.bytes) as f64 / node_seconds)
}

#[depth::large_test]
fn packet_loss_without_streams_causes_no_storm_of_suspicions() {
    let mut cluster = agreed(64);
    cluster.run_for(SECOND * 20);
    let nodes: Vec<_> = cluster.machines().nodes().collect();
    cluster.network.partition_oneway(&nodes, &nodes);
    let (mut rng, latency) = (Rng::new(Seed::from(1)), Link::default().latency);
    cluster.network.add_rule(move |_: Instant, _: NodeId, _: NodeId, _: &[u8]| {
        if rng.chance(0.2) { Verdict::Drop } else { Verdict::Deliver(rng.duration(&latency)) }
    });
    let (datagrams, bytes) = sent(&mut cluster, |cluster| cluster.run_for(SECOND * 60));
    assert!(datagrams < 12.0 && bytes < 1_000.0, "{datagrams:.1} datagrams, {bytes:.0} bytes");
}

#[depth::large_test]
fn a_crash_causes_little_traffic() {
    let mut cluster = agreed(256);
    cluster.run_for(SECOND * 20);
    let victims = [50, 100, 200];
    victims.iter().for_each(|&victim| {
        cluster.crash(NodeId(victim));
    });
    let (datagrams, bytes) = sent(&mut cluster, |cluster| {
        cluster.until_agreed(SECOND * 60).unwrap();
    });
    assert!(datagrams < 8.5 && bytes < 750.0, "{datagrams:.1} datagrams, {bytes:.0} bytes");
}

#[depth::large_test]
fn a_new_cluster_is_quiet_soon_after_all_nodes_agree() {
    let mut cluster = agreed(256);
    let (datagrams, bytes) = sent(&mut cluster, |cluster| cluster.run_for(SECOND * 3));
    assert!(datagrams < 6.5 && bytes < 5_500.0, "{datagrams:.1} datagrams, {bytes:.0} bytes");
    let (datagrams, bytes) = sent(&mut cluster, |cluster| cluster.run_for(SECOND * 3));
    assert!(datagrams < 2.1 && bytes < 200.0, "{datagrams:.1} datagrams, {bytes:.0} bytes");
}

const GRID: u32 = 48;

/// Round-trip time in milliseconds: a grid of 7 by 7 places, and up to 4 ms more for each node.
fn truth(a: u32, b: u32) -> f64 {
    let block = |node: u32| (f64::from(node % 7) * 12.0, f64::from(node / 7) * 12.0);
    let mile = |node: u32| f64::from(node * 5 % 9) / 2.0;
    let ((ax, ay), (bx, by)) = (block(a), block(b));
    (ax - bx).hypot(ay - by) + mile(a) + mile(b) + 2.0
}

/// Starts nodes on that grid, with jitter of up to 20 % and a loss of 1 %.
fn grid() -> Nodes {
    let mut cluster = Nodes::new(1).start(GRID);
    for (a, b) in (0..GRID).flat_map(|a| (0..GRID).map(move |b| (a, b))).filter(|(a, b)| a != b) {
        let way = Duration::from_secs_f64(truth(a, b) / 2e3);
        cluster.network.set_link(NodeId(a), NodeId(b), Link { latency: way..=way * 6 / 5, loss: 0.01 });
    }
    cluster
}

#[depth::large_test]
fn any_member_can_estimate_the_round_trip_between_any_two() {
    let mut cluster = grid();
    cluster.run_for(Duration::from_secs(600));
    let node = cluster.machines().get(NodeId(7)).unwrap();
    let pairs = (0..GRID).flat_map(|a| (0..a).map(move |b| (a, b)));
    let mut errors: Vec<_> = pairs
        .map(|(a, b)| {
            let estimate =
                node.estimate_rtt(&format!("n{a}"), &format!("n{b}")).expect("every member has coordinates");
            let truth = truth(a, b) * 1.1;
            (estimate.as_secs_f64() * 1e3 - truth).abs() / truth
        })
        .collect();
    errors.sort_unstable_by(f64::total_cmp);
    let at = |percent: usize| errors[errors.len() * percent / 100];
    println!("relative error: p50 {:.3}, p90 {:.3}, p99 {:.3}", at(50), at(90), at(99));
    assert!(at(50) < 0.05 && at(90) < 0.15);
}

/// Starts nodes with a key. Some are known at one address, and send from another.
fn multihomed(seed: u64, has_identities: bool) -> Cluster<Node> {
    let (mut cluster, mut rng) = (Cluster::new(seed), Rng::new(Seed::from(seed)));
    let addr = |network, number| Addr::from(SocketAddr::from(([10, network, 0, number + 1], 7946)));
    for number in 0..24 {
        let name = Name::new(&format!("n{number}")).unwrap();
        let mut keyring = Keyring::sealed(Key::from_bytes([7; 32]));
        if has_identities {
            let identity = OperatorKey::new([9; 32], 0).identity(name.clone(), [number; 32], 1);
            keyring.set_identity(identity, true).unwrap();
        }
        let has_two = number > 0 && rng.chance(0.5);
        let known = addr(has_two.into(), number);
        let local = Local::new(ClusterId::from_name("n"), name, known.clone(), Epoch::new(1).unwrap());
        let node = cluster
            .add(addr(0, number), |seed, now| Node::new(Config::lan(), local, keyring, seed, now).unwrap());
        if has_two {
            cluster.add_addr(node, known);
        }
        cluster.with(node, |node, now| node.join(now, &[addr(0, 0)]));
    }
    cluster
}

#[depth::large_test]
fn members_that_send_from_a_second_address_are_probed_without_helpers() {
    for (seed, has_identities) in (0..8).flat_map(|seed| [(seed, false), (seed, true)]) {
        println!("seed {seed}, identities: {has_identities}");
        let mut cluster = multihomed(seed, has_identities);
        cluster.run_for(SECOND * 60);
        cluster.agreement().unwrap();
        let indirect: u64 = cluster.machines().iter().map(|(_, node)| node.stats().probes_indirect).sum();
        assert_eq!(indirect, 0);
    }
}
