//! Experiments of two papers: Lifeguard with slow members (Dadgar et al. 2018, §V), and the failures under which Rapid's
//! authors found other protocols unstable (Suresh et al. 2018, §7).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::{Config, Fact, Instant, Name};

use super::{Row, Trial};
use crate::search::test_cluster::{Samples, TestCluster, at_most, dead, figure, suspect};
use crate::{Link, NodeId};

/// Duration of each experiment.
const TIME: Duration = Duration::from_secs(120);

const LIFEGUARD_NODES: usize = 128;
/// Healthy members that crash together: few enough not to affect each other.
const CRASHES: usize = 5;
/// Factor by which Lifeguard reduced false deaths in the paper.
const IMPROVEMENT: usize = 50;
/// Detection may take this many times as long as without Lifeguard.
const SLACK: f64 = 1.1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Slowness {
    /// The process is paused, and notices it by its expired deadlines.
    Stopped,
    /// Packets from and to the member are held back, as in the paper. Its clock continues.
    Held,
}

/// Results of one configuration.
#[derive(Default)]
pub(super) struct SlowRuns {
    /// Healthy members that were declared dead, at any observer.
    pub(super) false_deaths: usize,
    /// Part of them at healthy observers.
    at_healthy: usize,
    runs: usize,
    /// For each crash, the time to the first suspicion, and to the first declaration of the death.
    suspected: Vec<Option<Duration>>,
    pub(super) died: Vec<Option<Duration>>,
}

/// Some members are repeatedly slow. Compares with Lifeguard switched off: without a local health score, and with a
/// suspicion time that does not depend on the number of suspicions.
pub(super) fn lifeguard(trial: Trial) -> Vec<Row> {
    let counts: &[usize] = trial.pick(&[16], &[1, 4, 16, 32]);
    let pauses: &[u64] = trial.pick(&[8_192], &[128, 512, 2_048, 8_192, 16_384, 32_768]);
    let seeds = trial.pick(1, 3);
    let mut off_config = trial.config();
    (off_config.health_max, off_config.suspicion_max_multiplier) = (0, 1);
    let mut rows = Vec::new();
    for (slowness, name) in [(Slowness::Stopped, "stopped"), (Slowness::Held, "held")] {
        let (mut all_on, mut all_off) = (SlowRuns::default(), SlowRuns::default());
        for &count in counts {
            let (mut on, mut off) = (SlowRuns::default(), SlowRuns::default());
            for (pause, seed) in pauses.iter().flat_map(|&pause| (1..=seeds).map(move |seed| (pause, seed))) {
                let pause = Duration::from_millis(pause);
                on.add(slow_members(seed, slowness, count, pause, trial.config()));
                off.add(slow_members(seed, slowness, count, pause, off_config.clone()));
            }
            let deaths = |runs: &SlowRuns| format!("{} ({} at healthy)", runs.false_deaths, runs.at_healthy);
            let what = format!("healthy falsely dead, {count} {name}");
            rows.push(Row::new(what, on.runs, deaths(&on)).beside(format!("off: {}", deaths(&off))));
            all_on.add(on);
            all_off.add(off);
        }
        rows.extend([
            compare_false_deaths(&all_on, &all_off),
            compare_detection("first suspicion of", &all_on.suspected, &all_off.suspected),
            compare_detection("first verdict on", &all_on.died, &all_off.died),
        ]);
    }
    rows
}

fn compare_false_deaths(on: &SlowRuns, off: &SlowRuns) -> Row {
    let row = |ours: String| Row::new("  false deaths, Lifeguard against none", on.runs, ours);
    if off.false_deaths == 0 {
        return row("none without either".into());
    }
    let ratio = off.false_deaths as f64 / on.false_deaths.max(1) as f64;
    let is_met = on.false_deaths * IMPROVEMENT <= off.false_deaths;
    row(format!("{} against {}: {ratio:.0} x fewer", on.false_deaths, off.false_deaths))
        .demand(format!(">= {IMPROVEMENT} x fewer"), is_met)
}

fn compare_detection(what: &str, on: &[Option<Duration>], off: &[Option<Duration>]) -> Row {
    let median = |times: &[Option<Duration>]| times.iter().copied().collect::<Samples>().p50();
    let (ours, theirs) = (median(on), median(off));
    let is_met = theirs.is_none_or(|theirs| at_most(ours, theirs.mul_f64(SLACK)));
    Row::new(format!("  {what} a true crash, p50"), on.len(), figure(ours))
        .demand(format!("<= {SLACK} x off: {}", figure(theirs)), is_met)
}

impl SlowRuns {
    fn add(&mut self, other: Self) {
        self.false_deaths += other.false_deaths;
        self.at_healthy += other.at_healthy;
        self.runs += other.runs;
        self.suspected.extend(other.suspected);
        self.died.extend(other.died);
    }
}

/// Runs a cluster in which `count` members are slow for `pause`, healthy for `pause`, and so on. After half of the time, some
/// healthy members crash.
pub(super) fn slow_members(
    seed: u64,
    slowness: Slowness,
    count: usize,
    pause: Duration,
    config: Config,
) -> SlowRuns {
    let mut cluster = TestCluster::quiet(seed, LIFEGUARD_NODES, config);
    let mut slow = cluster.some(count + CRASHES);
    let crashing = slow.split_off(count);
    let names = |nodes: &[NodeId]| nodes.iter().map(|&node| cluster.name(node)).collect::<BTreeSet<_>>();
    let (slow_names, crashing_names) = (names(&slow), names(&crashing));
    let start = cluster.now();
    alternate(&mut cluster, slowness, &slow, pause, start + TIME / 2);
    crashing.iter().for_each(|&node| cluster.crash_unwatched(node));
    let crashed = cluster.now();
    alternate(&mut cluster, slowness, &slow, pause, start + TIME);
    let is_healthy = |name: &Name| !crashing_names.contains(name) && !slow_names.contains(name);
    let false_deaths: BTreeSet<_> =
        cluster.deaths_since(start).filter(|(_, member)| is_healthy(member)).collect();
    let first = |subject: fn(&Fact) -> Option<&Name>| {
        let time = |name| cluster.times_of(crashed, |fact| subject(fact) == Some(name)).next();
        crashing_names.iter().map(time).collect()
    };
    SlowRuns {
        false_deaths: false_deaths.len(),
        at_healthy: false_deaths.iter().filter(|(observer, _)| !slow.contains(observer)).count(),
        runs: 1,
        suspected: first(suspect),
        died: first(dead),
    }
}

/// Makes the nodes alternately slow and healthy until `end`.
fn alternate(cluster: &mut TestCluster, slowness: Slowness, slow: &[NodeId], pause: Duration, end: Instant) {
    while cluster.now() < end {
        let healthy_from = (cluster.now() + pause).min(end);
        let slow_for = healthy_from.since(cluster.now());
        match slowness {
            Slowness::Stopped => {
                slow.iter().for_each(|&node| cluster.pause(node));
                cluster.run_for(slow_for);
                slow.iter().for_each(|&node| cluster.resume(node));
            }
            Slowness::Held => {
                let all: Vec<_> = cluster.running().collect();
                cluster.network.hold(slow, &all);
                cluster.network.hold(&all, slow);
                // Streams stall, as in a partition.
                slow.iter().for_each(|&node| cluster.network.isolate(node));
                cluster.run_for(slow_for);
                cluster.network.repair();
                cluster.release();
            }
        }
        let healthy_for = (healthy_from + pause).min(end).since(cluster.now());
        cluster.run_for(healthy_for);
    }
}

/// Interval between the loss and the return of the links in the flip-flop.
const FLIP_FLOP: Duration = Duration::from_secs(20);
/// Highest number of times that an observer declares a faulty member dead in a minute, on average.
const FLAPS_MAX: f64 = 1.0;

/// Failures of one run.
struct Removals {
    /// Healthy members declared dead, by healthy and by faulty members.
    by_healthy: usize,
    by_faulty: usize,
    /// Deaths of a faulty member per observer and minute.
    flaps: f64,
}

pub(super) fn rapid(trial: Trial) -> Vec<Row> {
    let (nodes, seeds) = trial.pick((100, 1), (1_000, 5));
    let runs = |faulty, fault: fn(&mut TestCluster, &[NodeId])| -> Vec<_> {
        (1..=seeds).map(|seed| run_with_fault(seed, nodes, faulty, fault, trial.config())).collect()
    };
    let crashes = runs(10, |cluster, faulty| {
        for &node in faulty {
            cluster.crash_unwatched(node);
        }
        cluster.run_for(TIME);
    });
    let flip_flop = runs(nodes / 100, |cluster, faulty| {
        let all: Vec<_> = cluster.running().collect();
        for _ in 0..TIME.as_secs() / FLIP_FLOP.as_secs() / 2 {
            cluster.network.partition_oneway(&all, faulty);
            cluster.run_for(FLIP_FLOP);
            cluster.network.repair();
            cluster.run_for(FLIP_FLOP);
        }
    });
    let loss = runs(nodes / 100, |cluster, faulty| {
        let all: Vec<_> = cluster.running().collect();
        for (&from, &to) in faulty.iter().flat_map(|from| all.iter().map(move |to| (from, to))) {
            cluster.network.set_link(from, to, Link { loss: 0.8, ..Link::default() });
        }
        cluster.run_for(TIME);
    });
    // A member that is silent for longer than a tolerated pause must be declared dead, so once in each outage.
    let outages_per_minute = 60.0 / (2 * FLIP_FLOP).as_secs_f64();
    let flip_flops_max = if trial.tolerated_pause.is_some() { outages_per_minute } else { FLAPS_MAX };
    vec![
        healthy_removals(&format!("10 of {nodes} crash at once"), &crashes),
        healthy_removals(&format!("1 % of {nodes} hear nothing every other 20 s"), &flip_flop),
        flaps(&flip_flop, flip_flops_max),
        healthy_removals(&format!("1 % of {nodes} lose 80 % of what they send"), &loss),
        flaps(&loss, FLAPS_MAX),
    ]
}

fn healthy_removals(what: &str, runs: &[Removals]) -> Row {
    let by_healthy: usize = runs.iter().map(|run| run.by_healthy).sum();
    let by_faulty: usize = runs.iter().map(|run| run.by_faulty).sum();
    let ours = format!("{by_healthy} by healthy, {by_faulty} by bad members");
    Row::new(format!("healthy members removed: {what}"), runs.len(), ours)
        .demand("0 by healthy ones", by_healthy == 0)
}

fn flaps(runs: &[Removals], max: f64) -> Row {
    let flaps = runs.iter().map(|run| run.flaps).fold(0.0, f64::max);
    Row::new("  deaths of a bad member per observer and minute", runs.len(), format!("max {flaps:.2}"))
        .demand(format!("<= {max}"), flaps <= max)
}

fn run_with_fault(
    seed: u64,
    nodes: usize,
    faulty: usize,
    fault: fn(&mut TestCluster, &[NodeId]),
    config: Config,
) -> Removals {
    let mut cluster = TestCluster::quiet(seed, nodes, config);
    let faulty = cluster.some(faulty);
    let names: BTreeMap<_, _> = cluster.running().map(|node| (cluster.name(node), node)).collect();
    let start = cluster.now();
    fault(&mut cluster, &faulty);
    let is_faulty = |name: &Name| names.get(name).is_some_and(|node| faulty.contains(node));
    let (mut by_healthy, mut by_faulty, mut flaps) = (0, 0, 0_usize);
    for happened in cluster.events_since(start).iter().filter(|happened| !faulty.contains(&happened.node)) {
        let Fact::Failed { member, by } = &happened.event.fact else { continue };
        if is_faulty(&member.name) {
            flaps += 1;
        } else if by.as_ref().is_some_and(is_faulty) {
            by_faulty += 1;
        } else {
            by_healthy += 1;
        }
    }
    let minutes = cluster.now().since(start).as_secs_f64() / 60.0;
    let pairs = (names.len() - faulty.len()) * faulty.len();
    Removals { by_healthy, by_faulty, flaps: flaps as f64 / pairs as f64 / minutes }
}
