//! Draws the faults of a plan. The order of all draws is frozen.

use std::collections::BTreeSet;
use std::time::Duration;

use super::draw::{extreme, tweak};
use super::{AttackerKind, Fault, MessageKind, Strike};
use crate::Rng;
use crate::world::attack::{Lie, Trick};

/// Minimum time for which a node is down, so that its next epoch is later.
const DOWN_MIN_MS: u64 = 100;
/// Time between the leave of a node and the end of its process.
const EXIT_MS: u64 = 4_000;

/// Draws a fault; `None` if it is impossible now, or has added all its strikes itself.
type Kind = fn(&mut Strikes<'_>) -> Option<Fault>;

/// Whether running members may lose each other, or updates be late, for longer than a short tombstone.
const SEPARATES: bool = true;
const HARMLESS: bool = false;

/// All kinds of faults, with the share of plans that have them.
#[allow(
    clippy::redundant_closure_for_method_calls,
    reason = "a method is for one lifetime, and a row for all"
)]
const KINDS: &[(f64, bool, Kind)] = &[
    (0.5, HARMLESS, |it| Some(Fault::Crash { node: it.stop()? })),
    (0.25, HARMLESS, |it| Some(Fault::Vanish { node: it.stop()? })),
    (0.5, HARMLESS, |it| Some(Fault::Restart { node: it.start()? })),
    (0.5, HARMLESS, |it| {
        let node = it.running_node()?;
        let down = it.rng.scaled(DOWN_MIN_MS..=10_000);
        it.after(down, Fault::Restart { node });
        Some(Fault::Crash { node })
    }),
    (0.5, HARMLESS, |it| {
        let saves = it.rng.chance(0.5);
        Some(if saves {
            Fault::Save { node: it.running_node()? }
        } else {
            Fault::Recover { node: it.start()? }
        })
    }),
    (0.5, HARMLESS, |it| Some(Fault::Leave { node: it.stop()? })),
    (0.25, HARMLESS, |it| it.mass_restart()),
    (0.25, HARMLESS, |it| it.rolling_restart()),
    (0.5, HARMLESS, |it| {
        let node = it.running_node()?;
        let key = ["role", "zone", "load", "state/1"][it.rng.index(4)].to_owned();
        if it.rng.chance(0.2) {
            return Some(Fault::Remove { node, key });
        }
        let longest = u32::try_from(swim_codec::limits::REGISTER_VALUE_MAX).unwrap_or(0);
        Some(Fault::Set { node, key, bytes: if it.rng.chance(0.3) { longest } else { it.up_to(64) } })
    }),
    (0.5, SEPARATES, |it| Some(Fault::Partition { groups: it.groups() })),
    (0.5, SEPARATES, |it| {
        let (from, to) = it.sides();
        Some(Fault::Oneway { from, to })
    }),
    (0.5, SEPARATES, |it| Some(Fault::Isolate { node: it.any() })),
    (0.5, HARMLESS, |_| Some(Fault::Repair)),
    (0.25, SEPARATES, |it| {
        let (from, to) = it.sides();
        if it.rng.chance(0.5) {
            it.after(0, Fault::Hold { from: to.clone(), to: from.clone() });
        }
        let held = it.rng.scaled(1..=60_000);
        it.after(held, Fault::Release);
        Some(Fault::Hold { from, to })
    }),
    (0.5, HARMLESS, |it| {
        let node = it.running_node()?;
        if it.deaf.remove(&node) {
            return Some(Fault::Listen { node });
        }
        it.deaf.insert(node);
        Some(Fault::Deafen { node })
    }),
    (0.5, SEPARATES, |it| {
        let node = it.running_node()?;
        let paused = it.rng.scaled(10..=3_600_000);
        it.after(paused, Fault::Resume { node });
        Some(Fault::Pause { node })
    }),
    (0.5, HARMLESS, |it| Some(Fault::Corrupt { percent: it.up_to(5) })),
    (0.5, HARMLESS, |it| Some(Fault::Wake { node: it.running_node()? })),
    (0.5, SEPARATES, |it| Some(Fault::Duplicate { percent: it.up_to(50), within_ms: it.late() })),
    (0.5, SEPARATES, |it| {
        let percent = it.all_or_some();
        Some(Fault::Mute { kind: *it.rng.pick(&MessageKind::ALL)?, percent })
    }),
    (0.5, SEPARATES, |it| Some(Fault::Delay { percent: it.up_to(20), within_ms: it.late() })),
    (0.5, SEPARATES, |it| Some(Fault::Replay { count: it.up_to(100) })),
    (0.5, SEPARATES, |it| {
        let percent = it.all_or_some();
        let bad_ms = it.rng.scaled(100..=30_000);
        Some(Fault::Bursts { good_ms: it.rng.number(1..=30_000), bad_ms, percent })
    }),
    (0.5, SEPARATES, |it| Some(it.clock())),
    (0.5, SEPARATES, |it| Some(Fault::Late { node: it.any(), within_ms: it.late() })),
    (0.5, SEPARATES, |it| {
        let at_most = if it.rng.chance(0.5) { None } else { Some(it.up_to(8)) };
        Some(Fault::Batch { node: it.any(), within_ms: it.late(), at_most })
    }),
    (0.5, SEPARATES, |it| Some(Fault::Slow { node: it.any(), by_ms: it.rng.number(1..=500) })),
    (0.5, HARMLESS, |it| {
        let piece = if it.rng.chance(0.3) { 1 } else { it.up_to(2_000) };
        let reset = it.up_to(20);
        let stalled = it.up_to(50);
        let boastful = if it.rng.chance(0.3) { it.up_to(20) } else { 0 };
        Some(Fault::Streams { reset, piece, stalled, stall_ms: it.late(), boastful })
    }),
    (0.3, SEPARATES, |it| it.attack()),
    (0.25, HARMLESS, |it| Some(Fault::Torn { node: it.start()? })),
    (0.25, HARMLESS, |it| Some(Fault::Move { node: it.start()? })),
    (0.5, HARMLESS, |it| Some(Fault::Chatter { node: it.running_node()?, times: it.up_to(1_000) })),
    (0.25, HARMLESS, |it| Some(Fault::Join { node: it.running_node()?, through: it.some() })),
    (0.5, SEPARATES, |it| {
        let node = it.running_node()?;
        let tweak = if it.rng.chance(0.5) { tweak(it.rng, it.nodes) } else { extreme(it.rng) };
        Some(Fault::Reconfigure { node, tweak })
    }),
    (0.5, HARMLESS, |it| it.sealed.then(|| Fault::Rotate { nodes: it.up_to(2 * it.nodes) })),
    (0.25, SEPARATES, |it| Some(Fault::Ring { nodes: it.shuffled() })),
    (0.25, SEPARATES, |it| {
        Some(Fault::Flap { groups: it.groups(), period_ms: it.rng.scaled(100..=60_000), times: it.up_to(20) })
    }),
    (0.25, SEPARATES, |it| Some(Fault::Clog { nodes: it.some(), within_ms: it.late() })),
    (0.25, SEPARATES, |it| Some(Fault::Nat { nodes: it.some(), memory_ms: it.rng.number(1..=60_000) })),
    (0.1, SEPARATES, |it| Some(Fault::Clone { node: it.running_node()? })),
];

/// Draws the kinds of faults of a plan. Where members forget the dead soon, none separates running members.
pub(super) fn draw_kinds(rng: &mut Rng, forgets_soon: bool) -> Vec<Kind> {
    let possible = KINDS.iter().filter(|(_, separates, _)| !(forgets_soon && *separates));
    possible.filter(|(share, ..)| rng.chance(*share)).map(|(.., kind)| *kind).collect()
}

/// Draws an attacker with the key.
pub(super) fn insider(rng: &mut Rng, may_say: fn(&Lie) -> bool) -> AttackerKind {
    if rng.chance(0.2) {
        return AttackerKind::Impostor;
    }
    let lies = some_of(rng, Lie::ALL.into_iter().filter(may_say).collect());
    if rng.chance(0.4) {
        return AttackerKind::Caller { lies, tricks: some_of(rng, Trick::ALL.to_vec()) };
    }
    AttackerKind::Liar { lies }
}

/// Draws one of them or more.
fn some_of<T>(rng: &mut Rng, mut all: Vec<T>) -> Vec<T> {
    rng.shuffle(&mut all);
    all.truncate(rng.index(all.len()) + 1);
    all
}

/// Draws one strike after the other, and follows which nodes are down, so that most strikes have an effect.
pub(super) struct Strikes<'a> {
    rng: &'a mut Rng,
    nodes: u32,
    sealed: bool,
    down: BTreeSet<u32>,
    deaf: BTreeSet<u32>,
    strikes: Vec<Strike>,
    at_ms: u64,
}

impl<'a> Strikes<'a> {
    pub(super) fn new(rng: &'a mut Rng, nodes: u32, latecomers: &[u32], sealed: bool) -> Self {
        let down = latecomers.iter().copied().collect();
        Self { rng, nodes, sealed, down, deaf: BTreeSet::new(), strikes: Vec::new(), at_ms: 0 }
    }

    pub(super) fn draw(mut self, kinds: &[Kind], chaos_ms: u64) -> Vec<Strike> {
        let pause_max = self.rng.number(500..=8_000.max(chaos_ms / 60));
        while let Some(kind) = self.rng.pick(kinds) {
            self.at_ms += DOWN_MIN_MS + self.rng.number(0..=pause_max);
            if self.at_ms >= chaos_ms {
                break;
            }
            if let Some(fault) = kind(&mut self) {
                self.after(0, fault);
            }
        }
        self.strikes.retain(|strike| strike.at_ms < chaos_ms);
        self.strikes.sort_by_key(|strike| strike.at_ms);
        self.strikes
    }

    fn after(&mut self, ms: u64, fault: Fault) {
        self.strikes.push(Strike { at_ms: self.at_ms + ms, fault });
    }

    fn mass_restart(&mut self) -> Option<Fault> {
        let mut half = self.shuffled();
        half.truncate(half.len().div_ceil(2));
        let (stop, takes) = self.way_out();
        let away = takes + self.rng.scaled(DOWN_MIN_MS..=60_000);
        for node in half {
            self.after(0, stop(node));
            self.after(away, Fault::Restart { node });
        }
        None
    }

    fn rolling_restart(&mut self) -> Option<Fault> {
        let (stop, takes) = self.way_out();
        let step = self.rng.scaled(DOWN_MIN_MS..=10_000);
        let down = takes + self.rng.scaled(DOWN_MIN_MS..=10_000);
        for (turn, node) in (0..).zip(self.shuffled()) {
            self.after(turn * step, stop(node));
            self.after(turn * step + down, Fault::Restart { node });
        }
        None
    }

    /// Draws how nodes stop, with the time until their processes end.
    fn way_out(&mut self) -> (fn(u32) -> Fault, u64) {
        if self.rng.chance(0.5) {
            (|node| Fault::Leave { node }, EXIT_MS)
        } else {
            (|node| Fault::Crash { node }, 0)
        }
    }

    fn clock(&mut self) -> Fault {
        let node = self.any();
        match self.rng.below(10) {
            0 => Fault::ClockRate { node, thousandths: 0 },
            1..5 => Fault::ClockRate { node, thousandths: 499 + self.up_to(1_501) },
            kind => {
                // Mostly up to an hour, sometimes up to ten years.
                let most = if kind == 9 { 315_360_000_000 } else { 3_600_000 };
                let by_ms = i64::try_from(self.rng.number(1..=most)).unwrap_or(0);
                Fault::ClockStep { node, by_ms: if self.rng.chance(0.5) { by_ms } else { -by_ms } }
            }
        }
    }

    fn attack(&mut self) -> Option<Fault> {
        let by = match self.rng.below(5) {
            0 => AttackerKind::Stranger,
            1 => AttackerKind::ExMember,
            2 => AttackerKind::Neighbour,
            // Only a member that responds keeps its name, so where some cannot respond no attacker may claim to be them.
            3 => insider(self.rng, |lie| !matches!(lie, Lie::Theft | Lie::LaterLife)),
            // An attacker on the path records all datagrams, which are too many in larger clusters.
            _ if self.nodes > 64 => return None,
            _ => AttackerKind::OnPath { percent: self.up_to(20) },
        };
        if !self.sealed && !matches!(by, AttackerKind::OnPath { .. }) {
            return None;
        }
        Some(Fault::Attack {
            by,
            every_ms: self.rng.number(5..=200),
            for_ms: self.rng.number(1_000..=30_000),
        })
    }

    /// Draws two or three groups, sometimes with a node that reaches all of them.
    fn groups(&mut self) -> Vec<Vec<u32>> {
        let count = self.rng.index(2) + 2;
        let bridge = self.rng.chance(0.2).then(|| self.any());
        let mut groups = vec![Vec::new(); count];
        for node in (0..self.nodes).filter(|&node| bridge != Some(node)) {
            groups[self.rng.index(count)].push(node);
        }
        groups
    }

    fn sides(&mut self) -> (Vec<u32>, Vec<u32>) {
        let mut here = self.shuffled();
        let there = here.split_off(self.rng.index(here.len() - 1) + 1);
        (here, there)
    }

    fn shuffled(&mut self) -> Vec<u32> {
        let mut all: Vec<_> = (0..self.nodes).collect();
        self.rng.shuffle(&mut all);
        all
    }

    fn some(&mut self) -> Vec<u32> {
        some_of(self.rng, (0..self.nodes).collect())
    }

    fn any(&mut self) -> u32 {
        u32::try_from(self.rng.below(self.nodes.into())).unwrap_or(0)
    }

    fn running_node(&mut self) -> Option<u32> {
        let running: Vec<_> = (0..self.nodes).filter(|node| !self.down.contains(node)).collect();
        self.rng.pick(&running).copied()
    }

    fn stop(&mut self) -> Option<u32> {
        let node = self.running_node().filter(|_| self.down.len() + 1 < self.nodes as usize)?;
        self.down.insert(node);
        self.deaf.remove(&node);
        Some(node)
    }

    fn start(&mut self) -> Option<u32> {
        let down: Vec<_> = self.down.iter().copied().collect();
        let node = self.rng.pick(&down).copied()?;
        self.down.remove(&node);
        Some(node)
    }

    fn up_to(&mut self, most: u32) -> u32 {
        u32::try_from(self.rng.number(1..=most.into())).unwrap_or(1)
    }

    fn all_or_some(&mut self) -> u32 {
        if self.rng.chance(0.5) { 100 } else { self.up_to(100) }
    }

    fn late(&mut self) -> u64 {
        u64::try_from(self.rng.duration(&(Duration::ZERO..=Duration::from_secs(10))).as_millis()).unwrap_or(0)
    }
}
