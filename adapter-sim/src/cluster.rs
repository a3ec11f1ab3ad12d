//! A simulated cluster whose members run programs.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use sim::{Broken, NodeId, Seed, Step};
use swim_core::{Addr, Config, Instant, Name, read_zone};
use swim_driver::{Events, Handle};
use swim_talk::{Talk, TalkConfig};

pub(crate) use self::start::StateFile;
use self::start::{Addresses, Starter};
use crate::faults::Faults;
use crate::host::{Hardware, Host};
use crate::net::sockets::Directory;
use crate::program::{Program, Setup};

mod start;

/// Result of a program, with any error that `?` accepts.
pub type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

/// Creates a member and its program at each start.
type Start = Rc<dyn Fn(Addr, [u8; 32], Instant) -> Program>;
type Action = Box<dyn FnOnce(&mut Cluster)>;

/// Child of the run's seed for disks. The engine uses the children below 1 000, and `run_with_faults` those around this one.
const DISKS: u64 = 1_001;

/// Name and key of the cluster, and port of its members.
pub(crate) const NAME: &str = "simulated";
pub(crate) const KEY: [u8; 32] = [7; 32];
pub(crate) const PORT: u16 = 7946;

/// Rule that a program breaks when it fails.
const PROGRAM: &str = "program";

/// Members with their programs, on a virtual clock and a virtual network.
///
/// It dereferences to a [`sim::Cluster`], which has the network with its faults, pauses, wrong clocks and checkers. The methods
/// below are for programs.
pub struct Cluster {
    /// Settings for the members that are spawned next.
    pub config: Config,
    /// Settings for their messages.
    pub talk: TalkConfig,
    /// Zone of the members that are spawned next.
    pub zone: Option<String>,
    /// Whether the members that are spawned next have a runtime of tokio on virtual time. `tokio::time`, `tokio::task` and
    /// `tokio::sync` then run unchanged.
    ///
    /// It needs the feature `tokio` of this crate, and these lines in `.cargo/config.toml`:
    ///
    /// ```toml
    /// [build]
    /// rustflags = ["--cfg", "tokio_unstable"]
    /// ```
    pub tokio: bool,
    /// Names of the seeds of the members that are spawned next, as for [`join`](swim_driver::Builder::join). A seed may be spawned
    /// later, or never. With `None`, the default, a member's seeds are all others that were spawned before it starts.
    pub seeds: Option<Vec<String>>,
    /// Time until the members that are spawned next start. They are down meanwhile.
    pub start_after: Duration,
    /// Time for which the members that are spawned next have already run when they join. Their first [`Epoch`](swim_core::Epoch)
    /// is that much older, so a restart raises it as after months of running or of downtime. That time is not simulated.
    ///
    /// Let the empty cluster run for as long first, which takes no real time. Otherwise the member dates its writes too early,
    /// like one whose clock is behind.
    pub uptime: Duration,
    /// Whether the members that are spawned next restore their state at a restart, as with
    /// [`state_file`](swim_driver::Builder::state_file). A crash loses the last second.
    pub state_file: bool,
    /// Whether the process of the members that are spawned next exits when their program returns, as at the end of `main`. Its
    /// tasks are dropped, the member delivers its messages and leaves, and it is then down until a [`restart`](Self::restart). To
    /// exit without a leave, call [`Handle::abort`] first. To wait for the exit, [run until](Self::run_until)
    /// `machines().get(node)` is `None`.
    pub exits: bool,
    sim: sim::Cluster<Program>,
    members: BTreeMap<NodeId, Member>,
    addresses: Addresses,
    /// Set while a process has exited, and is not down yet.
    has_exit: Rc<Cell<bool>>,
    directory: Arc<Directory>,
    /// Actions of the test by their time and number.
    actions: BTreeMap<(Instant, usize), Action>,
    last_action: usize,
    pub(crate) faults: Faults,
}

struct Member {
    name: Name,
    start: Start,
    hardware: Hardware,
}

/// Members and their programs.
impl Cluster {
    /// Creates a cluster without members, at time zero, on a local network without faults.
    #[must_use]
    pub fn new(seed: impl Into<Seed>) -> Self {
        let mut sim = sim::Cluster::new(seed);
        sim.watch(|step: &Step<'_, Program>| {
            step.machine.failure().map_or(Ok(()), |text| Err(Broken { rule: PROGRAM, text }))
        });
        Self {
            config: Config::lan(),
            talk: TalkConfig::default(),
            zone: None,
            tokio: false,
            seeds: None,
            start_after: Duration::ZERO,
            uptime: Duration::ZERO,
            state_file: false,
            exits: false,
            sim,
            members: BTreeMap::new(),
            addresses: Addresses::default(),
            has_exit: Rc::default(),
            directory: Arc::default(),
            actions: BTreeMap::new(),
            last_action: 0,
            faults: Faults::default(),
        }
    }

    /// Starts a member and its program. The member joins the others, and the program gets the same handle as on tokio.
    ///
    /// The closure runs again when the member restarts, and its captured values survive, as a disk does. The member leaves when
    /// the program has returned and all handles are dropped; see also [`exits`](Self::exits).
    ///
    /// # Panics
    ///
    /// If the name or a setting is invalid.
    pub fn spawn<F, P>(&mut self, name: &str, program: F) -> NodeId
    where
        F: Fn(Handle<Talk>) -> P + 'static,
        P: Future<Output = Outcome> + 'static,
    {
        self.add(name, false, move |handle, _| program(handle))
    }

    /// Starts a member as [`spawn`](Self::spawn) does, whose program reads its events in place of
    /// [`events`](sim::Cluster::events).
    ///
    /// # Panics
    ///
    /// See [`spawn`](Self::spawn).
    pub fn spawn_with_events<F, P>(&mut self, name: &str, program: F) -> NodeId
    where
        F: Fn(Handle<Talk>, Events<Talk>) -> P + 'static,
        P: Future<Output = Outcome> + 'static,
    {
        self.add(name, true, program)
    }

    fn add<F, P>(&mut self, name: &str, reads_events: bool, program: F) -> NodeId
    where
        F: Fn(Handle<Talk>, Events<Talk>) -> P + 'static,
        P: Future<Output = Outcome> + 'static,
    {
        let name = Name::new(name)
            .unwrap_or_else(|error| panic!("{name:?} is not a valid name for a member: {error}"));
        if let Some(text) = self.zone.as_ref().filter(|zone| read_zone(zone.as_bytes()).is_none()) {
            panic!("{}", swim_driver::Error::Zone(text.clone()));
        }
        let addr = self.addresses.assign(&name);
        let disk = self.seed().child(DISKS).child(self.members.len() as u64);
        let hardware = Hardware::new(disk, Arc::clone(&self.directory));
        let setup = Setup {
            seed: self.seed(),
            reads_events,
            has_tokio: self.tokio,
            hardware: hardware.clone(),
            exit: self.exits.then(|| Rc::clone(&self.has_exit)),
            state_file: self.state_file.then(StateFile::default),
        };
        let starter = Starter {
            name: name.clone(),
            config: self.config.clone(),
            talk: self.talk,
            zone: self.zone.clone(),
            seeds: self.addresses.seeds(self.seeds.as_deref()),
            uptime: Cell::new(self.uptime),
            last_epoch: Cell::new(None),
        };
        let program = Rc::new(program);
        let start: Start = Rc::new(move |addr, seed, now| {
            let talk = starter.start(addr, seed, now, setup.state_file.as_ref());
            let program = Rc::clone(&program);
            Program::new(talk, Seed::from(seed).child(1), now, &setup, move |handle, events| {
                program(handle, events)
            })
        });

        let node = if self.start_after.is_zero() {
            self.sim.add(addr.clone(), |seed, now| start(addr, seed, now))
        } else {
            let node = self.sim.reserve(addr);
            self.at(self.now() + self.start_after, move |cluster| {
                // The test may have started it earlier.
                if cluster.machines().get(node).is_none() {
                    cluster.restart(node);
                }
            });
            node
        };
        self.sim.open_ports(node);
        self.members.insert(node, Member { name, start, hardware });
        node
    }

    /// Cuts the power of a member. Its tasks are dropped, its connections fall silent, and its disk loses what was not flushed.
    ///
    /// Members watch each other, as on real sockets. With [`Kernel::Linux`](crate::Kernel::Linux) the host closes the
    /// connections, as after `kill -9`, so all members know at once.
    pub fn crash(&mut self, node: NodeId) {
        drop(self.sim.crash(node));
    }

    /// Crashes a member, if it runs, and starts it and its program again.
    ///
    /// # Panics
    ///
    /// If the node belongs to another cluster, as in all methods with a node.
    pub fn restart(&mut self, node: NodeId) {
        self.crash(node);
        let (start, addr) = (Rc::clone(&self.members[&node].start), self.sim.machines().addr(node).clone());
        self.sim.restart(node, |seed, now| start(addr, seed, now));
    }

    /// Crashes a member, and restarts it after this time.
    pub fn bounce(&mut self, node: NodeId, down: Duration) {
        self.crash(node);
        self.at(self.now() + down, move |cluster| cluster.restart(node));
    }

    /// Calls a function with the state of a member. Returns `None` if the member is down.
    pub fn with<R>(&mut self, node: NodeId, command: impl FnOnce(&mut Talk, Instant) -> R) -> Option<R> {
        self.sim.with(node, |program, now| program.command(now, command))
    }

    /// Calls a function on the host of a member, up or down, where [`fs`](crate::fs) is its disk.
    ///
    /// # Panics
    ///
    /// If the node belongs to another cluster.
    pub fn inside<R>(&self, node: NodeId, look: impl FnOnce() -> R) -> R {
        let host = Host::new(self.name(node), self.machines().addr(node), self.hardware(node));
        host.run(self.clock(node), look)
    }

    pub(crate) fn hardware(&self, node: NodeId) -> &Hardware {
        &self.members[&node].hardware
    }

    /// Returns the name of a member.
    ///
    /// # Panics
    ///
    /// If the node belongs to another cluster.
    #[must_use]
    pub fn name(&self, node: NodeId) -> &Name {
        &self.members[&node].name
    }

    /// Returns all members, up or down, in the order in which they were spawned.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = NodeId> + use<'_> {
        self.members.keys().copied()
    }
}

/// Time.
impl Cluster {
    /// Schedules an action for this time, or for now if the time is past.
    pub fn at(&mut self, time: Instant, action: impl FnOnce(&mut Self) + 'static) {
        self.last_action += 1;
        self.actions.insert((time.max(self.now()), self.last_action), Box::new(action));
    }

    /// Runs for this time.
    ///
    /// # Panics
    ///
    /// If a program returns an error or panics, or a checker objects. The text names the member, the time and the seed.
    pub fn run_for(&mut self, duration: Duration) {
        let deadline = self.now() + duration;
        let _never = self.run_until(deadline, |_| false);
    }

    /// Runs until `done` returns true, or until `deadline`. `done` is called now and after each event. Returns the time at which
    /// it was true, or `None`.
    ///
    /// # Panics
    ///
    /// See [`run_for`](Self::run_for).
    pub fn run_until(
        &mut self,
        deadline: Instant,
        mut done: impl FnMut(&sim::Cluster<Program>) -> bool,
    ) -> Option<Instant> {
        loop {
            // The test may have woken a task or dropped a handle, which a member notices only when it is called.
            for node in self.nodes().collect::<Vec<_>>() {
                self.with(node, |_, _| ());
            }
            let next = self.actions.keys().next().map(|&(at, _)| at).filter(|at| *at <= deadline);
            let has_exit = &self.has_exit;
            let found = self.sim.run_until(next.unwrap_or(deadline), |sim| has_exit.get() || done(sim));
            self.panic_on_violation();
            if self.has_exit.take() {
                self.remove_exited();
                continue;
            }
            if found.is_some() || next.is_none() {
                return found;
            }
            if let Some((_, action)) = self.actions.pop_first() {
                action(self);
            }
        }
    }

    fn remove_exited(&mut self) {
        for node in self.nodes().collect::<Vec<_>>() {
            if self.machines().get(node).is_some_and(Program::has_exited) {
                self.crash(node);
            }
        }
    }

    fn panic_on_violation(&self) {
        let Some(violation) = self.violation() else { return };
        let sim::Violation { rule, node, time, seed, text } = violation;
        let member =
            self.members.get(node).map_or_else(|| node.to_string(), |member| member.name.to_string());
        let rule = if *rule == PROGRAM { String::new() } else { format!("{rule} is broken: ") };
        panic!("{member} at {time}, seed {seed}: {rule}{text}");
    }
}

impl Deref for Cluster {
    type Target = sim::Cluster<Program>;

    fn deref(&self) -> &Self::Target {
        &self.sim
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.sim
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sim.fmt(f)
    }
}
