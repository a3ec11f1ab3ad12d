//! Clusters without a crash, idle or with packet loss: false suspicions, false deaths, and traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use swim_core::{Config, Instant};

use super::{Effort, Row, Trial};
use crate::Link;
use crate::search::test_cluster::{Streams, TestCluster, suspect};

/// Size of the idle clusters.
const NODES: usize = 256;

/// Traffic of a node per second, on average.
pub(in crate::search) struct NodeTraffic {
    pub(in crate::search) datagrams: f64,
    pub(in crate::search) bytes: f64,
    /// Duration of the measurement times the number of nodes, in seconds.
    pub(in crate::search) node_seconds: f64,
}

impl NodeTraffic {
    /// Runs the cluster for this time, and measures its traffic.
    pub(in crate::search) fn measure(cluster: &mut TestCluster, time: Duration) -> Self {
        let before = cluster.network.traffic();
        cluster.run_for(time);
        let after = cluster.network.traffic();
        let node_seconds = time.as_secs_f64() * cluster.machines().nodes().len() as f64;
        Self {
            datagrams: (after.sent - before.sent) as f64 / node_seconds,
            bytes: (after.bytes - before.bytes) as f64 / node_seconds,
            node_seconds,
        }
    }
}

pub(super) fn idle(effort: Effort) -> Vec<Row> {
    let periods = effort.pick(20_000, 1_000_000);
    let mut cluster = TestCluster::quiet(1, NODES, Config::lan());
    let (start, gossip_before) = (cluster.now(), gossip(&cluster));
    let NodeTraffic { datagrams, bytes, .. } = NodeTraffic::measure(&mut cluster, time_of(periods));
    let gossip = gossip(&cluster) - gossip_before;
    let suspicions = suspicions(&cluster, start);
    vec![
        Row::new("suspicions, round trips 1 to 3 ms", periods, suspicions.to_string())
            .demand("0 in 10^6 probe periods", suspicions == 0),
        Row::new("packets per node-second", periods, format!("{datagrams:.2}"))
            .demand("<= 2.2", datagrams <= 2.2)
            .foca("2.07"),
        Row::new("bytes per node-second, frames included", periods, format!("{bytes:.0}")).foca("89.3"),
        Row::new("datagrams of gossip", periods, gossip.to_string()).demand("0", gossip == 0),
        slow_links(periods / 4),
    ]
}

fn slow_links(periods: usize) -> Row {
    let latency = Duration::ZERO..=Duration::from_millis(200);
    let mut cluster = TestCluster::quiet(2, NODES, Config::lan());
    cluster.network.set_links(Link { latency, loss: 0.0 });
    let start = cluster.now();
    cluster.run_for(time_of(periods));
    let suspicions = suspicions(&cluster, start);
    Row::new("suspicions, round trips 0 to 400 ms", periods, suspicions.to_string())
        .demand("0", suspicions == 0)
}

/// Returns the time in which all nodes together have this number of probe intervals, of one second each.
fn time_of(periods: usize) -> Duration {
    Duration::from_secs((periods / NODES) as u64 + 1)
}

fn suspicions(cluster: &TestCluster, since: Instant) -> usize {
    cluster.times_of(since, |fact| suspect(fact).is_some()).count()
}

fn gossip(cluster: &TestCluster) -> u64 {
    cluster.machines().iter().map(|(_, node)| node.stats().gossip_sent).sum()
}

/// Duration of the loss.
const TIME: Duration = Duration::from_secs(120);
/// Allowed relative difference between theory and simulation.
const TOLERANCE: f64 = 0.2;
/// Expected number of failed probes below which their share is too uncertain.
const FAILURES_MIN: f64 = 100.0;

#[derive(Default)]
pub(super) struct Counts {
    pub(super) false_deaths: usize,
    probes: u64,
    failed: u64,
}

pub(super) fn loss(trial: Trial) -> Vec<Row> {
    // Loss, and the target for false deaths.
    let rates: &[(f64, usize)] =
        trial.pick(&[(0.05, 1), (0.2, 500)], &[(0.0, 0), (0.01, 0), (0.05, 1), (0.1, 5), (0.2, 500)]);
    let (nodes, seeds) = trial.pick((64, 1), (256, 10));
    let mut rows = Vec::new();
    for streams in [Streams::Alive, Streams::Cut] {
        for &(loss, bound) in rates {
            let counts = Counts::of_seeds(seeds, nodes, loss, streams, trial);
            let samples = usize::try_from(seeds).expect("few");
            let what = format!("n = {nodes}, {:.0} % loss, streams {}", loss * 100.0, streams.name());
            rows.push(
                Row::new(what, samples, format!("{} deaths", counts.false_deaths))
                    .demand(format!("<= {bound} in 10 runs"), counts.false_deaths <= bound),
            );
            if streams == Streams::Cut {
                rows.extend(counts.failed_probes(loss));
            }
        }
    }
    let counts = Counts::of_seeds(trial.pick(1, 3), trial.pick(32, 128), 0.3, Streams::Cut, trial);
    rows.extend(counts.failed_probes(0.3));
    let nodes = trial.pick(32, 256);
    let deaths = Counts::of_seeds(1, nodes, 0.6, Streams::Cut, trial).false_deaths;
    let what = format!("n = {nodes}, 60 % loss, streams cut");
    rows.push(Row::new(what, 1, format!("{deaths} deaths")).demand("0", deaths == 0));
    rows
}

impl Counts {
    fn of_seeds(seeds: u64, nodes: usize, loss: f64, streams: Streams, trial: Trial) -> Self {
        let mut sum = Self::default();
        for seed in 1..=seeds {
            let counts = Self::of(seed, nodes, loss, streams, trial.config());
            sum.false_deaths += counts.false_deaths;
            sum.probes += counts.probes;
            sum.failed += counts.failed;
        }
        sum
    }

    pub(super) fn of(seed: u64, nodes: usize, loss: f64, streams: Streams, config: Config) -> Self {
        let mut cluster = TestCluster::quiet(seed, nodes, config);
        let (probes, failed) = probes(&cluster);
        match streams {
            Streams::Alive => cluster.lose(loss),
            Streams::Cut => cluster.lose_without_streams(loss),
        }
        let start = cluster.now();
        cluster.run_for(TIME);
        let dead: BTreeSet<_> = cluster.deaths_since(start).collect();
        let after = self::probes(&cluster);
        Self { false_deaths: dead.len(), probes: after.0 - probes, failed: after.1 - failed }
    }

    /// Compares the share of failed probes with theory, which assumes that there are no streams.
    fn failed_probes(&self, loss: f64) -> Option<Row> {
        let (probes, failed) = (self.probes as f64, self.failed as f64);
        let theory = failing_probes(loss);
        if theory * probes < FAILURES_MIN {
            return None;
        }
        let share = failed / probes;
        let is_met = (share / theory - 1.0).abs() <= TOLERANCE;
        let what = format!("  probes that fail, {:.0} % loss", loss * 100.0);
        let samples = usize::try_from(self.probes).unwrap_or(usize::MAX);
        Some(Row::new(what, samples, format!("{share:.2e}")).demand(format!("{theory:.2e} +- 20 %"), is_met))
    }
}

fn probes(cluster: &TestCluster) -> (u64, u64) {
    let stats = || cluster.machines().iter().map(|(_, node)| node.stats());
    (stats().map(|stats| stats.probes).sum(), stats().map(|stats| stats.probes_failed).sum())
}

/// Returns the share of failed probes with this packet loss and without streams. The direct ping, which is sent three times,
/// and the indirect ones of three helpers, which are asked twice, all have to fail.
fn failing_probes(loss: f64) -> f64 {
    let fails = |packets: i32| 1.0 - (1.0 - loss).powi(packets);
    fails(2).powi(3) * fails(4).powi(6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_fails_if_all_its_paths_do() {
        for (loss, share) in [(0.05, 3.78e-8), (0.1, 1.13e-5), (0.2, 1.98e-3), (0.3, 2.55e-2)] {
            assert!((failing_probes(loss) / share - 1.0).abs() < 0.02, "{}", failing_probes(loss));
        }
    }
}
