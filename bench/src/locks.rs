//! Locks from three voters, compared with three servers of etcd. `bench/peers/etcd` has the same workloads.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{io, thread};

use adapter_std::talk::{LockConfig, LockError, Locks, member};
use swim_codec::Suite;

use crate::Effort;
use crate::figures::{Table, digits, median, median_of};
use crate::programs::Process;
use crate::swim::keyring;

const VOTERS: [&str; 3] = ["v0", "v1", "v2"];
const CONTENDERS: usize = 20;
const LOCK: &str = "job";
/// Time for a release to settle, or for a waiter to queue.
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum time for a grant. The first one takes a lease.
const TIMEOUT: Duration = Duration::from_secs(60);
const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/target/etcd-locks");

#[derive(Clone, Copy)]
struct Workload {
    rounds: usize,
    /// Time for which all contend.
    duration: Duration,
}

/// Seconds for a free lock, seconds for a handover, and grants a second.
type Figures = [f64; 3];
type Run = fn(Workload) -> io::Result<Figures>;

const SYSTEMS: [(&str, Run); 3] = [
    ("swim, AES-256-GCM, files on a disk", |workload| run_swim(workload, tempfile::tempdir()?.path())),
    ("etcd, plain, log on a disk", |workload| run_etcd(workload, tempfile::tempdir()?.path())),
    ("etcd, plain, log in memory", |workload| run_etcd(workload, tempfile::tempdir_in("/dev/shm")?.path())),
];

pub(crate) fn measure(effort: Effort) -> Table {
    let workload = Workload { rounds: effort.pick(11, 51), duration: Duration::from_secs(effort.pick(1, 2)) };
    let mut runs = [const { Vec::new() }; SYSTEMS.len()];
    for _ in 0..effort.seeds {
        for (runs, (_, run)) in runs.iter_mut().zip(SYSTEMS) {
            runs.push(run(workload));
        }
    }
    let mut table = Table::new(&["", "a free lock, ms", "a handover, ms", "grants a second"]);
    for (runs, (name, _)) in runs.iter().zip(SYSTEMS) {
        table.push_runs(name, runs, |runs| {
            let [free, handover, grants] = [0, 1, 2].map(|at| median_of(runs, |run| run[at]));
            [free * 1e3, handover * 1e3, grants].map(digits)
        });
    }
    table
}

fn run_swim(workload: Workload, folder: &Path) -> io::Result<Figures> {
    let contenders = (0..CONTENDERS).map(|number| format!("c{number}"));
    let mut seed = None;
    let mut members = Vec::new();
    for name in VOTERS.into_iter().map(String::from).chain(contenders) {
        let builder = member("bench", &name, keyring(Suite::Aes256Gcm)).bind("127.0.0.1:0");
        let (cluster, _) = builder.spawn().map_err(io::Error::other)?;
        cluster.join(&[seed.get_or_insert(cluster.local_addr().clone()).clone()]);
        members
            .push(cluster.locks(LockConfig::new(VOTERS).file(folder.join(name))).map_err(io::Error::other)?);
    }
    contend(workload, &members[VOTERS.len()..]).map_err(io::Error::other)
}

#[allow(clippy::disallowed_methods, reason = "measures time")]
fn contend(workload: Workload, contenders: &[Locks]) -> Result<Figures, LockError> {
    let lock = |locks: &Locks| locks.lock_within(LOCK, TIMEOUT);
    for locks in contenders {
        drop(lock(locks)?);
    }
    let (holder, waiter) = (&contenders[0], &contenders[1]);

    let mut free = Vec::new();
    for _ in 0..workload.rounds {
        thread::sleep(PAUSE);
        let start = Instant::now();
        let _lease = lock(holder)?;
        free.push(start.elapsed().as_secs_f64());
    }

    let mut handovers = Vec::new();
    for _ in 0..workload.rounds {
        thread::sleep(PAUSE);
        let lease = lock(holder)?;
        let time = thread::scope(|scope| {
            let granted = scope.spawn(|| lock(waiter).map(|_lease| Instant::now()));
            thread::sleep(PAUSE);
            let released = Instant::now();
            drop(lease);
            granted.join().expect("no panic").map(|at| at - released)
        })?;
        handovers.push(time.as_secs_f64());
    }

    let start = Instant::now();
    let count_grants = |locks| {
        let mut grants = 0;
        while start.elapsed() < workload.duration {
            drop(lock(locks)?);
            grants += 1;
        }
        Ok(grants)
    };
    let grants = thread::scope(|scope| {
        let threads: Vec<_> =
            contenders.iter().map(|locks| scope.spawn(move || count_grants(locks))).collect();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).sum::<Result<u32, LockError>>()
    })?;
    Ok([median(free), median(handovers), f64::from(grants) / start.elapsed().as_secs_f64()])
}

fn run_etcd(workload: Workload, folder: &Path) -> io::Result<Figures> {
    // Each server has its own IP address, and all have these two ports.
    let ip = |server: u8| Ipv4Addr::new(127, 0, 77, server + 1);
    let listeners = [TcpListener::bind((ip(0), 0))?, TcpListener::bind((ip(0), 0))?];
    let (peer_port, client_port) = (listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port());
    drop(listeners);
    let url = |server, port| format!("http://{}", SocketAddr::from((ip(server), port)));
    let cluster = [0, 1, 2].map(|server| format!("s{server}={}", url(server, peer_port))).join(",");
    let mut servers = Vec::new();
    for server in 0..3 {
        let (name, peers, clients) = (format!("s{server}"), url(server, peer_port), url(server, client_port));
        let mut command = Command::new("etcd");
        command
            .args(["--name", &name, "--initial-cluster", &cluster])
            .arg("--data-dir")
            .arg(folder.join(&name));
        command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
        command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        servers
            .push(Process(child.map_err(|error| io::Error::other(format!("cannot start etcd: {error}")))?));
    }
    let mut client = Command::new(CLIENT);
    client.arg([0, 1, 2].map(|server| url(server, client_port)).join(","));
    client.args([workload.rounds, CONTENDERS].map(|number| number.to_string()));
    let output = client.arg(workload.duration.as_millis().to_string()).output();
    let output =
        output.map_err(|error| io::Error::other(format!("not built: run bench/peers/build: {error}")))?;
    let numbers: Vec<f64> =
        String::from_utf8_lossy(&output.stdout).split_whitespace().flat_map(str::parse).collect();
    numbers.try_into().map_err(|_| io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()))
}
