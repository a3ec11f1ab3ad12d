//! Streams: `tcp(7)`. Segments that are lost are sent again, as RFC 9293 and RFC 6298 have it, with the timeouts of Linux.
//!
//! Positions count the bytes of a direction from 0; the end of the stream takes one more.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use crate::address::write_inet;
use crate::calls::{Answer, Args, Errno, scatter};
use crate::descriptor::{FileId, Kind};
use crate::host::HostId;
use crate::kernel::{Event, Kernel, MILLISECOND, SECOND};
use crate::network::{Binding, Content, Owner, Packet, Protocol};
use crate::report::refuse_outside;

/// Bytes that wait on each side of a connection: for the network, and for the program.
const BUFFER: usize = 128 << 10;
/// Longest content of a segment, as a network card that splits them takes it.
const SEGMENT: usize = 64 << 10;
const SHORTEST_TIMEOUT: u64 = 200 * MILLISECOND;
const LONGEST_TIMEOUT: u64 = 120 * SECOND;
/// `tcp_retries2`: how often data is sent again before the connection fails, after 15 minutes.
const TRIES: u32 = 15;
/// A first segment is sent 10 times more, in the end every 32 s (`tcp_syn_linear_timeouts`, `tcp_syn_retries`).
const FIRST_TRIES: u32 = 10;
/// How long a closed socket waits for the end of its peer's stream (`tcp_fin_timeout`).
const END_TIMEOUT: u64 = 60 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SocketId(u64);

#[derive(Default)]
pub(crate) struct Connections {
    sockets: BTreeMap<SocketId, Tcp>,
    /// Connections by host, local and remote address.
    connected: BTreeMap<(HostId, SocketAddr, SocketAddr), SocketId>,
    count: u64,
}

pub(crate) struct Tcp {
    host: HostId,
    holder: Holder,
    pub(crate) v6: bool,
    pub(crate) only_v6: bool,
    pub(crate) shared: bool,
    pub(crate) options: Options,
    local: Option<SocketAddr>,
    remote: Option<SocketAddr>,
    /// Equal at both ends. It distinguishes connections with the same addresses, as initial sequence numbers do.
    connection: u64,
    pub(crate) error: Option<Errno>,
    state: State,
    receiver: Receiver,
    /// When [`Kernel::resend`] is called next.
    alarm: Option<u64>,
}

/// The side of the program.
#[derive(Clone, Copy, PartialEq)]
enum Holder {
    /// Waits in the queue of a listener, or has no file yet.
    Nobody,
    Open(FileId),
    Closed,
}

impl Holder {
    fn file(self) -> Option<FileId> {
        match self {
            Self::Open(file) => Some(file),
            Self::Nobody | Self::Closed => None,
        }
    }
}

/// Options that change when a connection fails.
#[derive(Clone, Copy)]
pub(crate) struct Options {
    pub(crate) keepalive: bool,
    /// `TCP_KEEPIDLE` and `TCP_KEEPINTVL`, in seconds, and `TCP_KEEPCNT`.
    pub(crate) idle: u32,
    pub(crate) interval: u32,
    pub(crate) probes: u32,
    /// `TCP_USER_TIMEOUT` in milliseconds, 0 for none.
    pub(crate) user_timeout: u32,
    /// `SO_LINGER` in seconds. With 0, `close` resets the connection.
    pub(crate) linger: Option<i32>,
}

enum State {
    New,
    Listening {
        backlog: VecDeque<SocketId>,
        limit: usize,
    },
    Connecting {
        tries: u32,
    },
    Connected(Sender),
    /// Reset or timed out.
    Failed,
}

/// The direction from this socket to its peer.
struct Sender {
    /// Bytes that the peer has not acknowledged.
    bytes: VecDeque<u8>,
    acknowledged: u64,
    /// Position behind what has been sent.
    sent: u64,
    /// Position behind what the peer has room for.
    window: u64,
    /// The program sends no more.
    shut: bool,
    /// The peer has acknowledged the end.
    finished: bool,
    tries: u32,
    /// When the peer last answered or something was first sent.
    last_answer: u64,
    round_trip: u64,
    resend_at: Option<u64>,
}

/// The direction from the peer to this socket.
#[derive(Default)]
struct Receiver {
    bytes: VecDeque<u8>,
    /// Position behind what has arrived.
    received: u64,
    /// The window that the peer knows of.
    advertised: u64,
    /// The peer sends no more.
    ended: bool,
    /// The program reads no more.
    shut: bool,
}

pub(crate) enum Segment {
    Connect,
    Accept,
    Data { position: u64, bytes: Vec<u8>, end: bool, acknowledged: u64, window: u64, probe: bool },
    Reset,
}

impl Default for Options {
    fn default() -> Self {
        Self { keepalive: false, idle: 7200, interval: 75, probes: 9, user_timeout: 0, linger: None }
    }
}

impl Tcp {
    pub(crate) fn is_listening(&self) -> bool {
        matches!(self.state, State::Listening { .. })
    }
}

impl Sender {
    fn new(now: u64) -> Self {
        Self {
            bytes: VecDeque::new(),
            acknowledged: 0,
            sent: 0,
            window: BUFFER as u64,
            shut: false,
            finished: false,
            tries: 0,
            last_answer: now,
            round_trip: 0,
            resend_at: None,
        }
    }

    /// Returns the position behind the last byte.
    fn end(&self) -> u64 {
        self.acknowledged + self.bytes.len() as u64
    }

    fn is_waiting(&self) -> bool {
        !self.bytes.is_empty() || self.shut && !self.finished
    }

    fn timeout(&self) -> u64 {
        ((SHORTEST_TIMEOUT + self.round_trip) << self.tries).min(LONGEST_TIMEOUT)
    }
}

impl Receiver {
    fn window(&self) -> u64 {
        self.received + (BUFFER - self.bytes.len().min(BUFFER)) as u64
    }
}

impl Kernel {
    pub(crate) fn new_tcp(&mut self, host: HostId, v6: bool) -> SocketId {
        self.connections.count += 1;
        let id = SocketId(self.connections.count);
        let socket = Tcp {
            host,
            holder: Holder::Nobody,
            v6,
            only_v6: false,
            shared: false,
            options: Options::default(),
            local: None,
            remote: None,
            connection: id.0,
            error: None,
            state: State::New,
            receiver: Receiver::default(),
            alarm: None,
        };
        self.connections.sockets.insert(id, socket);
        id
    }

    pub(crate) fn tcp(&mut self, id: SocketId) -> Result<&mut Tcp, Errno> {
        self.connections.sockets.get_mut(&id).ok_or(Errno(libc::EBADF))
    }

    /// Gives a socket its file, to which readiness is reported.
    pub(crate) fn open_tcp(&mut self, id: SocketId, nonblocking: bool) -> Result<FileId, Errno> {
        let host = self.tcp(id)?.host;
        let file = self.open_file(host, Kind::Tcp(id), nonblocking);
        self.tcp(id)?.holder = Holder::Open(file);
        Ok(file)
    }

    pub(crate) fn bind_tcp(&mut self, id: SocketId, address: SocketAddr) -> Answer {
        let socket = self.tcp(id)?;
        if socket.local.is_some() {
            return Err(Errno(libc::EINVAL));
        }
        let (host, shared, only_v6) = (socket.host, socket.shared, socket.only_v6);
        let binding = Binding { address: address.ip(), owner: Owner::Listener(id), shared, only_v6 };
        let port = self.bind_port(host, Protocol::Tcp, address.port(), binding)?;
        self.tcp(id)?.local = Some(SocketAddr::new(address.ip(), port));
        Ok(0)
    }

    pub(crate) fn listen_tcp(&mut self, id: SocketId, limit: usize) -> Answer {
        let socket = self.tcp(id)?;
        if socket.local.is_none() {
            let any = if socket.v6 { [0; 16].into() } else { [0; 4].into() };
            self.bind_tcp(id, SocketAddr::new(any, 0))?;
        }
        match &mut self.tcp(id)?.state {
            State::Listening { limit: old, .. } => *old = limit,
            state @ State::New => *state = State::Listening { backlog: VecDeque::new(), limit },
            _ => return Err(Errno(libc::EINVAL)),
        }
        Ok(0)
    }

    /// Opens the next connection of a listener, and writes the peer's address as `accept(2)` does.
    pub(crate) fn accept_tcp(&mut self, id: SocketId, args: Args) -> Result<FileId, Errno> {
        let State::Listening { backlog, .. } = &mut self.tcp(id)?.state else {
            return Err(Errno(libc::EINVAL));
        };
        let accepted = backlog.pop_front().ok_or(Errno(libc::EAGAIN))?;
        if let (_, Some(remote)) = self.tcp_addresses(accepted)? {
            write_inet(remote, self.tcp(accepted)?.v6, args.0[1], args.0[2]);
        }
        self.open_tcp(accepted, false)
    }

    /// Starts to connect, or says how far an earlier start has come.
    pub(crate) fn connect_tcp(&mut self, id: SocketId, to: SocketAddr) -> Answer {
        let socket = self.tcp(id)?;
        match socket.state {
            State::New => {}
            State::Connecting { .. } => return Err(Errno(libc::EALREADY)),
            State::Failed => return Err(socket.error.take().unwrap_or(Errno(libc::ECONNABORTED))),
            State::Connected(_) | State::Listening { .. } => return Err(Errno(libc::EISCONN)),
        }
        let (host, local) = (socket.host, socket.local);
        let Ok(source) = self.source_address(host, to.ip()) else { refuse_outside(to) };
        let to = if to.ip().is_unspecified() { SocketAddr::new(source, to.port()) } else { to };
        let port = loop {
            let port = local.map_or_else(|| self.free_port(host, Protocol::Tcp), |local| local.port());
            if !self.connections.connected.contains_key(&(host, SocketAddr::new(source, port), to)) {
                break port;
            }
            if local.is_some() {
                return Err(Errno(libc::EADDRNOTAVAIL));
            }
        };
        let source = local.map(|local| local.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(source);
        let from = SocketAddr::new(source, port);
        let socket = self.tcp(id)?;
        (socket.local, socket.remote) = (Some(from), Some(to));
        socket.state = State::Connecting { tries: 0 };
        self.connections.connected.insert((host, from, to), id);
        self.send_segment(id, Segment::Connect);
        self.set_alarm(id, self.now + SECOND);
        Err(Errno(libc::EINPROGRESS))
    }

    pub(crate) fn read_tcp(&mut self, id: SocketId, buffers: &mut [&mut [u8]], peek: bool) -> Answer {
        let socket = self.tcp(id)?;
        let receiver = &mut socket.receiver;
        if !receiver.bytes.is_empty() {
            let length = scatter(receiver.bytes.make_contiguous(), buffers);
            if !peek {
                receiver.bytes.drain(..length);
                // The peer learns of new room once it is worth a segment.
                if receiver.window() >= receiver.advertised + BUFFER as u64 / 2 {
                    self.acknowledge(id, false);
                }
            }
            return Ok(length);
        }
        if receiver.ended {
            return Ok(0);
        }
        if let Some(error) = socket.error.take() {
            return Err(error);
        }
        match socket.state {
            State::Connected(_) if receiver.shut => Ok(0),
            State::Failed => Ok(0),
            State::Connected(_) | State::Connecting { .. } => Err(Errno(libc::EAGAIN)),
            State::New | State::Listening { .. } => Err(Errno(libc::ENOTCONN)),
        }
    }

    pub(crate) fn write_tcp(&mut self, id: SocketId, bytes: &[u8]) -> Answer {
        let now = self.now;
        let socket = self.tcp(id)?;
        if let Some(error) = socket.error.take() {
            return Err(error);
        }
        let sender = match &mut socket.state {
            State::Connected(sender) if !sender.shut => sender,
            State::Connecting { .. } => return Err(Errno(libc::EAGAIN)),
            _ => return Err(Errno(libc::EPIPE)),
        };
        let free = BUFFER - sender.bytes.len();
        if free == 0 && !bytes.is_empty() {
            return Err(Errno(libc::EAGAIN));
        }
        if !sender.is_waiting() {
            sender.last_answer = now;
        }
        let length = bytes.len().min(free);
        sender.bytes.extend(&bytes[..length]);
        self.transmit(id);
        Ok(length)
    }

    /// `shutdown(2)`
    pub(crate) fn shut_tcp(&mut self, id: SocketId, read: bool, write: bool) -> Answer {
        let socket = self.tcp(id)?;
        let State::Connected(sender) = &mut socket.state else { return Err(Errno(libc::ENOTCONN)) };
        sender.shut |= write;
        socket.receiver.shut |= read;
        let file = socket.holder.file();
        self.transmit(id);
        if let Some(file) = file {
            self.notify(file, libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLRDHUP | libc::EPOLLHUP);
        }
        Ok(0)
    }

    /// Closes a socket for its program. What was written still reaches the peer, unless the program has left bytes unread.
    pub(crate) fn close_tcp(&mut self, id: SocketId) {
        let Ok(socket) = self.tcp(id) else { return };
        socket.holder = Holder::Closed;
        let (host, local) = (socket.host, socket.local);
        let resets = !socket.receiver.bytes.is_empty() || socket.options.linger == Some(0);
        match &mut socket.state {
            State::Connected(_) if resets => {
                self.send_segment(id, Segment::Reset);
                self.remove_tcp(id);
            }
            State::Connected(sender) => {
                sender.shut = true;
                self.transmit(id);
                self.remove_if_done(id);
                self.set_alarm(id, self.now + END_TIMEOUT);
            }
            State::Listening { backlog, .. } => {
                for waiting in std::mem::take(backlog) {
                    self.send_segment(waiting, Segment::Reset);
                    self.remove_tcp(waiting);
                }
                self.remove_tcp(id);
            }
            State::New | State::Connecting { .. } | State::Failed => self.remove_tcp(id),
        }
        if let Some(local) = local {
            self.unbind_port(host, Protocol::Tcp, local.port(), Owner::Listener(id));
        }
    }

    /// Forgets all sockets of a host without a word to their peers.
    pub(crate) fn forget_tcp(&mut self, host: HostId) {
        self.connections.sockets.retain(|_, socket| socket.host != host);
        self.connections.connected.retain(|(other, ..), _| *other != host);
    }

    fn remove_tcp(&mut self, id: SocketId) {
        if let Some(socket) = self.connections.sockets.remove(&id)
            && let (Some(local), Some(remote)) = (socket.local, socket.remote)
            // A newer connection may have taken over the addresses.
            && self.connections.connected.get(&(socket.host, local, remote)) == Some(&id)
        {
            self.connections.connected.remove(&(socket.host, local, remote));
        }
    }

    fn remove_if_done(&mut self, id: SocketId) {
        if let Ok(Tcp { holder: Holder::Closed, state: State::Connected(sender), receiver, .. }) =
            self.tcp(id)
            && sender.finished
            && receiver.ended
        {
            self.remove_tcp(id);
        }
    }

    pub(crate) fn tcp_readiness(&self, id: SocketId) -> i32 {
        let Some(socket) = self.connections.sockets.get(&id) else { return libc::EPOLLERR };
        let error = if socket.error.is_some() { libc::EPOLLERR } else { 0 };
        let readable = !socket.receiver.bytes.is_empty();
        let ended = socket.receiver.ended || socket.receiver.shut;
        error
            | match &socket.state {
                State::New => libc::EPOLLOUT | libc::EPOLLHUP,
                State::Listening { backlog, .. } => {
                    if backlog.is_empty() {
                        0
                    } else {
                        libc::EPOLLIN
                    }
                }
                State::Connecting { .. } => 0,
                State::Failed => libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLHUP | libc::EPOLLRDHUP,
                State::Connected(sender) => {
                    let input = if readable || ended { libc::EPOLLIN } else { 0 };
                    let end = if ended { libc::EPOLLRDHUP } else { 0 };
                    // As long as a third of the buffer is free.
                    let output =
                        if sender.shut || sender.bytes.len() < BUFFER * 2 / 3 { libc::EPOLLOUT } else { 0 };
                    input | end | output | if ended && sender.shut { libc::EPOLLHUP } else { 0 }
                }
            }
    }

    /// Returns the local and the remote address, as far as a socket has them.
    pub(crate) fn tcp_addresses(
        &mut self,
        id: SocketId,
    ) -> Result<(Option<SocketAddr>, Option<SocketAddr>), Errno> {
        let socket = self.tcp(id)?;
        // `accept(2)` still names the peer that has reset a connection in the queue.
        let is_connected = matches!(socket.state, State::Connected(_)) || socket.holder == Holder::Nobody;
        Ok((socket.local, socket.remote.filter(|_| is_connected)))
    }

    fn send_segment(&mut self, id: SocketId, segment: Segment) {
        if let Ok(Tcp { host, local: Some(local), remote: Some(remote), connection, .. }) = self.tcp(id) {
            let packet = Packet {
                source: *host,
                from: *local,
                to: *remote,
                content: Content::Tcp(*connection, segment),
            };
            self.send(packet);
        }
    }

    fn acknowledge(&mut self, id: SocketId, probe: bool) {
        let Ok(Tcp { state: State::Connected(sender), receiver, .. }) = self.tcp(id) else { return };
        receiver.advertised = receiver.window();
        let (acknowledged, window) = (receiver.received, receiver.advertised);
        let position = sender.sent;
        self.send_segment(
            id,
            Segment::Data { position, bytes: Vec::new(), end: false, acknowledged, window, probe },
        );
    }

    /// Sends what the peer has room for.
    fn transmit(&mut self, id: SocketId) {
        let now = self.now;
        loop {
            let Ok(Tcp { state: State::Connected(sender), host, remote: Some(remote), .. }) = self.tcp(id)
            else {
                return;
            };
            let (host, to) = (*host, remote.ip());
            let available = sender.end().min(sender.window).saturating_sub(sender.sent).min(SEGMENT as u64);
            let length = self.segment_length(host, to, available);
            let Ok(Tcp { state: State::Connected(sender), receiver, .. }) = self.tcp(id) else { return };
            let end = sender.shut && sender.sent + length == sender.end();
            if sender.is_waiting() && sender.resend_at.is_none() {
                let due = now + sender.timeout();
                sender.resend_at = Some(due);
                self.set_alarm(id, due);
                continue;
            }
            if length == 0 && !end {
                return;
            }
            let position = sender.sent;
            let start = (position - sender.acknowledged) as usize;
            let bytes = sender.bytes.range(start..start + length as usize).copied().collect();
            sender.sent += length + u64::from(end);
            receiver.advertised = receiver.window();
            let (acknowledged, window) = (receiver.received, receiver.advertised);
            self.send_segment(id, Segment::Data { position, bytes, end, acknowledged, window, probe: false });
            if length < available {
                self.separate_segments(host, to);
            }
        }
    }

    /// Asks for a call of [`Kernel::resend`], unless there is an earlier one, which asks again.
    fn set_alarm(&mut self, id: SocketId, due: u64) {
        if let Ok(socket) = self.tcp(id)
            && socket.alarm.is_none_or(|alarm| alarm > due)
        {
            socket.alarm = Some(due);
            self.schedule(due, Event::Resend(id));
        }
    }

    /// Called when a timeout may be over: sends again what was lost, or gives up.
    pub(crate) fn resend(&mut self, id: SocketId) {
        let now = self.now;
        let Ok(socket) = self.tcp(id) else { return };
        if socket.alarm.is_none_or(|alarm| alarm > now) {
            return;
        }
        socket.alarm = None;
        let options = socket.options;
        let is_closed = socket.holder == Holder::Closed;
        match &mut socket.state {
            State::Connecting { tries } => {
                *tries += 1;
                let tries = *tries;
                if tries > FIRST_TRIES {
                    return self.fail_tcp(id, libc::ETIMEDOUT);
                }
                self.send_segment(id, Segment::Connect);
                self.set_alarm(id, now + (SECOND << tries.saturating_sub(4)));
            }
            State::Connected(sender) if sender.is_waiting() => {
                let Some(due) = sender.resend_at else { return };
                if due > now {
                    return self.set_alarm(id, due);
                }
                sender.tries += 1;
                let silence = now - sender.last_answer;
                let user_timeout = u64::from(options.user_timeout) * MILLISECOND;
                if sender.tries > TRIES || user_timeout > 0 && silence >= user_timeout {
                    return self.fail_tcp(id, libc::ETIMEDOUT);
                }
                sender.sent = sender.acknowledged;
                let due = now + sender.timeout();
                sender.resend_at = Some(due);
                self.set_alarm(id, due);
                // Without room at the peer there is nothing to send but a question for it.
                self.acknowledge(id, true);
                self.transmit(id);
            }
            State::Connected(sender) if is_closed => {
                let due = sender.last_answer + END_TIMEOUT;
                if due > now {
                    return self.set_alarm(id, due);
                }
                self.remove_tcp(id);
            }
            State::Connected(sender) if options.keepalive => {
                let idle = u64::from(options.idle) * SECOND;
                let interval = u64::from(options.interval) * SECOND;
                let due = sender.last_answer + idle + interval * u64::from(sender.tries);
                if due > now {
                    return self.set_alarm(id, due);
                }
                if sender.tries >= options.probes {
                    return self.fail_tcp(id, libc::ETIMEDOUT);
                }
                sender.tries += 1;
                self.set_alarm(id, due + interval);
                self.acknowledge(id, true);
            }
            _ => {}
        }
    }

    /// Looks after a connection without traffic from now on.
    pub(crate) fn start_keepalive(&mut self, id: SocketId) {
        self.set_alarm(id, self.now);
    }

    fn fail_tcp(&mut self, id: SocketId, error: i32) {
        let Ok(socket) = self.tcp(id) else { return };
        socket.error = Some(Errno(error));
        socket.state = State::Failed;
        match socket.holder {
            Holder::Open(file) => self.notify(
                file,
                libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP | libc::EPOLLRDHUP,
            ),
            Holder::Closed => self.remove_tcp(id),
            Holder::Nobody => {}
        }
    }

    pub(crate) fn receive_segment(
        &mut self,
        host: HostId,
        from: SocketAddr,
        to: SocketAddr,
        connection: u64,
        segment: Segment,
    ) {
        let mut found = self.connections.connected.get(&(host, to, from)).copied();
        if let Some(old) =
            found.take_if(|id| self.tcp(*id).is_ok_and(|socket| socket.connection != connection))
            && matches!(segment, Segment::Connect)
        {
            // The peer has forgotten the old connection, and uses its port again. On Linux it resets the challenge ACK.
            self.connections.connected.remove(&(host, to, from));
            self.fail_tcp(old, libc::ECONNRESET);
        }
        let Some(id) = found else {
            return match segment {
                Segment::Connect => self.receive_connect(host, from, to, connection),
                Segment::Reset => {}
                Segment::Accept | Segment::Data { .. } => {
                    self.send(Packet {
                        source: host,
                        from: to,
                        to: from,
                        content: Content::Tcp(connection, Segment::Reset),
                    });
                }
            };
        };
        let now = self.now;
        let Ok(socket) = self.tcp(id) else { return };
        let file = socket.holder.file();
        match (segment, &mut socket.state) {
            (Segment::Connect, State::Connected(_)) => self.send_segment(id, Segment::Accept),
            (Segment::Accept, state @ State::Connecting { .. }) => {
                *state = State::Connected(Sender::new(now));
                if socket.options.keepalive {
                    self.start_keepalive(id);
                }
                if let Some(file) = file {
                    self.notify(file, libc::EPOLLOUT);
                }
            }
            (Segment::Reset, State::Connecting { .. }) => self.fail_tcp(id, libc::ECONNREFUSED),
            (Segment::Reset, State::Connected(_)) => {
                // The program already knows that the peer sends no more.
                let error = if socket.receiver.ended { libc::EPIPE } else { libc::ECONNRESET };
                self.fail_tcp(id, error);
            }
            (Segment::Data { position, bytes, end, acknowledged, window, probe }, State::Connected(_)) => {
                self.receive_acknowledgement(id, acknowledged, window);
                self.receive_data(id, position, &bytes, end, probe);
                self.remove_if_done(id);
            }
            _ => {}
        }
    }

    fn receive_connect(&mut self, host: HostId, from: SocketAddr, to: SocketAddr, connection: u64) {
        let listener = match self.bound(host, Protocol::Tcp, to, from) {
            Some(Owner::Listener(listener)) => listener,
            _ => SocketId(0),
        };
        let Ok(Tcp { state: State::Listening { backlog, limit }, holder, v6, options, .. }) =
            self.tcp(listener)
        else {
            let reset = Content::Tcp(connection, Segment::Reset);
            return self.send(Packet { source: host, from: to, to: from, content: reset });
        };
        // The client asks again.
        if backlog.len() > *limit {
            return;
        }
        let (file, v6, options) = (holder.file(), *v6, *options);
        let id = self.new_tcp(host, v6);
        let now = self.now;
        if let Ok(socket) = self.tcp(id) {
            (socket.local, socket.remote, socket.options) = (Some(to), Some(from), options);
            socket.connection = connection;
            socket.state = State::Connected(Sender::new(now));
        }
        self.connections.connected.insert((host, to, from), id);
        self.send_segment(id, Segment::Accept);
        if options.keepalive {
            self.start_keepalive(id);
        }
        if let Ok(Tcp { state: State::Listening { backlog, .. }, .. }) = self.tcp(listener) {
            backlog.push_back(id);
        }
        if let Some(file) = file {
            self.notify(file, libc::EPOLLIN);
        }
    }

    fn receive_acknowledgement(&mut self, id: SocketId, acknowledged: u64, window: u64) {
        let now = self.now;
        let Ok(Tcp { state: State::Connected(sender), holder, .. }) = self.tcp(id) else { return };
        let file = holder.file();
        sender.window = sender.window.max(window);
        let was_full = sender.bytes.len() >= BUFFER * 2 / 3;
        if acknowledged > sender.acknowledged {
            let end = sender.end();
            let bytes = acknowledged.min(end) - sender.acknowledged;
            sender.bytes.drain(..bytes as usize);
            sender.acknowledged += bytes;
            sender.finished |= acknowledged > end;
            sender.sent = sender.sent.max(acknowledged);
            if sender.tries == 0 {
                sender.round_trip = now - sender.last_answer.max(now.saturating_sub(SECOND));
            }
            sender.resend_at = sender.is_waiting().then(|| now + sender.timeout());
        }
        (sender.tries, sender.last_answer) = (0, now);
        let has_room = sender.bytes.len() < BUFFER * 2 / 3;
        self.transmit(id);
        if let Some(file) = file
            && was_full
            && has_room
        {
            self.notify(file, libc::EPOLLOUT);
        }
    }

    fn receive_data(&mut self, id: SocketId, position: u64, bytes: &[u8], end: bool, probe: bool) {
        let Ok(socket) = self.tcp(id) else { return };
        let (holder, receiver) = (socket.holder, &mut socket.receiver);
        // Bytes that arrived before are sent again when their acknowledgement was lost. After a gap all follows again.
        let known = receiver.received.saturating_sub(position) as usize;
        let is_next = position <= receiver.received;
        let new = bytes.get(known..).filter(|new| is_next && !new.is_empty());
        if new.is_some() && holder == Holder::Closed {
            self.send_segment(id, Segment::Reset);
            return self.remove_tcp(id);
        }
        let mut events = 0;
        if let Some(new) = new {
            receiver.bytes.extend(new);
            receiver.received += new.len() as u64;
            events |= libc::EPOLLIN;
        }
        if end && is_next && !receiver.ended && known <= bytes.len() {
            receiver.ended = true;
            receiver.received += 1;
            events |= libc::EPOLLIN | libc::EPOLLRDHUP | libc::EPOLLHUP;
        }
        if !bytes.is_empty() || end || probe {
            self.acknowledge(id, false);
        }
        if let Some(file) = holder.file()
            && events != 0
        {
            self.notify(file, events);
        }
    }
}
