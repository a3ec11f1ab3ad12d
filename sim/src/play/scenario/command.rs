//! The commands of a scenario.

use std::time::Duration;

use swim_core::State;

use super::format::NodeSet;
use super::verbs::{FOR_EVER, Fault, NetworkFault};
use crate::NodeId;
use crate::world::attack::AttackerKind;
use crate::world::{ProgramCommand, TIME_TO_LEAVE};

/// Nodes that are added together start within this time.
pub(super) const START: Duration = Duration::from_secs(1);

/// One line of a scenario.
#[derive(Clone, Debug)]
pub(super) enum Command {
    /// Starts this number of nodes.
    Cluster(u32),
    Wait(Wait),
    Act(Act),
    /// An act at a time after the last command of another kind. If it is impossible then, it does nothing.
    At {
        after: Duration,
        act: Act,
    },
    Expect {
        condition: Condition,
        timing: Timing,
    },
    Ask(Query),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    For(Duration),
    /// Since the start.
    Until(Duration),
}

/// A change of the cluster.
#[derive(Clone, Debug)]
pub(super) enum Act {
    Faults(Vec<Fault>),
    /// One fault after the other, with a pause after each.
    OneByOne {
        faults: Vec<Fault>,
        every: Duration,
    },
    /// Faults that end after `time`, while the scenario continues.
    Passing {
        faults: Vec<Fault>,
        time: Duration,
    },
    Add {
        count: u32,
        /// Whether the nodes advertise an address at which nothing reaches them.
        unreachable: bool,
    },
    /// Starts nodes of another cluster.
    Foreigners(u32),
    /// Starts a node of another cluster at the address of each of these.
    TakeOver(NodeSet),
    Flap {
        groups: Vec<Vec<NodeId>>,
        every: Duration,
        during: Duration,
    },
    /// The programs of some nodes do each of these.
    Perform {
        nodes: NodeSet,
        commands: Vec<ProgramCommand>,
        repetition: Repetition,
    },
    /// Each node leaves while it works on a request of this duration. It starts again `down` after the job, if given.
    LeaveWithJob {
        nodes: NodeSet,
        job: Duration,
        down: Option<Duration>,
    },
    /// Starts nodes that are down or have left. They may be cut off at first.
    Launch {
        nodes: NodeSet,
        cut_off: Option<Duration>,
    },
    /// The programs leave when they have nothing more to do: within this time, or as by default.
    Finish {
        nodes: NodeSet,
        within: Option<Duration>,
    },
    /// A hostile member, which is not a node of the cluster, sends false updates.
    Lie {
        by: AttackerKind,
        during: Duration,
    },
}

impl Act {
    pub(super) fn faults(&self) -> &[Fault] {
        match self {
            Self::Faults(faults) | Self::OneByOne { faults, .. } | Self::Passing { faults, .. } => faults,
            _ => &[],
        }
    }

    /// Returns how long it disturbs the cluster, or `None` if it is not a fault.
    pub(super) fn breaks_for(&self) -> Option<Duration> {
        match self {
            Self::Faults(faults) | Self::OneByOne { faults, .. } => faults.iter().map(Fault::lasts).max(),
            Self::Passing { faults, time } => {
                let stall = faults.iter().map(|fault| match fault {
                    Fault::Network(NetworkFault::Streams(faults)) => faults.stall,
                    _ => Duration::ZERO,
                });
                Some(*time + stall.max().unwrap_or_default())
            }
            Self::Launch { cut_off, .. } => *cut_off,
            Self::Perform { .. } | Self::LeaveWithJob { .. } | Self::Finish { .. } | Self::Add { .. } => None,
            Self::Foreigners(_) | Self::TakeOver(_) | Self::Flap { .. } | Self::Lie { .. } => Some(FOR_EVER),
        }
    }

    /// Returns how long it continues beside the commands that follow.
    pub(super) fn continues_for(&self) -> Duration {
        match self {
            Self::Faults(faults) | Self::OneByOne { faults, .. } => {
                let lasting = faults.iter().map(Fault::lasts).filter(|time| *time < FOR_EVER);
                lasting.max().unwrap_or_default()
            }
            Self::Passing { time, .. } => *time,
            Self::LeaveWithJob { job, down, .. } => TIME_TO_LEAVE.max(*job) + down.unwrap_or_default(),
            Self::Launch { cut_off, .. } => cut_off.unwrap_or_default(),
            Self::Finish { within, .. } => within.unwrap_or_default(),
            Self::Perform { commands, repetition, .. } => {
                let slow = commands.iter().map(|command| match command {
                    ProgramCommand::ReadSlowly { time, .. } | ProgramCommand::WatchSlowly { time, .. } => {
                        *time
                    }
                    _ => Duration::ZERO,
                });
                slow.max().unwrap_or_default() + repetition.every * repetition.count
            }
            _ => Duration::ZERO,
        }
    }

    /// Returns the minimum time until the next command.
    pub(super) fn takes(&self) -> Duration {
        match self {
            Self::Add { .. } | Self::Foreigners(_) => START,
            Self::OneByOne { faults, every } => *every * u32::try_from(faults.len()).unwrap_or(u32::MAX),
            Self::Flap { during, .. } | Self::Lie { during, .. } => *during,
            _ => Duration::ZERO,
        }
    }
}

/// How often something is done, and at what interval.
#[derive(Clone, Copy, Debug)]
pub(super) struct Repetition {
    pub(super) count: u32,
    pub(super) every: Duration,
}

impl Repetition {
    pub(super) const ONCE: Self = Self { count: 1, every: Duration::ZERO };
}

impl Command {
    pub(super) fn fault(fault: impl Into<Fault>) -> Self {
        Self::Act(Act::Faults(vec![fault.into()]))
    }

    /// Returns a command with one fault for each of these nodes.
    pub(super) fn all<F: Into<Fault>>(nodes: &NodeSet, fault: impl Fn(NodeId) -> F) -> Self {
        Self::Act(Act::Faults(nodes.iter().map(|node| fault(node).into()).collect()))
    }

    /// Returns the change that it makes, now or later.
    pub(super) fn act(&self) -> Option<&Act> {
        match self {
            Self::Act(act) | Self::At { act, .. } => Some(act),
            _ => None,
        }
    }

    /// Whether it needs members that exchange messages.
    pub(super) fn is_about_messages(&self) -> bool {
        matches!(self.act(), Some(Act::Perform { .. } | Act::LeaveWithJob { .. } | Act::Finish { .. }))
            || matches!(
                self,
                Self::Expect {
                    condition: Condition::AllRead | Condition::Answered(_) | Condition::Progress,
                    ..
                } | Self::Ask(Query::Messages)
            )
    }

    /// Whether it needs the events of the run.
    pub(super) fn reads_events(&self) -> bool {
        matches!(
            self,
            Self::Ask(Query::News(_) | Query::Events(_))
                | Self::Expect { condition: Condition::NoFalse { .. }, .. }
        )
    }
}

#[derive(Clone, Debug)]
pub(super) enum Condition {
    /// All running nodes know exactly each other, with the same registers.
    Agreement,
    Belief {
        observers: NodeSet,
        subjects: NodeSet,
        belief: Belief,
    },
    Reads {
        observers: NodeSet,
        owners: NodeSet,
        key: String,
        value: Option<String>,
    },
    ReadsState {
        observers: NodeSet,
        channel: String,
        value: Option<String>,
    },
    /// Since the last change, no event said this of a running node.
    NoFalse {
        kind: FalsePositive,
        except: NodeSet,
    },
    /// Nodes only probe.
    Quiet,
    /// Members that are lost again and again return more slowly each time.
    NoFlapping,
    /// All nodes have met each other.
    Meeting,
    /// All faults end, and then the protocol keeps its promises, each in its time. At first only some nodes run, with
    /// others behind a partition.
    Recovery {
        first: NodeSet,
        beside: NodeSet,
    },
    /// All faults end, and then members call, publish, write, take a lock and flush.
    Progress,
    /// All nodes leave at once and end in time.
    Shutdown,
    /// Every message was read, or was reported as missed.
    AllRead,
    /// Every call since this was last expected has ended, with a response or without one.
    Answered(bool),
    /// Each node sends fewer bytes a second.
    Traffic {
        bytes: u32,
    },
    /// Each observer remembers only these members, each once, including dead and left ones.
    Remembers {
        observers: NodeSet,
        members: NodeSet,
    },
}

/// A false event about a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FalsePositive {
    Suspicion,
    Death,
    /// It has reported that it is lossy.
    Loss,
}

/// When a condition must be true.
#[derive(Clone, Copy, Debug)]
pub(super) enum Timing {
    Now,
    /// At some moment within this time.
    Within(Duration),
    /// During all of this time.
    For(Duration),
}

/// State of a member as another one knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Belief {
    Is(State),
    /// Dead, left or unknown.
    Gone,
    Unknown,
    /// Its identity is invalid.
    Banned,
    /// It is known, and reports lasting packet loss or does not.
    Lossy(bool),
}

#[derive(Clone, Debug)]
pub(super) enum Query {
    Members(NodeSet),
    Who { subjects: NodeSet, belief: Belief },
    News(NodeSet),
    Events(NodeSet),
    Registers(NodeSet),
    Traffic,
    Drops,
    Messages,
}
