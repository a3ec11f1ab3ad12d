//! Input and output of a machine: the two sockets, the streams, and the buffers; or the outbox for a transport of the
//! program.

use std::io;
use std::mem;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use rustix::fd::AsFd;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recvfrom};
use socket2::{Domain, Socket, Type};
use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};

use crate::limits::{IoStats, Limits};
use crate::outbox::Outbox;
use crate::process::Process;
use crate::sockets::{self, BindParams, Sockets};
use crate::source::Source;
use crate::streams::{Step, Stream, Streams};
use crate::system;

/// Datagrams received before other sources get their turn.
const DATAGRAMS_AT_ONCE: usize = 64;
/// Connections accepted before other sources get their turn.
const ACCEPTS_AT_ONCE: usize = 16;
/// Length of the receive buffer, in bytes: the maximum length of a UDP datagram. Streams are read in parts of that
/// length.
const BUFFER: usize = 65_535;
/// Time without accepting after the process has run out of descriptors. The listener would stay readable meanwhile.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Time before broken sockets are bound again.
const REBIND_PAUSE: Duration = Duration::from_millis(100);

/// Returned by each step that reads or writes a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Progress {
    /// The operating system had nothing more. Wait until it reports that the source is ready.
    Drained,
    /// There may be more, but other sources come first.
    More,
}

pub(crate) struct Io {
    pub(crate) binding: Binding,
    pub(crate) streams: Streams,
    pub(crate) stats: IoStats,
    /// Set when the driver has to look at its sources again, because there is another one or one has to be written.
    pub(crate) sources_changed: bool,
    bind_params: BindParams,
    source: Source,
    pub(crate) limits: Limits,
    /// Number of times that the sockets were lost or bound again.
    binding_changes: u64,
    accept_after: Option<Instant>,
    /// Addresses to which nothing is sent: see [`Handle::cut_off`](crate::Handle::cut_off).
    cut_off: Vec<Addr>,
    /// Maximum length of the machine's datagrams when the listener was last configured.
    datagram_limit: u16,
    /// A warning to log.
    pub(crate) warning: Option<String>,
    /// Tasks of the transport that have something to do.
    pub(crate) wakes: Vec<Waker>,
    buffer: Box<[u8]>,
    /// The frame that the machine wants to transmit.
    scratch: Vec<u8>,
    process: Process,
}

/// Identifies a set of sources: see [`Io::sources_version`].
pub(crate) type SourcesVersion = (u64, u64, bool);

pub(crate) enum Binding {
    Bound(Sockets),
    /// The sockets broke, and are bound again at `retry`.
    Lost {
        retry: Instant,
    },
    /// The program carries datagrams and streams.
    Carried(Outbox),
}

impl Io {
    pub(crate) fn new(binding: Binding, addr: &Addr, limits: Limits) -> Self {
        Self {
            bind_params: match &binding {
                Binding::Bound(sockets) => sockets.bind_params(),
                Binding::Lost { .. } | Binding::Carried(_) => BindParams { addr: addr.clone(), mode: None },
            },
            binding,
            source: Source::default(),
            streams: Streams::default(),
            stats: IoStats::default(),
            sources_changed: true,
            limits,
            binding_changes: 0,
            accept_after: None,
            cut_off: Vec::new(),
            datagram_limit: 0,
            warning: None,
            wakes: Vec::new(),
            buffer: vec![0; BUFFER].into(),
            scratch: Vec::new(),
            process: Process::default(),
        }
    }

    pub(crate) fn datagrams(&self) -> Option<&Arc<Socket>> {
        match &self.binding {
            Binding::Bound(sockets) => Some(&sockets.datagrams),
            Binding::Lost { .. } | Binding::Carried(_) => None,
        }
    }

    /// Returns `None` also while no more connections are accepted. They wait in the backlog, so a peer that connects
    /// again and again costs nothing.
    pub(crate) fn listener(&self) -> Option<&Arc<Socket>> {
        match &self.binding {
            Binding::Bound(sockets)
                if self.accept_after.is_none() && self.streams.can_accept(&self.limits) =>
            {
                Some(&sockets.listener)
            }
            Binding::Bound(_) | Binding::Lost { .. } | Binding::Carried(_) => None,
        }
    }

    /// Returns a value that changes whenever a source is added or removed.
    pub(crate) fn sources_version(&self) -> SourcesVersion {
        (self.binding_changes, self.streams.changes(), self.listener().is_some())
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let rebind = match self.binding {
            Binding::Lost { retry } => Some(retry),
            Binding::Bound(_) | Binding::Carried(_) => None,
        };
        rebind.into_iter().chain(self.accept_after).chain(self.streams.next_deadline()).min()
    }

    pub(crate) fn handle_timeout<M: Machine>(&mut self, machine: &mut M, now: Instant) {
        self.sources_changed |= self.accept_after.take_if(|after| *after <= now).is_some();
        while let Some(stream) = self.streams.next_expired(now) {
            self.stats.streams_expired += 1;
            self.fail(machine, now, stream);
        }
        if matches!(self.binding, Binding::Lost { retry } if retry <= now) {
            self.rebind(now);
        }
        if self.bind_params.addr.as_ip().is_some_and(|bound| bound.ip().is_unspecified()) {
            self.source.update(machine.advertised_ip(), now);
        }
        let datagram_limit = machine.datagram_limit();
        if let Binding::Bound(sockets) = &self.binding
            && datagram_limit != self.datagram_limit
        {
            // On a path that silently drops long packets, streams then work whenever datagrams do.
            sockets.limit_segments(datagram_limit);
            self.datagram_limit = datagram_limit;
        }
    }

    fn rebind(&mut self, now: Instant) {
        self.sources_changed = true;
        self.binding_changes += 1;
        self.binding = match self.bind_params.bind() {
            Ok(sockets) => {
                self.stats.rebinds += 1;
                self.datagram_limit = 0;
                Binding::Bound(sockets)
            }
            Err(_) => Binding::Lost { retry: now + REBIND_PAUSE },
        };
    }

    /// Closes the sockets, to bind them again later.
    pub(crate) fn lose_sockets(&mut self, now: Instant) {
        self.binding_changes += 1;
        self.binding = Binding::Lost { retry: now + REBIND_PAUSE };
    }

    /// Stops sending to these addresses, and drops the streams that were dialled to them.
    pub(crate) fn cut_off<M: Machine>(&mut self, machine: &mut M, now: Instant, addrs: Vec<Addr>) {
        self.cut_off = addrs;
        let dialled = match self.outbox() {
            Some(outbox) => outbox.lock().dialled_to(&self.cut_off),
            None => self.streams.dialled_to(&self.cut_off),
        };
        for stream in dialled {
            self.fail(machine, now, stream);
        }
    }

    /// Returns the output for the transport of the program, if there is one.
    pub(crate) fn outbox(&self) -> Option<&Outbox> {
        match &self.binding {
            Binding::Carried(outbox) => Some(outbox),
            Binding::Bound(_) | Binding::Lost { .. } => None,
        }
    }

    /// Drops a stream and notifies the machine.
    pub(crate) fn fail<M: Machine>(&mut self, machine: &mut M, now: Instant, stream: StreamId) {
        self.drop_stream(stream);
        machine.handle_stream(now, stream, StreamInput::Failed);
    }

    /// Drops a stream whose connection was refused, and notifies the machine.
    pub(crate) fn refuse<M: Machine>(&mut self, machine: &mut M, now: Instant, stream: StreamId) {
        self.drop_stream(stream);
        machine.handle_refusal(now, stream);
    }

    fn drop_stream(&mut self, stream: StreamId) {
        match &self.binding {
            Binding::Carried(outbox) => self.wakes.extend(outbox.lock().remove(stream)),
            Binding::Bound(_) | Binding::Lost { .. } => {
                self.streams.reset(stream);
                self.sources_changed = true; // there may be room for a waiting connection
            }
        }
    }
}

/// Input.
impl Io {
    /// Writes and reads each source once, whether or not it is ready.
    pub(crate) fn poll_sources<M: Machine>(&mut self, machine: &mut M, now: Instant) -> Progress {
        // Each turn allows one immediate write to each stream.
        self.stats.turns += 1;
        let mut has_more = self.receive(machine, now) == Progress::More;
        let _ = self.accept(machine, now);
        let streams: Vec<StreamId> = self.streams.iter().map(|(id, _)| id).collect();
        for stream in streams {
            if self.streams.get(stream).is_some_and(Stream::wants_to_write) {
                has_more |= self.write(machine, now, stream) == Progress::More;
            }
            if self.streams.get(stream).is_some_and(Stream::wants_to_read) {
                has_more |= self.read(machine, now, stream, false) == Progress::More;
            }
        }
        if has_more { Progress::More } else { Progress::Drained }
    }

    pub(crate) fn receive<M: Machine>(&mut self, machine: &mut M, now: Instant) -> Progress {
        let Some(socket) = self.datagrams().cloned() else { return Progress::Drained };
        for _ in 0..DATAGRAMS_AT_ONCE {
            match recvfrom(socket.as_fd(), &mut self.buffer[..], RecvFlags::empty()) {
                Ok((len, _, from)) => match from.and_then(sockets::from_system) {
                    Some(from) => {
                        self.stats.datagrams_received += 1;
                        machine.handle_datagram(now, &from, &mut self.buffer[..len]);
                    }
                    None => self.stats.unnamed_senders += 1,
                },
                Err(Errno::AGAIN) => return Progress::Drained,
                Err(error) => {
                    self.stats.receive_errors += 1;
                    if system::is_broken(error) {
                        self.lose_sockets(now);
                        return Progress::Drained;
                    }
                    // Other errors concern an earlier datagram (ICMP), and the next attempt may return one.
                }
            }
        }
        Progress::More
    }

    pub(crate) fn accept<M: Machine>(&mut self, machine: &mut M, now: Instant) -> Progress {
        if self.listener().is_none() {
            return Progress::Drained;
        }
        for _ in 0..ACCEPTS_AT_ONCE {
            // Without a listener, the backlog may still have connections, and this turn may end some streams.
            let Some(listener) = self.listener() else { break };
            let (socket, from) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) => {
                    let error = Errno::from_io_error(&error);
                    if error == Some(Errno::AGAIN) {
                        return Progress::Drained;
                    }
                    self.stats.accept_errors += 1;
                    match error {
                        Some(error) if system::is_out_of_resources(error) => {
                            self.accept_after = Some(now + ACCEPT_PAUSE);
                        }
                        Some(error) if system::is_broken(error) => self.lose_sockets(now),
                        _ => {}
                    }
                    continue;
                }
            };
            match self.streams.accept(&self.limits, now, socket) {
                Ok(stream) => {
                    self.sources_changed = true;
                    self.stats.streams_opened += 1;
                    // A Unix socket that dials has no name, so the address of the listener is used.
                    let from = from.as_socket().map_or_else(|| self.bind_params.addr.clone(), Addr::from);
                    machine.handle_stream(now, stream, StreamInput::Accepted { from });
                }
                Err(_) => self.stats.streams_refused += 1,
            }
        }
        Progress::More
    }

    /// Accepts a stream of the transport, unless there are too many.
    pub(crate) fn accept_carried<M: Machine>(
        &mut self,
        machine: &mut M,
        now: Instant,
        from: SocketAddr,
    ) -> Option<StreamId> {
        let Some(stream) = self.outbox()?.lock().accept(&self.limits) else {
            self.stats.streams_refused += 1;
            return None;
        };
        self.stats.streams_opened += 1;
        machine.handle_stream(now, stream, StreamInput::Accepted { from: from.into() });
        Some(stream)
    }

    /// Reads once. `reports_end` is set if the runtime reports the peer's FIN as a separate event. Otherwise another
    /// read is needed to detect one that arrived with the last bytes.
    pub(crate) fn read<M: Machine>(
        &mut self,
        machine: &mut M,
        now: Instant,
        stream: StreamId,
        reports_end: bool,
    ) -> Progress {
        let step = self.streams.read(stream, &mut self.buffer);
        let is_drained = matches!(step, Step::Data(len) if len < self.buffer.len());
        let progress = self.handle_step(machine, now, stream, step);
        if is_drained && reports_end { Progress::Drained } else { progress }
    }

    /// Completes a dial, or writes once.
    pub(crate) fn write<M: Machine>(&mut self, machine: &mut M, now: Instant, stream: StreamId) -> Progress {
        let step = self.streams.write(stream);
        self.stats.stream_writes += u64::from(matches!(step, Step::Written | Step::PartlyWritten));
        self.handle_step(machine, now, stream, step)
    }

    fn handle_step<M: Machine>(
        &mut self,
        machine: &mut M,
        now: Instant,
        stream: StreamId,
        step: Step,
    ) -> Progress {
        let input = match step {
            Step::NotReady => return Progress::Drained,
            Step::PartlyWritten => return Progress::More,
            Step::Connected => StreamInput::Connected,
            Step::Written => StreamInput::Written,
            Step::Data(len) => StreamInput::Data(&mut self.buffer[..len]),
            Step::Finished => StreamInput::Finished,
            Step::Refused => {
                self.refuse(machine, now, stream);
                return Progress::More;
            }
            Step::TooLong | Step::Failed => {
                self.stats.streams_oversized += u64::from(matches!(step, Step::TooLong));
                self.fail(machine, now, stream);
                return Progress::More;
            }
        };
        machine.handle_stream(now, stream, input);
        Progress::More
    }
}

/// Output.
impl Io {
    /// Transmits everything that the machine has to send. The machine's own limits bound this loop.
    pub(crate) fn flush<M: Machine>(&mut self, machine: &mut M, now: Instant) {
        while let Some(transmit) = machine.poll_transmit(&mut self.scratch) {
            // It would use the sockets and the nonces of its parent.
            if self.process.is_forked() {
                self.scratch.clear();
                continue;
            }
            if let Transmit::Datagram { to } | Transmit::Connect { to, .. } = &transmit
                && self.cut_off.contains(to)
            {
                if let Transmit::Connect { stream, .. } = transmit {
                    self.fail(machine, now, stream);
                }
                continue;
            }
            if let Binding::Carried(outbox) = &self.binding {
                self.stats.datagrams_sent += u64::from(matches!(transmit, Transmit::Datagram { .. }));
                self.stats.streams_opened += u64::from(matches!(transmit, Transmit::Connect { .. }));
                let pushed = outbox.lock().push(&transmit, &mut self.scratch, &self.limits);
                match pushed {
                    Ok(task) => self.wakes.extend(task),
                    Err(stream) => {
                        self.stats.streams_refused += 1;
                        self.fail(machine, now, stream);
                    }
                }
                continue;
            }
            self.sources_changed |= !matches!(transmit, Transmit::Datagram { .. } | Transmit::Write { .. });
            let result = match transmit {
                Transmit::Datagram { to } => {
                    self.send(&to, now);
                    Ok(())
                }
                Transmit::Write { stream } => self.start_write(machine, now, stream),
                Transmit::Connect { stream, to } => match self.dial(now, stream, &to) {
                    // Unix sockets refuse at once. A process that unwinds also removes their files.
                    Err(error)
                        if matches!(
                            error.kind(),
                            io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound
                        ) =>
                    {
                        self.refuse(machine, now, stream);
                        Ok(())
                    }
                    dialled => dialled.map_err(|_| stream),
                },
                Transmit::Finish { stream } => self.streams.finish(stream),
                Transmit::Abort { stream } => {
                    self.streams.reset(stream);
                    Ok(())
                }
            };
            if let Err(stream) = result {
                self.fail(machine, now, stream);
            }
        }
    }

    /// Writes the frame in `scratch`: the first one of a stream in each turn immediately. Later ones wait for the next
    /// turn, so that the machine puts what is queued until then into one frame.
    fn start_write<M: Machine>(
        &mut self,
        machine: &mut M,
        now: Instant,
        stream: StreamId,
    ) -> Result<(), StreamId> {
        let is_first = self.streams.start_write(stream, mem::take(&mut self.scratch), self.stats.turns)?;
        if is_first {
            let _ = self.write(machine, now, stream);
        }
        self.scratch = mem::take(&mut self.streams.spare);
        if self.streams.get(stream).is_some_and(Stream::wants_to_write) {
            self.streams.blocked.push(stream);
            self.sources_changed = true;
        }
        Ok(())
    }

    /// Sends the datagram in `scratch`, or drops it if the socket does not accept it immediately.
    fn send(&mut self, to: &Addr, now: Instant) {
        let Binding::Bound(Sockets { datagrams: socket, .. }) = &self.binding else {
            self.stats.send_errors += 1;
            return;
        };
        let own = &self.bind_params.addr;
        let from = to.as_ip().and_then(|to| self.source.for_destination(to.ip()));
        let scoped = sockets::with_own_scope(own, to, || self.source.scope());
        let sent = sockets::to_system(&scoped, sockets::domain(own)).and_then(|to| {
            // If the host has just lost the address, the system chooses.
            let is_sent = |(from, to)| self.source.send(socket, from, to, &self.scratch).is_ok();
            if from.zip(to.as_socket()).is_some_and(is_sent) {
                return Ok(());
            }
            socket.send_to(&self.scratch, &to).map(drop)
        });
        let Err(error) = sent else {
            self.stats.datagrams_sent += 1;
            return;
        };
        let error = Errno::from_io_error(&error);
        if let Some(Errno::AGAIN | Errno::NOBUFS) = error {
            self.stats.buffers_full += 1;
            return;
        }
        self.stats.send_errors += 1;
        if let Some(Errno::BADF | Errno::NOTSOCK) = error {
            self.lose_sockets(now);
        } else if !sockets::can_reach(own, to) {
            self.stats.unreachable_families += 1;
            if self.stats.unreachable_families == 1 {
                self.warning = Some(sockets::family_warning(own, to));
            }
        }
    }

    fn dial(&mut self, now: Instant, stream: StreamId, to: &Addr) -> io::Result<()> {
        let scoped = sockets::with_own_scope(&self.bind_params.addr, to, || self.source.scope());
        let from = to.as_ip().and_then(|to| self.source_of_stream(to.ip()));
        let connect = || connect(from, &scoped, self.datagram_limit);
        self.streams
            .dial(&self.limits, now, stream, to.clone(), connect)
            .inspect_err(|_| self.stats.streams_refused += 1)?;
        self.stats.streams_opened += 1;
        Ok(())
    }

    /// Returns the source of a connection, which is that of a datagram; `None` leaves the choice to the system.
    fn source_of_stream(&mut self, to: IpAddr) -> Option<SocketAddr> {
        let mut bound = self.bind_params.addr.as_ip()?;
        if bound.ip().is_unspecified() {
            return self.source.for_destination(to).map(|from| SocketAddr::new(from, 0));
        }
        bound.set_port(0);
        Some(bound)
            .filter(|own| own.is_ipv4() == to.is_ipv4() && (to.is_loopback() || !own.ip().is_loopback()))
    }
}

/// Starts to connect to the listener of a member.
fn connect(from: Option<SocketAddr>, to: &Addr, datagram_limit: u16) -> io::Result<Socket> {
    let to = sockets::listener_of(to)?;
    let domain = sockets::domain(&to);
    let socket = system::socket(domain, Type::STREAM)?;
    if domain != Domain::UNIX {
        system::limit_segments(&socket, datagram_limit);
    }
    if let Some(from) = from {
        // If the host has lost the address, the system chooses.
        let _ = socket.bind(&from.into());
    }
    match socket.connect(&sockets::to_system(&to, domain)?) {
        Err(error) if !Errno::from_io_error(&error).is_some_and(system::is_connecting) => Err(error),
        Ok(()) | Err(_) => Ok(socket),
    }
}
