//! Events and queries between hosts that run `swim`, while addresses, tunnels and bridges come and go.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::thread::gettid;
use serde_json::Value;

use crate::rig::{Namespace, now, pause};

const PROGRAM: &str = env!("CARGO_BIN_EXE_swim-under-test");
/// Time for a cluster to form, or for messages to arrive, on a busy machine. TCP gives up a connection after 15 minutes.
const TIMEOUT: Duration = Duration::from_secs(90);
const EVENT_INTERVAL: Duration = Duration::from_secs(2);
/// Ten seconds, which is also the time that members have to recover from a fault.
const EVENTS_PER_QUERY: u32 = 5;
/// One query meets the fault, and the next one has to be answered by all.
const EVENTS_PER_FAULT: u32 = 2 * EVENTS_PER_QUERY;

/// A VPN that takes the default route, and leads nowhere.
const TUNNEL: &str = "link add tun0 type veth peer name far0\nlink set far0 up\nlink set tun0 up\n\
                      addr add 10.8.0.2/24 dev tun0\nroute add 0.0.0.0/1 dev tun0\nroute add 128.0.0.0/1 dev tun0\n";
/// The bridge of Docker with one container.
const BRIDGE: &str = "link add docker0 type bridge\nlink add veth0 type veth peer name far1\nlink set far1 up\n\
                      link set veth0 master docker0 up\nlink set docker0 up\naddr add 172.17.0.1/16 dev docker0\n";

/// Hosts on a switch, each with a node that chooses its own address; killed and removed when dropped.
struct Hosts {
    hosts: Vec<Host>,
    _switch: Namespace,
    folder: PathBuf,
}

struct Host {
    node: Child,
    namespace: Namespace,
    /// Last byte of the address.
    addr: u8,
    has_tunnel: bool,
    has_bridge: bool,
}

/// Commands of `ip` that give a host its only address.
fn lease(addr: u8) -> String {
    format!("addr flush dev eth0\naddr add 10.9.8.{addr}/24 dev eth0\nroute add default via 10.9.8.254\n")
}

fn ip(namespace: &Namespace, lines: &str) {
    namespace.command("ip -batch -", lines).expect("ip does it");
}

impl Hosts {
    /// Returns when the cluster has formed, and each node has links to all others.
    fn new(count: u8) -> Self {
        let switch = Namespace::new().expect("a namespace");
        ip(&switch, "link add switch type bridge\nlink set switch up\n");
        let folder =
            PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("churn-{}-{count}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        let mut hosts = Vec::new();
        for host in 0..count {
            let namespace = Namespace::new().expect("a namespace");
            let thread = namespace.run(gettid).as_raw_nonzero();
            ip(&switch, &format!("link add port{host} type veth peer name eth0 netns {thread}\n"));
            ip(&switch, &format!("link set port{host} master switch up\n"));
            ip(&namespace, &format!("link set lo up\nlink set eth0 up\n{}", lease(host + 1)));
            let output = File::create(folder.join(format!("n{host}"))).expect("a file");
            // The first seed is gone, and the route to it leads into a tunnel if there is one.
            let arguments = format!(
                "run --name n{host} --plain --json --preset lan --join 10.7.7.7,10.9.8.1 \
                 --rpc 127.0.0.1:7373 --rpc-auth-file none --state off --on query:ping=echo"
            );
            let node = namespace.run(move || {
                // The node ends with the thread of its host, even if this process is killed.
                let mut command = Command::new("setpriv");
                command.args(["--pdeathsig", "KILL", PROGRAM]).args(arguments.split(' '));
                command.stdin(Stdio::null()).stderr(output.try_clone()?).stdout(output).spawn()
            });
            let node = node.expect("setpriv starts a program");
            hosts.push(Host { node, namespace, addr: host + 1, has_tunnel: false, has_bridge: false });
        }
        let hosts = Self { hosts, _switch: switch, folder };
        hosts.wait_for_responses();
        hosts
    }

    fn command(&self, host: usize, command: &str) -> Result<String, String> {
        self.hosts[host].namespace.command(&format!("{PROGRAM} {command} --rpc 127.0.0.1:7373"), "")
    }

    fn send_event(&self, host: usize, number: usize) {
        self.command(host, &format!("event e{number}")).expect("it is sent");
    }

    /// Sends a query, and returns the hosts that did not respond.
    fn query(&self, host: usize) -> Vec<usize> {
        let responses = self.command(host, "query ping").unwrap_or_default();
        let has_responded = |host| responses.lines().any(|line| line.starts_with(&format!("n{host}:")));
        (0..self.hosts.len()).filter(|&host| !has_responded(host)).collect()
    }

    /// Waits until all members have responded to a query of each one.
    fn wait_for_responses(&self) {
        let end = now() + TIMEOUT;
        for host in 0..self.hosts.len() {
            while let silent @ [_, ..] = &*self.query(host) {
                assert!(now() < end, "hosts {silent:?} do not respond to n{host}");
                pause(Duration::from_millis(200));
            }
        }
    }

    /// Names in the events of one kind that a node has printed, in order.
    fn printed(&self, host: usize, kind: &str) -> Vec<String> {
        let output = fs::read_to_string(self.folder.join(format!("n{host}"))).expect("a file");
        let events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let events = events.filter(|event| event["event"] == kind);
        events.map(|event| event["name"].as_str().expect("a name").to_owned()).collect()
    }

    /// Waits until each node has received the events of the others, and checks that none came twice. `senders` has the
    /// host of each event.
    fn wait_for_events(&self, senders: &[usize]) {
        let end = now() + TIMEOUT;
        for host in 0..self.hosts.len() {
            let foreign = senders.iter().enumerate().filter(|&(_, &sender)| sender != host);
            let sent: Vec<String> = foreign.map(|(number, _)| format!("e{number}")).collect();
            loop {
                let received = self.printed(host, "user");
                let missing: Vec<_> = sent.iter().filter(|event| !received.contains(event)).collect();
                if missing.is_empty() {
                    assert_eq!(received.len(), sent.len(), "n{host} has duplicates: {received:?}");
                    break;
                }
                assert!(now() < end, "n{host} has not received {missing:?}");
                pause(Duration::from_millis(200));
            }
        }
    }

    /// Gives each of these hosts another address.
    fn readdress(&mut self, changes: &[(usize, u8)]) {
        for &(host, addr) in changes {
            ip(&self.hosts[host].namespace, &lease(addr));
            self.hosts[host].addr = addr;
        }
        // The effect of the gratuitous ARP that a DHCP client sends.
        for host in &self.hosts {
            ip(&host.namespace, "neigh flush dev eth0\n");
        }
    }

    /// Injects a random fault. Returns its description, and the hosts that have lost their address.
    fn inject_fault(&mut self, rng: &mut SmallRng) -> (String, Vec<usize>) {
        let count = self.hosts.len();
        let host = rng.random_range(0..count);
        match rng.random_range(0..4) {
            0 => {
                let is_free = |addr: &u8| self.hosts.iter().all(|host| host.addr != *addr);
                let free: Vec<u8> = (1..=40).filter(is_free).collect();
                let addr = free[rng.random_range(0..free.len())];
                self.readdress(&[(host, addr)]);
                (format!("n{host} moves to 10.9.8.{addr}"), vec![host])
            }
            1 => {
                let other = (host + rng.random_range(1..count)) % count;
                self.readdress(&[(host, self.hosts[other].addr), (other, self.hosts[host].addr)]);
                (format!("n{host} and n{other} swap addresses"), vec![host, other])
            }
            kind => {
                // Few hosts, so that short runs remove interfaces, too.
                let number = host % 3;
                let Host { namespace, has_tunnel, has_bridge, .. } = &mut self.hosts[number];
                let (name, exists, add, remove) = match kind {
                    2 => ("tunnel", has_tunnel, TUNNEL, "link del tun0\n"),
                    _ => ("bridge", has_bridge, BRIDGE, "link del veth0\nlink del docker0\n"),
                };
                *exists = !*exists;
                ip(namespace, if *exists { add } else { remove });
                (format!("n{number} {} a {name}", if *exists { "gets" } else { "loses" }), Vec::new())
            }
        }
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for Host { node, .. } in &mut self.hosts {
            // Fails only if it has already ended.
            let _ = node.kill();
            let _ = node.wait();
        }
        if thread::panicking() {
            println!("the output of the nodes is in {}", self.folder.display());
        } else {
            let _ = fs::remove_dir_all(&self.folder);
        }
    }
}

pub(crate) fn events_and_queries_reach_a_host_whose_address_was_replaced() {
    let mut hosts = Hosts::new(3);
    hosts.readdress(&[(2, 33)]);
    for host in 0..3 {
        hosts.send_event(host, host);
    }
    hosts.wait_for_responses();
    hosts.wait_for_events(&[0, 1, 2]);
}

/// No event is lost, all members respond ten seconds after a fault, and none that kept its address is declared dead.
pub(crate) fn twelve_nodes_talk_while_their_network_changes(time: Duration, seed: u64) {
    let mut hosts = Hosts::new(12);
    let count = hosts.hosts.len();
    let mut rng = SmallRng::seed_from_u64(seed);
    let (end, mut senders, mut violations) = (now() + time, Vec::new(), 0);
    // Number of failures that each node had reported before the current fault.
    let mut reported = vec![0; count];
    while now() < end {
        let (fault, moved) = hosts.inject_fault(&mut rng);
        let started = now();
        let mut findings = Vec::new();
        thread::scope(|scope| {
            let hosts = &hosts;
            let mut queries = Vec::new();
            for step in 0..EVENTS_PER_FAULT {
                if step % EVENTS_PER_QUERY == 0 {
                    let host = rng.random_range(0..count);
                    queries.push((host, scope.spawn(move || hosts.query(host))));
                }
                let sender = rng.random_range(0..count);
                hosts.send_event(sender, senders.len());
                senders.push(sender);
                pause((started + EVENT_INTERVAL * (step + 1)).saturating_duration_since(now()));
            }
            for (host, query) in queries.into_iter().skip(1) {
                let silent = query.join().expect("no panic");
                if !silent.is_empty() {
                    findings.push(format!("hosts {silent:?} did not respond to n{host}"));
                }
            }
        });
        for (host, reported) in reported.iter_mut().enumerate() {
            for dead in hosts.printed(host, "failed").into_iter().skip(*reported) {
                *reported += 1;
                if !moved.iter().any(|moved| dead == format!("n{moved}")) {
                    findings.push(format!("n{host} declared {dead} dead"));
                }
            }
        }
        println!("{fault}: {}", if findings.is_empty() { "ok".into() } else { findings.join("; ") });
        violations += findings.len();
    }
    hosts.wait_for_events(&senders);
    println!("all nodes have received all {} events", senders.len());
    assert_eq!(violations, 0, "see the lines above");
}
