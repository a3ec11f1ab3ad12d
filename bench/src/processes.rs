//! Idle clusters on real sockets, each in its own process and network namespace. Measured from outside, so that the
//! method is the same for every library and language.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant as Clock};
use std::{env, fs, thread};

use adapter_std::Handle;
use adapter_std::machine::{Sockets, spawn};
use clap::ValueEnum;
use swim_codec::{Keyring, Suite};
use swim_core::{Instant, Machine, Node};

use crate::Effort;
use crate::cluster::Peer;
use crate::figures::{Table, digits, median_of};
use crate::foca::FocaPeer;
use crate::programs::Process;
use crate::swim::{keyring, node};

/// A cluster to measure.
struct Cluster {
    name: &'static str,
    program: Program,
    nodes: u32,
}

enum Program {
    /// This program, run as `bench host WORD`.
    Host(&'static str),
    /// A program built by `bench/peers/build`, with its arguments.
    Peer(&'static [&'static str]),
}

const CLUSTERS: [Cluster; 7] = [
    Cluster { name: "swim", program: Program::Host("swim"), nodes: 200 },
    Cluster { name: "swim, HMAC-SHA256", program: Program::Host("sealed"), nodes: 200 },
    Cluster { name: "foca 2.0 on adapter-std", program: Program::Host("foca"), nodes: 200 },
    Cluster {
        name: "memberlist 0.8 (Rust, tokio)",
        program: Program::Peer(&["release/memberlist"]),
        nodes: 200,
    },
    Cluster {
        name: "chitchat 0.13 (Rust, tokio)",
        program: Program::Peer(&["release/chitchat"]),
        nodes: 200,
    },
    Cluster { name: "memberlist 0.2.2 (Go)", program: Program::Peer(&["go-memberlist"]), nodes: 64 },
    Cluster {
        name: "swim-protocol 0.6 (Python)",
        program: Program::Peer(&["python/bin/python", "../python/cluster.py"]),
        nodes: 20,
    },
];

/// Directory of the programs built by `bench/peers/build`.
const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/target");

/// Resources used by one node per second, and its memory.
struct NodeCost {
    micros: f64,
    packets: f64,
    bytes: f64,
    kibibytes: f64,
}

pub(crate) fn measure(effort: Effort) -> Table {
    let mut runs = [const { Vec::new() }; CLUSTERS.len()];
    for _ in 0..effort.pick(1, 3) {
        for (runs, cluster) in runs.iter_mut().zip(&CLUSTERS) {
            runs.push(cluster.cost(effort));
        }
    }
    let mut table =
        Table::new(&["per node and second", "nodes", "µs of CPU", "packets", "bytes", "KiB of memory"]);
    for (runs, cluster) in runs.iter().zip(&CLUSTERS) {
        cluster.show(runs, &mut table);
    }
    table
}

impl Cluster {
    /// Adds a row with the medians of all runs, or with the error if all failed.
    fn show(&self, runs: &[io::Result<NodeCost>], table: &mut Table) {
        table.push_runs(self.name, runs, |costs| {
            let middle = |of: fn(&&NodeCost) -> f64| digits(median_of(costs, of));
            [
                self.nodes.to_string(),
                middle(|c| c.micros),
                middle(|c| c.packets),
                middle(|c| c.bytes),
                middle(|c| c.kibibytes),
            ]
        });
    }

    #[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
    fn cost(&self, effort: Effort) -> io::Result<NodeCost> {
        let (settle, measured) = effort.pick((3, 5), (15, 30));
        let (program, arguments) = self.command()?;
        let process = ClusterProcess::start(&program, &arguments)
            .map_err(|error| io::Error::other(format!("did not start: {error}")))?;
        thread::sleep(Duration::from_secs(settle));
        let before = process.usage()?;
        thread::sleep(Duration::from_secs(measured));
        Ok(self.cost_between(before, process.usage()?, measured))
    }

    fn command(&self) -> io::Result<(PathBuf, Vec<String>)> {
        let (program, mut arguments) = match self.program {
            Program::Host(word) => (env::current_exe()?, vec!["host".into(), word.into()]),
            Program::Peer(words) => {
                let [program, rest @ ..] = words else { return Err(io::ErrorKind::InvalidInput.into()) };
                let program = PathBuf::from(PEERS).join(program);
                if !program.exists() {
                    return Err(io::Error::other("not built: run bench/peers/build"));
                }
                (program, rest.iter().map(|word| format!("{PEERS}/{word}")).collect())
            }
        };
        arguments.push(self.nodes.to_string());
        Ok((program, arguments))
    }

    fn cost_between(&self, before: Usage, after: Usage, seconds: u64) -> NodeCost {
        let node_seconds = f64::from(self.nodes) * seconds as f64;
        NodeCost {
            micros: (after.cpu.saturating_sub(before.cpu)).as_secs_f64() * 1e6 / node_seconds,
            packets: (after.packets - before.packets) as f64 / node_seconds,
            bytes: (after.bytes - before.bytes) as f64 / node_seconds,
            kibibytes: after.resident as f64 / 1_024.0 / f64::from(self.nodes),
        }
    }
}

/// Time within which a cluster must be ready.
const TIMEOUT: Duration = Duration::from_secs(300);

/// A running cluster. Its program takes the number of nodes as the last argument, prints `ready` once all nodes know
/// each other, and runs until its standard input ends.
struct ClusterProcess(Process);

/// Resources used since the start of the process.
#[derive(Clone, Copy)]
struct Usage {
    /// CPU time of all threads.
    cpu: Duration,
    /// Packets on its loopback interface, both UDP and TCP.
    packets: u64,
    /// Bytes of these packets, including headers.
    bytes: u64,
    /// Current resident memory in bytes.
    resident: u64,
}

impl ClusterProcess {
    /// Starts a program in its own network namespace, and waits until it is ready.
    fn start(program: &Path, arguments: &[String]) -> io::Result<Self> {
        let mut child = Command::new("unshare")
            .args(["--map-root-user", "--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"])
            .arg(program)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = child.stdout.take().expect("it is piped");
        let process = Self(Process(child));
        // The thread ends with the process that it reads from.
        let (sender, ready) = mpsc::channel();
        thread::spawn(move || {
            let ready = BufReader::new(output).lines().any(|line| line.is_ok_and(|line| line == "ready"));
            sender.send(ready)
        });
        match ready.recv_timeout(TIMEOUT) {
            Ok(true) => Ok(process),
            Ok(false) => Err(io::Error::other("the program ended before the cluster was ready")),
            Err(_) => Err(io::Error::other(format!("not ready within {TIMEOUT:?}"))),
        }
    }

    fn usage(&self) -> io::Result<Usage> {
        let Self(Process(child)) = self;
        let proc = PathBuf::from(format!("/proc/{}", child.id()));
        let devices = fs::read_to_string(proc.join("net/dev"))?;
        let [bytes, packets] = loopback_traffic(&devices).ok_or(unexpected("net/dev"))?;
        Ok(Usage { cpu: cpu(&proc.join("task"))?, packets, bytes, resident: resident(&proc)? })
    }
}

/// Returns the CPU time of all current threads. That of threads which have ended is missing.
pub(crate) fn cpu(tasks: &Path) -> io::Result<Duration> {
    let mut nanos = 0;
    for task in fs::read_dir(tasks)? {
        // The thread may have ended since `read_dir`.
        let Ok(stat) = fs::read_to_string(task?.path().join("schedstat")) else { continue };
        nanos += first_number(&stat).ok_or(unexpected("schedstat"))?;
    }
    Ok(Duration::from_nanos(nanos))
}

fn resident(proc: &Path) -> io::Result<u64> {
    let status = fs::read_to_string(proc.join("status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    Ok(1_024 * line.and_then(first_number).ok_or(unexpected("status"))?)
}

/// Returns the bytes and packets received by the loopback interface.
fn loopback_traffic(devices: &str) -> Option<[u64; 2]> {
    let line = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:"))?;
    let mut numbers = line.split_whitespace().map(str::parse);
    Some([numbers.next()?.ok()?, numbers.next()?.ok()?])
}

fn first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}

fn unexpected(file: &str) -> io::Error {
    io::Error::other(format!("unexpected format of /proc/PID/{file}"))
}

/// The library of the cluster, and its seal.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum HostedCluster {
    /// swim with plain frames
    Swim,
    /// swim with HMAC-SHA256
    Sealed,
    /// foca on adapter-std, since it does not have an adapter
    Foca,
}

/// Time within which all members must know each other.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);

/// Prints `ready` once all nodes know each other, and runs until the standard input ends.
pub(crate) fn host(cluster: HostedCluster, nodes: u32) {
    match cluster {
        HostedCluster::Swim => serve(&swim(nodes, &Keyring::plain()), nodes),
        HostedCluster::Sealed => serve(&swim(nodes, &keyring(Suite::HmacSha256)), nodes),
        HostedCluster::Foca => serve(&foca(nodes), nodes),
    }
}

fn swim(nodes: u32, keyring: &Keyring) -> Vec<Handle<Node>> {
    let sockets = bind(nodes);
    let first = sockets[0].local_addr().clone();
    let start = |(number, sockets): (u32, Sockets)| {
        let member = node(number, sockets.local_addr().clone(), keyring.clone(), seed(number), Instant::ZERO);
        let handle = run_on(sockets, member);
        if number > 0 {
            handle.join(std::slice::from_ref(&first));
        }
        handle
    };
    (0..).zip(sockets).map(start).collect()
}

/// Adds all members to each node directly. With gossip alone, foca needs minutes until they know each other, and only
/// the idle cluster after that is measured.
fn foca(nodes: u32) -> Vec<Handle<FocaPeer>> {
    let sockets = bind(nodes);
    let addrs: Vec<SocketAddr> = sockets.iter().map(ip).collect();
    let start = |(number, sockets): (u32, Sockets)| {
        let own = ip(&sockets);
        let handle = run_on(sockets, FocaPeer::at(own, nodes, seed(number), Instant::ZERO));
        let others = addrs.iter().copied().filter(|&addr| addr != own);
        handle.with(|peer, now| peer.learn(now, others));
        handle
    };
    (0..).zip(sockets).map(start).collect()
}

fn bind(nodes: u32) -> Vec<Sockets> {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    (0..nodes).map(|_| Sockets::bind(any).expect("a free port")).collect()
}

fn ip(sockets: &Sockets) -> SocketAddr {
    sockets.local_addr().as_ip().expect("bound to an IP address")
}

fn run_on<M: Machine<Event: Send> + Send + 'static>(sockets: Sockets, machine: M) -> Handle<M> {
    spawn(machine, sockets).expect("a thread").0
}

fn seed(number: u32) -> [u8; 32] {
    let mut seed = [1; 32];
    seed[..4].copy_from_slice(&number.to_be_bytes());
    seed
}

#[allow(clippy::disallowed_methods, reason = "polls the nodes before the measurement")]
fn serve<P: Peer<Event: Send> + Send + 'static>(handles: &[Handle<P>], nodes: u32) {
    let start = Clock::now();
    let knows_all = |handle: &Handle<P>| handle.with(|peer, _| peer.members() == nodes as usize);
    while !handles.iter().all(knows_all) {
        assert!(start.elapsed() < JOIN_TIMEOUT, "not all members know each other after {JOIN_TIMEOUT:?}");
        thread::sleep(Duration::from_millis(100));
    }
    println!("ready");
    let _end = io::stdin().read_to_end(&mut Vec::new());
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: Cluster =
        Cluster { name: "peer", program: Program::Peer(&["nothing/of/this/name"]), nodes: 3 };

    #[test]
    fn a_peer_that_is_not_built_has_a_row_with_the_command_to_build_it() {
        let mut table = Table::new(&["", "nodes", "µs of CPU"]);
        PEER.show(&[PEER.cost(Effort::new(true))], &mut table);
        let text = table.to_string();
        assert!(text.contains("peer  not built: run bench/peers/build"), "{text}");
    }

    #[test]
    fn failed_runs_are_ignored_if_another_one_succeeded() {
        let cost = NodeCost { micros: 1.5, packets: 2.0, bytes: 3.0, kibibytes: 4.0 };
        let mut table = Table::new(&["", "nodes", "µs of CPU", "packets", "bytes", "KiB"]);
        PEER.show(&[Err(io::Error::other("not ready")), Ok(cost)], &mut table);
        let text = table.to_string();
        let row = text.lines().last().unwrap_or_default().split_whitespace();
        assert!(row.eq(["peer", "3", "1.50", "2.00", "3.00", "4.00"]), "{text}");
    }

    #[test]
    fn traffic_is_read_from_the_line_of_the_loopback_interface() {
        let devices = "Inter-| Receive\n face |bytes packets\n  eth0: 9 9 9\n    lo:  1200      7    0 0\n";
        assert_eq!(loopback_traffic(devices), Some([1_200, 7]));
        assert_eq!(loopback_traffic("eth0: 1 2"), None);
    }
}
