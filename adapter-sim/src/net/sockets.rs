//! The listeners and connections of one program.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use swim_core::{Addr, Instant, Name, StreamId, StreamInput, Transmit};

use super::connection::{Connection, Output};

/// First number of the streams that a program opens; those of its member are below.
const FIRST: u64 = 1 << 63;
/// Position of the port in the number of an accepted stream: see `sim::Cluster::open_ports`.
const PORT_SHIFT: u32 = 48;
/// First port for listeners that ask for port 0.
const FIRST_FREE_PORT: u16 = 32_768;
/// First local port of outgoing connections.
const FIRST_LOCAL_PORT: u16 = 49_152;
/// Connections that may wait to be accepted.
const BACKLOG: usize = 1_024;
/// A machine without a deadline would lose its streams.
const IDLE: Duration = Duration::from_secs(3_600);

/// The hosts of a cluster, which all of them can look up.
#[derive(Default)]
pub(crate) struct Directory(Mutex<BTreeMap<Name, (IpAddr, Power)>>);

/// How often the power of a host was switched, beginning with on. So a host that runs again differs from one that always did.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Power(u32);

impl Power {
    fn is_on(self) -> bool {
        !self.0.is_multiple_of(2)
    }
}

impl Directory {
    pub(crate) fn set_power(&self, name: &Name, ip: IpAddr, is_on: bool) {
        let mut hosts = self.lock();
        let (known_ip, power) = hosts.entry(name.clone()).or_insert((ip, Power(0)));
        *known_ip = ip;
        power.0 += u32::from(power.is_on() != is_on);
    }

    /// Returns `None` for an address that is not the one of a member.
    fn power(&self, of: IpAddr) -> Option<Power> {
        self.lock().values().find(|(ip, _)| *ip == of).map(|(_, power)| *power)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, (IpAddr, Power)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Sockets {
    directory: Arc<Directory>,
    pub(crate) ip: IpAddr,
    /// Port of the member itself.
    port: u16,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    listeners: BTreeMap<u16, Listener>,
    connections: BTreeMap<StreamId, Socket>,
    opened: u64,
    to_connect: VecDeque<StreamId>,
    /// Connections that may have an output.
    changed: BTreeSet<StreamId>,
    deadlines: BTreeMap<StreamId, Instant>,
}

struct Socket {
    connection: Connection,
    peer: SocketAddr,
    /// Power of the peer's host when the connection began.
    power: Option<Power>,
}

#[derive(Default)]
struct Listener {
    /// Accepts only connections from its own host.
    is_loopback: bool,
    arrived: VecDeque<(StreamId, SocketAddr)>,
    wakers: Vec<Waker>,
}

/// For the member.
impl Sockets {
    pub(crate) fn new(addr: &Addr, directory: Arc<Directory>) -> Self {
        let port = addr.as_ip().map_or(0, |addr| addr.port());
        let ip = addr.as_ip().map_or(Ipv4Addr::LOCALHOST.into(), |addr| addr.ip());
        Self { directory, ip, port, state: Mutex::default() }
    }

    /// Whether a stream belongs to the program, and not to its member.
    pub(crate) fn owns(stream: StreamId) -> bool {
        match stream {
            StreamId::Dialed(number) => number >= FIRST,
            StreamId::Accepted(number) => port(number) != 0,
        }
    }

    pub(crate) fn handle_stream(&self, now: Instant, id: StreamId, input: &StreamInput<'_>) {
        let mut state = self.lock();
        let mut wakers = Vec::new();
        if let (StreamId::Accepted(number), StreamInput::Accepted { from: Addr::Ip(from) }) = (id, input) {
            let mut connection = Connection::accepted();
            let can_accept = |listener: &&mut Listener| {
                listener.arrived.len() < BACKLOG && (from.ip() == self.ip || !listener.is_loopback)
            };
            match state.listeners.get_mut(&port(number)).filter(can_accept) {
                Some(listener) => {
                    listener.arrived.push_back((id, *from));
                    wakers.append(&mut listener.wakers);
                }
                None => connection.reject(),
            }
            let socket = Socket { connection, peer: *from, power: self.directory.power(from.ip()) };
            state.connections.insert(id, socket);
        } else if let Some(Socket { connection, peer, power }) = state.connections.get_mut(&id) {
            if matches!(input, StreamInput::Connected) {
                *power = self.directory.power(peer.ip()); // it may have been switched on during the attempt
            }
            let is_peer_off =
                power.is_some_and(|power| !power.is_on()) || self.directory.power(peer.ip()) != *power;
            connection.handle_input(now, input, is_peer_off);
            wakers.extend(connection.wakers());
        }
        state.changed.insert(id);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn handle_timeout(&self, now: Instant) {
        let mut state = self.lock();
        let due: Vec<StreamId> =
            state.deadlines.iter().filter(|(_, deadline)| **deadline <= now).map(|(id, _)| *id).collect();
        let mut wakers = Vec::new();
        for id in due {
            state.changed.insert(id);
            let Some(socket) = state.connections.get_mut(&id) else { continue };
            let power = self.directory.power(socket.peer.ip());
            if socket.connection.handle_timeout(now, power.is_none_or(Power::is_on)) {
                socket.power = power;
                state.to_connect.push_back(id);
            } else {
                wakers.extend(socket.connection.wakers());
            }
        }
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn poll_transmit(&self, now: Instant, buf: &mut Vec<u8>) -> Option<Transmit> {
        let mut guard = self.lock();
        let state = &mut *guard;
        while let Some(stream) = state.to_connect.pop_front() {
            if let Some(socket) = state.connections.get(&stream) {
                buf.clear();
                return Some(Transmit::Connect { stream, to: socket.peer.into() });
            }
        }
        while let Some(stream) = state.changed.first().copied() {
            let socket = state.connections.get_mut(&stream);
            if let Some(output) = socket.and_then(|socket| socket.connection.poll_output(now, buf)) {
                return Some(match output {
                    Output::Write => Transmit::Write { stream },
                    Output::Finish => Transmit::Finish { stream },
                    Output::Abort => Transmit::Abort { stream },
                });
            }
            state.changed.remove(&stream);
            if state.connections.get(&stream).is_some_and(|socket| socket.connection.is_done()) {
                state.connections.remove(&stream);
            }
            match state.connections.get(&stream).and_then(|socket| socket.connection.deadline()) {
                Some(deadline) => drop(state.deadlines.insert(stream, deadline)),
                None => drop(state.deadlines.remove(&stream)),
            }
        }
        None
    }

    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let state = self.lock();
        let is_in_use = !state.listeners.is_empty() || !state.connections.is_empty();
        let idle = is_in_use.then(|| now + IDLE);
        state.deadlines.values().copied().chain(idle).min()
    }
}

/// For the program.
impl Sockets {
    pub(super) fn listen(&self, host: &str, port: u16) -> io::Result<SocketAddr> {
        let ip =
            host.parse().unwrap_or(if host == "localhost" { Ipv4Addr::LOCALHOST.into() } else { self.ip });
        let mut state = self.lock();
        let is_free = |port: &u16| *port != self.port && !state.listeners.contains_key(port);
        let port = match port {
            0 => (FIRST_FREE_PORT..=u16::MAX).find(is_free),
            port => Some(port).filter(is_free),
        };
        let port = port.ok_or(ErrorKind::AddrInUse)?;
        state.listeners.insert(port, Listener { is_loopback: ip.is_loopback(), ..Listener::default() });
        Ok(SocketAddr::new(ip, port))
    }

    pub(super) fn stop_listening(&self, port: u16) {
        let listener = self.lock().listeners.remove(&port);
        for (id, _) in listener.into_iter().flat_map(|listener| listener.arrived) {
            self.with(id, Connection::reject);
        }
    }

    pub(super) fn poll_accept(&self, port: u16, cx: &Context<'_>) -> Poll<(StreamId, SocketAddr)> {
        let mut state = self.lock();
        let Some(listener) = state.listeners.get_mut(&port) else { return Poll::Pending };
        if let Some(arrived) = listener.arrived.pop_front() {
            return Poll::Ready(arrived);
        }
        if !listener.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            listener.wakers.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Returns the IP address of a member, found by its name or address.
    pub(super) fn resolve(&self, host: &str) -> io::Result<IpAddr> {
        match host.parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() || ip.is_unspecified() => return Ok(self.ip),
            Ok(ip) => return Ok(ip),
            Err(_) if host == "localhost" => return Ok(self.ip),
            Err(_) => {}
        }
        let hosts = self.directory.lock();
        let found = Name::new(host).ok().and_then(|name| hosts.get(&name));
        found
            .map(|(ip, _)| *ip)
            .ok_or_else(|| io::Error::new(ErrorKind::NotFound, format!("no member has the name {host:?}")))
    }

    /// Begins a connection, and returns it with its local address.
    pub(super) fn connect(&self, now: Instant, peer: SocketAddr) -> (StreamId, SocketAddr) {
        let mut state = self.lock();
        let id = StreamId::Dialed(FIRST + state.opened);
        let ports = u64::from(u16::MAX - FIRST_LOCAL_PORT) + 1;
        let port = FIRST_LOCAL_PORT + u16::try_from(state.opened % ports).unwrap_or(0);
        state.opened += 1;
        state.to_connect.push_back(id);
        let power = self.directory.power(peer.ip());
        state.connections.insert(id, Socket { connection: Connection::connecting(now), peer, power });
        state.changed.insert(id);
        (id, SocketAddr::new(self.ip, port))
    }

    /// # Panics
    ///
    /// If the program has closed the connection.
    pub(super) fn with<R>(&self, id: StreamId, act: impl FnOnce(&mut Connection) -> R) -> R {
        let mut state = self.lock();
        state.changed.insert(id);
        act(&mut state
            .connections
            .get_mut(&id)
            .expect("a connection stays until the program drops it")
            .connection)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn port(number: u64) -> u16 {
    u16::try_from(number >> PORT_SHIFT).unwrap_or(0)
}
