//! A cluster of nodes with its hosts and its network, and with laws that judge each call.

/// Declares an enum with the word for each variant that scenarios use.
macro_rules! named_enum {
    ($(#[$meta:meta])* $vis:vis enum $name:ident { $($(#[$attribute:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$meta])*
        $vis enum $name {
            $($(#[$attribute])* $variant,)+
        }

        #[allow(dead_code, reason = "each enum needs only some of these items")]
        impl $name {
            /// All of them.
            $vis const ALL: [Self; [$($word),+].len()] = [$(Self::$variant),+];
            /// All of them, with their words.
            pub(crate) const NAMED: &[(&str, Self)] = &[$(($word, Self::$variant)),+];

            /// Returns the word in scenarios.
            pub(crate) fn name(self) -> &'static str {
                Self::NAMED[self as usize].0
            }
        }
    };
}

pub(crate) mod agreement;
pub mod attack;
mod participant;
pub(crate) mod population;
pub(crate) mod program;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use swim_codec::Message;
use swim_core::{
    Addr, BanOutcome, Instant, Key, Keyring, KeyringError, Membership as _, Node, OperatorKey, State,
};

use crate::engine::fault::Eavesdropper;
use crate::laws::channels::{ChannelJudge, ChannelWrites};
use crate::laws::theft::Theft;
use crate::laws::{Judge, Lies, Marks, Quiet, Steady};
use crate::{Checker, Cluster, Flush, Link, NodeId, Rng, Rule, Seed, StreamFaults, Verdict};
pub(crate) use participant::{LARGE_CLUSTER, Participant, SWITCHES, TIME_TO_LEAVE};
pub use population::Nodes;
use population::{HostAddress, Population, cluster_of};
pub(crate) use program::ProgramCommand;

/// The child of a run's seed that has the seeds of all rules.
const RULES: u64 = 18;

pub(crate) struct World<M: Participant = Node> {
    pub(crate) cluster: Cluster<M>,
    /// Settings of the nodes that start from now on.
    pub(crate) population: Population,
    /// Draws what faults leave open.
    pub(crate) rng: Rng,
    /// Opens the frames of all nodes, whichever of their keys they use.
    pub(crate) keyring: Keyring,
    /// Keys of nodes for their next start, where they differ from those of the population.
    pub(crate) files: BTreeMap<NodeId, Keyring>,
    /// Snapshots of nodes.
    pub(crate) saved: BTreeMap<NodeId, Vec<u8>>,
    /// Nodes whose hosts have vanished.
    pub(crate) unplugged: BTreeSet<NodeId>,
    /// Number of steps that single nodes have taken in rotations of keys.
    rotated: usize,
    /// Number of addresses that nodes have received since their first ones.
    new_addrs: usize,
    /// Addresses that no node has any longer.
    lost_addrs: Vec<Addr>,
    /// Links with properties of their own.
    pub(crate) special: BTreeSet<(NodeId, NodeId)>,
    /// Latencies of the links between zones.
    pub(crate) zone_latencies: BTreeMap<(NodeId, NodeId), RangeInclusive<Duration>>,
    /// Rules by kind. A later fault of the same kind replaces the rule.
    rules: BTreeMap<String, SharedRule>,
    pub(crate) eavesdropper: Eavesdropper,
    /// Issues bans, and identities if members need one.
    pub(crate) operator: OperatorKey,
    /// Number of identities and bans so far, which serves as their time of issue.
    pub(crate) issued: u64,
    pub(crate) theft: Theft,
    pub(crate) channel_writes: ChannelWrites,
    /// Copies of nodes that run on other hosts under the same names.
    copies: Vec<NodeId>,
    /// Number of attackers so far.
    pub(crate) attackers: usize,
    /// Number of faults so far.
    pub(crate) faults: u64,
    /// Whether attackers with the key are the only fault so far. They must not harm any member.
    has_only_lies: bool,
    /// Set once open streams have stalled for good.
    pub(crate) had_black_hole: bool,
    /// Nodes whose applications take no events.
    not_listening: BTreeSet<NodeId>,
    /// Nodes whose clocks, timers or processors are faulty, and the latest reading of each clock before the fault.
    faulty_hosts: BTreeMap<NodeId, Instant>,
    pub(crate) quiet: Quiet,
    pub(crate) steady: Steady,
    pub(crate) lies: Lies,
    pub(crate) marks: Marks,
}

impl<M: Participant> World<M> {
    /// Returns a world without nodes. `watchers` see every call before the judge does, and `keyring` opens the frames of the
    /// nodes. This child of the seed determines what faults leave open.
    pub(crate) fn new(
        seed: u64,
        child: u64,
        population: Population,
        keyring: Keyring,
        watchers: Vec<Box<dyn Checker<M>>>,
    ) -> Self {
        let mut cluster = Cluster::new(seed);
        let (judge, quiet) = Judge::new(cluster_of);
        let (steady, lies, marks) = (judge.steady(), judge.lies(), judge.marks());
        for watcher in watchers {
            cluster.watch(watcher);
        }
        if let Some(judge) = M::judge(judge.with_keyring(keyring.clone()), &population) {
            cluster.watch(judge);
        }
        let channel_writes = ChannelWrites::default();
        if population.has_wrong_dates {
            channel_writes.note_wrong_clock();
        }
        cluster.watch(ChannelJudge::new(channel_writes.clone(), lies.clone()));
        Self {
            cluster,
            population,
            rng: Rng::new(Seed::from(seed).child(child)),
            keyring,
            files: BTreeMap::new(),
            saved: BTreeMap::new(),
            unplugged: BTreeSet::new(),
            rotated: 0,
            new_addrs: 0,
            lost_addrs: Vec::new(),
            special: BTreeSet::new(),
            zone_latencies: BTreeMap::new(),
            rules: BTreeMap::new(),
            eavesdropper: Eavesdropper::new(),
            operator: OperatorKey::new([45; 32], 0),
            issued: 0,
            theft: Theft::default(),
            channel_writes,
            copies: Vec::new(),
            attackers: 0,
            faults: 0,
            has_only_lies: false,
            had_black_hole: false,
            not_listening: BTreeSet::new(),
            faulty_hosts: BTreeMap::new(),
            quiet,
            steady,
            lies,
            marks,
        }
    }

    /// Whether a node runs.
    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.cluster.machines().get(node).is_some()
    }

    /// Returns the nodes of the cluster that run and do not leave, without copies.
    pub(crate) fn running(&self) -> Vec<NodeId> {
        let is_member = |node: &Node| {
            node.cluster() == self.population.cluster
                && node.local().state() == State::Alive
                && !node.has_left()
        };
        let members = self.cluster.machines().iter().filter(|(_, machine)| is_member(machine.node()));
        members.map(|(node, _)| node).filter(|node| !self.copies.contains(node)).collect()
    }

    /// Returns the settings of a node, with its own keys.
    pub(crate) fn population_of(&self, node: NodeId) -> Population {
        let population = self.population.clone();
        let keyring = self.files.get(&node).unwrap_or(&population.keyring).clone();
        Population { keyring, ..population }
    }

    /// Announces an attacker with the key to the laws, and whether it is the only fault.
    pub(crate) fn announce_lies(&mut self, only_lies: bool) {
        self.lies.begin(only_lies);
        self.has_only_lies = only_lies;
    }

    pub(crate) fn has_only_lies(&self) -> bool {
        self.has_only_lies
    }

    /// Returns a new seed for a part of the run.
    pub(crate) fn new_seed(&mut self) -> Seed {
        self.cluster.seed().child(RULES).child(self.rng.any())
    }
}

/// Time between the leave of a node and the end of its process; longer than any leave takes.
pub(crate) const EXIT: Duration = Duration::from_secs(4);
/// Time between the start of a job and its leave.
pub(crate) const JOB_TIME: Duration = Duration::from_secs(1);
/// Number of nodes through which a job joins.
const JOB_SEEDS: usize = 3;
/// Maximum time until a node notices that the address of its host has changed.
pub(crate) const NOTICE: Duration = Duration::from_secs(5);
/// First numbers of the addresses for nodes that move, and for copies of nodes.
const MOVED: usize = 1 << 17;
const COPIED: usize = 1 << 20;
/// Probe intervals within which nodes resolve a conflict about their name.
const PROBES_OF_A_CONFLICT: u32 = 20;
/// The rate of a correct clock, in thousandths.
const CORRECT_RATE: u32 = 1_000;
/// The child of a run's seed for the choices of switches.
const CHOICES: u64 = 24;

/// The saved state and the address with which a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Startup {
    /// Without a saved state.
    New,
    /// With the saved state.
    Saved,
    /// With the beginning of the saved state, as if the rest had not reached the disk.
    Torn,
    /// Without a saved state, at another address.
    Moved(NewAddress),
}

/// New address that a node advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewAddress {
    /// An unused address, which replaces the old one.
    Replaced,
    /// An unused address, in addition to the old one.
    Added,
    /// The last address that another node has lost, which replaces the old one.
    Inherited,
    /// An address that leads each sender to itself.
    LoopsBack,
    /// An address without a host.
    Unreachable,
}

/// A step of a key rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyStep {
    Install,
    Use,
    Remove,
}

impl KeyStep {
    pub(crate) fn take(self, keyring: &mut Keyring, key: &Key) -> Result<(), KeyringError> {
        match self {
            Self::Install => keyring.install(key.clone()).map(drop),
            Self::Use => keyring.use_key(key.id()),
            Self::Remove => keyring.remove(key.id()),
        }
    }
}

/// Operations on hosts and on the network, from which faults are composed.
impl<M: Participant> World<M> {
    /// Repairs the hosts of all nodes. A clock that was set back is set forward again: no time would pass for its node until
    /// the clock showed the latest time again.
    pub(crate) fn heal_nodes(&mut self) {
        let cluster = &mut self.cluster;
        for (node, latest) in std::mem::take(&mut self.faulty_hosts) {
            cluster.set_clock_rate(node, CORRECT_RATE);
            cluster.set_lateness(node, Duration::ZERO..=Duration::ZERO);
            cluster.set_flush(node, Flush::AtOnce);
            cluster.set_service_time(node, Duration::ZERO);
            if cluster.clock(node) < latest {
                cluster.set_clock(node, latest);
            }
        }
        for node in cluster.machines().nodes() {
            if cluster.machines().slot(node).host.paused {
                cluster.resume(node);
            }
        }
        for node in cluster.machines().nodes() {
            advertise_own(cluster, node);
        }
        for node in std::mem::take(&mut self.not_listening) {
            cluster.set_listening(node, true);
        }
    }

    /// Calls a command of a node, if it is up.
    pub(crate) fn command<R>(
        &mut self,
        node: NodeId,
        command: impl FnOnce(&mut M, Instant) -> R,
    ) -> Result<R, String> {
        self.cluster.with(node, command).ok_or_else(|| format!("{node} is down"))
    }

    pub(crate) fn stop(
        &mut self,
        node: NodeId,
        stop: impl FnOnce(&mut Cluster<M>, NodeId) -> Option<M>,
    ) -> Result<(), String> {
        self.not_listening.remove(&node);
        self.cluster.resume(node);
        stop(&mut self.cluster, node).map(drop).ok_or_else(|| format!("{node} is down"))
    }

    /// Starts a node, which joins through the named nodes or the seeds of the population. One that runs crashes first.
    pub(crate) fn start(
        &mut self,
        node: NodeId,
        how: Startup,
        through: Option<&[NodeId]>,
    ) -> Result<(), String> {
        if self.population.has_identities && !self.files.contains_key(&node) {
            self.issue_identity(node);
        }
        let population = self.population_of(node);
        let seeds = match through {
            Some(nodes) => self.cluster.machines().addrs(nodes.iter().copied()),
            None => population.seeds.clone(),
        };
        let (mut addr, mut saved) = (HostAddress::Same, None);
        match how {
            Startup::New => {}
            Startup::Saved | Startup::Torn => {
                let state =
                    self.saved.get_mut(&node).ok_or_else(|| format!("nothing of {node} was saved"))?;
                if how == Startup::Torn {
                    state.truncate(self.rng.index(state.len().max(1)));
                }
                saved = Some(state.clone());
            }
            Startup::Moved(to) => addr = self.new_address(node, to),
        }
        population.start(&mut self.cluster, node, addr, &seeds, saved.as_deref());
        Ok(())
    }

    /// Lets the next of these nodes take its step of a rotation from one of the keys to the other, and then back.
    pub(crate) fn rotate(&mut self, nodes: &[NodeId], keys: &[Key; 2]) {
        let (round, turn) = (self.rotated / nodes.len(), self.rotated % nodes.len());
        self.rotated += 1;
        let step = [KeyStep::Install, KeyStep::Use, KeyStep::Remove][round % 3];
        let old = round / 3 % 2;
        let key = &keys[if step == KeyStep::Remove { old } else { 1 - old }];
        // A keyring refuses a step that it has taken already: its node has started since the round began.
        if turn == 0 {
            for file in self.files.values_mut().chain([&mut self.population.keyring]) {
                let _refused = step.take(file, key);
            }
        }
        self.cluster
            .with(nodes[turn], |machine, _| machine.change_keys(|keyring| step.take(keyring, key)).is_ok());
    }

    /// Changes the keyring of a node, also for its later starts.
    pub(crate) fn change_keys(
        &mut self,
        node: NodeId,
        change: impl Fn(&mut Keyring) -> Result<(), KeyringError>,
    ) -> Result<(), String> {
        let file = self.files.entry(node).or_insert_with(|| self.population.keyring.clone());
        let changed = change(file).and_then(|()| {
            self.cluster.with(node, |machine, _| machine.change_keys(&change)).unwrap_or(Ok(()))
        });
        changed.map_err(|error| format!("{node} refuses: {error}"))
    }

    /// Starts members with new names at this interval. Each joins through nodes that run now, and leaves after [`JOB_TIME`].
    pub(crate) fn start_jobs(&mut self, count: u32, every: Duration) -> Result<(), String> {
        let seeds = self.cluster.machines().addrs(self.running().into_iter().take(JOB_SEEDS));
        // A scenario has numbered them already.
        let jobs: Vec<_> = (0..count).map(|_| self.population.reserve(&mut self.cluster)).collect();
        let has_programs = self.cluster.machines().iter().any(|(_, machine)| machine.program().is_some());
        if has_programs || self.population.has_identities {
            return Err("jobs run only in a cluster without messages and identities".into());
        }
        let population = Rc::new(Population { seeds, ..self.population.clone() });
        let mut start = self.cluster.now();
        for job in jobs {
            let population = Rc::clone(&population);
            self.cluster.at(start, move |cluster| population.restart(cluster, job, &population.seeds));
            self.cluster.at(start + JOB_TIME, move |cluster| {
                cluster.with(job, M::leave);
                exit(cluster, job);
            });
            start = start + every;
        }
        Ok(())
    }

    /// Issues a new identity to a node, which uses it from its next start on.
    pub(crate) fn issue_identity(&mut self, node: NodeId) {
        self.issued += 1;
        let name = self.population.name_of(node.0);
        self.theft.renew(&name);
        let secret = self.new_seed().bytes();
        let identity = self.operator.identity(name, secret, self.issued);
        let mut keyring = self.population.keyring.clone();
        keyring.set_identity(identity, true).expect("a sealed cluster");
        self.files.insert(node, keyring);
    }

    /// Bans a node, and announces that at another one.
    pub(crate) fn ban(&mut self, node: NodeId, at: NodeId) -> Result<(), String> {
        self.issued += 1;
        let ban = self.operator.ban(self.population.name_of(node.0), self.issued);
        match self.command(at, |machine, now| machine.member().ban(now, &ban))? {
            BanOutcome::ShutOut => Ok(()),
            rejected => Err(format!("{at} rejects the ban: {rejected:?}")),
        }
    }

    fn new_address(&mut self, node: NodeId, to: NewAddress) -> HostAddress {
        let addr = match to {
            NewAddress::Replaced => self.unused_addr(),
            NewAddress::Inherited => self.lost_addrs.pop().unwrap_or_else(|| self.unused_addr()),
            NewAddress::Added => return HostAddress::Also(self.unused_addr()),
            NewAddress::LoopsBack => {
                let addr = self.unused_addr();
                self.cluster.network.loop_back(addr.clone());
                return HostAddress::Advertising(addr);
            }
            NewAddress::Unreachable => return HostAddress::Advertising(self.population.unreachable(node)),
        };
        self.lost_addrs.push(self.cluster.machines().addr(node).clone());
        HostAddress::At(addr)
    }

    pub(crate) fn unused_addr(&mut self) -> Addr {
        self.new_addrs += 1;
        self.population.addresses.of(MOVED + self.new_addrs)
    }

    /// Changes the addresses of a host while its node runs. The node advertises the new one once it notices the change.
    pub(crate) fn readdress(&mut self, node: NodeId, to: NewAddress) -> Result<(), String> {
        if !self.is_up(node) {
            return Err(format!("{node} is down"));
        }
        match self.new_address(node, to) {
            HostAddress::Same => {}
            HostAddress::At(addr) => self.cluster.change_addr(node, addr),
            HostAddress::Also(addr) => self.cluster.add_addr(node, addr),
            HostAddress::Advertising(addr) => {
                return self.command(node, |machine, now| advertise(machine, now, &addr));
            }
        }
        let noticed = self.cluster.now() + self.rng.duration(&(Duration::ZERO..=NOTICE));
        self.cluster.at(noticed, move |cluster| advertise_own(cluster, node));
        Ok(())
    }

    pub(crate) fn set_listening(&mut self, node: NodeId, listening: bool) {
        if self.is_up(node) {
            self.cluster.set_listening(node, listening);
            if listening {
                self.not_listening.remove(&node);
            } else {
                self.not_listening.insert(node);
            }
        }
    }

    /// Records that a host gets a fault, which [`heal_nodes`](Self::heal_nodes) ends. Returns the reading of its clock.
    pub(crate) fn impair_host(&mut self, node: NodeId) -> Instant {
        let shown = self.cluster.clock(node);
        let latest = self.faulty_hosts.entry(node).or_insert(shown);
        *latest = shown.max(*latest);
        shown
    }

    /// Runs a copy of a node on another host, until [`end_copies`](Self::end_copies). The laws know a member by its name,
    /// and now two nodes use it, so this counts as a lie.
    pub(crate) fn copy(&mut self, node: NodeId) -> Result<(), String> {
        let addr = self.population.addresses.of(COPIED + self.cluster.machines().nodes().len());
        let Some(machine) = self.cluster.machines().get(node).map(M::node).filter(|node| !node.has_left())
        else {
            // A scenario has numbered the copy already.
            self.cluster.reserve(addr);
            return Err(format!("{node} is down"));
        };
        let saved = machine.snapshot();
        self.announce_lies(false);
        let copy = self.population_of(node).copy(&mut self.cluster, node, addr, &saved);
        self.copies.push(copy);
        Ok(())
    }

    /// Stops all copies of nodes, and the nodes that lost their names to one.
    pub(crate) fn end_copies(&mut self) {
        if self.copies.is_empty() {
            return;
        }
        for copy in std::mem::take(&mut self.copies) {
            self.cluster.crash(copy);
        }
        // Some nodes have received an answer of a copy by then, and act upon it later.
        self.cluster.run_for(self.population.config.probe_interval * PROBES_OF_A_CONFLICT);
        let has_ended =
            |node: &NodeId| self.cluster.machines().get(*node).is_some_and(|it| it.node().has_left());
        for node in self.cluster.machines().nodes().filter(has_ended).collect::<Vec<_>>() {
            self.cluster.crash(node);
        }
    }

    /// Turns these switches on in all nodes, now and when they start, and all others off.
    pub(crate) fn turn_on(&mut self, switches: &[String]) {
        let seeds = self.cluster.seed().child(CHOICES);
        for node in self.cluster.machines().nodes() {
            let seed = seeds.child(node.0.into()).bytes();
            self.cluster.with(node, |machine, _| machine.turn_on(seed, switches));
        }
        self.population.switches = switches.to_vec();
    }

    /// Adds a rule to the network, in place of an earlier one of its kind.
    pub(crate) fn set_rule(&mut self, kind: String, rule: impl Rule + 'static) {
        let rule: Box<dyn Rule> = Box::new(rule);
        if let Some(known) = self.rules.get(&kind) {
            known.0.replace(rule);
        } else {
            let rule = SharedRule(Rc::new(RefCell::new(rule)));
            self.cluster.network.add_rule(rule.clone());
            self.rules.insert(kind, rule);
        }
    }

    /// Restores the initial network.
    pub(crate) fn repair(&mut self) {
        let network = &mut self.cluster.network;
        network.repair();
        network.clear_rules();
        self.rules.clear();
        network.set_streams(StreamFaults::default());
        network.set_stream_bandwidth(None);
        network.set_links(Link::default());
        for (from, to) in std::mem::take(&mut self.special) {
            network.set_link(from, to, Link::default());
        }
        self.zone_latencies.clear();
    }

    /// Restores the initial network, except for the latencies between zones.
    pub(crate) fn repair_but_keep_zones(&mut self) {
        let latencies = std::mem::take(&mut self.zone_latencies);
        self.repair();
        for (&(from, to), latency) in &latencies {
            self.cluster.network.set_link(from, to, Link { latency: latency.clone(), loss: 0.0 });
            self.special.insert((from, to));
        }
        self.zone_latencies = latencies;
    }
}

/// A rule of the network that can be replaced while it applies.
#[derive(Clone)]
struct SharedRule(Rc<RefCell<Box<dyn Rule>>>);

impl Rule for SharedRule {
    fn judge(&mut self, now: Instant, from: NodeId, to: NodeId, bytes: &[u8]) -> Verdict {
        self.0.borrow_mut().judge(now, from, to, bytes)
    }

    fn passes_streams(&self, from: NodeId, to: NodeId) -> bool {
        self.0.borrow().passes_streams(from, to)
    }
}

/// Lets a node advertise the address of its host.
fn advertise_own<M: Participant>(cluster: &mut Cluster<M>, node: NodeId) {
    let addr = cluster.machines().addr(node).clone();
    if cluster.machines().get(node).is_some_and(|machine| machine.node().local().addr() != addr) {
        cluster.with(node, |machine, now| advertise(machine, now, &addr));
    }
}

fn advertise<M: Participant>(machine: &mut M, now: Instant, addr: &Addr) {
    machine.member().advertise(now, addr).expect("a usable address");
}

/// Ends the process of a node that leaves, later if it was paused meanwhile or still has messages to deliver.
pub(crate) fn exit<M: Participant>(cluster: &mut Cluster<M>, node: NodeId) {
    cluster.at(cluster.now() + EXIT, move |cluster| match cluster.machines().get(node) {
        Some(machine) if machine.node().has_left() => drop(cluster.crash(node)),
        Some(machine) if machine.node().local().state() == State::Left => exit(cluster, node),
        Some(machine) if machine.program().is_some_and(program::Program::is_leaving) => exit(cluster, node),
        Some(machine) if machine.node().is_delivering() => exit(cluster, node),
        Some(_) | None => {}
    });
}

/// Kind of a datagram's first message, for faults that apply only to some datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MessageKind {
    Ping,
    PingReq,
    Ack,
    Nack,
    Claim,
    Register,
    Digest,
    Want,
    Sync,
    Coordinate,
    Challenge,
    Echo,
}

impl From<&Message<'_>> for MessageKind {
    fn from(message: &Message<'_>) -> Self {
        match message {
            Message::Ping(_) => Self::Ping,
            Message::PingReq(_) => Self::PingReq,
            Message::Ack(_) => Self::Ack,
            Message::Nack(_) => Self::Nack,
            Message::Claim(_) => Self::Claim,
            Message::Register(_) => Self::Register,
            Message::Digest(_) => Self::Digest,
            Message::Want(_) => Self::Want,
            Message::Sync(_) => Self::Sync,
            Message::Coordinate(_) => Self::Coordinate,
            Message::Challenge(_) => Self::Challenge,
            Message::Echo(_) => Self::Echo,
        }
    }
}
