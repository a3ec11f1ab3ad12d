//! Faults of hosts.

use std::time::Duration;

use swim_core::Instant;

use super::super::command::Command;
use super::super::draws::{DrawnFault, harmless, separates};
use super::super::format::Time;
use super::super::parse::Problem;
use super::super::words::Words;
use super::{Verb, each};
use crate::world::{Participant, World};
use crate::{Flush, NodeId};

#[derive(Clone, Debug)]
pub(in super::super) enum HostFault {
    /// The process is stopped, and its input waits.
    Pause(NodeId),
    /// The process continues.
    Resume(NodeId),
    /// A timer expires too early.
    Wake(NodeId),
    /// The clock is wrong.
    Clock { node: NodeId, to: Clock },
    /// Timers expire up to this much later.
    Late { node: NodeId, within: Duration },
    /// Output waits for the next timer.
    Batch { node: NodeId, within: Duration, flush: Flush },
    /// The node needs this time for each input.
    Slow { node: NodeId, by: Duration },
}

/// Change of a host's clock.
#[derive(Clone, Copy, Debug)]
pub(in super::super) enum Clock {
    /// In thousandths of the correct rate.
    Rate(u32),
    Forward(Duration),
    Back(Duration),
}

pub(super) const VERBS: &[Verb] = &[
    Verb::new(
        "pause NODES [every TIME]",
        "stops their processes, as a debugger does; their input waits",
        |words| each(words, HostFault::Pause),
    ),
    Verb::new("resume NODES [every TIME]", "they continue, with the input that waited", |words| {
        each(words, HostFault::Resume)
    }),
    Verb::new(
        "slow NODES by TIME",
        "they need this time for each input, and do nothing else meanwhile; `by 0 s` ends it",
        |words| by(words, |node, by| HostFault::Slow { node, by }),
    ),
    Verb::new("late NODES by TIME", "their timers expire up to this much later; `by 0 s` ends it", |words| {
        by(words, |node, within| HostFault::Late { node, within })
    }),
    Verb::new(
        "batch NODES within TIME [at most COUNT]",
        "their output waits for a timer, which expires up to this much later, and is sent in batches of at most this \
         number of datagrams and steps of streams; `within 0 s` ends it",
        |words| {
            let nodes = words.nodes()?;
            let within = words.duration_after("within")?;
            let at_most = words.after("at", |words| {
                words.need("most")?;
                words.some(u32::MAX)
            })?;
            let flush = if within.is_zero() { Flush::AtOnce } else { Flush::WhenWoken { at_most } };
            Ok(Command::all(&nodes, |node| HostFault::Batch { node, within, flush }))
        },
    ),
    Verb::new("wake NODES", "wakes them now, before any of their deadlines", |words| {
        each(words, HostFault::Wake)
    }),
    Verb::new(
        "clock NODES rate SHARE % | clock NODES forward TIME | clock NODES back TIME",
        "their clocks run at this rate, where 100 % is correct, or are set",
        clock,
    ),
];

/// Reads `NODES by TIME`.
fn by(words: &mut Words<'_>, fault: fn(NodeId, Duration) -> HostFault) -> Result<Command, Problem> {
    let nodes = words.nodes()?;
    let time = words.duration_after("by")?;
    Ok(Command::all(&nodes, |node| fault(node, time)))
}

fn clock(words: &mut Words<'_>) -> Result<Command, Problem> {
    let nodes = words.nodes()?;
    let to = if words.eat("rate") {
        Clock::Rate(words.rate()?)
    } else if words.eat("forward") {
        Clock::Forward(words.duration()?)
    } else {
        Clock::Back(words.duration_after("back")?)
    };
    Ok(Command::all(&nodes, |node| HostFault::Clock { node, to }))
}

impl HostFault {
    pub(in super::super) fn apply<M: Participant>(&self, world: &mut World<M>) {
        match *self {
            Self::Pause(node) if !world.is_up(node) => {}
            Self::Pause(node) => world.cluster.pause(node),
            Self::Resume(node) => world.cluster.resume(node),
            Self::Wake(node) => world.cluster.nudge(node),
            Self::Clock { node, to } => {
                let shown = world.impair_host(node);
                world.channel_writes.note_wrong_clock();
                match to {
                    Clock::Rate(thousandths) => world.cluster.set_clock_rate(node, thousandths),
                    Clock::Forward(by) => world.cluster.set_clock(node, shown + by),
                    Clock::Back(by) => {
                        world.cluster.set_clock(node, Instant::ZERO + shown.since(Instant::ZERO + by));
                    }
                }
            }
            Self::Late { node, within } => {
                world.impair_host(node);
                world.cluster.set_lateness(node, Duration::ZERO..=within);
            }
            Self::Batch { node, within, flush } => {
                Self::Late { node, within }.apply(world);
                world.cluster.set_flush(node, flush);
            }
            Self::Slow { node, by } => {
                world.impair_host(node);
                world.cluster.set_service_time(node, by);
            }
        }
    }
}

pub(super) const DRAWS: &[DrawnFault] = &[
    // From a short collection of garbage to a laptop that sleeps.
    separates(0.5, |it| {
        let (node, paused) = (it.running_node()?, it.rng.scaled(10..=3_600_000));
        it.after(paused, format!("resume {node}"));
        it.now(format!("pause {node}"))
    }),
    harmless(0.5, |it| {
        let node = it.running_node()?;
        it.now(format!("wake {node}"))
    }),
    separates(0.5, |it| {
        let node = it.any();
        let does = match it.rng.below(10) {
            0 => "rate 0 %".into(),
            1..5 => {
                let thousandths = 499 + it.up_to(1_501);
                format!("rate {}.{} %", thousandths / 10, thousandths % 10)
            }
            kind => {
                // Mostly up to an hour, sometimes up to ten years.
                let most = if kind == 9 && !it.gets_key { 315_360_000_000 } else { 3_600_000 };
                let direction = if it.rng.chance(0.5) { "forward" } else { "back" };
                format!("{direction} {}", Time(it.rng.number(1..=most)))
            }
        };
        it.now(format!("clock {node} {does}"))
    }),
    separates(0.5, |it| {
        let (node, by) = (it.any(), it.late());
        it.now(format!("late {node} by {by}"))
    }),
    separates(0.5, |it| {
        let (node, within) = (it.any(), it.late());
        let at_most = if it.rng.chance(0.5) { String::new() } else { format!(" at most {}", it.up_to(8)) };
        it.now(format!("batch {node} within {within}{at_most}"))
    }),
    separates(0.5, |it| {
        let (node, by) = (it.any(), Time(it.up_to(500)));
        it.now(format!("slow {node} by {by}"))
    }),
];
