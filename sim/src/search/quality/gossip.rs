//! Dissemination: the time until all members know of a register, a start, a leave or a restart, and how often gossip alone
//! misses a member.

use std::time::Duration;

use swim_core::{Config, Fact, Instant, Name, Node};

use super::{Effort, Row};
use crate::NodeId;
use crate::search::test_cluster::{Samples, TestCluster, at_most, last_of};
use crate::world::population::addr;

/// Time between two changes, in which all gossip about the first one ends.
const INTERVAL: Duration = Duration::from_secs(6);

const MS: Duration = Duration::from_millis(1);

pub(super) fn registers(effort: Effort) -> Vec<Row> {
    // Nodes, loss and changes.
    let quick = [(64, 0.0, 50), (64, 0.1, 50)];
    let full =
        [(12, 0.0, 500), (12, 0.1, 500), (64, 0.0, 200), (64, 0.1, 200), (1_000, 0.0, 30), (1_000, 0.1, 100)];
    let row = |&(nodes, loss, changes): &(usize, f64, usize)| {
        let (times, packets) = set_registers(nodes, loss, changes, Config::lan());
        let is_met = at_most(times.p50(), MS * 25) && at_most(times.p99(), MS * 500);
        let ours = format!("{}, {:.1} packets", times.summary_in_ms(), packets / nodes as f64);
        Row::new(format!("n = {nodes}, {:.0} % loss", loss * 100.0), times.len(), ours)
            .demand("p50 25 p99 500 ms", is_met)
    };
    effort.pick(&quick[..], &full[..]).iter().map(row).collect()
}

pub(super) fn channels(effort: Effort) -> Vec<Row> {
    let row = |&(nodes, writes): &(usize, usize)| {
        let mut cluster = TestCluster::quiet(13, nodes, Config::lan());
        let times: Samples =
            (0..writes).map(|number| write_channel(&mut cluster, &number.to_le_bytes())).collect();
        Row::new(format!("n = {nodes}"), times.len(), times.summary_in_ms())
            .demand("p50 25 ms", at_most(times.p50(), MS * 25))
    };
    effort.pick(&[(64, 10)][..], &[(12, 100), (64, 100), (1_000, 10)][..]).iter().map(row).collect()
}

/// Writes to a channel at a random node. Returns the time until all nodes have the value, in whole milliseconds, because a
/// channel has no event.
fn write_channel(cluster: &mut TestCluster, value: &[u8]) -> Option<Duration> {
    cluster.run_for(INTERVAL);
    let (writer, start) = (cluster.any(), cluster.now());
    cluster.with(writer, |node, now| node.set_state(now, "mode", value))?.ok()?;
    let has_value = |node: &Node| node.channel("mode").is_some_and(|channel| channel.value == value);
    while !cluster.machines().iter().all(|(_, node)| has_value(node)) {
        if cluster.now().since(start) > INTERVAL {
            return None;
        }
        cluster.run_for(MS);
    }
    Some(cluster.now().since(start))
}

/// A node joins a quiet cluster. The time counts from its start.
pub(super) fn joins(effort: Effort) -> Vec<Row> {
    let row = |&nodes: &usize| {
        let mut cluster = TestCluster::quiet(12, nodes, Config::lan());
        let one_joins = |_| {
            let (start, new) = (cluster.now(), cluster.start_one());
            let name = cluster.name(new);
            cluster.run_for(INTERVAL);
            let joins = |fact: &Fact| matches!(fact, Fact::Joined { member } if member.name == name);
            last_of(cluster.running().count(), cluster.times_of(start, joins))
        };
        let times: Samples = (0..10).map(one_joins).collect();
        Row::new(format!("n = {nodes}"), times.len(), times.summary_in_ms())
            .demand("p50 50 ms", at_most(times.p50(), MS * 50))
    };
    effort.pick(&[64][..], &[12, 64, 1_000][..]).iter().map(row).collect()
}

/// Sets a register repeatedly. Returns the times until all nodes knew the values, and the packets for each change.
pub(super) fn set_registers(nodes: usize, loss: f64, changes: usize, config: Config) -> (Samples, f64) {
    let mut cluster = TestCluster::quiet(10, nodes, config);
    cluster.lose(loss);
    let before = cluster.network.traffic().sent;
    let times = set_registers_in(&mut cluster, changes, nodes);
    let packets = cluster.network.traffic().sent - before;
    (times, packets as f64 / changes as f64)
}

/// Sets a register repeatedly, at random nodes. Returns the times until all nodes knew the values.
pub(super) fn set_registers_in(cluster: &mut TestCluster, changes: usize, nodes: usize) -> Samples {
    let starts: Vec<Instant> = (0..changes)
        .map(|change| {
            let phase = cluster.rng.duration(&(Duration::ZERO..=Duration::from_secs(1)));
            cluster.run_for(phase);
            let (owner, start) = (cluster.any(), cluster.now());
            cluster.set(owner, "change", &change.to_le_bytes());
            cluster.run_for(INTERVAL);
            start
        })
        .collect();
    let time_until_all_knew = |(change, start): (usize, &Instant)| {
        let bytes = change.to_le_bytes();
        let is_change =
            |fact: &Fact| matches!(fact, Fact::Updated { value: Some(value), .. } if **value == bytes);
        last_of(nodes, cluster.times_of(*start, is_change).take_while(|after| *after <= INTERVAL))
    };
    starts.iter().enumerate().map(time_until_all_knew).collect()
}

/// Time in which all gossip about a change ends.
const ROUND: Duration = Duration::from_secs(8);
/// Changes that may miss a member with 8 nodes and 10 % loss, in percent.
const MISSES_MAX: f64 = 1.0;

pub(super) fn misses(effort: Effort) -> Vec<Row> {
    let quick = [(8, 500)];
    let full = [(4, 2_000), (8, 5_000), (16, 2_000), (64, 500), (256, 50)];
    let mut rows = Vec::new();
    for &(nodes, changes) in effort.pick(&quick[..], &full[..]) {
        for loss in [0.0, 0.1, 0.3] {
            let limit = Config::lan().retransmit_limit(nodes);
            let percent = missed_percent(nodes, loss, changes, Config::lan());
            let what = format!("n = {nodes}, told {limit} times, {:.0} % loss", loss * 100.0);
            let row = Row::new(what, changes, format!("{percent:.2} %"));
            let has_target = nodes == 8 && loss == 0.1;
            rows.push(if has_target { row.demand("<= 1 %", percent <= MISSES_MAX) } else { row });
        }
    }
    rows
}

/// Returns the share of changes that some member has never received, in percent.
///
/// No node probes, so that only gossip rounds carry updates, and no tables are compared.
pub(super) fn missed_percent(nodes: usize, loss: f64, changes: usize, mut config: Config) -> f64 {
    config.probe_interval = Duration::from_secs(3_600);
    let mut cluster = TestCluster::new(nodes as u64, config);
    cluster.start_all(nodes);
    cluster.run_for(ROUND);
    // Without anti-entropy, some members may have missed the last joins. So all join again.
    for node in cluster.running().collect::<Vec<_>>() {
        cluster.with(node, |node, now| node.join(now, &[addr(0)]));
        cluster.run_for(Duration::from_millis(100));
    }
    cluster.whole(ROUND).expect("all nodes know each other");
    cluster.lose(loss);
    let missed = (0..changes).filter(|&change| misses_a_member(&mut cluster, change)).count();
    missed as f64 * 100.0 / changes as f64
}

fn misses_a_member(cluster: &mut TestCluster, change: usize) -> bool {
    let (owner, value) = (cluster.any(), change.to_le_bytes());
    let name = cluster.name(owner);
    cluster.set(owner, "change", &value);
    cluster.run_for(ROUND);
    let knows = |node: &Node| node.member(name.as_str())?.register("change").map(|known| *known == value);
    !cluster.machines().iter().all(|(_, node)| knows(node) == Some(true))
}

const SECOND: Duration = Duration::from_secs(1);

/// All nodes start within a second, through one seed. The time counts from the first start.
pub(super) fn boot(effort: Effort) -> Vec<Row> {
    // Nodes, seeds, the target in seconds, and the time of foca.
    let quick = [(64, 3, 5, "1.52"), (256, 1, 5, "182")];
    let full = [(64, 10, 5, "1.52"), (256, 5, 5, "182"), (1_000, 5, 5, "> 200"), (4_000, 3, 8, "")];
    let row = |&(nodes, seeds, bound, foca): &(usize, u64, u64, &'static str)| {
        let boot = |seed| {
            let mut cluster = TestCluster::new(seed, Config::lan());
            let start = cluster.now();
            cluster.start_all(nodes);
            let starting = cluster.now().since(start);
            cluster.whole(SECOND * 300).map(|rest| starting + rest)
        };
        let times: Samples = (1..=seeds).map(boot).collect();
        let is_met = at_most(times.max(), Duration::from_secs(bound));
        Row::times(format!("n = {nodes}"), &times).demand(format!("<= {bound} s"), is_met).foca(foca)
    };
    effort.pick(&quick[..], &full[..]).iter().map(row).collect()
}

pub(super) fn leaves(effort: Effort) -> Vec<Row> {
    let (nodes, count) = (effort.pick(128, 1_000), effort.pick(10, 30));
    let mut cluster = TestCluster::quiet(8, nodes, Config::lan());
    let leaving = cluster.some(count);
    let one_leaves = |node| {
        let start = cluster.now();
        let name = leave(&mut cluster, node);
        cluster.run_for(SECOND * 4);
        time_until_all_knew(&cluster, start, &name)
    };
    let single: Samples = leaving.into_iter().map(one_leaves).collect();

    let mut cluster = TestCluster::quiet(9, nodes, Config::lan());
    let start = cluster.now();
    let names: Vec<_> = cluster.some(nodes / 2).into_iter().map(|node| leave(&mut cluster, node)).collect();
    cluster.run_for(SECOND * 15);
    let half: Samples = names.iter().map(|name| time_until_all_knew(&cluster, start, name)).collect();
    vec![
        Row::new(format!("one of {nodes} leaves"), single.len(), single.summary_in_ms()).demand(
            "p50 50 p99 2000 ms",
            at_most(single.p50(), MS * 50) && at_most(single.p99(), SECOND * 2),
        ),
        Row::times(format!("half of {nodes} leave at once"), &half)
            .demand("<= 5 s", at_most(half.max(), SECOND * 5)),
    ]
}

/// Starts to leave with a node, whose process ends after the leave timeout.
pub(super) fn leave(cluster: &mut TestCluster, node: NodeId) -> Name {
    let name = cluster.name(node);
    cluster.with(node, Node::leave);
    let exit = cluster.now() + Config::lan().leave_timeout + SECOND;
    cluster.at(exit, move |cluster| {
        cluster.crash(node);
    });
    name
}

/// Returns the time until all running nodes knew of a leave; `None` if some did not, or declared the member dead.
fn time_until_all_knew(cluster: &TestCluster, start: Instant, name: &Name) -> Option<Duration> {
    let leaves = |fact: &Fact| matches!(fact, Fact::Left { member } if member.name == *name);
    last_of(cluster.running().count(), cluster.times_of(start, leaves))
}

pub(super) fn restarts(effort: Effort) -> Vec<Row> {
    let count = effort.pick(10, 50);
    let mut rows = Vec::new();
    for (down, name) in [(SECOND, "1 s"), (SECOND * 60, "1 min")] {
        for (keeps_state, keeps_addr) in [(false, true), (true, true), (false, false), (true, false)] {
            let mut cluster = TestCluster::quiet(11, 64, Config::lan());
            let times: Samples =
                (0..count).map(|_| restart(&mut cluster, down, keeps_state, keeps_addr)).collect();
            let state = if keeps_state { "state kept" } else { "no state" };
            let addr = if keeps_addr { "same" } else { "new" };
            let is_met = at_most(times.p99(), SECOND * 5);
            rows.push(
                Row::times(format!("down for {name}, {state}, {addr} address"), &times)
                    .demand("p99 <= 5 s", is_met),
            );
        }
    }
    rows
}

/// Restarts a random node. Returns the time until its new epoch is alive everywhere.
fn restart(
    cluster: &mut TestCluster,
    down: Duration,
    keeps_state: bool,
    keeps_addr: bool,
) -> Option<Duration> {
    let node = cluster.some(1)[0];
    let snapshot = cluster.machines().get(node).map(Node::snapshot).filter(|_| keeps_state);
    let name = cluster.name(node);
    cluster.crash(node);
    cluster.run_for(down);
    cluster.restart(name, keeps_addr.then_some(node), snapshot.as_deref());
    let time = cluster.whole(SECOND * 120);
    cluster.run_for(SECOND * 5);
    time
}
