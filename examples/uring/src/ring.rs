//! The sockets of any [`Machine`] on io_uring: each `Transmit` starts an operation, and each completion is an input.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::mem;
use std::net::{Shutdown, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsRawFd, FromRawFd};
use std::ptr::null_mut;
use std::sync::Arc;
use std::time::Duration;

use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{IoUring, opcode, squeue};
use rustix::io::Errno;
use rustix::net::{SendFlags, SocketFlags};
use rustix::time::{ClockId, clock_gettime};
use socket2::{Domain, SockAddr, Socket, Type};
use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};

const BUFFER: usize = 64 * 1024;
/// Maximum number of datagrams in one turn, so that a flood starves no stream.
const DATAGRAMS_AT_ONCE: usize = 64;
/// Pause after a failed `accept`, which fails again at once while the process has no descriptors.
static ACCEPT_PAUSE: Timespec = Timespec::new().nsec(100_000_000);
const POLLIN: u32 = 1;

/// Returns the time of a clock that also runs while the host is suspended, as locks demand.
pub fn now() -> Instant {
    Instant::ZERO + Duration::try_from(clock_gettime(ClockId::Boottime)).expect("a time after the boot")
}

pub struct Ring {
    ring: IoUring,
    udp: UdpSocket,
    listener: TcpListener,
    streams: BTreeMap<StreamId, Stream>,
    /// The operations that the kernel has, by their `user_data`.
    operations: BTreeMap<u64, Operation>,
    last_key: u64,
    datagram: Vec<u8>,
}

struct Stream {
    socket: Arc<Socket>,
    is_writing: bool,
    /// Each is set by a `Finish` or a `Finished`. Either side can be the first.
    has_finished: bool,
    has_peer_finished: bool,
}

/// An operation owns the memory that the kernel uses, and keeps its descriptor from being reused.
enum Operation {
    PollDatagrams,
    Accept,
    PauseAccept,
    Cancel(u64),
    Stream(StreamId, Arc<Socket>, Step),
}

enum Step {
    Connect(Box<SockAddr>),
    Read(Vec<u8>),
    Write { bytes: Vec<u8>, written: usize },
}

impl Ring {
    /// Binds the same port for TCP and UDP. The error is [`ErrorKind::Unsupported`] if the kernel forbids io_uring.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        let ring = IoUring::new(256).map_err(|error| unavailable(&error.to_string()))?;
        if !ring.params().is_feature_ext_arg() {
            return Err(unavailable("the kernel is too old"));
        }
        let (listener, udp) = loop {
            let listener = TcpListener::bind(addr)?;
            match UdpSocket::bind(listener.local_addr()?) {
                // The port that the system chose for TCP is in use for UDP.
                Err(error) if error.kind() == ErrorKind::AddrInUse && addr.port() == 0 => {}
                udp => break (listener, udp?),
            }
        };
        udp.set_nonblocking(true)?;
        let mut ring = Self {
            ring,
            udp,
            listener,
            streams: BTreeMap::new(),
            operations: BTreeMap::new(),
            last_key: 0,
            datagram: vec![0; BUFFER],
        };
        ring.start(Operation::PollDatagrams)?;
        ring.start(Operation::Accept)?;
        Ok(ring)
    }

    pub fn local_addr(&self) -> io::Result<Addr> {
        Ok(self.udp.local_addr()?.into())
    }

    /// Steps 1 and 2: waits for completions until the deadline, and feeds them to the machine.
    pub fn wait_and_feed(&mut self, machine: &mut impl Machine, deadline: Instant) -> io::Result<()> {
        let timeout = Timespec::from(deadline.since(now()));
        if let Err(error) = self.ring.submitter().submit_with_args(1, &SubmitArgs::new().timespec(&timeout))
            && !matches!(Errno::from_io_error(&error), Some(Errno::TIME | Errno::INTR | Errno::BUSY))
        {
            return Err(error);
        }
        let completions: Vec<_> = self.ring.completion().collect();
        for completion in completions {
            let key = completion.user_data();
            let result = completion.result();
            match self.operations.remove(&key).expect("each operation completes once") {
                Operation::PollDatagrams => {
                    for _ in 0..DATAGRAMS_AT_ONCE {
                        let Ok((len, from)) = self.udp.recv_from(&mut self.datagram) else { break };
                        machine.handle_datagram(now(), &from.into(), &mut self.datagram[..len]);
                    }
                    self.start(Operation::PollDatagrams)?;
                }
                Operation::Accept if result < 0 => self.start(Operation::PauseAccept)?,
                Operation::Accept => {
                    // SAFETY: the result of `accept` is a new descriptor, which nothing else owns.
                    let socket = unsafe { Socket::from_raw_fd(result) };
                    if let Some(from) = socket.peer_addr().ok().and_then(|from| from.as_socket()) {
                        // Unlike a descriptor, a key is never reused.
                        let stream = StreamId::Accepted(key);
                        self.open(stream, socket, Step::Read(vec![0; BUFFER]))?;
                        machine.handle_stream(now(), stream, StreamInput::Accepted { from: from.into() });
                    }
                    self.start(Operation::Accept)?;
                }
                Operation::PauseAccept => self.start(Operation::Accept)?,
                Operation::Cancel(_) => {}
                Operation::Stream(stream, _, step) => self.complete(machine, stream, step, result)?,
            }
        }
        Ok(())
    }

    /// Step 4: carries out the output of the machine.
    pub fn flush(&mut self, machine: &mut impl Machine) -> io::Result<()> {
        let mut bytes = Vec::new();
        while let Some(transmit) = machine.poll_transmit(&mut bytes) {
            match transmit {
                // It never has to wait: one that the socket does not accept is lost, which the protocol expects.
                Transmit::Datagram { to } => drop(to.as_ip().map(|to| self.udp.send_to(&bytes, to))),
                Transmit::Connect { stream, to } => {
                    if let Some(to) = to.as_ip()
                        && let Ok(socket) = Socket::new(Domain::for_address(to), Type::STREAM, None)
                    {
                        self.open(stream, socket, Step::Connect(Box::new(to.into())))?;
                    } else {
                        machine.handle_stream(now(), stream, StreamInput::Failed);
                    }
                }
                Transmit::Write { stream } => {
                    self.step(stream, Step::Write { bytes: mem::take(&mut bytes), written: 0 })?
                }
                Transmit::Finish { stream } => {
                    if let Some(open) = self.streams.get_mut(&stream) {
                        open.has_finished = true;
                        self.finish_if_written(stream);
                    }
                }
                Transmit::Abort { stream } => self.abort(stream)?,
            }
        }
        Ok(())
    }

    fn complete(
        &mut self,
        machine: &mut impl Machine,
        stream: StreamId,
        step: Step,
        result: i32,
    ) -> io::Result<()> {
        // It may have been aborted meanwhile.
        let Some(open) = self.streams.get_mut(&stream) else { return Ok(()) };
        match (step, usize::try_from(result)) {
            (Step::Connect(_), Err(_)) if -result == Errno::CONNREFUSED.raw_os_error() => {
                machine.handle_refusal(now(), stream);
                self.abort(stream)?;
            }
            (_, Err(_)) => {
                machine.handle_stream(now(), stream, StreamInput::Failed);
                self.abort(stream)?;
            }
            (Step::Connect(_), Ok(_)) => {
                machine.handle_stream(now(), stream, StreamInput::Connected);
                self.step(stream, Step::Read(vec![0; BUFFER]))?;
            }
            (Step::Read(_), Ok(0)) => {
                open.has_peer_finished = true;
                machine.handle_stream(now(), stream, StreamInput::Finished);
                self.finish_if_written(stream);
            }
            (Step::Read(mut buffer), Ok(len)) => {
                machine.handle_stream(now(), stream, StreamInput::Data(&mut buffer[..len]));
                self.step(stream, Step::Read(buffer))?;
            }
            (Step::Write { bytes, written }, Ok(len)) if written + len < bytes.len() => {
                self.step(stream, Step::Write { bytes, written: written + len })?;
            }
            (Step::Write { .. }, Ok(_)) => {
                open.is_writing = false;
                machine.handle_stream(now(), stream, StreamInput::Written);
                self.finish_if_written(stream);
            }
        }
        Ok(())
    }

    fn open(&mut self, stream: StreamId, socket: Socket, first: Step) -> io::Result<()> {
        // The machine batches by itself, so Nagle's algorithm would only delay calls.
        socket.set_tcp_nodelay(true)?;
        let open = Stream {
            socket: Arc::new(socket),
            is_writing: false,
            has_finished: false,
            has_peer_finished: false,
        };
        self.streams.insert(stream, open);
        self.step(stream, first)
    }

    fn finish_if_written(&mut self, stream: StreamId) {
        if let Some(open) = self.streams.get(&stream)
            && open.has_finished
            && !open.is_writing
        {
            // If the connection is lost, the read reports that.
            let _finished = open.socket.shutdown(Shutdown::Write);
            if open.has_peer_finished {
                self.streams.remove(&stream);
            }
        }
    }

    /// Resets a connection. Its socket closes with its last operation, so those are cancelled.
    fn abort(&mut self, stream: StreamId) -> io::Result<()> {
        let Some(open) = self.streams.remove(&stream) else { return Ok(()) };
        open.socket.set_linger(Some(Duration::ZERO))?;
        self.cancel(|operation| matches!(operation, Operation::Stream(id, ..) if *id == stream))
    }

    fn cancel(&mut self, matches: impl Fn(&Operation) -> bool) -> io::Result<()> {
        let keys: Vec<u64> =
            self.operations.iter().filter(|(_, it)| matches(it)).map(|(&key, _)| key).collect();
        keys.into_iter().try_for_each(|key| self.start(Operation::Cancel(key)))
    }

    fn step(&mut self, stream: StreamId, step: Step) -> io::Result<()> {
        let Some(open) = self.streams.get_mut(&stream) else { return Ok(()) };
        open.is_writing |= matches!(step, Step::Write { .. });
        let socket = Arc::clone(&open.socket);
        self.start(Operation::Stream(stream, socket, step))
    }

    fn start(&mut self, mut operation: Operation) -> io::Result<()> {
        self.last_key += 1;
        let entry = self.entry(&mut operation).user_data(self.last_key);
        // SAFETY: the entry points only to static memory, and to heap memory of the operation. That stays in `operations`,
        // untouched, until its completion; see also `drop`.
        while unsafe { self.ring.submission().push(&entry) }.is_err() {
            self.ring.submit()?;
        }
        self.operations.insert(self.last_key, operation);
        Ok(())
    }

    fn entry(&self, operation: &mut Operation) -> squeue::Entry {
        let len = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        match operation {
            Operation::PollDatagrams => opcode::PollAdd::new(Fd(self.udp.as_raw_fd()), POLLIN).build(),
            Operation::Accept => opcode::Accept::new(Fd(self.listener.as_raw_fd()), null_mut(), null_mut())
                .flags(SocketFlags::CLOEXEC.bits().cast_signed())
                .build(),
            Operation::PauseAccept => opcode::Timeout::new(&ACCEPT_PAUSE).build(),
            Operation::Cancel(key) => opcode::AsyncCancel::new(*key).build(),
            Operation::Stream(_, socket, Step::Connect(to)) => {
                opcode::Connect::new(Fd(socket.as_raw_fd()), to.as_ptr().cast(), to.len()).build()
            }
            Operation::Stream(_, socket, Step::Read(buffer)) => {
                let len = len(buffer);
                opcode::Recv::new(Fd(socket.as_raw_fd()), buffer.as_mut_ptr(), len).build()
            }
            Operation::Stream(_, socket, Step::Write { bytes, written }) => {
                let rest = &bytes[*written..];
                let flags = SendFlags::NOSIGNAL.bits().cast_signed();
                opcode::Send::new(Fd(socket.as_raw_fd()), rest.as_ptr(), len(rest)).flags(flags).build()
            }
        }
    }
}

impl Drop for Ring {
    /// Waits until the kernel has returned all buffers, and leaks them if that fails.
    fn drop(&mut self) {
        let is_cancelled = self.cancel(|_| true).is_ok();
        while is_cancelled && !self.operations.is_empty() && self.ring.submit_and_wait(1).is_ok() {
            for completion in self.ring.completion() {
                if let Some(Operation::Accept) = self.operations.remove(&completion.user_data())
                    && completion.result() >= 0
                {
                    // SAFETY: the result of `accept` is a new descriptor, which nothing else owns.
                    drop(unsafe { Socket::from_raw_fd(completion.result()) });
                }
            }
        }
        mem::forget(mem::take(&mut self.operations));
    }
}

fn unavailable(cause: &str) -> io::Error {
    let advice = "it needs Linux 5.11, the sysctl kernel.io_uring_disabled=0, and a seccomp profile that allows it. \
        The example event_loop_mio runs without it";
    io::Error::new(ErrorKind::Unsupported, format!("io_uring is not available: {cause}; {advice}"))
}
