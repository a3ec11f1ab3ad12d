//! One call of a node and its results, as plain values for the laws to judge.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use swim_core::{
    Addr, ClusterId, Config, Event, Instant, Load, Local, MemberId, Name, State, Stats, StreamId,
};

use super::contact::ContactFacts;
use super::exits::Exit;
use super::view::{Change, GroundTruth, Row, Table};
use super::wire::WireMessage;
use crate::{Arrival, Call, NodeId, Sent};

/// One call of a node, with what the node believed, sent and reported because of it.
pub(super) struct NodeStep<'a> {
    /// Time as the node knows it: the highest reading of its host's clock. Commands are left out, as not all of them
    /// pass the time.
    pub(super) now: Instant,
    /// As `now`, with commands. The node's own time lies between the two.
    pub(super) latest: Instant,
    /// Current reading of the host's clock, which may have been set back.
    pub(super) clock: Instant,
    /// The node was called later than its deadline.
    pub(super) is_late: bool,
    /// Simulated time, without clock drift.
    pub(super) time: Instant,
    pub(super) node: NodeId,
    /// Name of the node.
    pub(super) observer: &'a Name,
    pub(super) observer_id: MemberId,
    /// Returns the id of a member. Hashing its name at each call would take a tenth of a sweep.
    pub(super) id_of: &'a dyn Fn(&Name) -> MemberId,
    pub(super) input: Input,
    /// Changes of the node's member table in this call.
    pub(super) changes: &'a [Change],
    /// In a large table, a change without an event may be as old as this.
    pub(super) stale_since: Option<Instant>,
    /// The member table after the call.
    pub(super) table: &'a Table,
    /// The node's row about itself.
    pub(super) own: Option<&'a Row>,
    pub(super) events: &'a [Event],
    /// Number of events since the start, including those that the application has not taken.
    pub(super) version: u64,
    /// The application takes its events.
    pub(super) takes_events: bool,
    /// Length of the datagram that arrived.
    pub(super) received_len: Option<usize>,
    /// Messages of that datagram, if it is a frame of this cluster.
    pub(super) received: Option<&'a [WireMessage]>,
    /// The header of that datagram names another member as its destination.
    pub(super) is_misdirected: bool,
    /// The stream and its event, if the call is about one.
    pub(super) arrival: Option<(StreamId, &'a Arrival)>,
    /// Messages of the frames that `arrival` completed.
    pub(super) received_on_stream: &'a [WireMessage],
    pub(super) sent: &'a [Sent],
    /// For each entry of `sent` its messages, if it is a datagram with a valid frame.
    pub(super) datagrams: &'a [Option<Vec<WireMessage>>],
    /// For each entry of `sent` its messages, if it is a write of one valid frame to a stream.
    pub(super) writes: &'a [Option<Vec<WireMessage>>],
    /// The driver takes outputs only when a deadline expires, so `sent` may result from several calls.
    pub(super) is_batched: bool,
    /// The driver has taken every output.
    pub(super) is_flushed: bool,
    pub(super) timeout: Option<Instant>,
    /// The node has left, and takes no further part in the cluster.
    pub(super) has_ended: bool,
    pub(super) config: &'a Config,
    pub(super) stats: &'a Stats,
    pub(super) load: Load,
    /// Local health score (Lifeguard §IV-A); 0 is healthy.
    pub(super) health: u8,
    /// Number of live members, including the node.
    pub(super) live: usize,
    pub(super) truth: &'a GroundTruth,
    pub(super) cluster_of: &'a dyn Fn(&Name) -> ClusterId,
    /// See [`Quiet`].
    pub(super) quiet_since: Option<Instant>,
    /// See [`Steady`].
    pub(super) steady_since: Option<Instant>,
    /// Members that the node has declared dead in this call because their processes have ended.
    pub(super) exits: &'a [Exit],
    pub(super) contact: &'a ContactFacts,
    /// Whether a stream is a watch, or is being connected for one or for the check of an exit.
    pub(super) is_watch: &'a dyn Fn(StreamId) -> bool,
    /// Number of open watches.
    pub(super) watches: usize,
    pub(super) attacker: Attacker,
}

impl NodeStep<'_> {
    /// The node is a member: it is not leaving, and has not lost its name to another node.
    pub(super) fn is_running(&self) -> bool {
        !self.has_ended && self.own.is_some_and(|row| row.state == State::Alive)
    }
}

/// Kind of the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Start,
    Datagram,
    Stream,
    Timeout,
    Command,
}

impl Input {
    pub(super) fn of(call: &Call<'_>) -> Self {
        match call {
            Call::Start => Self::Start,
            Call::Datagram { .. } => Self::Datagram,
            Call::Stream { .. } => Self::Stream,
            Call::Timeout => Self::Timeout,
            Call::Command => Self::Command,
        }
    }
}

/// An invariant of the protocol.
pub(super) struct Law {
    /// Id in the table of `laws`, which failures report.
    pub(super) rule: &'static str,
    /// Whether the law applies with this attacker.
    pub(super) applies: fn(Attacker) -> bool,
    pub(super) check: Check,
}

/// Returns a description of the violation.
type Check = Box<dyn FnMut(&NodeStep<'_>) -> Result<(), String>>;

/// Checks each changed row of a member table on its own.
pub(super) fn each_change(
    check: fn(&Change, &NodeStep<'_>) -> Result<(), String>,
) -> impl FnMut(&NodeStep<'_>) -> Result<(), String> {
    move |step| step.changes.iter().try_for_each(|change| check(change, step))
}

/// Checks each node on its own, with a memory that lasts until the node restarts.
pub(super) fn each_run<T: Default>(
    check: fn(&mut T, &NodeStep<'_>) -> Result<(), String>,
) -> impl FnMut(&NodeStep<'_>) -> Result<(), String> {
    let mut runs: Vec<T> = Vec::new();
    move |step| {
        let node = step.node.0 as usize;
        if runs.len() <= node {
            runs.resize_with(node + 1, T::default);
        }
        let run = &mut runs[node];
        if step.input == Input::Start {
            *run = T::default();
        }
        check(run, step)
    }
}

/// Checks all nodes together, with one memory for the whole simulation.
pub(super) fn all_nodes<T: Default>(
    check: fn(&mut T, &NodeStep<'_>) -> Result<(), String>,
) -> impl FnMut(&NodeStep<'_>) -> Result<(), String> {
    let mut memory = T::default();
    move |step| check(&mut memory, step)
}

/// Announces to a [`Judge`](super::Judge) that neither faults nor changes occur, so that nodes may only probe.
#[derive(Clone, Debug, Default)]
pub struct Quiet(pub(super) Rc<Cell<Option<Instant>>>);

impl Quiet {
    /// The cluster is quiet since this time; `None` ends the quiet phase.
    pub fn set(&self, since: Option<Instant>) {
        self.0.set(since);
    }
}

/// Announces to a [`Judge`](super::Judge) that the network and its processes stay as they are, faults included, so that
/// no member may flap for ever.
#[derive(Clone, Debug, Default)]
pub struct Steady(pub(super) Rc<Cell<Option<Instant>>>);

impl Steady {
    /// Conditions are constant since this time; `None` ends the steady phase.
    pub fn set(&self, since: Option<Instant>) {
        self.0.set(since);
    }
}

/// Announces to a [`Judge`](super::Judge) that an attacker with the cluster key sends false updates. Laws that assume
/// truthful members no longer apply.
#[derive(Clone, Debug, Default)]
pub struct Lies(pub(super) Rc<RefCell<Announced>>);

#[derive(Debug, Default)]
pub(super) struct Announced {
    pub(super) attacker: Attacker,
    /// Members that the attacker plays, with their addresses.
    pub(super) members: Vec<(Name, Addr)>,
    /// Set once a firewall has rejected connections.
    #[cfg(feature = "scenarios")]
    had_firewall: bool,
    /// The same since the last recovery, like the following.
    has_firewall: bool,
    /// Nodes whose proxy has closed the watches that they had accepted, and refused connections and datagrams.
    stopped_proxies: BTreeSet<NodeId>,
    /// Nodes that had dialed a watch which a proxy has closed, at either end.
    hangups: BTreeSet<NodeId>,
}

impl Announced {
    /// Whether the address of a node that runs may refuse connections.
    pub(super) fn can_refuse(&self, node: NodeId) -> bool {
        self.has_firewall || self.stopped_proxies.contains(&node)
    }

    /// Whether a node that runs may show all signs of an exit: a FIN or a hint, a refusal, and silence.
    pub(super) fn can_imitate_exit(&self, node: NodeId) -> bool {
        let can_forge_hint = self.attacker != Attacker::None;
        if self.has_firewall {
            !self.stopped_proxies.is_empty() || !self.hangups.is_empty() || can_forge_hint
        } else {
            self.stopped_proxies.contains(&node) && (self.hangups.contains(&node) || can_forge_hint)
        }
    }
}

impl Lies {
    /// An attacker starts to send false updates. `alone` means that this run has no other faults, so that the attack
    /// must not do lasting harm.
    pub fn begin(&self, alone: bool) {
        self.0.borrow_mut().attacker = if alone { Attacker::Alone } else { Attacker::WithFaults };
    }

    /// A firewall starts to reject connections.
    #[cfg(feature = "scenarios")]
    pub(crate) fn note_firewall(&self) {
        let announced = &mut *self.0.borrow_mut();
        announced.had_firewall = true;
        announced.has_firewall = true;
    }

    /// All nodes agree after the repair of the network, so firewalls and proxies excuse no further false exit.
    #[cfg(feature = "scenarios")]
    pub(crate) fn note_recovery(&self, is_proxy_down: impl Fn(NodeId) -> bool) {
        let announced = &mut *self.0.borrow_mut();
        announced.has_firewall = false;
        announced.stopped_proxies.retain(|&node| is_proxy_down(node));
        announced.hangups.retain(|&node| is_proxy_down(node));
    }

    /// Whether a firewall has rejected connections in this run.
    #[cfg(feature = "scenarios")]
    pub(crate) fn had_firewall(&self) -> bool {
        self.0.borrow().had_firewall
    }

    /// The proxy in front of a node stops.
    #[cfg(feature = "scenarios")]
    pub(crate) fn note_stopped_proxy(&self, node: NodeId) {
        self.0.borrow_mut().stopped_proxies.insert(node);
    }

    /// A proxy closes watches that a node has dialed.
    #[cfg(feature = "scenarios")]
    pub(crate) fn note_hangup(&self, node: NodeId) {
        self.0.borrow_mut().hangups.insert(node);
    }

    /// The attacker takes part as this member, which is not a node.
    pub fn note_liar(&self, liar: &Local) {
        self.0.borrow_mut().members.push((liar.name.clone(), liar.addr.clone()));
    }
}

/// Whether an attacker with the cluster key sends false updates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Attacker {
    #[default]
    None,
    /// The attack is the only fault of the run.
    Alone,
    WithFaults,
}
