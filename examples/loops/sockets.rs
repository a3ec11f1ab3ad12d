//! The sockets and the clock of a loop that does its own IO. Only [`Sockets::wait`] blocks.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};
use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};

/// Locks need a clock that runs while the host is suspended. `std::time::Instant` does only on Windows.
#[cfg(unix)]
pub(crate) fn now() -> Instant {
    use rustix::time::{ClockId, clock_gettime};
    let clock = cfg_select! {
        target_os = "linux" => ClockId::Boottime,
        _ => ClockId::Monotonic,
    };
    Instant::ZERO + clock_gettime(clock).try_into().expect("a time after the boot")
}

#[cfg(windows)]
#[allow(clippy::disallowed_methods, reason = "the loop owns the clock")]
pub(crate) fn now() -> Instant {
    static START: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
    Instant::ZERO + START.elapsed()
}

pub(crate) struct Sockets {
    udp: UdpSocket,
    listener: TcpListener,
    accepted: u64,
    streams: BTreeMap<StreamId, Stream>,
}

struct Stream {
    socket: TcpStream,
    is_connecting: bool,
    unwritten: Vec<u8>,
    has_finished: bool,
    has_peer_finished: bool,
}

impl Sockets {
    /// Binds the same port for TCP and UDP.
    pub(crate) fn bind(addr: &str) -> io::Result<Self> {
        let (listener, udp) = loop {
            let listener = TcpListener::bind(addr)?;
            match UdpSocket::bind(listener.local_addr()?) {
                // The port that the system chose for TCP is in use for UDP.
                Err(error) if error.kind() == ErrorKind::AddrInUse && addr.ends_with(":0") => {}
                udp => break (listener, udp?),
            }
        };
        listener.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        Ok(Self { udp, listener, accepted: 0, streams: BTreeMap::new() })
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    /// Blocks until a socket is ready, or until the deadline.
    pub(crate) fn wait(&self, deadline: Instant) -> Result<(), Box<dyn Error>> {
        let mut fds = vec![PollFd::new(&self.udp, PollFlags::IN)];
        fds.push(PollFd::new(&self.listener, PollFlags::IN));
        for it in self.streams.values() {
            if !it.is_connecting && !it.has_peer_finished {
                fds.push(PollFd::new(&it.socket, PollFlags::IN));
            }
            if it.is_connecting || !it.unwritten.is_empty() {
                fds.push(PollFd::new(&it.socket, PollFlags::OUT));
            }
        }
        let timeout = deadline.since(now()).try_into()?;
        rustix::io::retry_on_intr(|| poll(&mut fds, Some(&timeout)))?;
        Ok(())
    }

    /// Passes all input to the machine. It takes any `Machine`, because a `&mut Talk` would bypass the checks.
    pub(crate) fn feed(&mut self, machine: &mut impl Machine) {
        let mut buffer = [0; 65_535];
        if let Ok((len, from)) = self.udp.recv_from(&mut buffer) {
            machine.handle_datagram(now(), &from.into(), &mut buffer[..len]);
        }
        if let Ok((socket, from)) = self.listener.accept() {
            self.accepted += 1;
            let id = StreamId::Accepted(self.accepted);
            if self.open(id, socket, false).is_ok() {
                machine.handle_stream(now(), id, StreamInput::Accepted { from: from.into() });
            }
        }
        self.streams.retain(|&id, it| {
            for result in [it.finish_connect(), it.write(), it.read(&mut buffer)] {
                match result {
                    Ok(Some(input)) => machine.handle_stream(now(), id, input),
                    Err(error) if error.kind() != ErrorKind::WouldBlock => {
                        report_error(machine, id, &error);
                        return false;
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            true
        });
    }

    /// Carries out all output of the machine.
    pub(crate) fn flush(&mut self, machine: &mut impl Machine) {
        let mut bytes = Vec::new();
        while let Some(transmit) = machine.poll_transmit(&mut bytes) {
            match transmit {
                // A datagram that cannot be sent is lost, which the protocol expects.
                Transmit::Datagram { to } => drop(to.as_ip().map(|to| self.udp.send_to(&bytes, to))),
                Transmit::Connect { stream, to } => {
                    if let Err(error) = self.connect(stream, &to) {
                        report_error(machine, stream, &error);
                    }
                }
                Transmit::Write { stream } => {
                    let Some(it) = self.streams.get_mut(&stream) else { continue };
                    it.unwritten = std::mem::take(&mut bytes);
                }
                Transmit::Finish { stream } => {
                    let Some(it) = self.streams.get_mut(&stream) else { continue };
                    it.has_finished = true;
                    it.finish_if_written();
                }
                Transmit::Abort { stream } => drop(self.streams.remove(&stream)),
            }
        }
        self.streams.retain(|_, it| !(it.has_finished && it.has_peer_finished && it.unwritten.is_empty()));
    }

    /// Starts to connect. The `connect` of the standard library would block the loop while a host is silent.
    fn connect(&mut self, id: StreamId, to: &Addr) -> io::Result<()> {
        let to = to.as_ip().ok_or(ErrorKind::Unsupported)?;
        let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        if let Err(error) = socket.connect(&to.into())
            && !matches!(Errno::from_io_error(&error), Some(Errno::INPROGRESS | Errno::WOULDBLOCK))
        {
            return Err(error);
        }
        self.open(id, socket.into(), true)
    }

    /// Options are set once, here: macOS refuses them after both sides have finished.
    fn open(&mut self, id: StreamId, socket: TcpStream, is_connecting: bool) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        let it = Stream {
            socket,
            is_connecting,
            unwritten: Vec::new(),
            has_finished: false,
            has_peer_finished: false,
        };
        self.streams.insert(id, it);
        Ok(())
    }
}

/// A refusal shows that no process listens at the address, so the machine learns of an exit at once.
fn report_error(machine: &mut impl Machine, id: StreamId, error: &io::Error) {
    if error.kind() == ErrorKind::ConnectionRefused {
        machine.handle_refusal(now(), id);
    } else {
        machine.handle_stream(now(), id, StreamInput::Failed);
    }
}

impl Stream {
    /// A socket becomes writable when its attempt to connect has ended.
    fn finish_connect(&mut self) -> io::Result<Option<StreamInput<'static>>> {
        let mut fds = [PollFd::new(&self.socket, PollFlags::OUT)];
        if !self.is_connecting || poll(&mut fds, Some(&Timespec::default())) != Ok(1) {
            return Ok(None);
        }
        if let Some(error) = self.socket.take_error()? {
            return Err(error);
        }
        self.is_connecting = false;
        Ok(Some(StreamInput::Connected))
    }

    fn read<'a>(&mut self, buffer: &'a mut [u8]) -> io::Result<Option<StreamInput<'a>>> {
        if self.is_connecting || self.has_peer_finished {
            return Ok(None);
        }
        let len = self.socket.read(buffer)?;
        self.has_peer_finished = len == 0;
        Ok(Some(if len == 0 { StreamInput::Finished } else { StreamInput::Data(&mut buffer[..len]) }))
    }

    fn write(&mut self) -> io::Result<Option<StreamInput<'static>>> {
        if self.unwritten.is_empty() {
            return Ok(None);
        }
        let len = self.socket.write(&self.unwritten)?;
        self.unwritten.drain(..len);
        self.finish_if_written();
        Ok(self.unwritten.is_empty().then_some(StreamInput::Written))
    }

    fn finish_if_written(&self) {
        if self.has_finished && self.unwritten.is_empty() {
            let _lost = self.socket.shutdown(Shutdown::Write); // a read reports that
        }
    }
}
