//! One core responds to pings over UDP. Measures the share of the kernel, the node and the adapter.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant as Clock};

use adapter_std::machine::{Sockets, spawn};
use rustix::time::{ClockId, clock_gettime};
use swim_codec::{Keyring, Suite};
use swim_core::{Instant, Machine as _, Node};

use crate::Effort;
use crate::figures::{Table, digits, median_of, succeeded};
use crate::swim::{RemoteMember, keyring, node};

/// Number of pings in flight: enough to keep the server busy, and few enough for the buffer of its socket.
const WINDOW: usize = 64;
/// Time without a response after which the measurement fails.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The server.
#[derive(Clone, Copy)]
enum Responder {
    /// A loop that returns each datagram.
    Bare,
    /// A node in the same loop, plain or sealed.
    Loop(Option<Suite>),
    /// A node on adapter-std.
    Adapter(Option<Suite>),
}

/// Responses per second, and per second of the server's CPU time.
#[derive(Clone, Copy)]
struct Rate {
    wall: f64,
    cpu: f64,
}

const SERVERS: [(&str, Responder); 7] = [
    ("receive and send back, nothing else", Responder::Bare),
    ("a node in that loop, plain", Responder::Loop(None)),
    ("a node in that loop, HMAC-SHA256", Responder::Loop(Some(Suite::HmacSha256))),
    ("a node in that loop, AES-256-GCM", Responder::Loop(Some(Suite::Aes256Gcm))),
    ("a node in that loop, ChaCha20-Poly1305", Responder::Loop(Some(Suite::ChaCha20Poly1305))),
    ("a node on adapter-std, plain", Responder::Adapter(None)),
    ("a node on adapter-std, HMAC-SHA256", Responder::Adapter(Some(Suite::HmacSha256))),
];

pub(crate) fn measure(effort: Effort) -> Table {
    let pings = effort.pick(20_000, 200_000);
    let mut rates = [const { Vec::new() }; SERVERS.len()];
    for _ in 0..effort.seeds {
        for (rates, (_, server)) in rates.iter_mut().zip(SERVERS) {
            rates.push(server.measure(pings));
        }
    }
    let bare = succeeded(&rates[0]).unwrap_or_default();
    let mut table = Table::new(&["", "pings/s", "share", "pings per CPU second", "share"]);
    for (rates, (name, _)) in rates.iter().zip(SERVERS) {
        table.push_runs(name, rates, |rates| {
            let cells = |of: fn(&&Rate) -> f64| {
                let rate = median_of(rates, of);
                [digits(rate), format!("{:.0} %", 100.0 * rate / median_of(&bare, of))]
            };
            [cells(|rate| rate.wall), cells(|rate| rate.cpu)].concat()
        });
    }
    table
}

impl Responder {
    /// Measures the rate for this number of pings.
    fn measure(self, pings: usize) -> io::Result<Rate> {
        let client = UdpSocket::bind("127.0.0.1:0")?;
        client.set_read_timeout(Some(TIMEOUT))?;
        match self {
            Self::Bare => alone(&client, None, pings, send_back),
            Self::Loop(suite) => alone(&client, suite, pings, move |socket| {
                run_node(socket, new_node(socket.local_addr()?, suite))
            }),
            Self::Adapter(suite) => {
                let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
                let sockets = Sockets::bind(any).map_err(io::Error::other)?;
                let server = sockets.local_addr().as_ip().ok_or(io::ErrorKind::AddrNotAvailable)?;
                let (handle, _events) = spawn(new_node(server, suite), sockets)?;
                let rate = ask(&client, server, suite, pings);
                handle.shutdown();
                rate
            }
        }
    }
}

/// Returns pings to which a node responds. With a key, the node must first have verified the sender's address with a
/// challenge.
fn pings(
    client: &UdpSocket,
    server: SocketAddr,
    suite: Option<Suite>,
    count: usize,
) -> io::Result<Vec<Vec<u8>>> {
    let mut remote = RemoteMember::new(ring(suite));
    if suite.is_some() {
        let mut buf = [0; 2_048];
        client.send_to(&remote.ping(), server)?;
        let len = client.recv(&mut buf)?;
        client.send_to(&remote.echo(&mut buf[..len]), server)?;
        client.recv(&mut buf)?;
    }
    Ok((0..count).map(|_| remote.ping()).collect())
}

fn ring(suite: Option<Suite>) -> Keyring {
    suite.map_or(Keyring::plain(), keyring)
}

fn new_node(addr: SocketAddr, suite: Option<Suite>) -> Node {
    node(0, addr.into(), ring(suite), [1; 32], Instant::ZERO)
}

/// Measures a server that runs in its own thread.
fn alone(
    client: &UdpSocket,
    suite: Option<Suite>,
    pings: usize,
    serve: impl FnOnce(&UdpSocket) -> io::Result<()> + Send + 'static,
) -> io::Result<Rate> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let server = socket.local_addr()?;
    let thread = thread::spawn(move || serve(&socket));
    let rate = ask(client, server, suite, pings);
    client.send_to(&[], server)?; // an empty datagram ends the server
    thread.join().map_err(|_| io::Error::other("the server panicked"))??;
    rate
}

fn send_back(socket: &UdpSocket) -> io::Result<()> {
    let mut buf = [0; 2_048];
    loop {
        let (len, from) = socket.recv_from(&mut buf)?;
        if len == 0 {
            return Ok(());
        }
        socket.send_to(&buf[..len], from)?;
    }
}

/// A minimal driver, without streams.
#[allow(clippy::disallowed_methods, reason = "a driver reads the clock")]
fn run_node(socket: &UdpSocket, mut node: Node) -> io::Result<()> {
    let (clock, mut buf, mut out) = (Clock::now(), [0; 2_048], Vec::new());
    loop {
        let (len, from) = socket.recv_from(&mut buf)?;
        if len == 0 {
            return Ok(());
        }
        let now = Instant::ZERO + clock.elapsed();
        node.handle_datagram(now, &from.into(), &mut buf[..len]);
        node.handle_timeout(now);
        while let Some(transmit) = node.poll_transmit(&mut out) {
            if let swim_core::Transmit::Datagram { to } = transmit
                && let Some(to) = to.as_ip()
            {
                socket.send_to(&out, to)?;
            }
        }
        while node.poll_event().is_some() {}
    }
}

/// Sends pings, waits for as many responses, and returns their rate.
#[allow(clippy::disallowed_methods, reason = "measures time")]
fn ask(client: &UdpSocket, server: SocketAddr, suite: Option<Suite>, count: usize) -> io::Result<Rate> {
    let pings = pings(client, server, suite, count)?;
    let (start, busy) = (Clock::now(), others_busy());
    let (mut buf, mut unsent) = ([0; 2_048], pings.iter());
    for ping in unsent.by_ref().take(WINDOW) {
        client.send_to(ping, server)?;
    }
    for _ in &pings {
        client.recv(&mut buf)?;
        if let Some(ping) = unsent.next() {
            client.send_to(ping, server)?;
        }
    }
    let responses = pings.len() as f64;
    Ok(Rate {
        wall: responses / start.elapsed().as_secs_f64(),
        cpu: responses / (others_busy() - busy).as_secs_f64(),
    })
}

/// Returns the CPU time of this process without the current thread, so of the server.
fn others_busy() -> Duration {
    let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
    read(ClockId::ProcessCPUTime).saturating_sub(read(ClockId::ThreadCPUTime))
}
