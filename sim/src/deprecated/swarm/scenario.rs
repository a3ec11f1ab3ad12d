//! Writes a plan as a scenario.

use std::fmt::{self, Write as _};

use serde::Serialize;

use super::super::period;
use super::{AttackerKind, Fault, Plan, Strike, Tweak};
use crate::play::scenario::{Time, nodes};
use crate::world::attack::{Lie, Trick};
use crate::{NodeId, Rng, Seed};

/// Maximum loss of datagrams until all nodes have met, in percent.
const BOOT_LOSS_MAX: u32 = 30;
/// The child of a run's seed that decides the number of zones.
const ZONES: u64 = 29;
/// Minimum size of clusters with zones.
const ZONED_MIN: u32 = 24;

impl fmt::Display for Plan {
    /// Writes the plan as a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, foreigners, max_events, tombstone_s, name_bytes, loss, .. } = *self;
        let [shortest, longest] = self.latency_ms.map(Time);
        let links = |loss| format!("links {shortest} to {longest} loss {loss} %");

        write!(f, "# seed {seed}: {nodes} nodes\n\ncluster {nodes} {}", word(&self.preset))?;
        if self.sealed {
            write!(f, " sealed {}", ["hmac", "chacha", "aes"][usize::try_from(seed % 3).unwrap_or(0)])?;
        }
        write!(f, " with seed {seed}, max_events {max_events}, tombstone {tombstone_s} s, ")?;
        write!(f, "addresses {}, name_bytes {name_bytes}, ", self.addresses.name())?;
        f.write_str(&links(loss.min(BOOT_LOSS_MAX)))?;
        let mut rng = Rng::new(Seed::from(seed).child(ZONES));
        if nodes >= ZONED_MIN && !self.has_only_insiders() && rng.chance(0.25) {
            write!(f, ", zones {}", [2, 3, 9][rng.index(3)])?;
        }
        if !self.latecomers.is_empty() {
            write!(f, ", latecomers {}", sequence(&self.latecomers, " "))?;
        }
        for tweak in &self.tweaks {
            write!(f, ", {}", setting(*tweak))?;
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
            | Fault::Attack { by: AttackerKind::OnPath { percent: 0 }, .. } => return,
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
            Fault::Reconfigure { node, tweak } => format!("reconfigure n{node} with {}", setting(*tweak)),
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
            Fault::Mute { kind, percent } => format!("mute {} {percent} %", word(kind)),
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
                format!(
                    "attack {} every {} for {}",
                    attacker(by),
                    period(*every_ms),
                    Time(left_ms.min(*for_ms))
                )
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

/// Returns the name of a variant in a file, which scenarios use, too.
fn word(variant: &impl Serialize) -> String {
    serde_json::to_value(variant).unwrap_or_default().as_str().unwrap_or_default().into()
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

fn setting(tweak: Tweak) -> String {
    let fields = serde_json::to_value(tweak).unwrap_or_default();
    let name = fields["setting"].as_str().unwrap_or_default().replace('-', "_");
    match tweak {
        Tweak::GossipInterval(ms)
        | Tweak::GossipToDead(ms)
        | Tweak::HealInterval(ms)
        | Tweak::StreamTimeout(ms)
        | Tweak::ProbeTimeout(ms)
        | Tweak::Tombstone(ms)
        | Tweak::LeaveTimeout(ms) => format!("{name} {}", Time(ms)),
        _ => format!("{name} {}", fields["is"]),
    }
}

fn attacker(by: &AttackerKind) -> String {
    fn names<T: Copy>(some: &[T], name: fn(T) -> &'static str) -> String {
        let names: Vec<_> = some.iter().copied().map(name).collect();
        if names.is_empty() { "nothing".into() } else { names.join(" and ") }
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
