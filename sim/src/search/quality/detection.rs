//! Failure detection: the time until nodes suspect a crashed member and declare it dead, and the effect of a pause.

use std::time::Duration;

use swim_core::{Config, Instant, Name};

use super::{Effort, Row, Trial};
use crate::search::test_cluster::{Samples, Streams, TestCluster, at_most, dead, figure, suspect};

const SECOND: Duration = Duration::from_secs(1);
/// Earliest detection after the start of a probe, in probe intervals: indirect probes start after a quarter of the timeout,
/// and nacks arrive after 80 % of it.
const EARLIEST: f64 = 0.125 + 0.4;
/// Allowed relative difference between theory and simulation.
const TOLERANCE: f64 = 0.2;
const MEAN_MAX: Duration = Duration::from_millis(2_000);
const P50_MAX: Duration = Duration::from_millis(1_700);
const P99_MAX: Duration = Duration::from_millis(6_000);
const INFORMED_MAX: Duration = SECOND;
/// More than the longest suspicion in a cluster of a thousand members.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Times after one crash.
pub(super) struct Crash {
    pub(super) suspected: Option<Duration>,
    /// Until the first node declared the member dead.
    pub(super) died: Option<Duration>,
    /// From the first node that declared it dead to the last one.
    pub(super) informed: Option<Duration>,
}

pub(super) fn run(effort: Effort) -> Vec<Row> {
    let all: &[(usize, usize)] = effort.pick(
        &[(3, 200), (16, 200), (64, 100)],
        &[(3, 2_000), (5, 2_000), (16, 1_000), (64, 500), (256, 1_000), (1_000, 200)],
    );
    let without_streams: &[(usize, usize)] =
        effort.pick(&[(3, 200), (16, 200)], &[(3, 1_000), (5, 1_000), (16, 1_000), (64, 500)]);
    let mut rows: Vec<_> = all.iter().flat_map(|&(nodes, count)| with_streams(nodes, count)).collect();
    rows.extend(without_streams.iter().map(|&(nodes, count)| self::without_streams(nodes, count)));
    rows
}

fn with_streams(nodes: usize, count: usize) -> Vec<Row> {
    // Few enough that simultaneous crashes do not affect each other.
    let at_once = (nodes / 100).max(1);
    let crashes = crashes(nodes, at_once, count, Streams::Alive, &Config::lan());
    let suspected: Samples = crashes.iter().map(|crash| crash.suspected).collect();
    let died: Samples = crashes.iter().map(|crash| crash.died).collect();
    let informed: Samples = crashes.iter().map(|crash| crash.informed).collect();
    let mean = suspected.mean();
    let mean_min = (first_probe(nodes) + EARLIEST) * (1.0 - TOLERANCE);
    let is_met = at_most(mean, MEAN_MAX)
        && mean >= Some(Duration::from_secs_f64(mean_min))
        && at_most(suspected.p50(), P50_MAX)
        && at_most(suspected.p99(), P99_MAX);
    let ours = format!("mean {} {}", figure(mean), suspected.summary());
    let last = Row::times(format!("  the last hears of it after the first, {at_once} at once"), &informed);
    let last = match nodes {
        1_000 => last.demand("<= 1.0 s", at_most(informed.max(), INFORMED_MAX)).foca("0.90"),
        _ => last.demand("p99 <= 1.0 s", at_most(informed.p99(), INFORMED_MAX)),
    };
    vec![
        Row::new(format!("first suspicion, n = {nodes}"), suspected.len(), ours)
            .demand(format!("mean {mean_min:.2}-2.0 p50 1.7 p99 6.0 s"), is_met),
        Row::times("  first death", &died),
        last,
    ]
}

/// Without streams, no probe fails before the end of its interval, so theory gives the mean.
fn without_streams(nodes: usize, count: usize) -> Row {
    let crashes = crashes(nodes, 1, count, Streams::Cut, &Config::lan());
    let suspected: Samples = crashes.iter().map(|crash| crash.suspected).collect();
    let mean = suspected.mean();
    let theory = 1.0 + first_probe(nodes);
    let is_met = mean.is_some_and(|mean| (mean.as_secs_f64() / theory - 1.0).abs() <= TOLERANCE);
    let ours = format!("mean {} {}", figure(mean), suspected.summary());
    Row::new(format!("first suspicion, n = {nodes}, streams cut"), suspected.len(), ours)
        .demand(format!("mean {theory:.2} s +- 20 %"), is_met)
}

/// Crashes this number of nodes in a new cluster, some at a time.
pub(super) fn crashes(
    nodes: usize,
    at_once: usize,
    count: usize,
    streams: Streams,
    config: &Config,
) -> Vec<Crash> {
    let mut cluster = TestCluster::quiet(3, nodes, config.clone());
    let mut crashes = Vec::new();
    while crashes.len() < count {
        crashes.extend(crash(&mut cluster, at_once, streams));
    }
    crashes
}

/// Crashes some nodes at a random time within a probe interval, and restarts them once all others have declared them dead.
pub(super) fn crash(cluster: &mut TestCluster, count: usize, streams: Streams) -> Vec<Crash> {
    let phase = cluster.rng.duration(&(Duration::ZERO..=SECOND));
    cluster.run_for(phase);
    if streams == Streams::Cut {
        cluster.lose_without_streams(0.0);
    }
    let start = cluster.now();
    let nodes = cluster.some(count);
    let names: Vec<_> = nodes.iter().map(|&node| cluster.name(node)).collect();
    for &node in &nodes {
        cluster.crash_unwatched(node);
    }
    cluster.whole(TIMEOUT);
    cluster.run_for(SECOND * 2);
    let survivors = cluster.running().count();
    cluster.repair();
    let crashes = names.iter().map(|name| Crash::of(cluster, start, name, survivors)).collect();
    for (&node, name) in nodes.iter().zip(&names) {
        cluster.restart(name.clone(), Some(node), None);
    }
    cluster.whole(SECOND * 30);
    cluster.run_for(SECOND * 5);
    crashes
}

impl Crash {
    fn of(cluster: &TestCluster, start: Instant, name: &Name, survivors: usize) -> Self {
        let deaths: Vec<_> = cluster.times_of(start, |fact| dead(fact) == Some(name)).collect();
        let (first, last) = (deaths.first().copied(), deaths.last().copied());
        Self {
            suspected: cluster.times_of(start, |fact| suspect(fact) == Some(name)).next(),
            died: first,
            informed: first.zip(last).filter(|_| deaths.len() >= survivors).map(|(first, last)| last - first),
        }
    }
}

/// Time after a pause in which false deaths count.
const AFTER_PAUSE: Duration = Duration::from_secs(60);

/// One process of 64 is paused: the time until it is alive everywhere, and the members that it declares dead.
pub(super) fn pauses(trial: Trial) -> Vec<Row> {
    let quick = [(SECOND * 5, "5 s", 3), (SECOND * 60, "1 min", 3)];
    let full = [
        (SECOND / 2, "0.5 s", 30),
        (SECOND * 5, "5 s", 30),
        (SECOND * 60, "1 min", 30),
        (SECOND * 3_600, "1 h", 5),
    ];
    let rows = |&(time, name, seeds): &(Duration, &str, u64)| {
        let runs: Vec<_> = (1..=seeds).map(|seed| pause(seed, time, trial.config())).collect();
        let times: Samples = runs.iter().map(|run| run.0).collect();
        let deaths: usize = runs.iter().map(|run| run.1).sum();
        [
            Row::times(format!("{name}: alive everywhere after"), &times)
                .demand("<= 10 s", at_most(times.max(), SECOND * 10)),
            Row::new("  deaths it declares", times.len(), deaths.to_string()).demand("0", deaths == 0),
        ]
    };
    trial.pick(&quick[..], &full[..]).iter().flat_map(rows).collect()
}

fn pause(seed: u64, time: Duration, config: Config) -> (Option<Duration>, usize) {
    let mut cluster = TestCluster::quiet(seed, 64, config);
    let node = cluster.any();
    let resumed = cluster.now() + time;
    cluster.pause(node);
    cluster.run_for(time);
    cluster.resume(node);
    let alive_after = cluster.whole(AFTER_PAUSE);
    cluster.run_for(AFTER_PAUSE.saturating_sub(cluster.now().since(resumed)));
    let deaths = cluster.deaths_since(resumed).filter(|(observer, _)| *observer == node).count();
    (alive_after, deaths)
}

/// Returns the mean number of probe intervals from a crash until the first node probes the crashed one. Its predecessor does so
/// within two intervals. Each other node has one random turn in that time.
fn first_probe(nodes: usize) -> f64 {
    const STEPS: u32 = 1_000;
    let (others, strangers) = ((nodes - 1) as f64, i32::try_from(nodes - 2).expect("few nodes"));
    // The probability that none has probed it after this share of the two intervals.
    let is_unprobed = |share: f64| (1.0 - share) * (1.0 - share / others).powi(strangers);
    let sum: f64 = (0..STEPS).map(|step| is_unprobed((f64::from(step) + 0.5) / f64::from(STEPS))).sum();
    2.0 * sum / f64::from(STEPS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_probe_agrees_with_the_integrals_for_few_and_for_many_nodes() {
        for (nodes, expected) in [(2, 1.0), (3, 5.0 / 6.0), (100_000, 2.0 / std::f64::consts::E)] {
            assert!((first_probe(nodes) - expected).abs() < 0.001, "{nodes} nodes: {}", first_probe(nodes));
        }
    }
}
