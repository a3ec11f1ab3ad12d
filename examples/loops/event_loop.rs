//! A node in your own event loop, with nothing but `swim-core`. One thread with blocking sockets performs every step of
//! the contract by hand:
//!
//! ```text
//! cargo run --example event_loop
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use swim_core::{
    Addr, Checked, ClusterId, Config, Fact, Instant, Keyring, Local, Machine, Name, Node, StreamId,
    StreamInput, Transmit,
};

/// Maximum wait for one socket while others may have input. A late call delays the node, but breaks nothing.
const POLL: Duration = Duration::from_millis(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

struct Driver {
    /// In a debug build, it panics if the loop breaks a rule.
    node: Checked<Node>,
    started: std::time::Instant,
    streams: BTreeMap<StreamId, TcpStream>,
    /// Streams whose peer has finished. That is reported once, although their sockets go on reading 0 bytes.
    finished: BTreeSet<StreamId>,
}

#[allow(clippy::disallowed_methods, reason = "the driver owns the clock")]
fn main() -> Result<(), Box<dyn Error>> {
    // Another member, on a thread.
    let sockets = adapter_std::machine::Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let (bob, _events) = adapter_std::machine::spawn(new_node("bob", sockets.local_addr())?, sockets)?;

    let (listener, udp) = bind()?;
    listener.set_nonblocking(true)?;
    let node = Checked::when(cfg!(debug_assertions), new_node("alice", &udp.local_addr()?.into())?);
    let mut driver = Driver {
        node,
        started: std::time::Instant::now(),
        streams: BTreeMap::new(),
        finished: BTreeSet::new(),
    };
    // This loop keeps streams open and reports refusals, so the node can learn at once when a process ends.
    driver.node.watch_exits();
    let now = driver.now();
    driver.node.join(now, std::slice::from_ref(bob.local_addr()));

    let (mut datagram, mut bytes, mut accepted) = (vec![0; 65_535], Vec::new(), 0);
    // A node that has left returns no deadline.
    while let Some(deadline) = driver.node.poll_timeout() {
        // 1. Wait for a datagram, but not for long: a peer may want to connect, or send more on a stream.
        let longest = if driver.streams.is_empty() { 50 * POLL } else { POLL };
        udp.set_read_timeout(Some(deadline.since(driver.now()).clamp(POLL, longest)))?;

        // 2. Feed the node with all input.
        if let Ok((len, from)) = udp.recv_from(&mut datagram) {
            driver.node.handle_datagram(driver.now(), &from.into(), &mut datagram[..len]);
        }
        if let Ok((socket, from)) = listener.accept() {
            accepted += 1;
            driver.handle_stream(StreamId::Accepted(accepted), StreamInput::Accepted { from: from.into() });
            // macOS refuses socket options once the peer has reset the connection.
            if driver.open(StreamId::Accepted(accepted), socket).is_err() {
                driver.handle_stream(StreamId::Accepted(accepted), StreamInput::Failed);
            }
        }
        for stream in driver.streams.keys().copied().collect::<Vec<_>>() {
            driver.read(stream);
        }

        // 3. Let deadlines expire.
        driver.node.handle_timeout(driver.now());

        // 4. Flush the output of the node.
        while let Some(transmit) = driver.node.poll_transmit(&mut bytes) {
            driver.transmit(&udp, &transmit, &bytes);
        }

        // 5. Forward the events to the application.
        while let Some(event) = driver.node.poll_event() {
            println!("{event}");
            if matches!(&event.fact, Fact::Joined { member } if member.name.as_str() == "bob") {
                let now = driver.now();
                driver.node.leave(now);
            }
        }
    }
    Ok(())
}

impl Driver {
    fn now(&self) -> Instant {
        Instant::ZERO + self.started.elapsed()
    }

    fn transmit(&mut self, udp: &UdpSocket, transmit: &Transmit, bytes: &[u8]) {
        match transmit {
            Transmit::Datagram { to } => {
                // A datagram that cannot be sent is lost, which the protocol expects.
                let _sent = to.as_ip().map(|to| udp.send_to(bytes, to));
            }
            Transmit::Connect { stream, to } => {
                let connected = to.as_ip().ok_or_else(|| io::Error::from(ErrorKind::Unsupported));
                let connected = connected.and_then(|to| TcpStream::connect_timeout(&to, CONNECT_TIMEOUT));
                match connected.and_then(|socket| self.open(*stream, socket)) {
                    Ok(()) => self.handle_stream(*stream, StreamInput::Connected),
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                        self.node.handle_refusal(self.now(), *stream);
                    }
                    Err(_) => self.handle_stream(*stream, StreamInput::Failed),
                }
            }
            Transmit::Write { stream } => {
                let Some(mut socket) = self.streams.get(stream) else { return };
                let written = socket.write_all(bytes);
                self.handle_stream(*stream, written.map_or(StreamInput::Failed, |()| StreamInput::Written));
            }
            Transmit::Finish { stream: stream @ StreamId::Dialed(_) } => {
                let _finished = self.streams.get(stream).map(|socket| socket.shutdown(Shutdown::Write));
            }
            // The side that accepted finishes last, so nothing more will be read.
            Transmit::Finish { stream } | Transmit::Abort { stream } => {
                self.close(*stream);
            }
        }
    }

    fn handle_stream(&mut self, stream: StreamId, input: StreamInput<'_>) {
        if let (StreamInput::Failed, _) | (StreamInput::Finished, StreamId::Dialed(_)) = (&input, stream) {
            self.close(stream);
        }
        self.node.handle_stream(self.now(), stream, input);
    }

    fn open(&mut self, stream: StreamId, socket: TcpStream) -> io::Result<()> {
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(POLL))?;
        self.streams.insert(stream, socket);
        Ok(())
    }

    fn close(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
        self.finished.remove(&stream);
    }

    fn read(&mut self, stream: StreamId) {
        let mut buffer = [0; 4_096];
        let Some(mut socket) = self.streams.get(&stream) else { return };
        let input = match socket.read(&mut buffer) {
            // Unix and Windows report a timeout differently.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => return,
            Err(_) => StreamInput::Failed,
            Ok(0) if !self.finished.insert(stream) => return,
            Ok(0) => StreamInput::Finished,
            Ok(len) => StreamInput::Data(&mut buffer[..len]),
        };
        self.handle_stream(stream, input);
    }
}

/// Binds the same port for TCP and UDP.
fn bind() -> io::Result<(TcpListener, UdpSocket)> {
    loop {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        match UdpSocket::bind(listener.local_addr()?) {
            // The port that the system chose for TCP is in use for UDP.
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            udp => return Ok((listener, udp?)),
        }
    }
}

fn new_node(name: &str, addr: &Addr) -> Result<Node, Box<dyn Error>> {
    let local = Local {
        cluster: ClusterId::from_name("example"),
        name: Name::new(name)?,
        addr: addr.clone(),
        epoch: adapter_std::epoch_now(),
    };
    // Without a key, for members on one machine.
    Ok(Node::new(Config::local(), local, Keyring::plain(), adapter_std::seed()?, Instant::ZERO)?)
}
