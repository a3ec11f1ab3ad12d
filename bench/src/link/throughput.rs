//! The throughput of responses in parts and of publications with backpressure, beside plain TCP on the same link.

use std::io::{Read as _, Write as _};
use std::time::{Duration, Instant as Clock};

use adapter_tokio::talk::{CallOptions, Dest, SubscribeOptions, Talk, TalkConfig, TypedDelivery};
use adapter_tokio::{Config, Handle};

use super::program::{self, FAR, FEED, START_FEED};
use super::{CHUNK, FarHost, FarMembers, Outcome, TIMEOUT};
use crate::figures::{Table, median};

const RUNS: usize = 5;
/// Duration of a run, from its first byte. It includes the slow start of a new connection.
const DURATION: Duration = Duration::from_secs(10);
pub(super) const SERVER: &str = FAR[0];

#[derive(Clone, Copy)]
enum Transfer {
    Plain,
    Parts,
    Publications,
}

/// Each transfer, and the share of plain TCP that it must reach.
const TRANSFERS: [(&str, Transfer, f64); 3] = [
    ("plain TCP", Transfer::Plain, 0.0),
    ("a response in parts", Transfer::Parts, 0.8),
    ("publications", Transfer::Publications, 0.9),
];

/// Prints the throughputs. With `check`, it fails if swim does not fill the link.
pub(crate) fn compare(host: &FarHost, check: bool) -> Outcome<()> {
    let mut rates = [const { Vec::new() }; TRANSFERS.len()];
    let mut round_trips = Vec::new();
    for run in 1..=RUNS {
        eprintln!("{}: run {run} of {RUNS}", host.namespace);
        for (rates, (_, transfer, _)) in rates.iter_mut().zip(TRANSFERS) {
            let far = FarMembers::start(host, &[SERVER])?;
            round_trips.push(far.round_trip()?);
            rates.push(transfer.run(&far)?);
        }
    }
    let rates = rates.map(median);
    let title = format!("at a round trip of {:.0} ms", median(round_trips) * 1e3);
    let mut table = Table::new(&[&title, "MB/s", "beside TCP"]);
    let mut slow = Vec::new();
    for (rate, (name, _, least)) in rates.into_iter().zip(TRANSFERS) {
        table.push([name.into(), format!("{:.1}", rate / 1e6), format!("{:.2}", rate / rates[0])]);
        if check && rate < least * rates[0] {
            slow.push(name);
        }
    }
    println!("{table}");
    if slow.is_empty() { Ok(()) } else { Err(format!("too slow beside TCP: {}", slow.join("; ")).into()) }
}

impl Transfer {
    /// Returns the bytes per second.
    fn run(self, far: &FarMembers) -> Outcome<f64> {
        let config = TalkConfig::default();
        match self {
            Self::Plain => read_plain(far),
            Self::Parts => far.run_near((Config::lan(), config), read_parts),
            Self::Publications => far.run_near((Config::lan(), config), read_publications),
        }
    }
}

/// Counts the bytes that arrive within [`DURATION`] after the first ones.
#[derive(Default)]
struct Meter {
    start: Option<Clock>,
    bytes: usize,
}

impl Meter {
    /// Returns the bytes per second once the time is over.
    #[allow(clippy::disallowed_methods, reason = "measures time")]
    fn add(&mut self, len: usize) -> Option<f64> {
        let elapsed = self.start.get_or_insert_with(Clock::now).elapsed();
        self.bytes += len;
        (elapsed >= DURATION).then(|| self.bytes as f64 / elapsed.as_secs_f64())
    }
}

pub(super) fn read_plain(far: &FarMembers) -> Outcome<f64> {
    let (mut stream, mut buffer, mut meter) = (far.connect()?, vec![0; CHUNK], Meter::default());
    stream.write_all(&u64::MAX.to_be_bytes())?;
    loop {
        stream.read_exact(&mut buffer)?;
        if let Some(rate) = meter.add(CHUNK) {
            return Ok(rate);
        }
    }
}

pub(super) async fn read_parts(near: Handle<Talk>) -> Outcome<f64> {
    let (mut parts, mut meter) = (program::download(&near, SERVER, usize::MAX), Meter::default());
    while let Some(len) = program::next_part(&mut parts).await? {
        if let Some(rate) = meter.add(len) {
            return Ok(rate);
        }
    }
    Err("the response has ended early".into())
}

async fn read_publications(near: Handle<Talk>) -> Outcome<f64> {
    let mut feed = near.subscribe(&[&FEED], SubscribeOptions::new())?;
    near.joined().await?;
    // The publisher must know the subscription first.
    near.flush(TIMEOUT).await?;
    let _feeding = near.ask_with(Dest::named(SERVER), &START_FEED, &(), CallOptions::new().timeout(TIMEOUT));
    let mut meter = Meter::default();
    loop {
        match feed.next().await {
            Some(TypedDelivery::Message { value, .. }) => {
                if let Some(rate) = meter.add(value.len()) {
                    return Ok(rate);
                }
            }
            other => return Err(format!("{other:?} in place of a message").into()),
        }
    }
}
