//! A node as a process: this test program, started again on a host of the rig.
//!
//! It prints events line by line, which [`crate::cluster::View`] reads, and takes commands from its standard input.

use std::io;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use rustix::process::{Signal, set_parent_process_death_signal};
use swim_core::{Addr, ClusterId, Config, Event, Fact, Instant, Key, Keyring, Local, Name, Node};
use swim_driver::{IoStats, Sockets, epoch_now, seed};
use tokio::runtime::{Builder, Runtime};

use crate::adapter::Adapter;
use crate::link::address;
use crate::talker;

const PORT: u16 = 7_946;

/// Output lines for successful and failed attempts to join.
pub(crate) const ENTERED: &str = "entered";
pub(crate) const REFUSED: &str = "refused";

/// Role of a process, passed as its arguments.
pub(crate) struct Role {
    pub(crate) program: Program,
    pub(crate) adapter: Adapter,
    pub(crate) host: usize,
    /// Hosts of the seeds.
    pub(crate) seeds: Vec<usize>,
}

/// Program of the process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    /// A node that prints its events.
    Node,
    /// A node that lets members wait for a processor for a minute, for scenarios that do not test failure detection.
    PatientNode,
    /// A node that is started with the adapter's builder, on all addresses of its host.
    Member,
    /// A member that exchanges messages with the others; see [`crate::talker`].
    Talker,
}

impl Program {
    /// The first argument of its process.
    const fn argument(self) -> &'static str {
        match self {
            Self::Node => "--as-a-node",
            Self::PatientNode => "--as-a-patient-node",
            Self::Member => "--as-a-member",
            Self::Talker => "--as-a-talker",
        }
    }
}

/// The name of the node on a host.
pub(crate) fn name(host: usize) -> String {
    format!("n{host}")
}

impl Role {
    pub(crate) fn arguments(&self) -> Vec<String> {
        let seeds = self.seeds.iter().map(usize::to_string);
        let fixed = [self.program.argument().into(), self.adapter.as_str().into(), self.host.to_string()];
        fixed.into_iter().chain(seeds).collect()
    }

    /// Parses the arguments of this process, if it is a node.
    pub(crate) fn from_args() -> Option<Self> {
        let mut arguments = std::env::args().skip(1);
        let first = arguments.next()?;
        let program = [Program::Node, Program::PatientNode, Program::Member, Program::Talker]
            .into_iter()
            .find(|program| program.argument() == first)?;
        let adapter = Adapter::named(&arguments.next()?)?;
        let host = arguments.next()?.parse().ok()?;
        let seeds = arguments.map(|seed| seed.parse()).collect::<Result<_, _>>().ok()?;
        Some(Self { program, adapter, host, seeds })
    }

    /// Runs until the process is killed, at the latest when the thread that started it ends.
    pub(crate) fn run(&self) {
        set_parent_process_death_signal(Some(Signal::KILL)).expect("Linux can do that");
        match self.program {
            Program::Node => self.run_node(Config::lan()),
            Program::PatientNode => self.run_node(Config::lan().with(|config| {
                config.suspicion_multiplier = 100;
                config.stream_timeout = Duration::from_secs(60);
            })),
            Program::Member => self.run_member(),
            Program::Talker => talker::run(self),
        }
    }

    fn run_node(&self, config: Config) {
        let sockets = Sockets::bind(endpoint(self.host)).expect("the host's address");
        let local = Local {
            cluster: ClusterId::from_name("kernel"),
            name: Name::new(&name(self.host)).expect("a name"),
            addr: sockets.local_addr().clone(),
            epoch: epoch_now(),
        };
        let keyring = Keyring::sealed(Key::from_bytes([7; 32]));
        let node = Node::new(config, local, keyring, seed().expect("entropy"), Instant::ZERO);
        let (handle, events) = self.adapter.start(node.expect("a node"), sockets);
        let seeds: Vec<Addr> = self.seeds.iter().map(|&host| endpoint(host).into()).collect();
        handle.with(|node, now| node.join(now, &seeds));
        report(handle, events);
    }

    fn run_member(&self) {
        let seeds = self.seeds.iter().map(|&host| endpoint(host));
        let (handle, events) = self.adapter.start_member(&name(self.host), seeds);
        report(handle, events);
    }
}

/// Prints events until the process is killed.
fn report(handle: Handle, events: Events) {
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).for_each(|line| handle_command(&handle, &line));
    });
    events.filter_map(|event| line(&event.fact)).for_each(|line| println!("{line}"));
}

pub(crate) fn endpoint(host: usize) -> SocketAddr {
    (address(host), PORT).into()
}

fn handle_command(handle: &Handle, line: &str) {
    let words: Vec<_> = line.split(' ').collect();
    match words[..] {
        ["set", key, value] => {
            handle.with(|node, now| node.set(now, key, value.as_bytes())).expect("a register");
        }
        ["count"] => {
            let dropped: u64 = handle.with(|node, _| node.stats().drops().map(|(_, count)| count).sum());
            println!("counted {dropped} {}", handle.stats().accept_errors);
        }
        _ => panic!("unknown command: {line}"),
    }
}

/// Formats an event: kind, member, and details.
fn line(fact: &Fact) -> Option<String> {
    let line = match fact {
        Fact::Joined { member } => format!("joined {} {}", member.name, member.epoch.get()),
        Fact::Restarted { member } | Fact::SelfRefuted { member } => {
            format!("restarted {} {}", member.name, member.epoch.get())
        }
        Fact::AddressChanged { member, .. } => format!("moved {}", member.name),
        Fact::Suspected { member, .. } => format!("suspected {}", member.name),
        Fact::Refuted { member } => format!("refuted {}", member.name),
        Fact::Failed { member, .. } => format!("failed {}", member.name),
        Fact::Left { member } => format!("left {}", member.name),
        Fact::Updated { member, key, value: Some(value) } => {
            format!("updated {member} {key} {}", String::from_utf8_lossy(value))
        }
        Fact::HasJoined { .. } => ENTERED.into(),
        Fact::JoinFailed { .. } => REFUSED.into(),
        Fact::Lagged { missed } => {
            panic!("{missed} events are lost, which must not happen with so few nodes")
        }
        _ => return None,
    };
    Some(line)
}

/// Handle of a node on any adapter. Those of tokio and smol have the same type.
pub(crate) enum Handle {
    Blocking(adapter_std::Handle),
    Async { handle: swim_driver::Handle, _runtime: Option<Runtime> },
}

pub(crate) type Events = Box<dyn Iterator<Item = Event>>;

impl Adapter {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|adapter| adapter.as_str() == name)
    }

    pub(crate) fn start(self, node: Node, sockets: Sockets) -> (Handle, Events) {
        let (handle, mut events, runtime) = match self {
            Self::Std => {
                let (handle, events) = adapter_std::machine::spawn(node, sockets).expect("a thread");
                return (Handle::Blocking(handle), Box::new(events));
            }
            Self::Tokio => {
                let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
                let runtime = runtime.expect("a thread");
                let within = runtime.enter();
                let (handle, events) = adapter_tokio::machine::spawn(node, sockets);
                drop(within);
                (handle, events, Some(runtime))
            }
            Self::Smol => {
                let (handle, events) = adapter_smol::machine::spawn(node, sockets);
                (handle, events, None)
            }
        };
        let events = std::iter::from_fn(move || smol::block_on(events.next()));
        (Handle::Async { handle, _runtime: runtime }, Box::new(events))
    }
}

impl Adapter {
    /// Starts a member with the adapter's builder, on all addresses of its host.
    pub(crate) fn start_member(
        self,
        name: &str,
        seeds: impl Iterator<Item = SocketAddr>,
    ) -> (Handle, Events) {
        let key = || swim_driver::Key::from_bytes([7; 32]);
        macro_rules! start {
            ($adapter:ident) => {
                seeds
                    .fold($adapter::member("kernel", name, key()), |member, seed| member.join(seed))
                    .spawn()
                    .expect("a member")
            };
        }
        let (handle, mut events, runtime) = match self {
            Self::Std => {
                let (handle, events) = start!(adapter_std);
                return (Handle::Blocking(handle), Box::new(events));
            }
            Self::Tokio => {
                let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
                let runtime = runtime.expect("a thread");
                let within = runtime.enter();
                let (handle, events) = start!(adapter_tokio);
                drop(within);
                (handle, events, Some(runtime))
            }
            Self::Smol => {
                let (handle, events) = start!(adapter_smol);
                (handle, events, None)
            }
        };
        let events = std::iter::from_fn(move || smol::block_on(events.next()));
        (Handle::Async { handle, _runtime: runtime }, Box::new(events))
    }
}

impl Handle {
    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut Node, Instant) -> R) -> R {
        match self {
            Self::Blocking(handle) => handle.with(f),
            Self::Async { handle, .. } => handle.with(f),
        }
    }

    pub(crate) fn stats(&self) -> IoStats {
        match self {
            Self::Blocking(handle) => handle.stats(),
            Self::Async { handle, .. } => handle.stats(),
        }
    }
}
