//! Recovery after a partition, and after a restart of the whole cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Config;

use super::gossip::leave;
use super::{Effort, Row, Trial};
use crate::NodeId;
use crate::search::test_cluster::{Samples, TestCluster, at_most};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);
/// Longest time to wait for a recovery.
const TIMEOUT: Duration = Duration::from_secs(600);
const P99_MAX: Duration = Duration::from_secs(20);
const MAX: Duration = Duration::from_secs(60);
const RESTART_MAX: Duration = Duration::from_secs(30);

pub(super) fn run(trial: Trial) -> Vec<Row> {
    // Nodes, duration of the partition and its text, and seeds.
    let quick = vec![(8, MINUTE, "1 min", 20), (64, MINUTE, "1 min", 3)];
    let full = vec![
        (8, 10 * SECOND, "10 s", 100),
        (8, MINUTE, "1 min", 100),
        (8, 10 * MINUTE, "10 min", 100),
        (8, HOUR, "1 h", 10),
        (8, DAY, "1 day", 5),
        (64, 10 * SECOND, "10 s", 20),
        (64, MINUTE, "1 min", 20),
        (64, 10 * MINUTE, "10 min", 10),
        (64, HOUR, "1 h", 5),
        (256, 10 * SECOND, "10 s", 5),
        (256, MINUTE, "1 min", 10),
        (256, 10 * MINUTE, "10 min", 5),
    ];
    let split = |(nodes, time, name, seeds)| halves(nodes, time, name, seeds, &trial.config());
    let mut tried: Vec<_> = trial.pick(quick, full).into_iter().map(split).collect();
    tried.push(parts_of_any_size(trial.pick(20, 200), &trial.config()));
    tried.extend(old_splits(trial));
    let mut rows: Vec<_> = tried.iter().map(Tries::row).collect();
    rows.extend(deaths(&tried));
    rows.push(mass_restart(trial.pick(64, 256), trial.pick(1, 5)));
    rows
}

/// Recoveries from partitions of one kind.
struct Tries {
    what: String,
    heals: Vec<Heal>,
}

pub(super) struct Heal {
    /// Time until all nodes know each other.
    pub(super) time: Option<Duration>,
    /// Members declared dead after the partition by a node of the same side.
    same_side: usize,
    /// Members declared dead after it by a node of another side. Suspicions that end with the partition can hardly be refuted
    /// in time.
    other_sides: usize,
}

impl Tries {
    fn row(&self) -> Row {
        let times: Samples = self.heals.iter().map(|heal| heal.time).collect();
        let is_met = at_most(times.p99(), P99_MAX) && at_most(times.max(), MAX);
        Row::times(self.what.as_str(), &times).demand("p99 <= 20 s, max <= 60 s", is_met)
    }
}

/// After a partition, each side receives claims of the other one that its own members are dead.
fn deaths(tried: &[Tries]) -> [Row; 2] {
    let heals = || tried.iter().flat_map(|tries| &tries.heals);
    let same_side: usize = heals().map(|heal| heal.same_side).sum();
    let other_sides: usize = heals().map(|heal| heal.other_sides).sum();
    let row = |what: &str, count| Row::new(what, heals().count(), format!("{count}"));
    [
        row("neighbours declared dead after all of these splits", same_side).demand("0", same_side == 0),
        row("members of other sides declared dead after them", other_sides),
    ]
}

/// Partitions clusters of 4 to 256 nodes into two to four parts of any size. Small parts recover last.
fn parts_of_any_size(seeds: u64, config: &Config) -> Tries {
    let heal = |seed| {
        let mut cluster = TestCluster::quiet(seed, 4 << (seed % 7), config.clone());
        let mut all = cluster.shuffled();
        let mut parts = vec![];
        for _ in 0..=cluster.rng.index(3) {
            if all.len() > 1 {
                parts.push(all.split_off(1 + cluster.rng.index(all.len() - 1)));
            }
        }
        parts.push(all);
        let split = cluster.rng.duration(&(10 * SECOND..=3 * MINUTE));
        cluster.heal(&parts.iter().map(Vec::as_slice).collect::<Vec<_>>(), split)
    };
    let what = "n = 4 to 256, parts of any size for 10 s to 3 min".to_owned();
    Tries { what, heals: (1..=seeds).map(heal).collect() }
}

/// Partitions that outlast tombstones, after which each side has forgotten the other one. Tombstones of a minute, instead of
/// a day, make 30 minutes equivalent to 30 days.
fn old_splits(trial: Trial) -> Vec<Tries> {
    let mut config = trial.config();
    config.tombstone = MINUTE;
    let split = |nodes, time, name, seeds| halves(nodes, time, name, seeds, &config);
    let mut tried = vec![split(8, 30 * MINUTE, "30 tombstones", trial.pick(3, 30))];
    if trial.effort == Effort::Full {
        tried.insert(0, split(8, MINUTE, "1 tombstone", 100));
        tried.push(split(64, MINUTE, "1 tombstone", 20));
        tried.push(split(64, 30 * MINUTE, "30 tombstones", 5));
        tried.push(split(256, 30 * MINUTE, "30 tombstones", 5));
    }
    tried
}

/// Partitions a cluster that remembers many departed members, as with pods that have a new name at each start. The seed has
/// crashed too, so that of all departed members only those of the other side can be reached again.
pub(super) fn among_dead_members(effort: Effort) -> Vec<Row> {
    let (nodes, batches) = (64, effort.pick(2, 28));
    let mut cluster = TestCluster::quiet(12, nodes + 1, Config::lan());
    cluster.keep_events(false);
    (0..batches).for_each(|_| replace_pods(&mut cluster, 250));
    cluster.crash(NodeId(0));
    cluster.run_for(MINUTE);
    let gone = cluster.machines().iter().next().map_or(0, |(_, node)| node.departed().count());
    let heals = (0..effort.pick(3, 20)).map(|_| cluster.heal_halves(MINUTE)).collect();
    let what = format!("n = {nodes} and {gone} dead or left for good, split for 1 min");
    vec![Tries { what, heals }.row()]
}

/// Adds members, of which two in seven crash and the others leave.
fn replace_pods(cluster: &mut TestCluster, count: usize) {
    let stay = cluster.running().count();
    cluster.start_all(count);
    cluster.whole(MINUTE).expect("all join");
    let pods: Vec<_> = cluster.running().skip(stay).collect();
    for (number, &pod) in pods.iter().enumerate() {
        if number % 7 < 2 {
            cluster.crash(pod);
        } else {
            leave(cluster, pod);
        }
    }
    cluster.run_for(MINUTE / 2);
}

/// Partitions a new cluster into two random halves, for each of some seeds.
fn halves(nodes: usize, time: Duration, name: &str, seeds: u64, config: &Config) -> Tries {
    let heal = |seed| TestCluster::quiet(seed, nodes, config.clone()).heal_halves(time);
    Tries { what: format!("n = {nodes}, split for {name}"), heals: (1..=seeds).map(heal).collect() }
}

impl TestCluster {
    /// Partitions the cluster into two random halves.
    pub(super) fn heal_halves(&mut self, split: Duration) -> Heal {
        let all = self.shuffled();
        let (left, right) = all.split_at(all.len() / 2);
        self.heal(&[left, right], split)
    }

    /// Partitions the cluster into these parts, and waits after the partition until all nodes know each other.
    fn heal(&mut self, parts: &[&[NodeId]], split: Duration) -> Heal {
        self.keep_events(false);
        self.network.partition(parts);
        self.run_for(split);
        self.network.repair();
        self.keep_events(true);
        let end = self.now();
        let time = self.whole(TIMEOUT);
        let nodes =
            parts.iter().enumerate().flat_map(|(side, part)| part.iter().map(move |node| (node, side)));
        let sides: BTreeMap<_, _> = nodes.map(|(&node, side)| (self.name(node), side)).collect();
        let (same_side, other_sides): (Vec<_>, Vec<_>) =
            self.deaths_since(end).partition(|(by, of)| sides.get(*of) == sides.get(&self.name(*by)));
        Heal { time, same_side: same_side.len(), other_sides: other_sides.len() }
    }
}

/// Restarts all nodes within ten seconds, without saved state. The time counts from the last start.
fn mass_restart(nodes: usize, seeds: u64) -> Row {
    let times: Samples = (1..=seeds)
        .map(|seed| {
            let mut cluster = TestCluster::quiet(seed, nodes, Config::lan());
            cluster.keep_events(false);
            for node in cluster.shuffled() {
                let name = cluster.name(node);
                cluster.restart(name, Some(node), None);
                cluster.run_for(10 * SECOND / u32::try_from(nodes).expect("few"));
            }
            cluster.whole(TIMEOUT)
        })
        .collect();
    let is_met = at_most(times.max(), RESTART_MAX);
    Row::times(format!("all {nodes} restart within 10 s"), &times).demand("<= 30 s", is_met)
}
