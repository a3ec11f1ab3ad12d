//! Attacks on a member of a live cluster: a flood of forged datagrams, or ten thousand streams that carry nothing or a
//! byte per second. A client pings the member, and for comparison a minimal loop, which are alternately idle and under
//! attack.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant as Clock};
use std::{fs, thread};

use adapter_std::machine::{Sockets, spawn};
use adapter_std::{Events, Handle};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};
use swim_codec::Suite;
use swim_core::{Addr, Config, Fact, Instant, Node};

use crate::Effort;
use crate::figures::{Table, digits, median};
use crate::swim::{RemoteMember, keyring, node};

/// The observations of one turn.
struct Flooded {
    trips: RoundTrips,
    forged: u64,
    /// Datagrams that the kernel dropped because the socket's buffer was full.
    overflowed: u64,
}

impl AsRef<RoundTrips> for Flooded {
    fn as_ref(&self) -> &RoundTrips {
        &self.trips
    }
}

pub(crate) fn measure_flood(effort: Effort) -> io::Result<Table> {
    let targets =
        [Target::bare_loop(), Target::member(Suite::HmacSha256), Target::member(Suite::ChaCha20Poly1305)];
    let time = Duration::from_secs(effort.pick(2, 5));
    let idle = |target: &Target| observe(target, time);
    let trials = by_turns(targets, effort.seeds, Duration::ZERO, idle, |target| flooded(target, time))?;
    let rows = [
        Row::<Flooded>("forged datagrams per second", |seen| {
            seen.forged as f64 / seen.trips.time.as_secs_f64()
        }),
        Row::<Flooded>("datagrams that the kernel had no room for, %", Flooded::overflowed_percent),
    ];
    Ok(table(&trials, "flooded", &rows))
}

impl Flooded {
    fn overflowed_percent(&self) -> f64 {
        100.0 * self.overflowed as f64 / (self.forged + self.trips.seconds.len() as u64).max(1) as f64
    }
}

fn flooded(target: &Target, time: Duration) -> io::Result<Flooded> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let flood = scope.spawn(|| flood(target, &stop));
        let seen = observe(target, time);
        stop.store(true, Ordering::Relaxed);
        let forged = flood.join().map_err(|_| io::Error::other("the flood panicked"))??;
        seen.map(|seen| Flooded { forged, ..seen })
    })
}

fn observe(target: &Target, time: Duration) -> io::Result<Flooded> {
    let before = overflowed(target.addr)?;
    let trips = ask(target, time)?;
    Ok(Flooded { trips, forged: 0, overflowed: overflowed(target.addr)? - before })
}

/// Sends forged datagrams until `stop` is set, and returns their number.
fn flood(target: &Target, stop: &AtomicBool) -> io::Result<u64> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let forged = forged(target.suite);
    let mut sent = 0;
    while !stop.load(Ordering::Relaxed) {
        sent += u64::from(socket.send_to(&forged, target.addr).is_ok());
    }
    Ok(sent)
}

/// Returns a frame with an invalid last byte, which is found after all other checks.
fn forged(suite: Suite) -> Vec<u8> {
    let mut forged = RemoteMember::of(CLIENT, keyring(suite)).ping();
    if let Some(last) = forged.last_mut() {
        *last ^= 1;
    }
    forged
}

/// Returns the number of datagrams that the kernel has dropped for the socket with this address.
fn overflowed(addr: SocketAddr) -> io::Result<u64> {
    let sockets = fs::read_to_string("/proc/net/udp")?;
    drops(&sockets, addr.port()).ok_or_else(|| io::Error::other("the kernel does not list the socket"))
}

/// Returns the last column in the line of a port in `/proc/net/udp`.
fn drops(sockets: &str, port: u16) -> Option<u64> {
    let suffix = format!(":{port:04X}");
    let line = sockets.lines().find(|line| {
        line.split_whitespace().nth(1).is_some_and(|local_address| local_address.ends_with(&suffix))
    })?;
    line.split_whitespace().last()?.parse().ok()
}

/// Number of addresses from which the streams come, since a member limits the streams from each.
const SOURCES: u8 = 250;
/// Interval between two bytes of a stream.
const BYTE_EVERY: Duration = Duration::from_secs(1);
/// Number of groups in which the streams are checked during each interval.
const SLICES: u32 = 100;
/// Pause after an attack. The kernel is still removing the closed streams, and drops datagrams meanwhile.
const LULL: Duration = Duration::from_secs(2);

/// The observations of one turn.
struct Observed {
    trips: RoundTrips,
    /// Streams opened, including those that replace streams closed by the member.
    dialled: u64,
    /// Maximum number of streams that the member had at a time.
    most: usize,
}

impl AsRef<RoundTrips> for Observed {
    fn as_ref(&self) -> &RoundTrips {
        &self.trips
    }
}

pub(crate) fn measure_streams(effort: Effort) -> io::Result<Table> {
    let (count, time) = (effort.pick(1_000, 10_000), Duration::from_secs(effort.pick(2, 5)));
    let targets = [Target::bare_loop(), Target::member(Suite::HmacSha256)];
    let idle =
        |target: &Target| Ok(Observed { trips: ask(target, time)?, dialled: 0, most: target.streams() });
    let trials = by_turns(targets, effort.seeds, LULL, idle, |target| attack(target, count, time))?;
    let rows = [
        Row::<Observed>("streams dialled per second", |seen| {
            seen.dialled as f64 / seen.trips.time.as_secs_f64()
        }),
        Row::<Observed>("streams that the member had at most", |seen| seen.most as f64),
    ];
    Ok(table(&trials, &format!("{count} streams"), &rows))
}

fn attack(target: &Target, count: usize, time: Duration) -> io::Result<Observed> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let attack = scope.spawn(|| keep_open(target, count, &stop));
        let trips = ask(target, time);
        stop.store(true, Ordering::Relaxed);
        let (dialled, most) = attack.join().map_err(|_| io::Error::other("the attack panicked"))??;
        trips.map(|trips| Observed { trips, dialled, most })
    })
}

/// Keeps `count` streams open until `stop` is set. Checks each once per second, and writes a byte to every other one.
/// Returns the number of streams opened, and the maximum that the member had at a time.
#[allow(clippy::disallowed_methods, reason = "the attack runs in real time")]
fn keep_open(target: &Target, count: usize, stop: &AtomicBool) -> io::Result<(u64, usize)> {
    let (mut dialled, mut most) = (0, 0);
    let mut streams: Vec<Option<TcpStream>> = (0..count).map(|_| None).collect();
    let (start, mut slice) = (Clock::now(), 0u32);
    while !stop.load(Ordering::Relaxed) {
        let (share, first) = (count / SLICES as usize, count / SLICES as usize * (slice % SLICES) as usize);
        for (number, stream) in streams.iter_mut().enumerate().skip(first).take(share) {
            if !stream.as_mut().is_some_and(|stream| is_open(stream, number % 2 == 0)) {
                *stream = Some(dial(target.addr, number)?);
                dialled += 1;
            }
        }
        most = most.max(target.streams());
        slice += 1;
        let due = start + BYTE_EVERY / SLICES * slice;
        thread::sleep(due.saturating_duration_since(Clock::now()));
    }
    Ok((dialled, most))
}

/// Returns whether the stream is still open, as far as a read and possibly a write reveal.
fn is_open(stream: &mut TcpStream, writes: bool) -> bool {
    let would_block =
        |error: io::Error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected);
    let is_writable = !writes || stream.write(&[0]).map_or_else(would_block, |_| true);
    is_writable && stream.read(&mut [0; 128]).map_or_else(would_block, |len| len > 0)
}

/// Opens a stream without waiting for the handshake.
fn dial(to: SocketAddr, number: usize) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    let source = u8::try_from(number % usize::from(SOURCES)).unwrap_or_default();
    socket.bind(&SocketAddr::from((Ipv4Addr::new(127, 0, 1, 1 + source), 0)).into())?;
    socket.set_nonblocking(true)?;
    match socket.connect(&to.into()) {
        Err(error) if error.raw_os_error() != Some(Errno::INPROGRESS.raw_os_error()) => Err(error),
        _ => Ok(socket.into()),
    }
}

/// Time to wait after the last attack, so that members which failed during it have been declared dead.
const AFTERMATH: Duration = Duration::from_secs(10);

/// A target, and the observations of all its turns.
struct Trial<S> {
    target: Target,
    idle: Vec<S>,
    attacked: Vec<S>,
}

/// A row of the table: its name, and its figure of a turn.
struct Row<S>(&'static str, fn(&S) -> f64);

/// Runs all targets in each turn, first idle and then under attack. `lull` is the pause after an attack.
#[allow(clippy::disallowed_methods, reason = "the nodes run in real time")]
fn by_turns<S>(
    targets: impl IntoIterator<Item = io::Result<Target>>,
    turns: u64,
    lull: Duration,
    idle: impl Fn(&Target) -> io::Result<S>,
    attacked: impl Fn(&Target) -> io::Result<S>,
) -> io::Result<Vec<Trial<S>>> {
    let trial = |target: io::Result<Target>| Ok(Trial { target: target?, idle: vec![], attacked: vec![] });
    let mut trials: Vec<_> = targets.into_iter().map(trial).collect::<io::Result<_>>()?;
    for _ in 0..turns {
        for trial in &mut trials {
            trial.idle.push(idle(&trial.target)?);
            trial.attacked.push(attacked(&trial.target)?);
            trial.target.count_detections();
            thread::sleep(lull);
        }
    }
    thread::sleep(AFTERMATH);
    trials.iter_mut().for_each(|trial| trial.target.count_detections());
    Ok(trials)
}

/// Returns the medians of all turns: the given rows, and those about the client.
fn table<S: AsRef<RoundTrips>>(trials: &[Trial<S>], attacked: &str, rows: &[Row<S>]) -> Table {
    let mut head = vec![String::new()];
    for trial in trials {
        head.extend(["idle", attacked].map(|when| format!("{}, {when}", trial.target.name)));
    }
    let mut table = Table::new(&head.iter().map(|text| &**text).collect::<Vec<_>>());
    let client_rows = [
        Row::<S>("honest questions answered, %", |seen| seen.as_ref().answered_percent()),
        Row::<S>("round trip of all of them, median, µs", |seen| seen.as_ref().percentile(50)),
        Row::<S>("99th percentile, µs", |seen| seen.as_ref().percentile(99)),
    ];
    for Row(what, figure) in rows.iter().chain(&client_rows) {
        let figures = trials.iter().flat_map(|trial| [&trial.idle, &trial.attacked]);
        let figures = figures.map(|seen| digits(median(seen.iter().map(figure).collect())));
        table.push([(*what).to_owned()].into_iter().chain(figures));
    }
    for (what, of) in [("suspicions, in all members and turns", 0), ("members declared dead", 1)] {
        let count =
            |trial: &Trial<S>| trial.target.detections.map_or("–".into(), |counts| counts[of].to_string());
        let counts = trials.iter().flat_map(|trial| [String::new(), count(trial)]);
        table.push([what.to_owned()].into_iter().chain(counts));
    }
    table
}

const NODES: u32 = 5;

/// The target of an attack: a member of a small cluster, or a minimal loop.
struct Target {
    name: String,
    addr: SocketAddr,
    /// Suite of the pings and of the forged datagrams.
    suite: Suite,
    /// Members that the cluster has suspected, and declared dead; `None` for a loop.
    detections: Option<[usize; 2]>,
    /// The cluster. The first member is the target.
    members: Vec<(Handle<Node>, Events<Node>)>,
}

impl Target {
    /// Starts a loop that returns all datagrams except for forged ones, and closes each stream. It shows the limits of
    /// the kernel.
    fn bare_loop() -> io::Result<Self> {
        let suite = Suite::HmacSha256;
        let (socket, forged) = (UdpSocket::bind("127.0.0.1:0")?, forged(suite));
        let addr = socket.local_addr()?;
        let listener = TcpListener::bind(addr)?;
        // The threads end with the process.
        thread::spawn(move || listener.incoming().for_each(drop));
        thread::spawn(move || -> io::Result<()> {
            let mut buf = [0; 2_048];
            loop {
                let (len, from) = socket.recv_from(&mut buf)?;
                if buf[..len] != forged {
                    socket.send_to(&buf[..len], from)?;
                }
            }
        });
        Ok(Self { name: "bare loop".into(), addr, suite, detections: None, members: vec![] })
    }

    /// Starts a cluster of five members, the first of which is the target.
    #[allow(clippy::disallowed_methods, reason = "the nodes run in real time")]
    fn member(suite: Suite) -> io::Result<Self> {
        let mut members: Vec<(Handle<Node>, Events<Node>)> = Vec::new();
        for number in 0..NODES {
            let sockets =
                Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).map_err(io::Error::other)?;
            let addr = sockets.local_addr().clone();
            let seed = [number.to_le_bytes()[0]; 32];
            members.push(spawn(node(number, addr, keyring(suite), seed, Instant::ZERO), sockets)?);
            let first = members[0].0.local_addr().clone();
            members[number as usize].0.with(|node, now| node.join(now, &[first]));
        }
        let start = Clock::now();
        while members.iter().any(|(handle, _)| handle.members().len() < NODES as usize) {
            if start.elapsed() > Duration::from_secs(30) {
                return Err(io::Error::other("the members do not know each other after 30 s"));
            }
            thread::sleep(Duration::from_millis(50));
        }
        thread::sleep(Duration::from_secs(2));
        let addr = ip(members[0].0.local_addr())?;
        Ok(Self { name: suite.to_string(), addr, suite, detections: Some([0; 2]), members })
    }

    /// Returns the number of streams of the target.
    fn streams(&self) -> usize {
        self.members.first().map_or(0, |(member, _)| member.with(|node, _| node.load().streams))
    }

    /// Counts the suspicions and deaths since the previous call.
    fn count_detections(&mut self) {
        let Some([suspected, failed]) = &mut self.detections else { return };
        for (_, events) in &mut self.members {
            while let Some(event) = events.try_next() {
                *suspected += usize::from(matches!(event.fact, Fact::Suspected { .. }));
                *failed += usize::from(matches!(event.fact, Fact::Failed { .. }));
            }
        }
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        self.members.iter().for_each(|(handle, _)| handle.shutdown());
    }
}

fn ip(addr: &Addr) -> io::Result<SocketAddr> {
    addr.as_ip().ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

/// Number of the client, which is not a member.
const CLIENT: u32 = 99;
/// Pause between two pings.
const PAUSE: Duration = Duration::from_millis(10);

/// The round trips of the client's pings.
struct RoundTrips {
    /// Round-trip times in seconds, in ascending order; for a ping without a response, the timeout.
    seconds: Vec<f64>,
    answered: usize,
    time: Duration,
}

impl RoundTrips {
    /// Returns a percentile in microseconds.
    fn percentile(&self, percent: usize) -> f64 {
        let last = self.seconds.len().saturating_sub(1);
        self.seconds.get(last * percent / 100).map_or(f64::NAN, |seconds| seconds * 1e6)
    }

    fn answered_percent(&self) -> f64 {
        100.0 * self.answered as f64 / self.seconds.len().max(1) as f64
    }
}

/// Pings the target for this duration. The client has the key but is not a member, so a member responds with a
/// challenge.
#[allow(clippy::disallowed_methods, reason = "measures time")]
fn ask(target: &Target, time: Duration) -> io::Result<RoundTrips> {
    // The same timeout as that of a node for its probes.
    let timeout = Config::lan().probe_timeout;
    let (client, mut remote) =
        (UdpSocket::bind("127.0.0.1:0")?, RemoteMember::of(CLIENT, keyring(target.suite)));
    client.set_read_timeout(Some(timeout))?;
    let start = Clock::now();
    let (mut seconds, mut answered, mut buf) = (vec![], 0, [0; 2_048]);
    while start.elapsed() < time {
        let (sent, ping) = (Clock::now(), remote.ping());
        client.send_to(&ping, target.addr)?;
        let response = client.recv(&mut buf);
        answered += usize::from(response.is_ok());
        seconds.push(response.map_or(timeout, |_| sent.elapsed()).as_secs_f64());
        thread::sleep(PAUSE);
    }
    seconds.sort_by(f64::total_cmp);
    Ok(RoundTrips { seconds, answered, time: start.elapsed() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_datagrams_are_found_by_the_port() {
        let sockets = "   sl  local_address rem_address   st tx_queue rx_queue drops\n  \
            12: 0100007F:1F90 00000000:0000 07 00000000:00000000 3\n  \
            13: 0100007F:0035 00000000:1F91 07 00000000:00000000 41\n";
        assert_eq!(drops(sockets, 0x35), Some(41));
        assert_eq!(drops(sockets, 0x1f90), Some(3));
        assert_eq!(drops(sockets, 0x1f91), None);
    }

    #[test]
    fn dropped_datagrams_are_a_share_of_those_sent() {
        let trips = RoundTrips { seconds: vec![0.001; 100], answered: 97, time: Duration::from_secs(1) };
        assert_eq!(Flooded { trips, forged: 900, overflowed: 500 }.overflowed_percent(), 50.0);
    }

    #[test]
    fn a_ping_without_a_response_counts_as_the_timeout() {
        let mut seconds = vec![0.001; 97];
        seconds.extend([0.5; 3]);
        let trips = RoundTrips { seconds, answered: 97, time: Duration::from_secs(1) };
        assert_eq!((trips.percentile(50), trips.percentile(99)), (1_000.0, 500_000.0));
        assert_eq!(trips.answered_percent(), 97.0);
    }
}
