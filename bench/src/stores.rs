//! Key-values: eleven members with 50 000 keys on real sockets, compared with chitchat, and the traffic of up to two hundred
//! members on the virtual network.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant as Clock};

use adapter_tokio::talk::{StoreConfig, StoreWrite, Talk, TalkConfig, member};
use adapter_tokio::{Handle, Keyring};
use sim::{Cluster, NodeId, Step};
use swim_codec::Suite;
use swim_core::MemberId;
use tokio::runtime::Builder;

use crate::Effort;
use crate::cluster::{VIRTUAL_TIMEOUT, addr, time_until_all};
use crate::figures::{Table, digits, median_of};
use crate::programs::output_of;
use crate::swim::{keyring, node};

const MEMBERS: usize = 11;
const KEYS: usize = 4_545;
/// Length of a value, in bytes.
const VALUE: usize = 160;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Seconds until the first member has all keys, until a new member has, and until all have one more.
type Times = [f64; 3];

pub(crate) fn measure(effort: Effort) -> Table {
    let mut runs = [const { Vec::new() }; 3];
    for _ in 0..effort.pick(1, 5) {
        runs[0].push(swim(None));
        runs[1].push(swim(Some(Suite::Aes256Gcm)));
        runs[2].push(chitchat());
    }
    let mut table =
        Table::new(&["ms until", "the first member has all", "a new member has all", "all have a change"]);
    for (name, runs) in ["swim, plain", "swim, AES-256-GCM", "chitchat 0.13, plain"].into_iter().zip(runs) {
        table.push_runs(name, &runs, |runs| {
            [0, 1, 2].map(|at| format!("{:.1}", median_of(runs, |run| run[at]) * 1e3))
        });
    }
    table
}

fn swim(suite: Option<Suite>) -> io::Result<Times> {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let _entered = runtime.enter();
    let start = |number: usize, seed: Option<&Handle<Talk>>| {
        let keys = suite.map_or_else(Keyring::plain, keyring);
        let new = member("bench", &format!("m{number}"), keys).bind("127.0.0.1:0");
        let new = seed.iter().fold(new, |new, seed| new.join(seed.local_addr()));
        new.spawn().map(|(handle, _events)| handle).map_err(io::Error::other)
    };
    let first = start(0, None)?;
    let mut members = vec![first.clone()];
    for number in 1..MEMBERS {
        members.push(start(number, Some(&first))?);
    }
    let open = |member: &Handle<Talk>| member.store(StoreConfig::new()).map_err(io::Error::other);
    let stores = members.iter().map(open).collect::<io::Result<Vec<_>>>()?;
    time_until(|| members.iter().all(|member| member.members().len() == MEMBERS))?;

    let has_all =
        |member: &Handle<Talk>| (0..MEMBERS).all(|owner| member.store_of(&format!("m{owner}")).len() >= KEYS);
    let all = time_after(
        || {
            for store in &stores {
                for key in 0..KEYS {
                    store.set(&format!("split:{key:08}"), vec![b'x'; VALUE]).map_err(io::Error::other)?;
                }
            }
            Ok(())
        },
        || has_all(&first),
    )?;
    time_until(|| members.iter().all(has_all))?;
    let mut new = None;
    let joined = time_after(
        || {
            let member = new.insert(start(MEMBERS, Some(&first))?);
            open(member).map(drop)
        },
        || true,
    )?;
    let new = new.ok_or(io::ErrorKind::NotFound)?;
    let joined = joined + time_until(|| has_all(&new))?;
    let change = time_after(
        || stores[3].set("changed", "1").map_err(io::Error::other),
        || members.iter().all(|member| member.store_of("m3").get("changed").is_some()),
    )?;
    Ok([all, joined, change])
}

fn time_until(is_true: impl Fn() -> bool) -> io::Result<f64> {
    time_after(|| Ok(()), is_true)
}

/// Returns the seconds from `act` until a state is reached.
#[allow(clippy::disallowed_methods, reason = "measures time")]
fn time_after(act: impl FnOnce() -> io::Result<()>, is_true: impl Fn() -> bool) -> io::Result<f64> {
    let start = Clock::now();
    act()?;
    while !is_true() {
        if start.elapsed() > TIMEOUT {
            return Err(io::Error::other(format!("not reached in {TIMEOUT:?}")));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(start.elapsed().as_secs_f64())
}

fn chitchat() -> io::Result<Times> {
    let text = output_of("chitchat", "store", [])?;
    let times = text.split_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>();
    let times = times.ok().and_then(|times| times.try_into().ok());
    times.ok_or_else(|| io::Error::other("the program did not print three numbers"))
}

/// Length of a value on the virtual network, in bytes.
const SIMULATED_VALUE: usize = 500;
/// Time over which traffic is counted.
const MEASURED: Duration = Duration::from_secs(60);
/// Number of changes within that time, each by another member.
const CHANGES: u32 = 10;

pub(crate) fn measure_copies(effort: Effort) -> Table {
    let mut table = Table::new(&[
        "members, KB of each",
        "all know everything, s",
        "sent for each stored byte",
        "at rest, B/s",
        "a change, B",
        "all have it, ms",
    ]);
    for &members in effort.pick::<&[u32]>(&[20], &[50, 100, 200]) {
        for keys in [10, 100] {
            let name = format!("{members}, {}", keys * SIMULATED_VALUE / 1_000);
            match copies(members, keys) {
                Some(figures) => table.push([name].into_iter().chain(figures.map(digits))),
                None => table.push_missing(&name, &format!("not reached in {VIRTUAL_TIMEOUT:?}")),
            }
        }
    }
    table
}

/// Returns the figures of a row. Bytes are those that one member sends, on average.
fn copies(members: u32, keys: usize) -> Option<[f64; 5]> {
    let mut cluster: Cluster<Talk> = Cluster::new(1);
    cluster.keep_events(false);
    let total = Rc::new(Cell::new(0));
    let counted = Rc::clone(&total);
    cluster.watch(move |step: &Step<'_, Talk>| {
        counted.set(counted.get() + step.sent.iter().map(|sent| sent.bytes.len()).sum::<usize>());
        Ok(())
    });
    let take_sent = || total.take() as f64 / f64::from(members);
    let mut owners: Vec<(NodeId, MemberId)> = Vec::new();
    for number in 0..members {
        let added = cluster.add(addr(number), |seed, now| {
            let mut node = node(number, addr(number), keyring(Suite::Aes256Gcm), seed, now);
            node.join(now, &[addr(0)]);
            let mut talk = Talk::new(node, TalkConfig::default()).expect("the default settings");
            talk.open_store(now, StoreConfig::new(), StoreWrite::new()).expect("room for a register");
            talk
        });
        owners.push((added, cluster.machines().get(added)?.node().local().name().id()));
    }
    cluster.run_for(MEASURED);

    take_sent();
    let values =
        (0..keys).fold(StoreWrite::new(), |write, key| write.set(key.to_string(), vec![7; SIMULATED_VALUE]));
    for &(node, _) in &owners {
        cluster.with(node, |talk, now| talk.write_store(now, values.clone()))?.ok()?;
    }
    let has_all = |talk: &Talk| {
        owners.iter().all(|&(_, owner)| talk.store_of(owner).is_some_and(|copy| copy.len() == keys))
    };
    let copied = time_until_all(&mut cluster, has_all)?;
    // Includes the gossip that follows, and lets unused links close.
    cluster.run_for(2 * MEASURED);
    let for_each_byte = take_sent() / (f64::from(members - 1) * (keys * SIMULATED_VALUE) as f64);

    cluster.run_for(MEASURED);
    let at_rest = take_sent();

    let (start, mut slowest) = (cluster.now(), Duration::ZERO);
    for &(node, owner) in owners.iter().take(CHANGES as usize) {
        cluster
            .with(node, |talk, now| {
                talk.write_store(now, StoreWrite::new().set("new", vec![7; SIMULATED_VALUE]))
            })?
            .ok()?;
        let has_it = |talk: &Talk| talk.store_of(owner).is_some_and(|copy| copy.get("new").is_some());
        slowest = slowest.max(time_until_all(&mut cluster, has_it)?);
        cluster.run_for(MEASURED / CHANGES / 2);
    }
    cluster.run_for((start + MEASURED).since(cluster.now()));
    let change = (take_sent() - at_rest) / f64::from(CHANGES);
    let at_rest = at_rest / MEASURED.as_secs_f64();
    Some([copied.as_secs_f64(), for_each_byte, at_rest, change, slowest.as_secs_f64() * 1e3])
}
