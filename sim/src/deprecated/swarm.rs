//! Plans of membership under random faults, as replay files of format 6 hold them.

mod draw;
mod scenario;
mod shrink;
mod strikes;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swim_core::{Config, Instant, Node};

use crate::play::scenario::Told;
pub use crate::world::MessageKind;
pub use crate::world::attack::AttackerKind;
pub use crate::world::population::Addresses;
use crate::{Checker, Link, TraceHash, Violation};
pub use shrink::shrink;

/// Maximum number of nodes of each cluster.
const NODES_MAX: u32 = 4_000;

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
    let mut begin = None;
    let outcome = scenario.run(plan.seed, watchers, Vec::new(), &mut |told| {
        if let Told::Command { at, text, .. } = told
            && (text.starts_with("at ") || text.starts_with("run "))
        {
            begin.get_or_insert(at);
        }
    });
    // A strike can be any number of commands, so the scenario does not count them.
    let end = Instant::ZERO + outcome.simulated;
    let has_happened =
        |strike: &&Strike| begin.is_some_and(|begin| begin + Duration::from_millis(strike.at_ms) <= end);
    let faults = plan.strikes.iter().filter(has_happened).count() as u64;
    let failure = outcome.violation.zip(outcome.explanation);
    Outcome {
        plan: plan.clone(),
        failure: failure.map(|(violation, explanation)| Failure { violation, explanation }),
        calls: outcome.calls,
        datagrams: outcome.datagrams,
        faults,
        simulated: outcome.simulated,
        hash: outcome.hash,
        marks: outcome.marks,
    }
}

impl Plan {
    /// Returns the settings of the nodes.
    #[must_use]
    pub fn config(&self) -> Config {
        let mut config = match self.preset {
            Preset::Local => Config::local(),
            Preset::Lan => Config::lan(),
            Preset::Wan => Config::wan(),
        };
        config.max_events = self.max_events;
        config.tombstone = Duration::from_secs(self.tombstone_s);
        for tweak in &self.tweaks {
            tweak.apply(&mut config);
        }
        config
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

    /// Checks what the scenario would not refuse, or not by the name of the field.
    pub(super) fn check(&self) -> Result<(), String> {
        let Self { nodes, foreigners, .. } = *self;
        let exists = |node: &u32| *node < nodes;
        if !(2..=NODES_MAX).contains(&nodes) || foreigners > NODES_MAX {
            return Err(format!(
                "nodes must be 2 to {NODES_MAX}, and foreigners no more: not {nodes} and {foreigners}"
            ));
        }
        let core: BTreeSet<_> = self.core.iter().collect();
        if core.len() < 2 || !self.core.iter().chain(&self.cut_off).all(exists) {
            return Err(format!(
                "core and cut_off must name nodes below {nodes}, core two different ones at least"
            ));
        }
        check_ranges("plan", &serde_json::to_value(self).map_err(|error| error.to_string())?)?;
        if !self.latecomers.iter().all(|node| *node > 0 && exists(node)) {
            return Err(format!("latecomers must be nodes from 1 to {}", nodes - 1));
        }
        if self.latency_ms[0] > self.latency_ms[1] {
            return Err("latency_ms must not fall".into());
        }
        if !self.strikes.is_sorted_by_key(|strike| strike.at_ms) {
            return Err("the strikes must be in the order of their times".into());
        }
        for strike in &self.strikes {
            if !strike.fault.nodes().iter().all(exists) {
                return Err(format!("{strike:?} names a node that does not exist"));
            }
            if let Fault::Attack { by, .. } = &strike.fault
                && !self.sealed
                && !matches!(by, AttackerKind::OnPath { .. })
            {
                return Err(
                    "sealed must be true where an attacker forges frames: plain ones are believed".into()
                );
            }
        }
        self.config().validate().map_err(|error| error.to_string())
    }
}

/// Checks the numbers in a field of a plan against the maximum for its name.
fn check_ranges(name: &str, value: &Value) -> Result<(), String> {
    const DAY_S: u64 = 86_400;
    let most = match (name, value) {
        (_, Value::Object(fields)) => {
            return fields.iter().try_for_each(|(name, value)| check_ranges(name, value));
        }
        (_, Value::Array(values)) => return values.iter().try_for_each(|value| check_ranges(name, value)),
        ("percent" | "loss" | "reset" | "stalled" | "boastful", _) => 100,
        ("core_s", _) => DAY_S,
        ("count" | "times", _) => 100_000,
        // A clock may be set by years.
        _ if name.ends_with("_ms") && name != "by_ms" => DAY_S * 1_000,
        _ => return Ok(()),
    };
    match value.as_u64() {
        Some(number) if number > most => Err(format!("{name} must be at most {most}, not {number}")),
        _ => Ok(()),
    }
}

impl Tweak {
    fn apply(self, config: &mut Config) {
        let millis = Duration::from_millis;
        match self {
            Self::IndirectProbes(count) => config.indirect_probes = count,
            Self::SuspicionMultiplier(times) => config.suspicion_multiplier = times,
            Self::SuspicionMaxMultiplier(times) => config.suspicion_max_multiplier = times,
            Self::HealthMax(most) => config.health_max = most,
            Self::GossipInterval(time) => config.gossip_interval = millis(time),
            Self::GossipFanout(count) => config.gossip_fanout = count,
            Self::RetransmitMultiplier(times) => config.retransmit_multiplier = times,
            Self::GossipToDead(time) => config.gossip_to_dead = millis(time),
            Self::DatagramLimit(bytes) => config.datagram_limit = bytes,
            Self::HealInterval(time) => config.heal_interval = millis(time),
            Self::StreamTimeout(time) => config.stream_timeout = millis(time),
            Self::StreamsPerSource(count) => config.streams_per_source = count,
            Self::NewcomersPerMinute(count) => config.newcomers_per_minute = count,
            Self::MaxEvents(count) => config.max_events = count,
            Self::ProbeTimeout(time) => config.probe_timeout = millis(time),
            Self::Tombstone(time) => config.tombstone = millis(time),
            Self::LeaveTimeout(time) => config.leave_timeout = millis(time),
            Self::MaxMembers(count) => config.max_members = count,
        }
    }
}

impl Fault {
    /// Returns the nodes that it names.
    #[must_use]
    pub fn nodes(&self) -> Vec<u32> {
        let fields = serde_json::to_value(self).unwrap_or_default();
        let node = fields["node"].as_u64().and_then(|node| u32::try_from(node).ok());
        node.into_iter().chain(self.clone().lists().into_iter().flat_map(std::mem::take)).collect()
    }

    /// Returns its lists of nodes.
    fn lists(&mut self) -> Vec<&mut Vec<u32>> {
        match self {
            Self::Partition { groups } | Self::Flap { groups, .. } => groups.iter_mut().collect(),
            Self::Oneway { from, to } | Self::Hold { from, to } => vec![from, to],
            Self::Ring { nodes }
            | Self::Clog { nodes, .. }
            | Self::Nat { nodes, .. }
            | Self::Join { through: nodes, .. } => vec![nodes],
            _ => Vec::new(),
        }
    }
}
