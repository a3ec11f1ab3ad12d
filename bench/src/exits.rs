//! `kill -9` of one of sixteen processes on the loopback interface: the time until the last survivor prints that it has
//! failed. `silence` uses the same clusters.

use std::io::{self, BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{env, thread};

use swim_core::{Fact, Key};

use crate::Effort;
use crate::figures::{Table, digits, median};

const MEMBERS: u8 = 16;
/// Time between a join and the next kill, in which a cluster becomes idle.
const SETTLE: Duration = Duration::from_secs(4);
/// Maximum time until all members have printed a join or a failure.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy)]
pub(crate) enum System {
    Swim,
    /// With a tolerated pause of this many seconds.
    TolerantSwim(u64),
    Serf,
    Erlang,
}

pub(crate) fn measure(effort: Effort) -> Table {
    let mut table = Table::new(&["seconds until the last survivor knows", "kills", "median", "maximum"]);
    let systems = [
        ("swim, preset lan, HMAC-SHA256", System::Swim),
        ("Serf, profile lan, AES", System::Serf),
        ("Erlang, a connection between each pair", System::Erlang),
    ];
    for (name, system) in systems {
        match fail_in_turn(system, MEMBERS, effort.pick(3, 20), Child::kill) {
            Ok(times) => {
                let (kills, longest) = (times.len(), times.iter().copied().fold(0.0, f64::max));
                table.push([name.into(), kills.to_string(), digits(median(times)), digits(longest)]);
            }
            Err(error) => table.push_missing(name, &error.to_string()),
        }
    }
    table
}

/// Lets one member after the other fail, and starts each again. Returns the times in seconds.
#[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
pub(crate) fn fail_in_turn(
    system: System,
    members: u8,
    failures: u8,
    fail: fn(&mut Child) -> io::Result<()>,
) -> io::Result<Vec<f64>> {
    let mut cluster = Cluster::new(system, members)?;
    for member in 0..members {
        cluster.start(member)?;
    }
    let mut times = Vec::new();
    // All join through the first member, so that one stays.
    for victim in (1..members).cycle().take(failures.into()) {
        thread::sleep(SETTLE);
        let failed = Instant::now();
        let mut process = cluster.children[usize::from(victim)].take().ok_or(io::ErrorKind::NotFound)?;
        fail(&mut process.0)?;
        let known = cluster.wait_for("EventMemberFailed", victim)?;
        times.push(known.duration_since(failed).as_secs_f64());
        drop(process);
        cluster.start(victim)?;
    }
    Ok(times)
}

struct Cluster {
    system: System,
    /// Each member has its own IP address, and all have these two ports.
    ports: [u16; 2],
    children: Vec<Option<Process>>,
    lines: (Sender<Line>, Receiver<Line>),
}

/// A line that a member has printed. All systems use the words of Serf's log.
struct Line {
    member: u8,
    at: Instant,
    text: String,
}

/// Killed when it is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _status = self.0.wait();
    }
}

fn ip(member: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 76, member + 1)
}

fn name(member: u8) -> String {
    format!("n{member:02}")
}

impl Cluster {
    fn new(system: System, members: u8) -> io::Result<Self> {
        let listeners = [TcpListener::bind((ip(0), 0))?, TcpListener::bind((ip(0), 0))?];
        let ports = [listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port()];
        Ok(Self { system, ports, children: (0..members).map(|_| None).collect(), lines: mpsc::channel() })
    }

    fn running(&self) -> impl Iterator<Item = u8> {
        (0..).zip(&self.children).filter(|(_, child)| child.is_some()).map(|(member, _)| member)
    }

    /// Starts a member, and waits until all running ones know it.
    #[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
    fn start(&mut self, member: u8) -> io::Result<()> {
        let mut command = self.command(member)?;
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(|error| {
            let program = command.get_program().to_string_lossy();
            io::Error::other(format!("cannot start {program}: {error}; install serf and erlang-base"))
        })?;
        let (output, lines) = (child.stdout.take(), self.lines.0.clone());
        self.children[usize::from(member)] = Some(Process(child));
        let output = BufReader::new(output.ok_or(io::ErrorKind::BrokenPipe)?);
        // The thread ends with the process that it reads from.
        thread::spawn(move || {
            for text in output.lines().map_while(Result::ok) {
                let _unread = lines.send(Line { member, at: Instant::now(), text });
            }
        });
        self.wait_for("EventMemberJoin", member).map(drop)
    }

    fn command(&self, member: u8) -> io::Result<Command> {
        let [port, control_port] = self.ports;
        let (own, seed) = (SocketAddr::from((ip(member), port)), SocketAddr::from((ip(0), port)));
        let mut command;
        match self.system {
            System::Swim | System::TolerantSwim(_) => {
                command = Command::new(env::current_exe()?);
                command.args(["member", &name(member), &own.to_string(), &seed.to_string()]);
                if let System::TolerantSwim(seconds) = self.system {
                    command.arg(seconds.to_string());
                }
            }
            System::Serf => {
                command = Command::new("serf");
                command.args(["agent", "-node", &name(member), "-bind", &own.to_string()]);
                command.args(["-rpc-addr", &format!("{}:{control_port}", ip(member))]);
                command.args(["-encrypt", "BwcHBwcHBwcHBwcHBwcHBw==", "-join", &seed.to_string()]);
            }
            System::Erlang => {
                let node = |member| format!("{}@{}", name(member), ip(member));
                let running: Vec<_> = self.running().map(|other| format!("'{}'", node(other))).collect();
                let program = format!(
                    "net_kernel:monitor_nodes(true), io:format(\"EventMemberJoin: ~s~n\", [node()]), \
                     [net_kernel:connect_node(Node) || Node <- [{}]], \
                     (fun Loop() -> receive \
                        {{nodeup, Node}} -> io:format(\"EventMemberJoin: ~s~n\", [Node]); \
                        {{nodedown, Node}} -> io:format(\"EventMemberFailed: ~s~n\", [Node]) \
                     end, Loop() end)().",
                    running.join(",")
                );
                let interface = format!("{{{}}}", ip(member).to_string().replace('.', ","));
                command = Command::new("erl");
                command.args([
                    "-noinput",
                    "-name",
                    &node(member),
                    "-setcookie",
                    "bench",
                    "-connect_all",
                    "false",
                ]);
                // Without the port mapper, which would stay as a daemon.
                command.args(["-start_epmd", "false", "-erl_epmd_port", &port.to_string()]);
                command.args(["-kernel", "inet_dist_use_interface", &interface, "-eval", &program]);
            }
        }
        Ok(command)
    }

    /// Returns when the last running member has printed this event about `subject`.
    #[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
    fn wait_for(&self, event: &str, subject: u8) -> io::Result<Instant> {
        let (wanted, mut last) = (format!("{event}: {}", name(subject)), Instant::now());
        let deadline = last + TIMEOUT;
        let mut waiting: Vec<_> = self.running().collect();
        while !waiting.is_empty() {
            let line = self.lines.1.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let line = line
                .map_err(|_| io::Error::other(format!("{} members did not print {wanted}", waiting.len())))?;
            if line.text.contains(&wanted) {
                waiting.retain(|&member| member != line.member);
                last = last.max(line.at);
            }
        }
        Ok(last)
    }
}

/// Runs a member with the defaults of the builder, and prints joins and failures until it is killed.
pub(crate) fn member(name: &str, addr: SocketAddr, seed: SocketAddr, tolerated_pause: Option<u64>) {
    let mut member = adapter_std::member("bench", name, Key::from_bytes([7; 32])).bind(addr).join(seed);
    if let Some(seconds) = tolerated_pause {
        member = member.tolerated_pause(Duration::from_secs(seconds));
    }
    let (_cluster, events) = member.spawn().expect("a free address");
    for event in events {
        match event.fact {
            Fact::Joined { member } => println!("EventMemberJoin: {}", member.name),
            Fact::Failed { member, .. } => println!("EventMemberFailed: {}", member.name),
            _ => {}
        }
    }
}
