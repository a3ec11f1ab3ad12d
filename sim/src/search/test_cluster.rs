//! Clusters for measurements, and the times that are measured in them.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use swim_core::{Config, Event, Fact, Instant, Local, Name, Node};

use crate::world::Nodes;
use crate::world::agreement::{Agreement, Mistake};
use crate::world::population::addr;
use crate::{Cluster, Happened, Link, NodeId, Rng, Seed, Verdict};

/// Child of a run's seed from which a measurement draws.
const CHILD: u64 = 16;
/// Time in which nodes start.
const START: Duration = Duration::from_secs(1);
/// Maximum time until they know each other.
const BOOT_MAX: Duration = Duration::from_secs(300);
/// Time without changes before a measurement.
const QUIET: Duration = Duration::from_secs(20);
/// Maximum size of clusters whose laws are checked. In larger ones that would take most of the time.
const JUDGED_MAX: usize = 32;

/// Whether streams work while datagrams are lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Streams {
    Alive,
    Cut,
}

impl Streams {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Cut => "cut",
        }
    }
}

pub(super) struct TestCluster {
    nodes: Nodes,
    pub(super) rng: Rng,
}

/// Starting and stopping nodes.
impl TestCluster {
    /// Returns a cluster of these nodes, of a run with this seed.
    pub(super) fn of(nodes: Nodes, seed: u64) -> Self {
        Self { nodes, rng: Rng::new(Seed::from(seed).child(CHILD)) }
    }

    /// Returns an empty cluster, whose nodes will join through the first one.
    pub(super) fn new(seed: u64, config: Config) -> Self {
        let mut nodes = Nodes::new(seed).config(config).watching();
        nodes.population.seeds.truncate(1);
        nodes.keep_events(false);
        Self::of(nodes, seed)
    }

    /// Returns a quiet cluster whose nodes know each other. It keeps events from now on.
    pub(super) fn quiet(seed: u64, nodes: usize, config: Config) -> Self {
        let mut cluster = Self::new(seed, config);
        if nodes <= JUDGED_MAX {
            cluster.nodes = cluster.nodes.judged();
        }
        cluster.start_all(nodes);
        cluster.whole(BOOT_MAX).expect("a cluster boots");
        cluster.run_for(QUIET);
        cluster.keep_events(true);
        cluster
    }

    /// Starts more nodes within a second.
    pub(super) fn start_all(&mut self, nodes: usize) {
        let pause = START / u32::try_from(nodes).expect("fewer than 2^32 nodes");
        for _ in 0..nodes {
            self.nodes.add();
            let pause = self.rng.duration(&(Duration::ZERO..=pause));
            self.run_for(pause);
        }
    }

    /// Starts one more node now.
    pub(super) fn start_one(&mut self) -> NodeId {
        self.nodes.add()
    }

    /// Starts a member in a new epoch, on the node of an earlier one or on a new node.
    pub(super) fn restart(&mut self, name: Name, at: Option<NodeId>, snapshot: Option<&[u8]>) -> NodeId {
        let Nodes { cluster, population } = &mut self.nodes;
        let place = at.map_or_else(|| cluster.machines().nodes().len(), |node| node.0 as usize);
        let make = |seed, now| {
            let local = Local { name, addr: addr(place), ..population.local(0, now) };
            population.make(&local, &population.seeds, snapshot, seed, now)
        };
        match at {
            Some(node) => {
                cluster.restart(node, make);
                node
            }
            None => cluster.add(addr(place), make),
        }
    }

    /// Kills a process whose watches have been reset, so that probes have to find it.
    pub(super) fn crash_unwatched(&mut self, node: NodeId) {
        self.reset_streams(node);
        self.crash(node);
    }

    pub(super) fn any(&mut self) -> NodeId {
        let running: Vec<_> = self.running().collect();
        *self.rng.pick(&running).expect("a node runs")
    }

    /// Draws running nodes, without the seed.
    pub(super) fn some(&mut self, count: usize) -> Vec<NodeId> {
        let mut running: Vec<_> = self.running().filter(|node| node.0 > 0).collect();
        self.rng.shuffle(&mut running);
        running.truncate(count);
        running
    }

    /// Returns the running nodes in a random order.
    pub(super) fn shuffled(&mut self) -> Vec<NodeId> {
        let mut running: Vec<_> = self.running().collect();
        self.rng.shuffle(&mut running);
        running
    }

    pub(super) fn running(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.machines().iter().map(|(node, _)| node)
    }

    pub(super) fn name(&self, node: NodeId) -> Name {
        self.machines().get(node).expect("it runs").local().name().clone()
    }

    pub(super) fn set(&mut self, node: NodeId, key: &str, value: &[u8]) {
        self.with(node, |node, now| node.set(now, key, value)).expect("it runs").expect("a small register");
    }
}

/// The network.
impl TestCluster {
    pub(super) fn lose(&mut self, loss: f64) {
        self.network.set_links(Link { loss, ..Link::default() });
    }

    /// Blocks all streams, and loses a share of the datagrams.
    pub(super) fn lose_without_streams(&mut self, loss: f64) {
        let nodes: Vec<_> = self.running().collect();
        self.network.partition_oneway(&nodes, &nodes);
        let mut rng = Rng::new(Seed::from(self.rng.any()));
        let latency = Link::default().latency;
        self.network.add_rule(move |_: Instant, _: NodeId, _: NodeId, _: &[u8]| {
            if rng.chance(loss) { Verdict::Drop } else { Verdict::Deliver(rng.duration(&latency)) }
        });
    }

    /// Ends loss and partitions.
    pub(super) fn repair(&mut self) {
        self.network.repair();
        self.network.clear_rules();
    }
}

/// Time.
impl TestCluster {
    /// Lets time pass. Panics if a law is violated.
    pub(super) fn run_for(&mut self, time: Duration) {
        self.nodes.run_for(time);
        self.demand_laws();
    }

    /// Runs until all running nodes know exactly each other as alive, in their present epochs, and returns how long that
    /// took. Updates about refuted suspicions and registers may still be on their way.
    pub(super) fn whole(&mut self, timeout: Duration) -> Option<Duration> {
        let mut agreement = Agreement::new(self.running(), |mistake| *mistake < Mistake::Incarnation);
        let begun = self.now();
        let done = self.run_until(begun + timeout, |cluster| agreement.is_reached(cluster));
        self.demand_laws();
        done.map(|at| at.since(begun))
    }

    fn demand_laws(&self) {
        if let Some(explanation) = self.explain() {
            panic!("{explanation}");
        }
    }
}

/// Events.
impl TestCluster {
    /// Returns the events since then.
    pub(super) fn events_since(&self, start: Instant) -> &[Happened<Event>] {
        let events = self.events();
        &events[events.partition_point(|event| event.at < start)..]
    }

    /// Returns the times of such events at nodes that still run, since `start`.
    pub(super) fn times_of(
        &self,
        start: Instant,
        is_it: impl Fn(&Fact) -> bool,
    ) -> impl Iterator<Item = Duration> {
        let events = self.events_since(start).iter().filter(|it| self.machines().get(it.node).is_some());
        events.filter(move |it| is_it(&it.event.fact)).map(move |it| it.at.since(start))
    }

    /// Returns which node has declared which member dead since then.
    pub(super) fn deaths_since(&self, start: Instant) -> impl Iterator<Item = (NodeId, &Name)> {
        let deaths = self.events_since(start).iter();
        deaths.filter_map(|happened| Some((happened.node, dead(&happened.event.fact)?)))
    }
}

/// Returns the last time if there are `count` of them.
pub(super) fn last_of(count: usize, times: impl Iterator<Item = Duration>) -> Option<Duration> {
    let times: Vec<_> = times.collect();
    times.last().filter(|_| times.len() == count).copied()
}

/// Returns the suspected member.
pub(super) fn suspect(fact: &Fact) -> Option<&Name> {
    if let Fact::Suspected { member, .. } = fact { Some(&member.name) } else { None }
}

/// Returns the member that is declared dead.
pub(super) fn dead(fact: &Fact) -> Option<&Name> {
    if let Fact::Failed { member, .. } = fact { Some(&member.name) } else { None }
}

impl Deref for TestCluster {
    type Target = Cluster<Node>;

    fn deref(&self) -> &Self::Target {
        &self.nodes
    }
}

impl DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.nodes
    }
}

/// Samples in order; those that never came are last.
pub(super) struct Samples {
    sorted: Vec<Duration>,
    never: usize,
}

/// Text of a time that never came.
pub(super) const NEVER: &str = "never";
/// Minimum number of samples of a 99th percentile.
const MANY: usize = 100;

impl FromIterator<Option<Duration>> for Samples {
    fn from_iter<I: IntoIterator<Item = Option<Duration>>>(samples: I) -> Self {
        let samples: Vec<_> = samples.into_iter().collect();
        let mut sorted: Vec<_> = samples.iter().copied().flatten().collect();
        sorted.sort_unstable();
        Self { never: samples.len() - sorted.len(), sorted }
    }
}

impl Samples {
    pub(super) fn len(&self) -> usize {
        self.sorted.len() + self.never
    }

    /// Returns the mean; `None` without samples, or if one of them never came.
    pub(super) fn mean(&self) -> Option<Duration> {
        let count = u32::try_from(self.sorted.len()).ok().filter(|&count| count > 0 && self.never == 0)?;
        Some(self.sorted.iter().sum::<Duration>() / count)
    }

    /// Returns the time within which this part of a thousand came; `None` if it never did.
    pub(super) fn within(&self, per_mille: usize) -> Option<Duration> {
        let rank = (self.len() * per_mille).div_ceil(1_000).max(1);
        self.sorted.get(rank - 1).copied()
    }

    pub(super) fn p50(&self) -> Option<Duration> {
        self.within(500)
    }

    pub(super) fn p99(&self) -> Option<Duration> {
        self.within(990)
    }

    pub(super) fn max(&self) -> Option<Duration> {
        self.within(1_000)
    }

    /// Formats as `p50 1.20 p99 2.30 max 4.50 s`, without the 99th percentile of few samples, which is the maximum.
    pub(super) fn summary(&self) -> String {
        self.summary_with(figure, "s")
    }

    pub(super) fn summary_in_ms(&self) -> String {
        self.summary_with(
            |time| time.map_or(NEVER.into(), |time| format!("{:.1}", time.as_secs_f64() * 1e3)),
            "ms",
        )
    }

    fn summary_with(&self, figure: fn(Option<Duration>) -> String, unit: &str) -> String {
        let (half, most, all) = (figure(self.p50()), figure(self.p99()), figure(self.max()));
        if self.len() < MANY {
            format!("p50 {half} max {all} {unit}")
        } else {
            format!("p50 {half} p99 {most} max {all} {unit}")
        }
    }
}

/// Whether the time came, and is at most this long.
pub(super) fn at_most(time: Option<Duration>, bound: Duration) -> bool {
    time.is_some_and(|time| time <= bound)
}

/// Formats seconds with two digits after the point, or `never`.
pub(super) fn figure(time: Option<Duration>) -> String {
    time.map_or_else(|| NEVER.into(), |time| format!("{:.2}", time.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_cluster_is_whole_only_while_all_nodes_hold_each_other_alive() {
        let mut cluster = TestCluster::quiet(1, 4, Config::lan());
        assert_eq!(cluster.whole(Duration::ZERO), Some(Duration::ZERO));
        cluster.network.isolate(NodeId(3));
        cluster.run_for(30 * SECOND);
        assert_eq!(cluster.whole(Duration::ZERO), None);
        cluster.network.repair();
        assert!(cluster.whole(120 * SECOND) > Some(Duration::ZERO));
    }

    #[test]
    fn a_cluster_is_whole_after_a_restart_once_all_know_the_new_epoch() {
        let mut cluster = TestCluster::quiet(2, 4, Config::lan());
        let name = cluster.name(NodeId(2));
        cluster.crash(NodeId(2));
        cluster.run_for(SECOND);
        let node = cluster.restart(name.clone(), None, None);
        assert_eq!(cluster.whole(Duration::ZERO), None);
        assert!(cluster.whole(120 * SECOND).is_some());
        assert_eq!(cluster.name(node), name);
    }

    #[test]
    fn a_percentile_is_the_shortest_time_for_its_share() {
        let samples: Samples = (1..=100).rev().map(|ms| Some(Duration::from_millis(ms))).collect();
        assert_eq!(samples.p50(), Some(Duration::from_millis(50)));
        assert_eq!(samples.p99(), Some(Duration::from_millis(99)));
        assert_eq!(samples.max(), Some(Duration::from_millis(100)));
        assert_eq!(samples.mean(), Some(Duration::from_micros(50_500)));
    }

    #[test]
    fn few_samples_have_no_99th_percentile() {
        let summary = |count| (0..count).map(|_| Some(Duration::from_secs(1))).collect::<Samples>().summary();
        assert_eq!(
            (summary(99), summary(100)),
            ("p50 1.00 max 1.00 s".into(), "p50 1.00 p99 1.00 max 1.00 s".into())
        );
    }

    #[test]
    fn a_missing_sample_counts_as_the_latest() {
        let samples: Samples = [None, Some(Duration::from_secs(1))].into_iter().collect();
        assert_eq!((samples.p50(), samples.p99()), (Some(Duration::from_secs(1)), None));
        assert_eq!((samples.mean(), samples.len()), (None, 2));
        let nothing: Samples = [].into_iter().collect();
        assert_eq!((nothing.p50(), nothing.p99()), (None, None));
        assert!(!at_most(samples.max(), Duration::MAX));
    }
}
