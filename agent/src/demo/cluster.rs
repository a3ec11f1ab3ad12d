//! The nodes of the demo, which run in this process with their own sockets.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use adapter_std::error::BindError;
use adapter_std::machine::Sockets;
use adapter_std::talk::{Talk, TalkConfig};
use adapter_std::{epoch_now, seed};
use smol::future::block_on;
use swim_core::internal::NodeInternals as _;
use swim_core::{
    Addr, ClusterId, Config, Event, Fact, Instant, Key, KeyId, Keyring, Local, Name, Node, Roster, StreamId,
    Suite,
};

use crate::adapter::{Events, Handle};
use crate::clock::Clock;
use crate::credentials::Secret;
use crate::demo::DemoAdapter;
use crate::demo::messages::{MessageEvent, Recorder, serve};
use crate::problem::Problem;
use crate::registers::is_visible;

/// An event of a node.
pub(crate) struct Observation {
    pub(crate) at: Duration,
    pub(crate) observer: Name,
    pub(crate) fact: Fact,
    /// Number of members that the observer knows after the event.
    pub(crate) members: usize,
}

/// A cluster with a new key.
pub(crate) struct Cluster {
    clock: Clock,
    adapter: DemoAdapter,
    config: Config,
    key: Key,
    running: BTreeMap<Name, RunningNode>,
    /// The last address of each node.
    addrs: BTreeMap<Name, Addr>,
    /// Number of nodes that were started, including restarts.
    started: u32,
    events: (Sender<NodeEvent>, Receiver<NodeEvent>),
    messages: (Sender<MessageEvent>, Receiver<MessageEvent>),
}

struct RunningNode {
    start: u32,
    handle: Handle,
    roster: Roster,
}

/// An event on its way from the thread of a node.
struct NodeEvent {
    at: Duration,
    name: Name,
    /// Distinguishes a restarted node from the one before.
    start: u32,
    event: Event,
}

impl Cluster {
    pub(crate) fn new(clock: Clock, adapter: DemoAdapter) -> Result<Self, Problem> {
        Ok(Self {
            clock,
            adapter,
            config: Config::local(),
            key: Secret::generate(Suite::default())?.to_key(),
            running: BTreeMap::new(),
            addrs: BTreeMap::new(),
            started: 0,
            events: mpsc::channel(),
            messages: mpsc::channel(),
        })
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn key_id(&self) -> KeyId {
        self.key.id()
    }

    pub(crate) fn addr(&self, name: &Name) -> Option<&Addr> {
        self.addrs.get(name)
    }

    pub(crate) fn handle(&self, name: &Name) -> Option<Handle> {
        self.running.get(name).map(|node| node.handle.clone())
    }

    /// Returns the names of all running nodes.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Name> {
        self.running.keys()
    }

    /// Starts a node, at its previous address if it has one. A busy node responds slowly to messages.
    pub(crate) fn start(&mut self, name: &Name, is_busy: bool) -> Result<(), Problem> {
        self.running.values().for_each(|node| node.handle.cut_off([]));
        let any = Addr::from(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let previous = self.addr(name).unwrap_or(&any);
        // Another program may use the previous port by now.
        let sockets = Sockets::bind(previous.clone()).or_else(|_| Sockets::bind(any));
        let sockets = sockets.map_err(|error: BindError| {
            let cause = error.source().map_or_else(String::new, |cause| format!(": {cause}"));
            failed(name, format!("{error}{cause}"))
        })?;
        let addr = sockets.local_addr().clone();
        self.addrs.insert(name.clone(), addr.clone());

        let cluster = ClusterId::from_name("demo");
        let local = Local { cluster, name: name.clone(), addr, epoch: epoch_now() };
        let seed = seed().map_err(|error| failed(name, error))?;
        let keyring = Keyring::sealed(self.key.clone());
        let node = Node::new(self.config.clone(), local, keyring, seed, Instant::ZERO);
        let mut node = node.map_err(|error| failed(name, error))?;
        node.watch_exits();
        node.report_loss();
        let talk = Talk::new(node, TalkConfig::default()).map_err(|error| failed(name, error))?;

        self.started += 1;
        let spawned = self.adapter.of(self.started).spawn(talk, sockets);
        let (handle, events) = spawned.map_err(|error| failed(name, error))?;
        self.forward_events(name, events)?;
        serve(&handle, is_busy, &self.recorder(name)).map_err(|error| failed(name, error))?;
        let running = RunningNode { start: self.started, handle, roster: Roster::new() };
        self.running.insert(name.clone(), running);
        Ok(())
    }

    /// Starts a thread that forwards the events of a node until it ends.
    fn forward_events(&self, name: &Name, mut events: Events) -> Result<(), Problem> {
        let (clock, start, sender) = (self.clock, self.started, self.events.0.clone());
        let (node, thread_name) = (name.clone(), format!("swim-{name}"));
        let forward = move || {
            while let Some(event) = block_on(events.next()) {
                let event = NodeEvent { at: clock.now(), name: node.clone(), start, event };
                if sender.send(event).is_err() {
                    return;
                }
            }
        };
        let spawned = thread::Builder::new().name(thread_name).spawn(forward);
        spawned.map(drop).map_err(|error| failed(name, error))
    }

    /// Returns the next event of a running node; `None` after the deadline.
    pub(crate) fn next_observation(&mut self, deadline: Duration) -> Option<Observation> {
        loop {
            let left = deadline.saturating_sub(self.clock.now());
            let NodeEvent { at, name, start, event } = self.events.1.recv_timeout(left).ok()?;
            tracing::debug!(node = %name, fact = ?event.fact, "event");
            // A killed node may still have sent events.
            let Some(running) = self.running.get_mut(&name).filter(|running| running.start == start) else {
                continue;
            };
            if let Err(lost) = running.roster.fold(&event) {
                tracing::warn!(node = %name, %lost, "reading all members again");
                running.roster = running.handle.with(|talk, _| Roster::of(talk.node()));
            }
            if is_visible(&event.fact) {
                let fact = event.fact;
                let members = running.roster.len();
                return Some(Observation { at, observer: name, fact, members });
            }
        }
    }

    /// Returns the recorder for the messages of a node.
    pub(crate) fn recorder(&self, name: &Name) -> Recorder {
        Recorder { clock: self.clock, node: name.clone(), sender: self.messages.0.clone() }
    }

    /// Returns the next recorded event; `None` after the deadline.
    pub(crate) fn next_message(&self, deadline: Duration) -> Option<MessageEvent> {
        self.messages.1.recv_timeout(deadline.saturating_sub(self.clock.now())).ok()
    }

    pub(crate) fn join(&self, name: &Name, seed: &Name) {
        if let (Some(node), Some(addr)) = (self.running.get(name), self.addr(seed)) {
            node.handle.with(|node, now| node.join(now, std::slice::from_ref(addr)));
        }
    }

    pub(crate) fn set(&self, name: &Name, key: &str, value: &str) -> Result<(), Problem> {
        let Some(node) = self.running.get(name) else { return Ok(()) };
        let set = node.handle.with(|node, now| node.set(now, key, value.as_bytes()));
        set.map_err(|error| failed(name, error))
    }

    /// Closes the sockets of a node without a leave.
    pub(crate) fn kill(&mut self, name: &Name) {
        if let Some(node) = self.running.remove(name) {
            block_on(node.handle.shutdown());
        }
    }

    /// Ends a node as if its host had lost power: until it starts again, nothing passes between it and the others.
    pub(crate) fn unplug(&mut self, name: &Name) {
        for (other, node) in &self.running {
            let is_cut = |(peer, _): &(&Name, &Addr)| (*peer == name) != (other == name);
            node.handle.cut_off(self.addrs.iter().filter(is_cut).map(|(_, addr)| addr.clone()));
        }
        self.kill(name);
    }

    /// Waits until each node watches two members and has measured a round trip, at most until the deadline.
    pub(crate) fn wait_for_watches(&self, deadline: Duration) {
        let is_ready = |talk: &Talk| {
            let node = talk.node();
            let outbound = node.watches().filter(|(stream, _)| matches!(stream, StreamId::Dialed(_)));
            outbound.count() == 2 && node.stats().round_trips.count() > 0
        };
        while self.clock.now() < deadline
            && !self.running.values().all(|node| node.handle.with(|talk, _| is_ready(talk)))
        {
            thread::park_timeout(Duration::from_millis(20));
        }
    }

    pub(crate) fn leave(&self, name: &Name) {
        if let Some(node) = self.running.get(name) {
            node.handle.with(Talk::leave);
        }
    }
}

fn failed(name: &Name, why: impl std::fmt::Display) -> Problem {
    Problem::failed(format!("cannot run {name}: {why}. The demo needs UDP and TCP on 127.0.0.1"))
}
