//! Nodes on any adapter and any kind of socket. Only this file distinguishes them.

use std::cell::Cell;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use smol::Timer;
use smol::future::block_on;
use swim_core::{
    Addr, ClusterId, Config, Event, Fact, Instant, Key, Keyring, Local, Name, Node, Peer, Roster,
};
use swim_driver::{Error, IoStats, Options, Sockets, epoch_now, seed};

use crate::adapter::Adapter;
pub(crate) use crate::adapters::Adapters;
use crate::adapters::of_each;
use crate::places::{Places, Transport};
use crate::runtime::runtime;
use crate::timeout::{TIMEOUT, with_timeout};

/// Environment of one trial.
pub(crate) struct World {
    adapters: Adapters,
    pub(crate) places: Places,
    started: Cell<usize>,
}

/// Settings of a node. A trial changes what it is about.
pub(crate) struct Settings {
    pub(crate) config: Config,
    pub(crate) keyring: Keyring,
    /// Address to bind; by default any free one.
    pub(crate) bind: Option<Addr>,
    /// IP to advertise, with the bound port; by default the bound address.
    pub(crate) advertised: Option<IpAddr>,
    pub(crate) on_drop: Option<fn(&mut Node, Instant)>,
}

impl Default for Settings {
    fn default() -> Self {
        let keyring = Keyring::sealed(Key::from_bytes([7; 32]));
        Self { config: patient(), keyring, bind: None, advertised: None, on_drop: None }
    }
}

/// Gossip is fast, but a member may wait for a processor for a minute: it is not declared dead, and its leave does not
/// time out. A trial that waits for one of these calls [`Member::lose_patience`].
fn patient() -> Config {
    let mut config = Config::local();
    config.gossip_interval /= 10;
    config.suspicion_multiplier = 100;
    config.leave_timeout = Duration::from_secs(60);
    config.stream_timeout = Duration::from_secs(60);
    config
}

impl World {
    pub(crate) fn new(transport: Transport, adapters: Adapters) -> Self {
        Self { adapters, places: Places::new(transport), started: Cell::new(0) }
    }

    /// A node with the default settings.
    pub(crate) fn node(&self, name: &str) -> Member {
        self.node_with(name, Settings::default())
    }

    pub(crate) fn node_with(&self, name: &str, settings: Settings) -> Member {
        let Settings { config, keyring, bind, advertised, on_drop } = settings;
        let sockets = bind_free(&bind.unwrap_or_else(|| self.places.next()));
        let local = Local {
            cluster: ClusterId::from_name("conformance"),
            name: Name::new(name).expect("a name"),
            addr: advertised_by(&sockets, advertised),
            epoch: epoch_now(),
        };
        let node = Node::new(config, local, keyring, seed().expect("entropy"), Instant::ZERO);
        let options = Options { farewell: on_drop, ..Options::default() };
        let number = self.started.replace(self.started.get() + 1);
        Member::start(self.adapters.adapter(number), node.expect("a node"), sockets, options)
    }

    /// Nodes that know each other, and whose events so far have been read.
    pub(crate) fn cluster<const N: usize>(&self, names: [&str; N]) -> [Member; N] {
        let mut members = names.map(|name| self.node(name));
        let seed = members[0].addr();
        members[1..].iter().for_each(|member| member.join(&seed));
        for member in &mut members {
            member.wait_for_members(N);
            while member.events.try_next().is_some() {}
        }
        members
    }
}

/// Binds to an address that a member has used before. A connection of another program may use its port for a while, and
/// Wine keeps each port for a minute after its last connection.
pub(crate) fn bind_free(addr: &Addr) -> Sockets {
    let pause = Duration::from_millis(500);
    for _ in 0..TIMEOUT.as_millis() / pause.as_millis() {
        match Sockets::bind(addr.clone()) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                block_on(Timer::after(pause));
            }
            bound => return bound.expect("a free address"),
        }
    }
    panic!("{addr} is in use all the time")
}

fn advertised_by(sockets: &Sockets, ip: Option<IpAddr>) -> Addr {
    match (sockets.local_addr(), ip) {
        (Addr::Ip(bound), Some(ip)) => SocketAddr::from((ip, bound.port())).into(),
        (bound, _) => bound.clone(),
    }
}

/// A node of a trial on any adapter.
pub(crate) struct Member {
    pub(crate) handle: Handle,
    pub(crate) events: Events,
}

/// The handles of tokio and smol have the same type.
#[derive(Clone)]
pub(crate) enum Handle {
    Blocking(adapter_std::Handle),
    Async(swim_driver::Handle),
}

pub(crate) enum Events {
    Blocking(adapter_std::Events),
    Async(swim_driver::Events),
}

impl Member {
    fn start(adapter: Adapter, node: Node, sockets: Sockets, options: Options) -> Self {
        let (handle, events) = match adapter {
            Adapter::Std => {
                let (handle, events) = adapter_std::machine::spawn_with(node, sockets, options)
                    .expect("a thread and a descriptor");
                return Self { handle: Handle::Blocking(handle), events: Events::Blocking(events) };
            }
            Adapter::Tokio => {
                let _within = runtime().enter();
                adapter_tokio::machine::spawn_with(node, sockets, options)
            }
            Adapter::Smol => adapter_smol::machine::spawn_with(node, sockets, options),
        };
        Self { handle: Handle::Async(handle), events: Events::Async(events) }
    }

    pub(crate) fn addr(&self) -> Addr {
        self.handle.with(|node| node.local().addr())
    }

    pub(crate) fn join(&self, seed: &Addr) {
        self.handle.join(std::slice::from_ref(seed));
    }

    /// Shortens the timeouts, so that the node soon gives up on a member that has ended.
    pub(crate) fn lose_patience(&self) {
        let mut config = patient();
        config.probe_interval /= 10;
        config.probe_timeout /= 4;
        config.suspicion_multiplier = 30;
        config.leave_timeout = Config::local().leave_timeout;
        self.handle.with_time(|node, now| node.reconfigure(now, config)).expect("valid settings");
    }

    /// Waits for the next event that matches. Panics after the timeout.
    pub(crate) fn wait_for(&mut self, wanted: impl Fn(&Fact) -> bool) -> Fact {
        loop {
            let event = self.events.next().expect("an event, and not the end");
            if wanted(&event.fact) {
                return event.fact;
            }
        }
    }

    pub(crate) fn wait_for_members(&mut self, count: usize) {
        while self.handle.members().len() != count {
            let _ = self.events.next().expect("an event, and not the end");
        }
    }
}

impl Handle {
    fn join(&self, seeds: &[Addr]) {
        of_each!(self, handle => handle.join(seeds));
    }

    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut Node) -> R) -> R {
        self.with_time(|node, _| f(node))
    }

    pub(crate) fn with_time<R>(&self, f: impl FnOnce(&mut Node, Instant) -> R) -> R {
        of_each!(self, handle => handle.with(f))
    }

    pub(crate) fn members(&self) -> Vec<Peer> {
        of_each!(self, handle => handle.members())
    }

    pub(crate) fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.members().iter().map(|peer| peer.name.to_string()).collect();
        names.sort();
        names
    }

    pub(crate) fn stats(&self) -> IoStats {
        of_each!(self, handle => handle.stats())
    }

    pub(crate) fn local_addr(&self) -> Addr {
        of_each!(self, handle => handle.local_addr().clone())
    }

    pub(crate) fn set(&self, key: &str, value: &[u8]) {
        self.try_set(key, value).expect("a register");
    }

    pub(crate) fn try_set(&self, key: &str, value: &[u8]) -> Result<(), Error> {
        of_each!(self, handle => handle.set(key, value))
    }

    pub(crate) fn leave(&self) -> bool {
        match self {
            Self::Blocking(handle) => handle.leave(TIMEOUT),
            Self::Async(handle) => with_timeout(handle.leave()),
        }
    }

    pub(crate) fn shutdown(&self) {
        of_each!(self, handle => wait handle.shutdown());
    }

    pub(crate) fn is_closed(&self) -> bool {
        of_each!(self, handle => handle.is_closed())
    }

    pub(crate) fn abort(&self) {
        of_each!(self, handle => handle.abort());
    }

    pub(crate) fn closed(&self) {
        of_each!(self, handle => wait handle.closed());
    }

    /// Waits until a watch returns a matching roster.
    pub(crate) fn watch_until(&self, wanted: impl Fn(&Roster) -> bool) -> Roster {
        match self {
            Self::Blocking(handle) => handle.watch().find(wanted).expect("it is seen before the end"),
            Self::Async(handle) => with_timeout(async {
                let mut watch = handle.watch();
                loop {
                    let roster = watch.next().await.expect("it is seen before the end");
                    if wanted(&roster) {
                        return roster;
                    }
                }
            }),
        }
    }
}

impl Events {
    /// The next event, or `None` after the last one. Panics after the timeout.
    pub(crate) fn next(&mut self) -> Option<Event> {
        match self {
            Self::Blocking(events) => events.next_timeout(TIMEOUT),
            Self::Async(events) => with_timeout(events.next()),
        }
    }

    pub(crate) fn try_next(&mut self) -> Option<Event> {
        of_each!(self, events => events.try_next())
    }
}
