//! Eight hosts, each a network namespace with its own firewall, and the link between them.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::thread::UnshareFlags;
use tappers::{Interface, Tun};

use crate::link::{Faults, Link, address, network_of, other_address};

pub(crate) const HOSTS: usize = 8;

/// The name of the interface on each host.
const INTERFACE: &str = "swim0";

/// Hosts on one link, removed on drop.
pub(crate) struct Rig {
    link: Link,
    hosts: Vec<Host>,
}

struct Host {
    namespace: Namespace,
    rules: Rules,
}

impl Rig {
    /// Creates the hosts. `seed` determines the random faults of the link. Fails if this process may not create
    /// namespaces.
    pub(crate) fn new(seed: u64) -> Result<Self, String> {
        let hosts: Vec<Host> = (0..HOSTS).map(|_| Host::new()).collect::<Result<_, _>>()?;
        let interfaces: Result<_, _> =
            hosts.iter().enumerate().map(|(number, host)| host.connect(number)).collect();
        let mut rig = Self { link: Link::new(interfaces?, seed), hosts };
        for host in 0..HOSTS {
            rig.rule(host, |_| {})?;
        }
        Ok(rig)
    }

    pub(crate) fn host(&self, host: usize) -> &Namespace {
        &self.hosts[host].namespace
    }

    /// Sets the faults of all directions.
    pub(crate) fn faults(&self, faults: Faults) {
        self.link.set_all(faults);
    }

    /// Sets the faults of one direction.
    pub(crate) fn faults_between(&self, from: usize, to: usize, faults: Faults) {
        self.link.set(from, to, faults);
    }

    /// Sets the packet loss of all hosts, per thousand packets.
    pub(crate) fn lose(&mut self, per_mille: u32) {
        self.rules(|rules| rules.loss = per_mille);
    }

    /// Silently drops packets of more bytes at all hosts.
    pub(crate) fn lose_longer_than(&mut self, longest: u16) {
        self.rules(|rules| rules.longest = Some(longest));
    }

    /// Silently drops packets from `from` to `to`.
    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.rules_of(to, |rules| {
            rules.deaf_to.insert(from);
        });
    }

    /// Drops all packets between two groups.
    pub(crate) fn split(&mut self, some: &[usize], others: &[usize]) {
        for &one in some {
            for &other in others {
                self.cut(one, other);
                self.cut(other, one);
            }
        }
    }

    /// Makes the kernel of `host` refuse to send, and drop all input.
    pub(crate) fn block(&mut self, host: usize) {
        self.rules_of(host, |rules| {
            rules.mute_to = (0..HOSTS).filter(|&other| other != host).collect();
            rules.deaf_to.clone_from(&rules.mute_to);
        });
    }

    /// Removes all partitions, but not the packet loss.
    pub(crate) fn heal(&mut self) {
        self.rules(|rules| {
            rules.deaf_to.clear();
            rules.mute_to.clear();
        });
    }

    /// Takes the interface down and removes its address.
    pub(crate) fn unplug(&self, host: usize) {
        self.ip(host, &format!("link set {INTERFACE} down\naddr flush dev {INTERFACE}"));
    }

    pub(crate) fn plug_in(&self, host: usize) {
        self.ip(host, &configuration(host));
    }

    /// Adds an address in a second network to each host.
    pub(crate) fn add_network(&self) {
        (0..HOSTS)
            .for_each(|host| self.ip(host, &format!("addr add {}/24 dev {INTERFACE}", other_address(host))));
    }

    /// Replaces the address of a host, like a new DHCP lease.
    pub(crate) fn change_address(&self, host: usize) {
        let (old, new) = (address(host), other_address(host));
        for other in (0..HOSTS).filter(|&other| other != host) {
            self.ip(other, &format!("route add {new}/32 dev {INTERFACE}"));
        }
        let addrs = format!("addr del {old}/24 dev {INTERFACE}\naddr add {new}/24 dev {INTERFACE}");
        self.ip(host, &format!("{addrs}\nroute add {}/24 dev {INTERFACE}", network_of(old)));
    }

    fn ip(&self, host: usize, lines: &str) {
        self.host(host).command("ip -batch -", lines).expect("ip does it");
    }

    fn rules(&mut self, change: impl Fn(&mut Rules)) {
        (0..HOSTS).for_each(|host| self.rules_of(host, &change));
    }

    fn rules_of(&mut self, host: usize, change: impl FnOnce(&mut Rules)) {
        self.rule(host, change).expect("nft does it");
    }

    fn rule(&mut self, host: usize, change: impl FnOnce(&mut Rules)) -> Result<(), String> {
        let Host { namespace, rules } = &mut self.hosts[host];
        change(rules);
        namespace.command("nft -f -", &rules.script()).map(drop)
    }
}

impl Host {
    fn new() -> Result<Self, String> {
        Ok(Self { namespace: Namespace::new()?, rules: Rules::default() })
    }

    /// Creates the interface of the host, and returns its other end.
    fn connect(&self, number: usize) -> Result<Tun, String> {
        let interface = self.namespace.run(|| {
            let mut tun = Tun::new_named(Interface::new(INTERFACE)?)?;
            tun.set_nonblocking(true)?;
            Ok::<_, std::io::Error>(tun)
        });
        let interface = interface.map_err(|error| format!("cannot make a TUN interface: {error}"))?;
        self.namespace.command("ip -batch -", &configuration(number))?;
        Ok(interface)
    }
}

/// Commands for the host's interface. Its queue is long, so that only the rules drop packets.
fn configuration(host: usize) -> String {
    format!(
        "link set lo up\naddr add {}/24 dev {INTERFACE}\nlink set {INTERFACE} up txqueuelen 10000\n",
        address(host)
    )
}

type Job = Box<dyn FnOnce() + Send>;

/// A thread in an unnamed network namespace, which runs jobs there.
///
/// The kernel removes the namespace with its interfaces and rules when the thread ends, for any reason. Child processes
/// can request to be killed at that time. So nothing is left behind, even if this process is killed.
pub(crate) struct Namespace {
    jobs: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

impl Namespace {
    /// Fails if this process may not create namespaces.
    pub(crate) fn new() -> Result<Self, String> {
        let (jobs, waiting) = mpsc::channel::<Job>();
        let (sender, receiver) = mpsc::channel();
        let thread = thread::spawn(move || {
            let entered = unshare(UnshareFlags::NEWNET);
            let is_there = entered.is_ok();
            let _ = sender.send(entered);
            if is_there {
                waiting.into_iter().for_each(|job| job());
            }
        });
        let entered = receiver.recv().expect("the thread tells");
        let namespace = Self { jobs: Some(jobs), thread: Some(thread) };
        entered.map(|()| namespace).map_err(|error| format!("cannot make a network namespace: {error}"))
    }

    /// Runs a job in the namespace, and returns its result.
    pub(crate) fn run<R: Send + 'static>(&self, job: impl FnOnce() -> R + Send + 'static) -> R {
        let (sender, receiver) = mpsc::channel();
        let job: Job = Box::new(move || drop(sender.send(job())));
        self.jobs.as_ref().expect("until the drop").send(job).expect("the thread lives");
        receiver.recv().expect("the job was done")
    }

    /// Runs a program in the namespace with this input, and returns its output.
    pub(crate) fn command(&self, line: &str, input: &str) -> Result<String, String> {
        let (line, input) = (line.to_owned(), input.to_owned());
        self.run(move || command(&line, &input))
    }

    /// Replaces `/etc/hosts` for the threads and programs that start in the namespace from now on.
    pub(crate) fn set_hosts_file(&self, file: &Path) -> Result<(), String> {
        self.run(|| unshare(UnshareFlags::NEWNS)).map_err(|error| error.to_string())?;
        self.command("mount --make-rprivate /", "")?;
        self.command(&format!("mount --bind {} /etc/hosts", file.display()), "").map(drop)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.jobs = None;
        // A panic of the thread was already reported to the caller.
        let _ = self.thread.take().expect("one drop").join();
    }
}

#[allow(deprecated, reason = "what replaces it is unsafe, for flags that are not used here")]
fn unshare(flags: UnshareFlags) -> rustix::io::Result<()> {
    rustix::thread::unshare(flags)
}

fn command(line: &str, input: &str) -> Result<String, String> {
    let failed = |what: &str| format!("`{line}`: {what}");
    let mut words = line.split_whitespace();
    let mut child = Command::new(words.next().unwrap_or_default())
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| failed(&error.to_string()))?;
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(input.as_bytes()).map_err(|error| failed(&error.to_string()))?;
    drop(stdin);
    let output = child.wait_with_output().map_err(|error| failed(&error.to_string()))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(failed(&format!("{} {}", output.status, String::from_utf8_lossy(&output.stderr))))
    }
}

/// Rules of nftables for one host. Packets to itself always pass.
#[derive(Clone, Default)]
pub(crate) struct Rules {
    /// Lost input packets per thousand.
    pub(crate) loss: u32,
    /// Maximum length of input packets. ICMP is dropped as well, because it would notify the sender.
    pub(crate) longest: Option<u16>,
    /// Hosts whose packets are dropped silently on arrival.
    pub(crate) deaf_to: BTreeSet<usize>,
    /// Hosts to which the kernel refuses to send.
    pub(crate) mute_to: BTreeSet<usize>,
}

impl Rules {
    /// A script for `nft -f` that replaces all earlier rules atomically.
    pub(crate) fn script(&self) -> String {
        let mut input = String::new();
        let mut output = String::new();
        for &host in &self.deaf_to {
            let _ = writeln!(input, "ip saddr {} drop", address(host));
        }
        for &host in &self.mute_to {
            let _ = writeln!(output, "ip daddr {} drop", address(host));
        }
        if self.loss > 0 {
            let _ = writeln!(input, "numgen random mod 1000 < {} drop", self.loss);
        }
        if let Some(longest) = self.longest {
            let _ = writeln!(input, "ip protocol icmp drop\nip length > {longest} drop");
        }
        format!(
            "add table ip swim\ndelete table ip swim\ntable ip swim {{\n\
             chain input {{ type filter hook input priority 0; iif lo accept\n{input}}}\n\
             chain output {{ type filter hook output priority 0; oif lo accept\n{output}}}\n}}\n"
        )
    }
}

#[allow(clippy::disallowed_methods, reason = "this is the tests' clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[allow(clippy::disallowed_methods, reason = "nothing to wait for but the state itself")]
pub(crate) fn pause(time: Duration) {
    thread::sleep(time);
}
