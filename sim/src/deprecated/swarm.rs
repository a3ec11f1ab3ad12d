//! Plans of membership under random faults, as replay files of format 6 hold them.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swim_core::{Config, Node};

use super::{command, list, numbers};
use crate::play::scenario::Time;
use crate::search::swarm::Class;
pub use crate::world::MessageKind;
pub use crate::world::attack::AttackerKind;
use crate::world::attack::{Lie, Trick};
pub use crate::world::population::Addresses;
use crate::{Checker, Link, NodeId, Rng, Seed, TraceHash, Violation};

/// The former name of [`AttackerKind`].
#[deprecated(note = "it is called AttackerKind")]
pub type Foe = AttackerKind;

/// The former name of [`MessageKind`].
#[deprecated(note = "it is called MessageKind")]
pub type Kind = MessageKind;

/// A whole run before it begins. Nodes are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[deprecated(note = "a scenario with a seed is a run")]
pub struct Plan {
    pub seed: u64,
    pub nodes: u32,
    pub foreigners: u32,
    pub sealed: bool,
    pub preset: Preset,
    #[serde(default)]
    pub addresses: Addresses,
    #[serde(default)]
    pub name_bytes: u8,
    pub max_events: u32,
    pub tombstone_s: u64,
    pub loss: u32,
    pub latency_ms: [u64; 2],
    pub chaos_ms: u64,
    #[serde(default)]
    pub latecomers: Vec<u32>,
    pub core: Vec<u32>,
    pub cut_off: Vec<u32>,
    pub core_s: u64,
    #[serde(default)]
    pub tweaks: Vec<Tweak>,
    #[serde(default)]
    pub switches: Vec<String>,
    #[serde(default, rename = "strike")]
    pub strikes: Vec<Strike>,
}

/// A named configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Preset {
    Local,
    Lan,
    Wan,
}

/// A fault, and its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "faults are commands of a scenario")]
pub struct Strike {
    pub at_ms: u64,
    #[serde(flatten)]
    pub fault: Fault,
}

/// A fault. If it is impossible, such as the crash of a node that is down, it does nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
#[deprecated(note = "faults are commands of a scenario")]
#[rustfmt::skip]
pub enum Fault {
    Crash { node: u32 },
    Vanish { node: u32 },
    Restart { node: u32 },
    Save { node: u32 },
    Recover { node: u32 },
    Torn { node: u32 },
    Move { node: u32 },
    Clone { node: u32 },
    Leave { node: u32 },
    Set { node: u32, key: String, bytes: u32 },
    Remove { node: u32, key: String },
    Chatter { node: u32, times: u32 },
    Join { node: u32, through: Vec<u32> },
    Reconfigure { node: u32, tweak: Tweak },
    Rotate { nodes: u32 },
    Partition { groups: Vec<Vec<u32>> },
    Oneway { from: Vec<u32>, to: Vec<u32> },
    Isolate { node: u32 },
    Ring { nodes: Vec<u32> },
    Flap { groups: Vec<Vec<u32>>, period_ms: u64, times: u32 },
    Clog { nodes: Vec<u32>, within_ms: u64 },
    Nat { nodes: Vec<u32>, memory_ms: u64 },
    Repair,
    Hold { from: Vec<u32>, to: Vec<u32> },
    Release,
    Deafen { node: u32 },
    Listen { node: u32 },
    Pause { node: u32 },
    Resume { node: u32 },
    Corrupt { percent: u32 },
    Bursts { good_ms: u64, bad_ms: u64, percent: u32 },
    Wake { node: u32 },
    Duplicate { percent: u32, within_ms: u64 },
    Mute { kind: MessageKind, percent: u32 },
    Delay { percent: u32, within_ms: u64 },
    Replay { count: u32 },
    ClockRate { node: u32, thousandths: u32 },
    ClockStep { node: u32, by_ms: i64 },
    Late { node: u32, within_ms: u64 },
    Batch { node: u32, within_ms: u64, at_most: Option<u32> },
    Slow { node: u32, by_ms: u64 },
    Streams { reset: u32, piece: u32, stalled: u32, stall_ms: u64, #[serde(default)] boastful: u32 },
    Attack { by: AttackerKind, every_ms: u64, for_ms: u64 },
}

/// A setting and its value; times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "setting", content = "is", rename_all = "kebab-case")]
#[deprecated(note = "settings are words of a scenario")]
pub enum Tweak {
    IndirectProbes(u8),
    SuspicionMultiplier(u8),
    SuspicionMaxMultiplier(u8),
    HealthMax(u8),
    GossipInterval(u64),
    GossipFanout(u8),
    RetransmitMultiplier(u8),
    GossipToDead(u64),
    DatagramLimit(u16),
    HealInterval(u64),
    StreamTimeout(u64),
    StreamsPerSource(u8),
    NewcomersPerMinute(u32),
    MaxEvents(u32),
    ProbeTimeout(u64),
    Tombstone(u64),
    LeaveTimeout(u64),
    MaxMembers(u32),
}

/// The outcome of a run.
#[derive(Clone, Debug)]
#[deprecated(note = "`Scenario::run` returns `scenario::Outcome`")]
pub struct Outcome {
    pub plan: Plan,
    pub failure: Option<Failure>,
    pub calls: u64,
    pub datagrams: u64,
    pub faults: u64,
    pub simulated: Duration,
    pub hash: TraceHash,
    pub marks: BTreeSet<&'static str>,
}

/// A failure.
#[derive(Clone, Debug)]
pub struct Failure {
    pub violation: Violation,
    pub explanation: String,
}

/// Runs a plan, with `watchers` beside the laws.
///
/// # Panics
///
/// If the plan is not valid.
#[must_use]
#[deprecated(note = "use `Scenario::run`")]
pub fn run(plan: &Plan, watchers: Vec<Box<dyn Checker<Node>>>) -> Outcome {
    let scenario = plan.scenario().expect("a valid plan");
    let outcome = scenario.run(plan.seed, watchers, Vec::new(), &mut |_| {});
    let failure = outcome.violation.zip(outcome.explanation);
    Outcome {
        plan: plan.clone(),
        failure: failure.map(|(violation, explanation)| Failure { violation, explanation }),
        calls: outcome.calls,
        datagrams: outcome.datagrams,
        faults: outcome.faults,
        simulated: outcome.simulated,
        hash: outcome.hash,
        marks: outcome.marks,
    }
}

/// Returns a plan with fewer faults that `fails` as well, or this one.
#[must_use]
#[deprecated(note = "use `Scenario::shrink`")]
pub fn shrink(plan: &Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut best = plan.clone();
    for place in (0..plan.strikes.len()).rev() {
        let mut smaller = best.clone();
        smaller.strikes.remove(place);
        if fails(&smaller) {
            best = smaller;
        }
    }
    best
}

impl Plan {
    /// Returns a plan with some faults for this seed. [`draw`](crate::swarm::draw) has all of them.
    #[must_use]
    pub fn draw(seed: u64, class: Option<Class>) -> Self {
        let rng = &mut Rng::new(Seed::from(seed));
        let nodes = u32::try_from(rng.number(class.unwrap_or(Class::S).nodes())).unwrap_or(2);
        let mut strikes = Vec::new();
        for at_ms in (1_000..60_000).step_by(5_000) {
            let node = u32::try_from(rng.below(nodes.into())).unwrap_or(0);
            let fault = match rng.below(5) {
                0 => Fault::Crash { node },
                1 => Fault::Isolate { node },
                2 => Fault::Repair,
                3 => Fault::Set { node, key: "load".into(), bytes: 100 },
                _ => Fault::Restart { node },
            };
            strikes.push(Strike { at_ms, fault });
        }
        Self {
            seed,
            nodes,
            foreigners: 0,
            sealed: rng.chance(0.5),
            preset: Preset::Lan,
            addresses: Addresses::default(),
            name_bytes: 0,
            max_events: 4_096,
            tombstone_s: 24 * 3_600,
            loss: u32::try_from(rng.below(20)).unwrap_or(0),
            latency_ms: [1, 20],
            chaos_ms: 60_000,
            latecomers: Vec::new(),
            core: (0..nodes).collect(),
            cut_off: Vec::new(),
            core_s: 30,
            tweaks: Vec::new(),
            switches: Vec::new(),
            strikes,
        }
    }

    /// Returns the settings of the nodes.
    ///
    /// # Panics
    ///
    /// If the plan is not valid.
    #[must_use]
    pub fn config(&self) -> Config {
        self.scenario().expect("a valid plan").config().clone()
    }

    /// Returns the behavior of the links during the faults.
    #[must_use]
    pub fn link(&self) -> Link {
        let [shortest, longest] = self.latency_ms.map(Duration::from_millis);
        Link { latency: shortest..=longest, loss: f64::from(self.loss) / 100.0 }
    }

    /// Whether an attacker with the key lies and nothing else goes wrong.
    #[must_use]
    pub fn has_only_insiders(&self) -> bool {
        let insider = |strike: &Strike| matches!(&strike.fault, Fault::Attack { by, .. } if by.is_insider());
        self.loss == 0 && !self.strikes.is_empty() && self.strikes.iter().all(insider)
    }
}

impl fmt::Display for Plan {
    /// Writes the plan as a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes: count, max_events, tombstone_s, loss, .. } = self;
        let preset = format!("{:?}", self.preset).to_lowercase();
        let sealed = if self.sealed { " sealed" } else { "" };
        let [shortest, longest] = self.latency_ms.map(Time);
        let mut text = format!(
            "# seed {seed}: {count} nodes\n\ncluster {count} {preset}{sealed} with seed {seed}, max_events {max_events}, \
             tombstone {tombstone_s} s, addresses {}, name_bytes {}, links {shortest} to {longest} loss {} %",
            self.addresses.name(),
            self.name_bytes,
            loss.min(&30)
        );
        text.extend(self.tweaks.iter().map(|tweak| format!(", {}", tweak.text())));
        if self.foreigners > 0 {
            text += &format!("\nforeigners {}", self.foreigners);
        }
        if !self.latecomers.is_empty() {
            text += &format!("\ncrash {}", list(&self.latecomers));
        }
        text += &format!("\nexpect meeting\nlinks {shortest} to {longest} loss {loss} %");
        if !self.switches.is_empty() {
            text += &format!("\nswitches {}", self.switches.join(" "));
        }
        if self.strikes.iter().any(|strike| matches!(strike.fault, Fault::Replay { .. })) {
            text += "\nat 0 s eavesdrop";
        }
        for Strike { at_ms, fault } in &self.strikes {
            text.extend(fault.lines().map(|line| format!("\nat {} {line}", Time(*at_ms))));
        }
        let last = self.strikes.last().map_or(0, |strike| strike.at_ms);
        text += &format!(
            "\nrun {}\nexpect recovery of {}",
            Time(self.chaos_ms.saturating_sub(last)),
            list(&self.core)
        );
        if !self.cut_off.is_empty() {
            text += &format!(" beside {}", list(&self.cut_off));
        }
        write!(f, "{text} for {} s\nexpect shutdown", self.core_s)
    }
}

impl Tweak {
    fn text(self) -> String {
        let value = serde_json::to_value(self).unwrap_or_default();
        let name = value["setting"].as_str().unwrap_or_default().replace('-', "_");
        let is_time = ["interval", "timeout", "dead", "tombstone"].iter().any(|end| name.ends_with(end));
        format!("{name} {}{}", value["is"], if is_time { " ms" } else { "" })
    }
}

impl Fault {
    /// Returns the nodes that it names.
    #[must_use]
    pub fn nodes(&self) -> Vec<u32> {
        let fields = serde_json::to_value(self).unwrap_or_default();
        let lists = ["nodes", "from", "to", "through", "groups"].iter().map(|name| &fields[name]);
        // The nodes of a rotation are a number.
        let lists = lists.filter(|list| list.is_array());
        [&fields["node"]].into_iter().chain(lists).flat_map(numbers).collect()
    }

    /// Returns the commands that cause it.
    fn lines(&self) -> impl Iterator<Item = String> {
        let line = match self {
            Self::Reconfigure { node, tweak } => {
                format!("reconfigure {} with {}", NodeId(*node), tweak.text())
            }
            Self::ClockRate { node, thousandths } => {
                format!("clock {} rate {}.{} %", NodeId(*node), thousandths / 10, thousandths % 10)
            }
            Self::ClockStep { node, by_ms } => {
                let direction = if *by_ms < 0 { "back" } else { "forward" };
                format!("clock {} {direction} {}", NodeId(*node), Time(by_ms.unsigned_abs()))
            }
            Self::Batch { node, within_ms, at_most } => {
                let at_most = at_most.map_or_else(String::new, |most| format!(" at most {most}"));
                format!("batch {} within {}{at_most}", NodeId(*node), Time(*within_ms))
            }
            Self::Attack { by, every_ms, for_ms } => {
                format!("attack {} every {} for {}", attacker_text(by), Time(*every_ms), Time(*for_ms))
            }
            other => command(other, "what", FORMS),
        };
        // One partition takes the place of another.
        let replaces = ["partition", "oneway", "isolate", "ring"].iter().any(|verb| line.starts_with(verb));
        replaces.then(|| "reconnect".to_owned()).into_iter().chain([line])
    }
}

/// Returns an attacker as a scenario names it.
fn attacker_text(by: &AttackerKind) -> String {
    fn names<T: Copy>(some: &[T], name: fn(T) -> &'static str) -> String {
        some.iter().copied().map(name).collect::<Vec<_>>().join(" and ")
    }
    match by {
        AttackerKind::Stranger => "stranger".into(),
        AttackerKind::OnPath { percent } => format!("on-path {percent} %"),
        AttackerKind::ExMember => "ex-member".into(),
        AttackerKind::Neighbour => "neighbour".into(),
        AttackerKind::Impostor => "impostor".into(),
        AttackerKind::Liar { lies } => names(lies, Lie::name),
        AttackerKind::Caller { lies, tricks } => {
            format!("{} on streams with {}", names(lies, Lie::name), names(tricks, Trick::name))
        }
    }
}

/// The commands of the other faults. For one that is not listed, the command is its name and its node.
const FORMS: &[(&str, &str)] = &[
    ("torn", "recover $node torn"),
    ("set", "set $node $key = $bytes B"),
    ("remove", "remove $node $key"),
    ("chatter", "set $node chatter = 12 B $times times"),
    ("join", "join $node through $through"),
    ("rotate", "keys everyone install 2"),
    ("partition", "partition $groups"),
    ("oneway", "oneway $from -> $to"),
    ("ring", "ring 1"),
    ("flap", "partition $groups for $period_ms"),
    ("clog", "clog $nodes within $within_ms"),
    ("nat", "nat $nodes for $memory_ms"),
    ("repair", "reconnect"),
    ("hold", "hold $from -> $to"),
    ("release", "release"),
    ("corrupt", "corrupt $percent %"),
    ("bursts", "bursts good $good_ms bad $bad_ms loss $percent %"),
    ("duplicate", "duplicate $percent % within $within_ms"),
    ("mute", "mute $kind $percent %"),
    ("delay", "delay $percent % within $within_ms"),
    ("replay", "replay $count astray"),
    ("late", "late $node by $within_ms"),
    ("slow", "slow $node by $by_ms"),
    ("streams", "streams reset $reset % pieces $piece stalled $stalled % by $stall_ms boastful $boastful %"),
];

#[cfg(test)]
mod tests {
    use super::super::Replay;
    use super::*;

    /// A file that an earlier release wrote.
    const FILE: &str = include_str!("replay.toml");

    #[test]
    fn a_replay_file_of_an_earlier_release_is_a_scenario() {
        let replay = Replay::parse(FILE).expect("a replay file");
        assert_eq!(
            replay.plan.scenario().map(|scenario| scenario.nodes()),
            Ok(replay.plan.nodes + replay.plan.foreigners)
        );
        assert_eq!(Replay::parse(&replay.to_string()), Ok(replay));
    }

    #[test]
    fn a_plan_is_drawn_run_and_made_smaller() {
        let plan = Plan::draw(1, Some(Class::S));
        assert_eq!(run(&plan, Vec::new()).failure.map(|failure| failure.explanation), None);
        let small = shrink(&plan, |plan| plan.strikes.len() > 2);
        assert_eq!(small.strikes.len(), 3);
    }
}
