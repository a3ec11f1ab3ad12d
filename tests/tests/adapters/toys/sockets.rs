//! Sockets that are always ready, and sockets that break.

use std::io::Write;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread;

use smol::future::block_on;
use socket2::Socket;
use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};
use swim_driver::{Limits, Options, Sockets};

use super::toy::Seen;
use super::world::{Behaviour, addr, eventually, ip, localhost, next, toy};
use crate::adapter::Adapter;
use crate::page::list;

pub(crate) const ALL: &[(&str, Behaviour)] = list![
    datagrams_arrive_while_a_stream_is_always_readable,
    a_broken_listener_is_bound_again_with_its_datagram_socket,
];

/// Number of datagrams, sent one after the other.
const ROUNDS: u32 = 20;
/// Maximum number of reads from the stream between two datagrams. A driver that reads from each source in turn needs
/// one or two.
const PIECES_MAX: u32 = 16;

/// Reads a stream and meanwhile sends itself datagrams, each once the previous one has arrived.
struct Reader {
    addr: Addr,
    rounds: u32,
    /// Reads from the stream since the last datagram was sent, and their maximum.
    pieces: u32,
    most: u32,
    sends: bool,
    has_reported: bool,
}

impl Machine for Reader {
    type Event = u32;

    fn handle_datagram(&mut self, _: Instant, _: &Addr, _: &mut [u8]) {
        self.rounds += 1;
        self.most = self.most.max(self.pieces);
        (self.pieces, self.sends) = (0, self.rounds < ROUNDS);
    }

    fn handle_stream(&mut self, _: Instant, _: StreamId, input: StreamInput<'_>) {
        if let StreamInput::Data(bytes) = input {
            // Reads slower than the peer writes, so that the stream is always readable.
            let sum: u64 = bytes.iter().map(|&byte| u64::from(byte)).sum();
            assert_eq!(sum, bytes.len() as u64);
            self.sends |= self.rounds == 0 && self.pieces == 0;
            self.pieces += 1;
        }
    }

    fn handle_timeout(&mut self, _: Instant) {}

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        buf.clear();
        std::mem::take(&mut self.sends).then(|| Transmit::Datagram { to: self.addr.clone() })
    }

    fn poll_event(&mut self) -> Option<u32> {
        let is_over =
            self.rounds == ROUNDS && !std::mem::replace(&mut self.has_reported, self.rounds == ROUNDS);
        is_over.then_some(self.most)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(Instant::from_nanos(if self.sends { 0 } else { u64::MAX }))
    }
}

fn datagrams_arrive_while_a_stream_is_always_readable(on: Adapter) {
    let sockets = Sockets::bind(localhost()).expect("a free port");
    let addr = sockets.local_addr().clone();
    let to = addr.as_ip().expect("an IP address");
    let peer = thread::spawn(move || {
        let mut stream = TcpStream::connect(to).expect("a listener");
        while stream.write_all(&[1; 65_536]).is_ok() {}
    });
    let reader = Reader { addr, rounds: 0, pieces: 0, most: 0, sends: false, has_reported: false };
    let options = Options { limits: Limits { stream_bytes: u64::MAX, ..Limits::default() }, farewell: None };
    let most = match on {
        Adapter::Std => {
            let (_handle, mut events) =
                adapter_std::machine::spawn_with(reader, sockets, options).expect("a thread");
            events.next()
        }
        Adapter::Smol => {
            let (_handle, mut events) = adapter_smol::machine::spawn_with(reader, sockets, options);
            block_on(events.next())
        }
        // With one thread, no other one polls the sockets meanwhile.
        Adapter::Tokio => {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let (_handle, mut events) = adapter_tokio::machine::spawn_with(reader, sockets, options);
                events.next().await
            })
        }
    };
    let most = most.expect("it has not ended");
    assert!(most <= PIECES_MAX, "{most} pieces of a stream came before a datagram");
    peer.join().expect("it ends with the stream");
}

fn a_broken_listener_is_bound_again_with_its_datagram_socket(on: Adapter) {
    let ((a, mut events), (b, mut b_events)) = (toy(on), toy(on));
    listener_at(ip(&a)).shutdown(Shutdown::Both).unwrap();
    eventually("both are bound again", || a.stats().rebinds > 0);

    b.with(|toy, _| toy.send(addr(&a), b"ping"));
    assert_eq!(next(&mut b_events), Seen::Datagram(addr(&a), b"pong".to_vec()));
    a.with(|toy, _| toy.send(addr(&b), b"ping"));
    assert_eq!(next(&mut events), Seen::Datagram(addr(&b), b"pong".to_vec()));
    let stream = b.with(|toy, _| toy.dial(addr(&a), vec![7; 100_000]));
    assert_eq!(next(&mut b_events), Seen::Connected(stream));
    assert_eq!(next(&mut b_events), Seen::Received(stream, vec![7; 100_000]));
    assert_eq!((a.stats().accept_errors, a.stats().rebinds, b.stats().rebinds), (1, 1, 0));
}

/// A second descriptor of the listener at this address. Only the test can break a socket that belongs to a driver.
#[cfg(target_os = "linux")]
fn listener_at(place: SocketAddr) -> Socket {
    use std::fs;
    use std::os::fd::AsRawFd;

    use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

    // Old kernels lack these calls, and containers may forbid the second one.
    let this = pidfd_open(getpid(), PidfdFlags::empty())
        .and_then(|this| pidfd_getfd(&this, this.as_raw_fd(), PidfdGetfdFlags::empty()))
        .unwrap_or_else(|error| tests::cannot_run(format!("cannot copy a descriptor: {error}")));
    let numbers = fs::read_dir("/proc/self/fd").expect("descriptors").map(|entry| entry.unwrap().file_name());
    let numbers: Vec<_> = numbers.filter_map(|name| name.to_str()?.parse().ok()).collect();
    let copies = numbers.into_iter().map(|number| pidfd_getfd(&this, number, PidfdGetfdFlags::empty()));
    let mut sockets = copies.filter_map(Result::ok).map(Socket::from);
    let listens = |socket: &Socket| rustix::net::sockopt::socket_acceptconn(socket).unwrap_or(false);
    let is_there = |socket: &Socket| socket.local_addr().is_ok_and(|addr| addr.as_socket() == Some(place));
    sockets.find(|socket| listens(socket) && is_there(socket)).expect("a listener")
}

#[cfg(not(target_os = "linux"))]
fn listener_at(_: SocketAddr) -> Socket {
    tests::cannot_run("only Linux can copy a descriptor by its number without unsafe code")
}
