//! Members in several zones or regions: traffic between them, detection and dissemination across them, and calls that stay
//! within the region of their caller.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use swim_core::{Config, Fact, Instant, ZONE};

use super::detection::{Crash, crash};
use super::gossip::set_registers_in;
use super::{Effort, Row, Trial};
use crate::laws::messages::Note;
use crate::search::test_cluster::{Samples, Streams, TestCluster, at_most, figure};
use crate::world::population::{Population, addr};
use crate::world::program::{CallSpec, Program, ProgramCommand, ProgramConfig, To};
use crate::{Cluster, Link, NodeId, Verdict};

const ZONES: u32 = 3;
const MEMBERS: usize = 3 * 64;
/// One-way latency between zones.
const LATENCY: Duration = Duration::from_millis(50);
/// One-way latency and loss for the measurement of false deaths.
const SLOW: Duration = Duration::from_millis(75);
const LOSS: f64 = 0.01;
const SECOND: Duration = Duration::from_secs(1);

const LEAVES_MAX: f64 = 12.0;
const KNOWN_MAX: Duration = Duration::from_millis(150);
const SUSPECTED_MAX: Duration = Duration::from_millis(2_300);
const DEAD_MAX: Duration = Duration::from_secs(12);
const CUT_MAX: Duration = Duration::from_secs(5);

/// Whether members publish their zone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Setting {
    Without,
    With,
}

pub(super) fn run(trial: Trial) -> Vec<Row> {
    [Setting::Without, Setting::With].into_iter().flat_map(|setting| setting.rows(trial)).collect()
}

fn zone_of(node: NodeId) -> u32 {
    node.0 % ZONES
}

impl Setting {
    fn rows(self, trial: Trial) -> Vec<Row> {
        let effort = trial.effort;
        let mut rows = self.bytes(effort);
        rows.push(self.changes(effort));
        rows.extend(self.crashes(effort));
        rows.push(self.false_deaths(trial));
        rows.extend(self.cut());
        rows
    }

    /// Returns a row, whose target applies only with zones.
    fn row(self, what: &str, samples: usize, ours: String, target: &str, is_met: bool) -> Row {
        match self {
            Self::Without => Row::new(format!("no zones: {what}"), samples, ours),
            Self::With => Row::new(format!("zones: {what}"), samples, ours).demand(target, is_met),
        }
    }

    fn cluster(self, latency: Duration, loss: f64, config: Config) -> TestCluster {
        let mut cluster = TestCluster::quiet(20, MEMBERS, config);
        let nodes: Vec<_> = cluster.running().collect();
        let link = Link { latency: latency..=latency + latency / 50, loss };
        for &from in &nodes {
            for &to in nodes.iter().filter(|&&to| zone_of(to) != zone_of(from)) {
                cluster.network.set_link(from, to, link.clone());
            }
        }
        self.publish_zones(&mut cluster);
        cluster.run_for(SECOND * 30);
        cluster
    }

    /// Publishes the zone of each member, also of those that have just started.
    fn publish_zones(self, cluster: &mut TestCluster) {
        if self == Self::With {
            for node in cluster.running().collect::<Vec<_>>() {
                cluster.set(node, ZONE, format!("z{}", zone_of(node)).as_bytes());
            }
        }
    }

    fn bytes(self, effort: Effort) -> Vec<Row> {
        let mut cluster = self.cluster(LATENCY, 0.0, Config::lan());
        let counted = Rc::new(Cell::new([0_u64; 2]));
        let counts = Rc::clone(&counted);
        cluster.network.add_rule(move |_: Instant, from: NodeId, to: NodeId, bytes: &[u8]| {
            let [all, far] = counts.get();
            let len = bytes.len() as u64;
            counts.set([all + len, far + if zone_of(from) == zone_of(to) { 0 } else { len }]);
            Verdict::Pass
        });
        let seconds = effort.pick(30, 300);
        let mut row = |what: &str, second: &mut dyn FnMut(&mut TestCluster, u32)| {
            counted.set([0; 2]);
            (0..seconds).for_each(|time| second(&mut cluster, time));
            let [all, far] = counted.get().map(|bytes| bytes as f64);
            let (share, each) = (far * 100.0 / all, all / f64::from(seconds) / MEMBERS as f64);
            let ours = format!("{share:.1} % of {each:.0} B/s");
            self.row(what, seconds as usize, ours, "<= 12 %", share <= LEAVES_MAX)
        };
        let idle = row("bytes that leave their zone, idle", &mut |cluster, _| cluster.run_for(SECOND));
        let busy = row("bytes that leave their zone, a change each second", &mut |cluster, time| {
            let owner = cluster.any();
            cluster.set(owner, "load", &time.to_le_bytes());
            cluster.run_for(SECOND);
        });
        vec![idle, busy]
    }

    fn changes(self, effort: Effort) -> Row {
        let mut cluster = self.cluster(LATENCY, 0.0, Config::lan());
        let times = set_registers_in(&mut cluster, effort.pick(20, 200), MEMBERS);
        let is_met = at_most(times.p50(), KNOWN_MAX);
        self.row("a change is known everywhere", times.len(), times.summary_in_ms(), "p50 150 ms", is_met)
    }

    fn crashes(self, effort: Effort) -> Vec<Row> {
        let mut cluster = self.cluster(LATENCY, 0.0, Config::lan());
        let mut crashes = Vec::new();
        for _ in 0..effort.pick(10, 100) {
            crashes.extend(crash(&mut cluster, 1, Streams::Alive));
            self.publish_zones(&mut cluster);
            cluster.run_for(SECOND * 5);
        }
        let suspected: Samples = crashes.iter().map(|crash: &Crash| crash.suspected).collect();
        let known = |crash: &Crash| Some(crash.died? + crash.informed?);
        let known: Samples = crashes.iter().map(known).collect();
        let (soon, dead) = (at_most(suspected.p50(), SUSPECTED_MAX), at_most(known.p50(), DEAD_MAX));
        vec![
            self.row("a crash: first suspicion", suspected.len(), suspected.summary(), "p50 2.3 s", soon),
            self.row("  its death is known everywhere", known.len(), known.summary(), "p50 12 s", dead),
        ]
    }

    fn false_deaths(self, trial: Trial) -> Row {
        let mut cluster = self.cluster(SLOW, LOSS, trial.config());
        let (start, minutes) = (cluster.now(), trial.pick(1, 10));
        cluster.run_for(SECOND * 60 * minutes);
        let deaths = cluster.deaths_since(start).count();
        let what = format!("falsely dead in {minutes} min, 150 ms and 1 % loss between zones");
        self.row(&what, MEMBERS, deaths.to_string(), "0", deaths == 0)
    }

    /// Partitions one zone for a minute.
    fn cut(self) -> Vec<Row> {
        let mut cluster = self.cluster(LATENCY, 0.0, Config::lan());
        let (there, here): (Vec<_>, Vec<_>) = cluster.running().partition(|&node| zone_of(node) == 0);
        let start = cluster.now();
        cluster.network.partition(&[&there, &here]);
        cluster.run_for(SECOND * 60);
        let repaired = cluster.now();
        cluster.repair();
        cluster.run_for(SECOND * 60);
        let mut events = BTreeMap::<NodeId, ZoneEvents>::new();
        for happened in cluster.events_since(start).iter().filter(|happened| here.contains(&happened.node)) {
            let events = events.entry(happened.node).or_default();
            match &happened.event.fact {
                Fact::ZoneUnreachable { .. } => events.lost.push(happened.at.since(start)),
                Fact::ZoneReachable { .. } => events.found.push(happened.at.since(repaired)),
                _ => events.others += 1,
            }
        }
        let once = |times: &[Duration]| if let [time] = times { Some(*time) } else { None };
        let lost: Samples = here.iter().map(|node| once(&events.get(node)?.lost)).collect();
        let found: Samples = here.iter().map(|node| once(&events.get(node)?.found)).collect();
        let others = events.values().map(|events| events.others).sum::<usize>() / here.len();
        let is_met = at_most(lost.max(), CUT_MAX);
        let ours = format!("{}, {others} others", lost.summary());
        let mended = format!("p50 {} max {} s", figure(found.p50()), figure(found.max()));
        vec![
            self.row(
                "a zone is cut off: one event at each other member",
                lost.len(),
                ours,
                "max 5 s",
                is_met,
            ),
            self.row("  it is back: one event", found.len(), mended, "once", found.max().is_some()),
        ]
    }
}

/// Events that the application of a member received: times of both zone events, and the number of others.
#[derive(Default)]
struct ZoneEvents {
    lost: Vec<Duration>,
    found: Vec<Duration>,
    others: usize,
}

const CALLERS: u32 = 8;
/// Calls of a run, one each 100 ms.
const CALLS: usize = 600;
/// Calls that may leave the region, in percent.
const FAR_MAX: usize = 5;

/// Calls to any member of a service in two regions.
pub(super) fn near(effort: Effort) -> Vec<Row> {
    let far: Vec<usize> = (0..effort.pick(2, 10)).map(calls_to_other_region).collect();
    let calls = CALLS * far.len();
    let percent = far.iter().sum::<usize>() * 100 / calls;
    let row = Row::new("two regions, 25 ms apart, the first minute", calls, format!("{percent} %"));
    vec![row.demand(format!("<= {FAR_MAX} %"), percent <= FAR_MAX)]
}

fn calls_to_other_region(seed: u64) -> usize {
    // The caller has an even number.
    let is_far = |member: u32| member % 2 == 1;
    let mut cluster: Cluster<Program> = Cluster::new(seed);
    let mut population = Population::plain("n", Config::lan(), vec![addr(0), addr(1)]);
    population.has_watches = true;
    let names = (0..CALLERS).map(|number| population.name_of(number));
    population.programs = Rc::new(ProgramConfig::new(names, Vec::new(), None));
    for _ in 0..CALLERS {
        population.add(&mut cluster);
    }
    cluster.with(NodeId(0), |program, now| program.perform(now, &ProgramCommand::RejectRequests));
    let link = Link { latency: Duration::from_millis(24)..=Duration::from_millis(25), loss: 0.0 };
    for (a, b) in (0..CALLERS * CALLERS).map(|pair| (pair / CALLERS, pair % CALLERS)) {
        if is_far(a) != is_far(b) {
            cluster.network.set_link(NodeId(a), NodeId(b), link.clone());
        }
    }
    cluster.run_for(SECOND * 3);
    let (job, within) = (Duration::from_millis(2), SECOND * 5);
    let question = CallSpec { to: To::Any, bytes: 16, job, parts: 0, within, may_repeat: false };
    for _ in 0..CALLS {
        cluster.with(NodeId(0), |program, now| program.perform(now, &ProgramCommand::Ask(question)));
        cluster.run_for(Duration::from_millis(100));
    }
    let programs = cluster.machines().iter().filter(|(node, _)| is_far(node.0));
    let notes = programs.flat_map(|(_, program)| program.notes());
    notes.filter(|note| matches!(note, Note::Started { .. })).count()
}
