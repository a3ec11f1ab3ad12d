//! A cluster of machines with its clock and its network, all from one seed.

mod drive;
pub(crate) mod external;
pub(crate) mod hosts;

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use swim_core::{Addr, Instant, Machine};

use crate::engine::Pool;
use crate::engine::calendar::Calendar;
use crate::engine::checker::CallKind;
use crate::engine::machines::AddrIndex;
use crate::engine::streams::{Flow, Streams};
use crate::engine::trace::Trace;
use crate::{
    Call, Checker, ExternalPeer, Machines, Mailbox, Network, NodeId, Notice, Rng, Seed, Sent, TraceHash,
    Violation,
};

/// The children of a run's seed that the engine uses. Tests may use the others.
mod child {
    pub(super) const NETWORK: u64 = 0;
    pub(super) const STREAMS: u64 = 1;
    pub(super) const MACHINES: u64 = 2;
    pub(super) const HOSTS: u64 = 3;
}

/// Machines on a virtual clock and a virtual network.
///
/// Time passes only in [`run_for`](Self::run_for) and [`run_until`](Self::run_until), from one task to the next. A
/// [`Violation`] ends the run: both return at once after it.
pub struct Cluster<M: Machine> {
    /// The network between the nodes, with its faults.
    pub network: Network,
    seed: Seed,
    calendar: Calendar<Task<M>>,
    machines: Machines<M>,
    streams: Streams,
    trace: Trace,
    checkers: Vec<Box<dyn Checker<M>>>,
    /// Number of changes to the network of which the checkers know.
    notified_changes: u64,
    events: Vec<Happened<M::Event>>,
    keeps_events: bool,
    /// Number of calls so far.
    calls: u64,
    /// Time of the last call, and the number of calls when that time began.
    present: (Instant, u64),
    violation: Option<Violation>,
    /// The call under way, which a panic interrupts.
    calling: Option<(NodeId, CallKind)>,
    /// Results of the call under way.
    outputs: Outputs<M::Event>,
    pool: Pool,
    /// Tasks of paused and busy nodes, in order.
    waiting: BTreeMap<NodeId, VecDeque<Task<M>>>,
    mailboxes: BTreeMap<Addr, Mailbox>,
    external_peers: Vec<ExternalPeer>,
    rng: Rng,
}

/// An event that a machine reported to its application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Happened<E> {
    /// Time of the report.
    pub at: Instant,
    /// Node of the machine.
    pub node: NodeId,
    /// The event.
    pub event: E,
}

/// An entry of the calendar.
enum Task<M: Machine> {
    Wake {
        node: NodeId,
        at: Instant,
    },
    /// The node has finished its work or was resumed.
    Free(NodeId),
    Datagram {
        from: Addr,
        to: AddrIndex,
        bytes: Vec<u8>,
    },
    Stream(Flow),
    Action(Action<M>),
}

type Action<M> = Box<dyn FnOnce(&mut Cluster<M>)>;

struct Outputs<E> {
    sent: Vec<Sent>,
    events: Vec<E>,
}

fn notify<M: Machine>(checkers: &mut [Box<dyn Checker<M>>], now: Instant, notice: &Notice<'_>) {
    for checker in checkers {
        checker.notice(now, notice);
    }
}

/// Nodes, commands and time.
impl<M: Machine> Cluster<M> {
    /// Returns a cluster without nodes, at time zero, on a local network without faults.
    #[must_use]
    pub fn new(seed: impl Into<Seed>) -> Self {
        let seed = seed.into();
        Self {
            network: Network::new(seed.child(child::NETWORK)),
            seed,
            calendar: Calendar::new(),
            machines: Machines::new(),
            streams: Streams::new(seed.child(child::STREAMS)),
            trace: Trace::new(),
            checkers: Vec::new(),
            notified_changes: 0,
            events: Vec::new(),
            keeps_events: true,
            calls: 0,
            present: (Instant::ZERO, 0),
            violation: None,
            calling: None,
            outputs: Outputs { sent: Vec::new(), events: Vec::new() },
            pool: Pool::default(),
            waiting: BTreeMap::new(),
            mailboxes: BTreeMap::new(),
            external_peers: Vec::new(),
            rng: Rng::new(seed.child(child::HOSTS)),
        }
    }

    /// Adds a node at this address, and starts its first machine, which `make` creates from a seed.
    ///
    /// # Panics
    ///
    /// If another node listens there.
    pub fn add(&mut self, addr: Addr, make: impl FnOnce([u8; 32], Instant) -> M) -> NodeId {
        let node = self.machines.push(addr);
        self.start(node, make);
        node
    }

    /// Adds a node at this address that is down until [`Cluster::restart`].
    ///
    /// # Panics
    ///
    /// If another node listens there.
    pub fn reserve(&mut self, addr: Addr) -> NodeId {
        self.machines.push(addr)
    }

    /// Kills the process of a node, and returns its machine. Datagrams to it are lost from now on, its host closes its
    /// streams and refuses new ones, and its deadlines never come. For a host that loses power, see [`vanish`](Self::vanish).
    pub fn crash(&mut self, node: NodeId) -> Option<M> {
        self.streams.crash(self.calendar.now(), node, &mut self.network);
        self.schedule_streams();
        self.stop(node)
    }

    /// Stops the machine of a node, without closing its streams.
    fn stop(&mut self, node: NodeId) -> Option<M> {
        let now = self.now();
        let slot = self.machines.slot_mut(node);
        slot.host.lingers = false;
        slot.wake = None;
        slot.host.busy_until = Instant::ZERO;
        let machine = slot.machine.take();
        if machine.is_some() {
            slot.stops.push(now);
            notify(&mut self.checkers, now, &Notice::Crashed(node));
        }
        // The kernel of a crashed node refuses new streams; everything else is lost.
        for task in self.waiting.remove(&node).into_iter().flatten() {
            self.run_task(task);
        }
        machine
    }

    /// Starts another machine on a node, after a crash of the present one. Each machine has a different seed.
    pub fn restart(&mut self, node: NodeId, make: impl FnOnce([u8; 32], Instant) -> M) {
        self.crash(node);
        self.start(node, make);
    }

    /// Calls `command` with the machine on this node. Returns `None` if the node is down.
    ///
    /// # Panics
    ///
    /// If the node belongs to a different cluster. This holds for all functions with a [`NodeId`].
    pub fn with<R>(&mut self, node: NodeId, command: impl FnOnce(&mut M, Instant) -> R) -> Option<R> {
        self.call(node, &Call::Command, command)
    }

    /// Calls `action` at this time, or as the next task if the time has passed.
    pub fn at(&mut self, time: Instant, action: impl FnOnce(&mut Self) + 'static) {
        self.calendar.schedule(time, Task::Action(Box::new(action)));
    }

    /// Sets whether the application of a node takes events, as by default. Otherwise they wait in the machine.
    pub fn set_listening(&mut self, node: NodeId, listening: bool) {
        self.machines.slot_mut(node).listening = listening;
        self.call(node, &Call::Command, |_, _| ());
    }

    /// Runs for this time.
    pub fn run_for(&mut self, duration: Duration) {
        let deadline = self.now() + duration;
        while self.step(deadline) {}
    }

    /// Runs until `done` returns true, which is called now and after each task. Returns that time, or `None` at the
    /// deadline.
    pub fn run_until(&mut self, deadline: Instant, mut done: impl FnMut(&Self) -> bool) -> Option<Instant> {
        loop {
            if done(self) {
                return Some(self.now());
            }
            if !self.step(deadline) {
                return None;
            }
        }
    }
}

/// State and checkers.
impl<M: Machine> Cluster<M> {
    /// Returns the seed of the run.
    #[must_use]
    pub fn seed(&self) -> Seed {
        self.seed
    }

    /// Returns the time.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.calendar.now()
    }

    /// Returns the nodes and their machines.
    #[must_use]
    pub fn machines(&self) -> &Machines<M> {
        &self.machines
    }

    /// Returns the number of streams of a node.
    #[must_use]
    pub fn streams(&self, node: NodeId) -> usize {
        self.streams.of(node).count()
    }

    /// Returns all events so far, in order, unless [`keep_events`](Self::keep_events) disabled that.
    #[must_use]
    pub fn events(&self) -> &[Happened<M::Event>] {
        &self.events
    }

    /// Sets whether events are kept, as by default. Those of a large cluster may not fit into memory. Every [`Checker`] sees
    /// them in any case.
    pub fn keep_events(&mut self, keep: bool) {
        self.keeps_events = keep;
    }

    /// Adds a checker, which judges each call after the earlier ones.
    pub fn watch(&mut self, checker: impl Checker<M> + 'static) {
        self.checkers.push(Box::new(checker));
    }

    /// Returns the violation that stopped the run.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Ends the run with a violation that the test has found. Only the first one counts.
    pub fn fail(&mut self, rule: &'static str, node: NodeId, text: String) {
        let violation = Violation { rule, node, time: self.now(), seed: self.seed, text };
        self.violation.get_or_insert(violation);
    }

    /// Ends the run with a panic that was caught while the cluster ran. It violates S15, which forbids panics of machines.
    pub fn fail_by_panic(&mut self, panic: &(dyn Any + Send)) {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("of an unknown kind");
        match self.calling {
            Some((node, call)) => self.fail("S15", node, format!("panic at the call \"{call}\": {text}")),
            None => self.fail("S15", NodeId(0), format!("panic between two calls: {text}")),
        }
    }

    /// Returns the number of calls of machines so far.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.calls
    }

    /// Returns the hash of the run so far.
    #[must_use]
    pub fn trace_hash(&self) -> TraceHash {
        self.trace.hash()
    }
}

impl<M: Machine> fmt::Debug for Cluster<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, calls, violation, network, .. } = self;
        write!(f, "Cluster {{ seed: {seed}, now: {}, calls: {calls}, ", self.now())?;
        write!(f, "violation: {violation:?}, network: {network:?} }}")
    }
}
