//! Hosts that run `swim` move to another network, one after the other.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use serde_json::Value;

use crate::link::{address, other_address};
use crate::rig::{Rig, now, pause};

const PROGRAM: &str = env!("CARGO_BIN_EXE_swim-under-test");
/// Time for all members to follow one that has moved, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// First argument of a process that executes `swim`, and is killed with its parent.
const ARGUMENT: &str = "--as-swim";
const HOSTS: usize = 6;
/// Address for commands. Each host has its own loopback interface.
const RPC: &str = "--rpc 127.0.0.1:7373";
/// A member may wait for a processor for a minute, also while it leaves.
const PATIENT: &str = "--suspicion-multiplier 100 --leave-timeout 60s";

/// Executes `swim` if this process was started for that.
pub(crate) fn exec_swim() {
    let mut arguments = std::env::args().skip(1);
    if arguments.next().as_deref() == Some(ARGUMENT) {
        set_parent_process_death_signal(Some(Signal::KILL)).expect("Linux can do that");
        let error = Command::new(PROGRAM).args(arguments).exec();
        panic!("{PROGRAM}: {error}");
    }
}

/// Six hosts with an address in each of two networks.
struct Hosts {
    /// The first field, because a host can be removed only after its process has ended.
    nodes: Vec<Option<Child>>,
    rig: Rig,
    folder: PathBuf,
}

impl Hosts {
    fn new(rig: Rig, name: &str) -> Self {
        rig.add_network();
        let folder =
            PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        Self { nodes: (0..HOSTS).map(|_| None).collect(), rig, folder }
    }

    fn start(&mut self, host: usize, addr: Ipv4Addr) {
        let output = File::options().create(true).append(true).open(self.output(host)).expect("a file");
        let state = self.folder.join(format!("state-{host}"));
        let join: String = (0..HOSTS).map(|host| format!(" --join {}:7946", address(host))).collect();
        let arguments = format!(
            "{ARGUMENT} run --name n{host} --plain --json --bind 0.0.0.0:7946 --advertise {addr}:7946 {RPC} {PATIENT} \
             --rpc-auth-file none --preset local \
             --state {}{join}",
            state.display()
        );
        let child = self.rig.host(host).run(move || {
            let errors = output.try_clone()?;
            Command::new(std::env::current_exe()?)
                .args(arguments.split_whitespace())
                .stdin(Stdio::null())
                .stdout(output)
                .stderr(errors)
                .spawn()
        });
        self.nodes[host] = Some(child.expect("this program starts again"));
    }

    /// Stops the node on a host, and waits until it has ended.
    fn stop(&mut self, host: usize, signal: Signal) {
        let mut child = self.nodes[host].take().expect("it was started");
        kill_process(Pid::from_child(&child), signal).expect("it runs");
        child.wait().expect("it ends");
    }

    fn output(&self, host: usize) -> PathBuf {
        self.folder.join(format!("output-{host}"))
    }

    fn command(&self, host: usize, command: &str) -> String {
        let output = self.rig.host(host).command(&format!("{PROGRAM} {command} {RPC}"), "");
        output.unwrap_or_else(|error| panic!("on n{host}: {error}\n{}", self.diagnostics()))
    }

    /// Waits until the cluster is healthy, and each node sees all members alive at these addresses.
    fn check(&self, addrs: &[Ipv4Addr]) {
        self.command(0, &format!("check --wait 1m --expect {HOSTS}"));
        let expected: Vec<_> = addrs.iter().map(|addr| format!("{addr}:7946 alive")).collect();
        let end = now() + TIMEOUT;
        for host in 0..HOSTS {
            // A member that restarts before its failure is detected stays alive, at first with its old address.
            while self.members(host) != expected {
                assert!(now() < end, "n{host} sees {:?}\n{}", self.members(host), self.diagnostics());
                pause(Duration::from_millis(200));
            }
        }
    }

    /// Address and status of each member, as seen by one node.
    fn members(&self, host: usize) -> Vec<String> {
        let listed: Value = serde_json::from_str(&self.command(host, "members --json")).expect("an object");
        let word = |member: &Value, key: &str| member[key].as_str().unwrap_or_default().to_owned();
        let members = listed["members"].as_array().expect("a list").iter();
        members.map(|member| format!("{} {}", word(member, "addr"), word(member, "status"))).collect()
    }

    /// Number of events about a member.
    fn lost(&self, host: usize, event: &str, member: usize) -> usize {
        let output = fs::read_to_string(self.output(host)).expect("a file");
        let events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.filter(|it| it["event"] == event && it["name"] == format!("n{member}")).count()
    }

    fn diagnostics(&self) -> String {
        let output = |host| fs::read_to_string(self.output(host)).unwrap_or_default();
        (0..HOSTS).map(|host| format!("n{host}:\n{}\n", output(host))).collect()
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for mut node in self.nodes.drain(..).flatten() {
            // Fails only if it has already ended.
            let _ = node.kill();
            let _ = node.wait();
        }
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Each host restarts with its address in the new network, while the old one still works. No running member is missed.
pub(crate) fn a_cluster_moves_host_by_host(rig: Rig, signal: Signal) {
    let mut hosts = Hosts::new(rig, if signal == Signal::TERM { "moving" } else { "crashing" });
    let mut addrs: Vec<_> = (0..HOSTS).map(address).collect();
    (0..HOSTS).for_each(|host| hosts.start(host, addrs[host]));
    hosts.check(&addrs);
    for host in 0..HOSTS {
        hosts.stop(host, signal);
        addrs[host] = other_address(host);
        hosts.start(host, addrs[host]);
        hosts.check(&addrs);
    }
    for (host, member) in (0..HOSTS).flat_map(|host| (0..HOSTS).map(move |member| (host, member))) {
        let lost = ["failed", "left"].map(|event| hosts.lost(host, event, member));
        assert!(
            lost.iter().sum::<usize>() <= 1,
            "n{host} lost n{member} {lost:?} times\n{}",
            hosts.diagnostics()
        );
    }
}
