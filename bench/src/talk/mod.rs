//! Messages and calls between members, compared with a bare TCP connection, a broker and other libraries.

pub(crate) mod jobs;
mod load;
pub(crate) mod repeat;
mod swim;

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant as Clock};

use rustix::time::{ClockId, clock_gettime};
use swim_codec::Suite;

use crate::Effort;
use crate::figures::{Table, digits, median, succeeded};
use crate::programs::output_of;

/// Lengths of small and large messages, in bytes.
const SMALL: usize = 100;
const LARGE: usize = 1_000_000;
/// Number of concurrent calls.
const AT_ONCE: usize = 16;
/// Number of members that receive each event.
const MEMBERS: usize = 64;

/// A workload, and the unit of its speed.
#[derive(Clone, Copy, PartialEq)]
enum Work {
    /// Messages of 100 bytes per second.
    Small,
    /// Megabytes per second, in messages of 1 MB.
    Large,
    /// The median time of a call, in µs.
    Call,
    /// Calls per second, 16 at a time.
    Calls,
    /// Events per second, each to 64 members.
    Events,
}

#[derive(Clone, Copy)]
enum Carrier {
    Bare,
    /// A program in `bench/peers/talk`.
    Peer(&'static str),
    /// The same through TLS 1.3 with AES-256-GCM.
    PeerWithTls(&'static str),
    Ours(Option<Suite>),
}

const ALL: [(Work, &str); 5] = [
    (Work::Small, "messages of 100 B, per second"),
    (Work::Large, "messages of 1 MB, MB per second"),
    (Work::Call, "one call at a time, µs (less is better)"),
    (Work::Calls, "calls, 16 at a time, per second"),
    (Work::Events, "events to 64 members, per second"),
];

const CARRIERS: [(&str, Carrier); 10] = [
    ("bare TCP", Carrier::Bare),
    ("NATS", Carrier::Peer("nats")),
    ("ZeroMQ", Carrier::Peer("zeromq")),
    ("tarpc", Carrier::Peer("tarpc")),
    ("swim, plain", Carrier::Ours(None)),
    ("NATS, TLS", Carrier::PeerWithTls("nats")),
    ("tarpc, TLS", Carrier::PeerWithTls("tarpc")),
    ("swim, AES", Carrier::Ours(Some(Suite::Aes256Gcm))),
    ("ChaCha20", Carrier::Ours(Some(Suite::ChaCha20Poly1305))),
    ("HMAC", Carrier::Ours(Some(Suite::HmacSha256))),
];

/// Returns the speed of the bare connection, and that of the others relative to it.
pub(crate) fn measure(effort: Effort) -> Table {
    let names = CARRIERS.iter().map(|(name, _)| *name);
    let mut table = Table::new(&[""].into_iter().chain(names).collect::<Vec<_>>());
    for (work, name) in ALL {
        let mut runs = [const { Vec::new() }; CARRIERS.len()];
        for _ in 0..effort.pick(1, 5) {
            for (runs, (_, carrier)) in runs.iter_mut().zip(CARRIERS) {
                runs.push(carrier.run(work, effort));
            }
        }
        table.push([name.to_owned()].into_iter().chain(shares(&runs, |figures| figures.speed)));
        table.push(["… µs of CPU for each".into()].into_iter().chain(shares(&runs, |figures| figures.cpu)));
    }
    table
}

/// Returns the median of the first carrier, and those of the others relative to it.
fn shares(runs: &[Vec<io::Result<Figures>>], of: fn(&Figures) -> f64) -> Vec<String> {
    let middle = |runs: &Vec<io::Result<Figures>>| {
        succeeded(runs).ok().map(|figures| median(figures.into_iter().map(of).collect()))
    };
    let figures: Vec<_> = runs.iter().map(middle).collect();
    let bare = figures.first().copied().flatten();
    let share = |figure: &Option<f64>| match (figure, bare) {
        (Some(figure), Some(bare)) => format!("{:.2} ×", figure / bare),
        _ => "–".into(),
    };
    let others = figures.iter().skip(1).map(share);
    [bare.map_or_else(|| "–".into(), digits)].into_iter().chain(others).collect()
}

impl Carrier {
    fn run(self, work: Work, effort: Effort) -> io::Result<Figures> {
        let count = work.count(effort);
        match self {
            Self::Bare => run_bare(work, count),
            Self::Peer(name) => run_peer(name, work, count, None),
            Self::PeerWithTls(name) => run_peer(name, work, count, Some("tls")),
            Self::Ours(suite) => swim::run(suite, work, count),
        }
    }
}

impl Work {
    /// Returns the number of messages, calls or events in a run.
    fn count(self, effort: Effort) -> usize {
        match self {
            Self::Small => effort.pick(100_000, 500_000),
            Self::Large => effort.pick(50, 300),
            Self::Call => effort.pick(1_000, 5_000),
            Self::Calls => effort.pick(10_000, 50_000),
            Self::Events => effort.pick(500, 3_000),
        }
    }

    /// Returns the length of a message in bytes.
    fn size(self) -> usize {
        if self == Self::Large { LARGE } else { SMALL }
    }

    /// Converts messages, calls or events per second to the unit of the speed.
    fn speed(self, rate: f64) -> f64 {
        if self == Self::Large { rate * LARGE as f64 / 1e6 } else { rate }
    }
}

/// Measures the time and CPU time of a run. On a busy machine, the CPU time is more reliable.
struct Meter {
    start: Clock,
    used: Duration,
}

/// The result of a run.
#[derive(Clone, Copy)]
struct Figures {
    /// Speed in the unit of the [`Work`].
    speed: f64,
    /// CPU time of all processes per message, call or event, in µs.
    cpu: f64,
}

impl Meter {
    #[allow(clippy::disallowed_methods, reason = "measures time")]
    fn start() -> Self {
        Self { start: Clock::now(), used: used() }
    }

    /// Returns the figures after `count` messages, calls or events. `median` is the median time of a call in µs.
    fn end(self, work: Work, count: usize, median: Option<f64>) -> Figures {
        let rate = work.speed(count as f64 / self.start.elapsed().as_secs_f64());
        let cpu = (used() - self.used).as_secs_f64() * 1e6 / count as f64;
        Figures { speed: median.filter(|_| work == Work::Call).unwrap_or(rate), cpu }
    }
}

/// Returns the CPU time of this process.
fn used() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// Measures another library with its program in `bench/peers/talk`.
fn run_peer(name: &str, work: Work, count: usize, option: Option<&str>) -> io::Result<Figures> {
    let (kind, parallel) = match work {
        Work::Small | Work::Large => ("send", 1),
        Work::Events => ("send", MEMBERS),
        Work::Call => ("call", 1),
        Work::Calls => ("call", AT_ONCE),
    };
    let numbers = [work.size(), parallel, count].map(|number| number.to_string());
    let text = output_of(name, kind, numbers.into_iter().chain(option.map(String::from)))?;
    match text.split_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>().as_deref() {
        Ok(&[speed, cpu]) => Ok(Figures { speed: work.speed(speed), cpu }),
        _ => Err(io::Error::other(format!("{name}: the program did not print two numbers"))),
    }
}

const BUFFER: usize = 64 * 1024;

/// Measures `write` and `read` on a TCP connection without a protocol, the upper limit.
fn run_bare(work: Work, count: usize) -> io::Result<Figures> {
    match work {
        Work::Small | Work::Large => send_bare(work, count, 1),
        Work::Events => send_bare(work, count, MEMBERS),
        Work::Call => one_call(count),
        Work::Calls => many_calls(count),
    }
}

fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let near = TcpStream::connect(listener.local_addr()?)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

/// Sends each message to each receiver with one write.
fn send_bare(work: Work, count: usize, receivers: usize) -> io::Result<Figures> {
    let message = vec![7; work.size()];
    let (mut near, mut readers) = (Vec::new(), Vec::new());
    for _ in 0..receivers {
        let (here, there) = connection()?;
        near.push(here);
        readers.push(thread::spawn(move || discard(there, count * work.size())));
    }
    let meter = Meter::start();
    for _ in 0..count {
        near.iter_mut().try_for_each(|connection| connection.write_all(&message))?;
    }
    for reader in readers {
        reader.join().map_err(|_| io::Error::other("the reader panicked"))??;
    }
    Ok(meter.end(work, count, None))
}

/// Reads and discards a number of bytes.
fn discard(mut from: TcpStream, mut left: usize) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER];
    while left > 0 {
        match from.read(&mut buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => left = left.saturating_sub(len),
        }
    }
    Ok(())
}

/// Returns all bytes until the peer closes the connection.
fn echo(mut connection: TcpStream) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER];
    loop {
        match connection.read(&mut buffer)? {
            0 => return Ok(()),
            len => connection.write_all(&buffer[..len])?,
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "measures time")]
fn one_call(count: usize) -> io::Result<Figures> {
    let (mut near, far) = connection()?;
    thread::spawn(move || echo(far));
    let mut message = [7; SMALL];
    let (meter, mut times) = (Meter::start(), Vec::new());
    for _ in 0..count {
        let start = Clock::now();
        near.write_all(&message)?;
        near.read_exact(&mut message)?;
        times.push(start.elapsed().as_secs_f64() * 1e6);
    }
    Ok(meter.end(Work::Call, count, Some(median(times))))
}

fn many_calls(count: usize) -> io::Result<Figures> {
    let (mut near, far) = connection()?;
    thread::spawn(move || echo(far));
    let mut message = [7; SMALL];
    let meter = Meter::start();
    near.write_all(&[7; SMALL * AT_ONCE])?;
    for answered in 0..count {
        near.read_exact(&mut message)?;
        if answered + AT_ONCE < count {
            near.write_all(&message)?;
        }
    }
    Ok(meter.end(Work::Calls, count, None))
}
