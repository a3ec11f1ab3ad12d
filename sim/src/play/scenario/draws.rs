//! Draws faults for a cluster, as lines of a scenario.

use std::collections::{BTreeMap, BTreeSet};

use super::format::{Time, nodes};
use super::verbs;
use crate::{NodeId, Rng};

/// Minimum time between two faults.
const PAUSE_MIN_MS: u64 = 100;
/// Maximum time between two faults in short runs. In longer ones it grows, so that there are about as many faults.
const PAUSE_MAX_MS: u64 = 8_000;
const FAULTS_MIN: u64 = 60;
/// Maximum delay of a datagram.
pub(crate) const DELAY_MAX_MS: u64 = 10_000;
/// Number of nodes through which a node joins.
const SEEDS: usize = 5;
/// Maximum size of clusters whose datagrams are recorded.
pub(super) const RECORDED_MAX: u32 = 64;

/// A fault, or several that belong together. Each run has only some of them, because one fault can hide the effect of
/// another.
#[derive(Clone, Copy)]
pub(crate) struct DrawnFault {
    /// Share of the runs that have it.
    share: f64,
    /// Whether running members may lose each other, or updates be late, for longer than a short tombstone.
    separates: bool,
    /// Draws its lines; `None` if it is impossible now.
    draw: fn(&mut FaultDraws<'_>) -> Option<()>,
}

pub(super) const fn harmless(share: f64, draw: fn(&mut FaultDraws<'_>) -> Option<()>) -> DrawnFault {
    DrawnFault { share, separates: false, draw }
}

pub(super) const fn separates(share: f64, draw: fn(&mut FaultDraws<'_>) -> Option<()>) -> DrawnFault {
    DrawnFault { share, separates: true, draw }
}

/// Draws one fault after the other, and follows which nodes are down, so that most faults have an effect.
pub(crate) struct FaultDraws<'a> {
    pub(crate) rng: &'a mut Rng,
    pub(crate) nodes: u32,
    /// Suites of the two keys that take turns; `None` in a plain cluster.
    pub(crate) suites: Option<[&'static str; 2]>,
    /// Nodes that run alone first in the recovery.
    pub(crate) core: Vec<NodeId>,
    /// Whether tombstones are so short that running members must not lose each other for long.
    pub(crate) forgets_soon: bool,
    /// Whether members write to state channels.
    pub(crate) has_channels: bool,
    /// Whether nodes still send or accept plain frames, which ends after 30 days of their clocks.
    pub(crate) gets_key: bool,
    /// Whether firewalls or proxies keep track of connections.
    pub(crate) has_middleboxes: bool,
    /// Nodes behind a proxy.
    pub(crate) proxied: Vec<NodeId>,
    /// Nodes that are down after the faults so far.
    down: BTreeSet<NodeId>,
    rotation: Rotation,
    lines: Vec<Line>,
    at_ms: u64,
}

struct Line {
    at_ms: u64,
    does: Does,
}

enum Does {
    Other(String),
    Stop { verb: &'static str, node: NodeId },
    Start { node: NodeId, verb: &'static str, how: &'static str },
}

/// State of a key rotation: all nodes take one step before any of them takes the next one.
#[derive(Clone, Copy, Default)]
struct Rotation {
    step: usize,
    /// The next node of this step.
    next: u32,
    /// Whether the next key is key 1. It is key 2 at first, and then they take turns.
    is_back: bool,
}

impl<'a> FaultDraws<'a> {
    /// Returns the draws for a cluster whose last nodes, the `latecomers`, have not started.
    pub(crate) fn new(rng: &'a mut Rng, nodes: u32, latecomers: u32) -> Self {
        Self {
            rng,
            nodes,
            suites: None,
            core: Vec::new(),
            forgets_soon: false,
            has_channels: false,
            gets_key: false,
            has_middleboxes: false,
            proxied: Vec::new(),
            down: (nodes - latecomers..nodes).map(NodeId).collect(),
            rotation: Rotation::default(),
            lines: Vec::new(),
            at_ms: 0,
        }
    }

    /// Adds a line that was chosen with another generator, so that the other faults stay the same.
    pub(crate) fn add_line(&mut self, at_ms: u64, line: String) {
        self.lines.push(Line { at_ms, does: Does::Other(line) });
    }

    /// Draws the faults of this time. Returns their lines.
    pub(crate) fn draw(mut self, time_ms: u64) -> String {
        let down = self.down.clone();
        let writes = if self.has_channels { verbs::channel_draws() } else { &[] };
        let middleboxes = if self.has_middleboxes { verbs::MIDDLEBOX_DRAWS } else { &[] };
        let rows = verbs::draws().chain(writes).chain(middleboxes);
        let rows = rows.filter(|row| !(row.separates && self.forgets_soon)).copied();
        let rows: Vec<_> = rows.filter(|row| self.rng.chance(row.share)).collect();
        let pause_max = self.rng.number(500..=PAUSE_MAX_MS.max(time_ms / FAULTS_MIN));
        while let Some(row) = self.rng.pick(&rows) {
            self.at_ms += PAUSE_MIN_MS + self.rng.number(0..=pause_max);
            if self.at_ms >= time_ms {
                break;
            }
            // Where it is impossible, only time passes.
            let _drawn = (row.draw)(&mut self);
        }
        self.lines.retain(|line| line.at_ms < time_ms);
        self.lines.sort_by_key(|line| line.at_ms);
        let last = self.lines.last().map_or(0, |line| line.at_ms);
        self.text(down) + &format!("run {}\n", Time(time_ms - last))
    }

    /// Returns the text of all lines. Leaves out impossible ones, such as the crash of a node that is down, and the crash of
    /// the last node. Nodes join through others that run.
    fn text(self, down: BTreeSet<NodeId>) -> String {
        let mut down: BTreeMap<NodeId, u64> = down.into_iter().map(|node| (node, 0)).collect();
        let (mut unplugged, mut saved) = (BTreeSet::new(), BTreeSet::new());
        let mut text = String::new();
        if self.lines.iter().any(|line| matches!(&line.does, Does::Other(line) if line.starts_with("replay")))
        {
            text += "at 0 s eavesdrop\n";
        }
        for Line { at_ms, does } in self.lines {
            let line = match does {
                Does::Other(line) => {
                    saved.extend(line.strip_prefix("save ").map(str::to_owned));
                    line
                }
                Does::Stop { node, .. }
                    if down.contains_key(&node) || down.len() + 1 >= self.nodes as usize =>
                {
                    continue;
                }
                Does::Stop { verb, node } => {
                    down.insert(node, at_ms + if verb == "leave" { 4_000 } else { 0 });
                    if verb == "vanish" {
                        unplugged.insert(node);
                    }
                    format!("{verb} {node}")
                }
                Does::Start { node, .. } if down.get(&node).is_none_or(|since| *since > at_ms) => continue,
                Does::Start { node, verb, how } => {
                    down.remove(&node);
                    if unplugged.remove(&node) {
                        text += &format!("at {} rejoin {node}\n", Time(at_ms));
                    }
                    let is_saved = saved.contains(&node.to_string());
                    let (verb, how) =
                        if verb == "recover" && !is_saved { ("restart", "") } else { (verb, how) };
                    // Two nodes without saved state could never meet through unused addresses.
                    let lasting = self.core.iter().find(|core| **core != node).copied();
                    let all = (0..self.nodes).map(|turn| NodeId((node.0 + 1 + turn) % self.nodes));
                    let running = all.filter(|other| *other != node && !down.contains_key(other));
                    let through: Vec<_> = lasting.into_iter().chain(running).take(SEEDS).collect();
                    format!("{verb} {node}{how} through {}", nodes(&through))
                }
            };
            text += &format!("at {} {line}\n", Time(at_ms));
        }
        text
    }
}

/// Lines.
impl FaultDraws<'_> {
    pub(super) fn now(&mut self, line: impl Into<String>) -> Option<()> {
        self.after(0, line)
    }

    pub(super) fn after(&mut self, ms: u64, line: impl Into<String>) -> Option<()> {
        self.push(ms, Does::Other(line.into()))
    }

    pub(super) fn stop(&mut self, after_ms: u64, verb: &'static str, node: NodeId) -> Option<()> {
        if after_ms == 0 {
            self.down.insert(node);
        }
        self.push(after_ms, Does::Stop { verb, node })
    }

    pub(super) fn start(
        &mut self,
        after_ms: u64,
        node: NodeId,
        verb: &'static str,
        how: &'static str,
    ) -> Option<()> {
        self.down.remove(&node);
        self.push(after_ms, Does::Start { node, verb, how })
    }

    fn push(&mut self, after_ms: u64, does: Does) -> Option<()> {
        self.lines.push(Line { at_ms: self.at_ms + after_ms, does });
        Some(())
    }

    /// Lets the next nodes take the next step of a key rotation.
    pub(super) fn rotate_keys(&mut self) -> Option<()> {
        let suites = self.suites?;
        let mut left = u32::try_from(self.up_to(2 * self.nodes)).unwrap_or(1);
        while left > 0 {
            let Rotation { step, next, is_back } = self.rotation;
            let count = left.min(self.nodes - next);
            let some: Vec<_> = (next..next + count).map(NodeId).collect();
            let (old, new) = if is_back { (2, 1) } else { (1, 2) };
            let does = match step {
                0 => format!("install {new} {}", suites[new - 1]),
                1 => format!("use {new}"),
                _ => format!("remove {old}"),
            };
            self.now(format!("keys {} {does}", nodes(&some)));
            left -= count;
            self.rotation = match next + count == self.nodes {
                true if step == 2 => Rotation { is_back: !is_back, ..Rotation::default() },
                true => Rotation { step: step + 1, next: 0, is_back },
                false => Rotation { next: next + count, ..self.rotation },
            };
        }
        Some(())
    }
}

/// Nodes and numbers.
impl FaultDraws<'_> {
    pub(super) fn any(&mut self) -> NodeId {
        NodeId(u32::try_from(self.rng.below(self.nodes.into())).unwrap_or(0))
    }

    pub(super) fn running_node(&mut self) -> Option<NodeId> {
        let up: Vec<_> = (0..self.nodes).map(NodeId).filter(|node| !self.down.contains(node)).collect();
        self.rng.pick(&up).copied()
    }

    pub(super) fn stopped_node(&mut self) -> Option<NodeId> {
        let down: Vec<_> = self.down.iter().copied().collect();
        self.rng.pick(&down).copied()
    }

    pub(super) fn shuffled(&mut self) -> Vec<NodeId> {
        let mut all: Vec<_> = (0..self.nodes).map(NodeId).collect();
        self.rng.shuffle(&mut all);
        all
    }

    /// Draws one node or more.
    pub(super) fn some(&mut self) -> Vec<NodeId> {
        let mut some = self.shuffled();
        some.truncate(self.rng.index(some.len()) + 1);
        some
    }

    /// Draws two parts of the cluster.
    pub(super) fn sides(&mut self) -> (Vec<NodeId>, Vec<NodeId>) {
        let mut here = self.shuffled();
        let there = here.split_off(self.rng.index(here.len() - 1) + 1);
        (here, there)
    }

    /// Draws two or three groups, sometimes with a node that reaches all of them.
    pub(super) fn groups(&mut self) -> Option<String> {
        let count = self.rng.index(2) + 2;
        let bridge = self.rng.chance(0.2).then(|| self.any());
        let mut groups = vec![Vec::new(); count];
        for node in (0..self.nodes).map(NodeId).filter(|&node| bridge != Some(node)) {
            groups[self.rng.index(count)].push(node);
        }
        let groups: Vec<_> =
            groups.iter().filter(|group| !group.is_empty()).map(|group| nodes(group).to_string()).collect();
        (groups.len() > 1).then(|| groups.join(" | "))
    }

    /// Draws the kind of a new address, as the word after the node.
    pub(super) fn new_addr(&mut self) -> &'static str {
        match self.rng.below(10) {
            0..3 => "",
            3..7 => " beside",
            7 => " reusing",
            // Members that are forgotten soon must not be unreachable for long.
            _ if self.forgets_soon => "",
            8 => " loopback",
            _ => " unreachable",
        }
    }

    pub(super) fn up_to(&mut self, most: u32) -> u64 {
        self.rng.number(1..=u64::from(most))
    }

    /// Draws a percentage, which is 100 half of the time.
    pub(super) fn all_or_some(&mut self) -> u64 {
        if self.rng.chance(0.5) { 100 } else { self.up_to(100) }
    }

    pub(super) fn late(&mut self) -> Time {
        Time(self.rng.number(1..=DELAY_MAX_MS))
    }
}
