//! Lossy members: the time until all nodes know one, also in the two experiments of the Rapid paper (Suresh et al. 2018, §7).

use std::collections::BTreeSet;
use std::time::Duration;

use swim_core::Node;

use super::{Row, Trial};
use crate::search::test_cluster::{Samples, TestCluster, at_most};
use crate::{Link, NodeId, Nodes};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(600);
/// Time for which a node remembers a ping. A cluster that has run for longer is the slower case.
const WINDOW: Duration = Duration::from_secs(120);
/// Time for which a member of Rapid's experiment receives nothing, and then everything.
const FLIP_FLOP: Duration = Duration::from_secs(20);

/// The result of one run.
struct Run {
    /// Time until all healthy nodes knew each lossy member.
    named: Option<Duration>,
    /// Time from the repair until no node knew one.
    cleared: Option<Duration>,
    healthy_named: usize,
}

pub(super) fn run(trial: Trial) -> Vec<Row> {
    let sizes: &[(usize, u64)] = trial.pick(
        &[(3, 2), (6, 2), (32, 1)],
        &[(3, 30), (4, 30), (5, 30), (6, 30), (7, 30), (8, 30), (12, 30), (32, 20), (64, 10), (256, 4)],
    );
    let (mut rows, mut heavy) = (Vec::new(), Vec::new());
    for percent in [20_u32, 40, 60, 80] {
        let mut runs = Vec::new();
        for &(nodes, seeds) in sizes {
            runs.extend((0..seeds).map(|seed| lose(1_000 * u64::from(percent) + seed, nodes, 1, percent)));
        }
        let (smallest, largest) = (sizes[0].0, sizes[sizes.len() - 1].0);
        let times: Samples = runs.iter().map(|run| run.named).collect();
        rows.push(Row::times(
            format!("n = {smallest} to {largest}, {percent} % loss in one direction"),
            &times,
        ));
        if percent >= 40 {
            heavy.extend(runs);
        }
    }
    let times: Samples = heavy.iter().map(|run| run.named).collect();
    let is_met = at_most(times.p50(), SECOND * 75) && at_most(times.p99(), SECOND * 180);
    rows.push(
        Row::times("all runs with 40 % loss or more", &times).demand("p50 <= 75 s, p99 <= 180 s", is_met),
    );
    let cleared: Samples = heavy.iter().map(|run| run.cleared).collect();
    let row = Row::times("  after the repair, cleared everywhere", &cleared);
    rows.push(row.demand("max <= 150 s", at_most(cleared.max(), SECOND * 150)));
    rows.push(healthy_named(&heavy));
    rows.extend(rapid(trial));
    rows
}

fn rapid(trial: Trial) -> Vec<Row> {
    let (nodes, seeds) = trial.pick((100, 1), (300, 3));
    let runs: Vec<_> = (0..seeds).map(|seed| lose(2 * seed, nodes, nodes / 100, 80)).collect();
    let times: Samples = runs.iter().map(|run| run.named).collect();
    let row = Row::times(format!("Rapid: 1 % of {nodes} lose 80 % of what they send"), &times);
    let mut rows = vec![row.demand("max <= 180 s", at_most(times.max(), SECOND * 180)), healthy_named(&runs)];

    let (deaths, named): (Vec<_>, Vec<_>) = (0..seeds).map(|seed| flip_flop(seed, nodes)).unzip();
    let (fewest, named) = (deaths.iter().copied().min().unwrap_or(0), named.iter().sum::<usize>());
    let what = format!("Rapid: 1 % of {nodes} hear nothing every other 20 s: deaths in 10 min");
    rows.push(
        Row::new(what, deaths.len(), format!("at least {fewest} of each"))
            .demand(">= 3: flapping", fewest >= 3),
    );
    rows.push(Row::new("  healthy members named", deaths.len(), named.to_string()).demand("0", named == 0));
    rows
}

fn healthy_named(runs: &[Run]) -> Row {
    let named: usize = runs.iter().map(|run| run.healthy_named).sum();
    Row::new("  healthy members named", runs.len(), named.to_string()).demand("0", named == 0)
}

fn boot(seed: u64, count: usize, quiet: Duration) -> TestCluster {
    let mut nodes = Nodes::new(seed).watching().reporting_loss();
    nodes.population.seeds.truncate(1);
    nodes.keep_events(false);
    let mut cluster = TestCluster::of(nodes, seed);
    cluster.start_all(count);
    cluster.whole(TIMEOUT).expect("a cluster boots");
    cluster.run_for(quiet);
    cluster
}

/// Lets some members lose a share of the packets that they send, or with an odd seed of those that they receive.
fn lose(seed: u64, nodes: usize, count: usize, percent: u32) -> Run {
    let mut cluster = boot(seed, nodes, WINDOW);
    let (lossy, all): (_, Vec<_>) = (cluster.some(count), cluster.running().collect());
    let names: Vec<_> = lossy.iter().map(|&node| cluster.name(node)).collect();
    let set_loss = |cluster: &mut TestCluster, loss| {
        for (&member, &other) in lossy.iter().flat_map(|member| all.iter().map(move |other| (member, other)))
        {
            let (from, to) = if seed.is_multiple_of(2) { (member, other) } else { (other, member) };
            cluster.network.set_link(from, to, Link { loss, ..Link::default() });
        }
    };
    let mut reporters = BTreeSet::new();
    let mut wait_until_all_read = |cluster: &mut TestCluster, is_lossy: bool| {
        let start = cluster.now();
        while cluster.now().since(start) < TIMEOUT {
            cluster.run_for(SECOND);
            reporters.extend(lossy_nodes(cluster));
            let agrees = |node: &Node| {
                names
                    .iter()
                    .all(|name| node.member(name.as_str()).is_some_and(|it| it.is_lossy() == is_lossy))
            };
            if cluster.machines().iter().all(|(id, node)| lossy.contains(&id) || agrees(node)) {
                return Some(cluster.now().since(start));
            }
        }
        None
    };
    set_loss(&mut cluster, f64::from(percent) / 100.0);
    let named = wait_until_all_read(&mut cluster, true);
    set_loss(&mut cluster, 0.0);
    let cleared = wait_until_all_read(&mut cluster, false);
    Run { named, cleared, healthy_named: reporters.iter().filter(|node| !lossy.contains(node)).count() }
}

/// Returns how often the seed has at least declared each faulty member dead, and the number of healthy members that were named.
fn flip_flop(seed: u64, nodes: usize) -> (usize, usize) {
    let mut cluster = boot(seed, nodes, FLIP_FLOP);
    cluster.keep_events(true);
    let (faulty, all): (_, Vec<_>) = (cluster.some(nodes / 100), cluster.running().collect());
    let (start, mut reporters) = (cluster.now(), BTreeSet::new());
    while cluster.now().since(start) < TIMEOUT {
        cluster.network.partition_oneway(&all, &faulty);
        cluster.run_for(FLIP_FLOP);
        cluster.network.repair();
        cluster.run_for(FLIP_FLOP);
        reporters.extend(lossy_nodes(&cluster).filter(|node| !faulty.contains(node)));
    }
    let deaths = |&node: &NodeId| {
        let name = cluster.name(node);
        cluster.deaths_since(start).filter(|&(by, dead)| by == NodeId(0) && *dead == name).count()
    };
    (faulty.iter().map(deaths).min().unwrap_or(0), reporters.len())
}

fn lossy_nodes(cluster: &TestCluster) -> impl Iterator<Item = NodeId> {
    cluster.machines().iter().filter(|(_, node)| node.is_lossy()).map(|(id, _)| id)
}
