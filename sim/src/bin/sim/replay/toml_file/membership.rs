//! The table `[plan]`: a cluster under faults of all kinds.

use std::fmt::{self, Write as _};

use serde::Deserialize;
use sim::internal::{Time, nodes};
use sim::{NodeId, Rng, Seed};

use super::period;

/// Maximum loss of datagrams until all nodes have met, in percent.
const BOOT_LOSS_MAX: u32 = 30;
/// The child of a run's seed that decides the number of zones.
const ZONES: u64 = 29;
/// Minimum size of clusters with zones.
const ZONED_MIN: u32 = 24;

/// A whole run. Nodes are numbered from 0.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    seed: u64,
    nodes: u32,
    foreigners: u32,
    sealed: bool,
    preset: String,
    addresses: Option<String>,
    #[serde(default)]
    name_bytes: u8,
    max_events: u32,
    tombstone_s: u64,
    loss: u32,
    latency_ms: [u64; 2],
    chaos_ms: u64,
    #[serde(default)]
    latecomers: Vec<u32>,
    core: Vec<u32>,
    cut_off: Vec<u32>,
    core_s: u64,
    #[serde(default)]
    tweaks: Vec<Tweak>,
    #[serde(default)]
    switches: Vec<String>,
    #[serde(default, rename = "strike")]
    strikes: Vec<Strike>,
}

/// A fault, and its time.
#[derive(Deserialize)]
struct Strike {
    at_ms: u64,
    #[serde(flatten)]
    fault: Fault,
}

#[derive(Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case", deny_unknown_fields)]
#[rustfmt::skip]
enum Fault {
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
    Flap { groups: Vec<Vec<u32>>, period_ms: u64, times: u16 },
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
    Mute { kind: String, percent: u32 },
    Delay { percent: u32, within_ms: u64 },
    Replay { count: u32 },
    ClockRate { node: u32, thousandths: u32 },
    ClockStep { node: u32, by_ms: i64 },
    Late { node: u32, within_ms: u64 },
    Batch { node: u32, within_ms: u64, at_most: Option<u32> },
    Slow { node: u32, by_ms: u64 },
    Streams { reset: u32, piece: u32, stalled: u32, stall_ms: u64, #[serde(default)] boastful: u32 },
    Attack { by: Attacker, every_ms: u64, for_ms: u64 },
}

/// A setting and its value; times are in milliseconds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tweak {
    setting: String,
    is: u64,
}

#[derive(Deserialize)]
#[serde(tag = "foe", rename_all = "kebab-case", deny_unknown_fields)]
enum Attacker {
    Stranger,
    OnPath { percent: u32 },
    ExMember,
    Neighbour,
    Impostor,
    Liar { lies: Vec<String> },
    Caller { lies: Vec<String>, tricks: Vec<String> },
}

impl fmt::Display for Plan {
    /// Writes the plan as a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, foreigners, max_events, tombstone_s, name_bytes, loss, .. } = *self;
        let [shortest, longest] = self.latency_ms.map(Time);
        let links = |loss| format!("links {shortest} to {longest} loss {loss} %");

        write!(f, "# seed {seed}: {nodes} nodes\n\ncluster {nodes} {}", self.preset)?;
        if self.sealed {
            write!(f, " sealed {}", ["hmac", "chacha", "aes"][usize::try_from(seed % 3).unwrap_or(0)])?;
        }
        write!(f, " with seed {seed}, max_events {max_events}, tombstone {tombstone_s} s, ")?;
        write!(f, "addresses {}, name_bytes {name_bytes}, ", self.addresses.as_deref().unwrap_or("v4"))?;
        f.write_str(&links(loss.min(BOOT_LOSS_MAX)))?;
        let mut rng = Rng::new(Seed::from(seed).child(ZONES));
        if nodes >= ZONED_MIN && !self.has_only_insiders() && rng.chance(0.25) {
            write!(f, ", zones {}", [2, 3, 9][rng.index(3)])?;
        }
        if !self.latecomers.is_empty() {
            write!(f, ", latecomers {}", sequence(&self.latecomers, " "))?;
        }
        for tweak in &self.tweaks {
            write!(f, ", {tweak}")?;
        }
        if foreigners > 0 {
            write!(f, "\nforeigners {foreigners}")?;
        }
        f.write_str("\nexpect meeting")?;
        // Only then, because it counts as a fault, and some laws apply only while an attacker is the only one.
        if loss > BOOT_LOSS_MAX {
            write!(f, "\n{}", links(loss))?;
        }
        if !self.switches.is_empty() {
            write!(f, "\nswitches {}", self.switches.join(" "))?;
        }

        let mut timeline = Timeline { plan: self, lines: Vec::new() };
        if self.strikes.iter().any(|strike| matches!(strike.fault, Fault::Replay { .. })) {
            timeline.lines.push((0, "eavesdrop".into()));
        }
        for strike in &self.strikes {
            timeline.add(strike);
        }
        timeline.lines.sort_by_key(|(at_ms, _)| *at_ms);
        for (at_ms, line) in &timeline.lines {
            write!(f, "\nat {} {line}", Time(*at_ms))?;
        }
        let last = timeline.lines.last().map_or(0, |(at_ms, _)| *at_ms);
        write!(f, "\nrun {}", Time(self.chaos_ms.saturating_sub(last)))?;

        write!(f, "\nexpect recovery of {}", list(&self.core))?;
        if !self.cut_off.is_empty() {
            write!(f, " beside {}", list(&self.cut_off))?;
        }
        write!(f, " for {} s\nexpect shutdown", self.core_s)
    }
}

impl Plan {
    /// Returns whether an attacker with the key lies, and nothing else goes wrong.
    fn has_only_insiders(&self) -> bool {
        let is_insider = |strike: &Strike| {
            matches!(
                strike.fault,
                Fault::Attack {
                    by: Attacker::Impostor | Attacker::Liar { .. } | Attacker::Caller { .. },
                    ..
                }
            )
        };
        self.loss == 0 && !self.strikes.is_empty() && self.strikes.iter().all(is_insider)
    }
}

/// Commands with their times in milliseconds.
struct Timeline<'a> {
    plan: &'a Plan,
    lines: Vec<(u64, String)>,
}

impl Timeline<'_> {
    fn add(&mut self, strike: &Strike) {
        let (plan, at_ms) = (self.plan, strike.at_ms);
        // No fault outlasts the chaos.
        let left_ms = plan.chaos_ms.saturating_sub(at_ms);
        let start = |node: u32, how: &str| {
            let seed = plan.core.iter().find(|core| **core != node).unwrap_or(&0);
            format!("start n{node}{how} through n{seed}")
        };
        if let Fault::Partition { .. } | Fault::Oneway { .. } | Fault::Isolate { .. } | Fault::Ring { .. } =
            strike.fault
        {
            // One partition replaces another.
            self.lines.push((at_ms, "reconnect".into()));
        }
        let line = match &strike.fault {
            // These have no effect, and no command.
            Fault::Chatter { times: 0, .. }
            | Fault::Rotate { nodes: 0 }
            | Fault::Replay { count: 0 }
            | Fault::Attack { by: Attacker::OnPath { percent: 0 }, .. } => return,
            Fault::Rotate { .. } if !plan.sealed => return,
            Fault::Join { through: nodes, .. } | Fault::Ring { nodes } | Fault::Clog { nodes, .. }
                if nodes.is_empty() =>
            {
                return;
            }
            Fault::Oneway { from, to } | Fault::Hold { from, to } if from.is_empty() || to.is_empty() => {
                return;
            }
            // All nodes that start join through this address.
            Fault::Move { node } if plan.core.first() == Some(node) => return,

            Fault::Crash { node } => format!("crash n{node} unless last"),
            Fault::Vanish { node } => format!("vanish n{node} unless last"),
            Fault::Leave { node } => format!("leave n{node} unless last"),
            Fault::Restart { node } => start(*node, ""),
            Fault::Recover { node } => start(*node, " saved"),
            Fault::Torn { node } => start(*node, " torn"),
            Fault::Move { node } => start(*node, " moved"),
            Fault::Save { node } => format!("save n{node}"),
            Fault::Clone { node } => format!("clone n{node}"),
            Fault::Set { node, key, bytes } => format!("set n{node} {} = {bytes} B", escape(key)),
            Fault::Remove { node, key } => format!("remove n{node} {}", escape(key)),
            Fault::Chatter { node, times } => format!("set n{node} chatter = 12 B {times} times"),
            Fault::Join { node, through } => format!("join n{node} through {}", list(through)),
            Fault::Reconfigure { node, tweak } => format!("reconfigure n{node} with {tweak}"),
            Fault::Rotate { nodes } => format!("rotate {nodes}"),
            Fault::Deafen { node } => format!("deafen n{node}"),
            Fault::Listen { node } => format!("listen n{node}"),

            Fault::Partition { groups } => {
                self.lines.extend(partition(groups).map(|line| (at_ms, line)));
                return;
            }
            Fault::Flap { groups, period_ms, times } => {
                let cycle_ms = period_ms.saturating_mul(2);
                for turn in 0..u64::from(*times).min(left_ms / cycle_ms.max(1)) {
                    let begin = at_ms + turn * cycle_ms;
                    self.lines.extend(partition(groups).map(|line| (begin, line)));
                    self.lines.push((begin + period_ms, "reconnect".into()));
                }
                return;
            }
            Fault::Oneway { from, to } => format!("oneway {} -> {}", list(from), list(to)),
            Fault::Isolate { node } => format!("isolate n{node}"),
            Fault::Ring { nodes } => format!("ring 1 of {}", sequence(nodes, ", ")),
            Fault::Clog { nodes, within_ms } => {
                format!("clog {} within {}", sequence(nodes, ", "), period(left_ms.min(*within_ms)))
            }
            Fault::Nat { nodes, .. } if nodes.is_empty() => "nat nothing".into(),
            Fault::Nat { nodes, memory_ms } => format!("nat {} for {}", list(nodes), Time(*memory_ms)),
            Fault::Repair => "reconnect".into(),
            Fault::Hold { from, to } => format!("hold {} -> {}", list(from), list(to)),
            Fault::Release => "release".into(),
            Fault::Corrupt { percent } => format!("corrupt {0} % cut {0} %", f64::from(*percent) / 2.0),
            Fault::Bursts { good_ms, bad_ms, percent } => {
                format!("bursts good {} bad {} loss {percent} %", period(*good_ms), period(*bad_ms))
            }
            Fault::Duplicate { percent, within_ms } => {
                format!("duplicate {percent} % within {}", Time(*within_ms))
            }
            Fault::Mute { kind, percent } => format!("mute {kind} {percent} %"),
            Fault::Delay { percent, within_ms } => format!("delay {percent} % within {}", Time(*within_ms)),
            Fault::Streams { reset, piece, stalled, stall_ms, boastful } => format!(
                "streams reset {reset} % pieces {} stalled {stalled} % by {} boastful {boastful} %",
                piece.max(&1),
                Time(*stall_ms)
            ),

            Fault::Pause { node } => format!("pause n{node}"),
            Fault::Resume { node } => format!("resume n{node}"),
            Fault::Wake { node } => format!("wake n{node}"),
            Fault::ClockRate { node, thousandths } => {
                format!("clock n{node} rate {}.{} %", thousandths / 10, thousandths % 10)
            }
            Fault::ClockStep { node, by_ms } => {
                let direction = if *by_ms < 0 { "back" } else { "forward" };
                format!("clock n{node} {direction} {}", Time(by_ms.unsigned_abs()))
            }
            Fault::Late { node, within_ms } => format!("late n{node} by {}", Time(*within_ms)),
            Fault::Batch { node, within_ms, at_most } => {
                let at_most = at_most.map_or_else(String::new, |most| format!(" at most {}", most.max(1)));
                format!("batch n{node} within {}{at_most}", period(*within_ms))
            }
            Fault::Slow { node, by_ms } => format!("slow n{node} by {}", Time(*by_ms)),

            Fault::Replay { count } => format!("replay {count} astray"),
            Fault::Attack { by, every_ms, for_ms } => {
                format!("attack {by} every {} for {}", period(*every_ms), Time(left_ms.min(*for_ms)))
            }
        };
        self.lines.push((at_ms, line));
    }
}

/// Returns the command for a partition, unless it has fewer than two sides.
fn partition(groups: &[Vec<u32>]) -> Option<String> {
    let sides: Vec<_> = groups.iter().filter(|group| !group.is_empty()).map(|group| list(group)).collect();
    (sides.len() > 1).then(|| format!("partition {}", sides.join(" | ")))
}

fn list(some: &[u32]) -> String {
    nodes(&some.iter().copied().map(NodeId).collect::<Vec<_>>()).to_string()
}

/// Formats nodes in their order.
fn sequence(nodes: &[u32], separator: &str) -> String {
    nodes.iter().map(|node| NodeId(*node).to_string()).collect::<Vec<_>>().join(separator)
}

/// Makes the key of a register one word of a scenario.
fn escape(key: &str) -> String {
    let mut word = String::new();
    for char in key.chars() {
        if char.is_whitespace() || ",|%=".contains(char) || word.is_empty() && char.is_ascii_digit() {
            let _ = write!(word, "{}", char.escape_unicode());
        } else {
            word.push(char);
        }
    }
    word
}

impl fmt::Display for Tweak {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.setting.replace('-', "_");
        match name.as_str() {
            "gossip_interval" | "gossip_to_dead" | "heal_interval" | "stream_timeout" | "probe_timeout"
            | "tombstone" | "leave_timeout" => write!(f, "{name} {}", Time(self.is)),
            _ => write!(f, "{name} {}", self.is),
        }
    }
}

impl fmt::Display for Attacker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stranger => f.write_str("stranger"),
            Self::OnPath { percent } => write!(f, "on-path {percent} %"),
            Self::ExMember => f.write_str("ex-member"),
            Self::Neighbour => f.write_str("neighbour"),
            Self::Impostor => f.write_str("impostor"),
            Self::Liar { lies } => f.write_str(&translate(lies, LIES)),
            Self::Caller { lies, tricks } => {
                write!(f, "{} on streams with {}", translate(lies, LIES), translate(tricks, TRICKS))
            }
        }
    }
}

/// Returns the words of a scenario for these names. An unknown name stays, so that the parser reports it.
fn translate(names: &[String], words: &[(&str, &str)]) -> String {
    if names.is_empty() {
        return "nothing".into();
    }
    let words =
        names.iter().map(|name| words.iter().find(|it| it.0 == name).map_or(name.as_str(), |it| it.1));
    words.collect::<Vec<_>>().join(" and ")
}

/// The name of each lie in a file, and its word in a scenario.
const LIES: &[(&str, &str)] = &[
    ("suspicion", "suspicions"),
    ("death", "deaths"),
    ("farewell", "farewells"),
    ("absurd-incarnation", "absurd-incarnations"),
    ("last-life", "last-lives"),
    ("next-life", "next-lives"),
    ("register", "registers"),
    ("many-registers", "many-registers"),
    ("unborn-register", "unborn-registers"),
    ("absurd-stamp", "absurd-stamps"),
    ("far-stamp", "far-stamps"),
    ("own-far-stamp", "own-far-stamps"),
    ("in-its-name-absurd-incarnation", "absurd-incarnations-in-its-name"),
    ("in-its-name-late-life", "late-lives-in-its-name"),
    ("absurd-coordinate", "absurd-coordinates"),
    ("theft", "thefts"),
    ("later-life", "later-lives"),
    ("digest", "digests"),
    ("want", "wants"),
    ("ping-req", "ping-requests"),
    ("many-ping-reqs", "many-ping-requests"),
    ("out-of-place", "exchanges"),
    ("version", "versions"),
];

/// The name of each trick in a file, and its word in a scenario.
const TRICKS: &[(&str, &str)] = &[
    ("none", "no-trick"),
    ("silence", "silence"),
    ("wrong-echo", "wrong-echoes"),
    ("out-of-place", "strays"),
    ("again", "repetitions"),
    ("other-name", "other-names"),
    ("mirror", "mirrors"),
    ("other-nonce", "other-nonces"),
    ("noise", "noise"),
    ("gigabytes", "gigabytes"),
    ("half", "halves"),
    ("break-off", "breaks"),
    ("unfinished", "open-ends"),
];
