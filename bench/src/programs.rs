//! Clusters of swim and of other systems on the loopback interface, with a process for each member.
//!
//! Each member prints what it learns, in the words of Serf's log. Those of swim, foca, kinship and chitchat read the commands
//! `tag VALUE` and `leave` from their standard input.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{env, thread};

use adapter_std::machine::Sockets;
use swim_core::{Fact, Key};

use crate::foca::{FocaEvent, FocaPeer};

/// Directory of the programs that `bench/peers/build` builds with cargo.
const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers/target/release");
/// Maximum time until all members have printed an event.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum System {
    Swim,
    /// With a tolerated pause of this many seconds.
    TolerantSwim(u64),
    Serf,
    Foca,
    Kinship,
    Chitchat,
    Erlang,
}

pub(crate) struct Cluster {
    pub(crate) system: System,
    /// Each member has its own IP address, and all have these two ports.
    ports: [u16; 2],
    /// Usual number of members, which foca has to be told.
    size: u8,
    children: BTreeMap<u8, Process>,
    lines: (Sender<Line>, Receiver<Line>),
}

/// A line that a member has printed.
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
    pub(crate) fn new(system: System, size: u8) -> io::Result<Self> {
        let listeners = [TcpListener::bind((ip(0), 0))?, TcpListener::bind((ip(0), 0))?];
        let ports = [listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port()];
        Ok(Self { system, ports, size, children: BTreeMap::new(), lines: mpsc::channel() })
    }

    fn running(&self) -> impl Iterator<Item = u8> {
        self.children.keys().copied()
    }

    /// Starts a member, and returns when all running ones knew it.
    #[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
    pub(crate) fn start(&mut self, member: u8) -> io::Result<Instant> {
        let mut command = self.command(member)?;
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(|error| {
            let program = command.get_program().to_string_lossy();
            io::Error::other(format!(
                "cannot start {program}: {error}; install serf and erlang-base, and run bench/peers/build"
            ))
        })?;
        let (output, lines) = (child.stdout.take(), self.lines.0.clone());
        self.children.insert(member, Process(child));
        let output = BufReader::new(output.ok_or(io::ErrorKind::BrokenPipe)?);
        // The thread ends with the process that it reads from.
        thread::spawn(move || {
            for text in output.lines().map_while(Result::ok) {
                let _unread = lines.send(Line { member, at: Instant::now(), text });
            }
        });
        self.wait_for("EventMemberJoin", member)
    }

    /// Returns the process of a member, which no longer counts as running.
    pub(crate) fn remove(&mut self, member: u8) -> io::Result<Process> {
        Ok(self.children.remove(&member).ok_or(io::ErrorKind::NotFound)?)
    }

    /// Sets a tag of a member, and returns when all members knew it.
    pub(crate) fn tag(&mut self, member: u8, value: u8) -> io::Result<Instant> {
        let _client =
            self.order(member, &format!("tag {value}"), &["tags", "-set", &format!("tag={value}")])?;
        self.wait_for("EventMemberUpdate", member)
    }

    /// Lets a member rewrite its tag in each interval, from `first` until its process ends. It takes no other commands then.
    #[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
    pub(crate) fn keep_writing(&mut self, member: u8, first: Instant, interval: Duration) -> io::Result<()> {
        let mut write: Box<dyn FnMut(u32) -> bool + Send> = if self.system == System::Serf {
            // A client process for each write would load the machine.
            let client = serf_rpc::Client::connect((ip(member), self.ports[1]), None);
            let mut client = client.map_err(io::Error::other)?;
            Box::new(move |value| client.tags(&[("tag", value.to_string().as_str())], &[]).is_ok())
        } else {
            let input = self.children.get_mut(&member).and_then(|process| process.0.stdin.take());
            let mut input = input.ok_or(io::ErrorKind::NotFound)?;
            Box::new(move |value| input.write_all(format!("tag {value}\n").as_bytes()).is_ok())
        };
        thread::spawn(move || {
            for value in 0.. {
                thread::sleep((first + interval * value).saturating_duration_since(Instant::now()));
                if !write(value) {
                    return;
                }
            }
        });
        Ok(())
    }

    /// Discards the lines that members have printed so far, and returns how many of them report a tag.
    pub(crate) fn take_updates(&self) -> usize {
        self.lines.1.try_iter().filter(|line| line.text.contains("EventMemberUpdate")).count()
    }

    /// Returns the processor time that the threads of all members have used. Needs Linux.
    pub(crate) fn cpu_time(&self) -> io::Result<Duration> {
        let tasks = self.children.values().map(|process| format!("/proc/{}/task", process.0.id()));
        tasks.map(|tasks| crate::processes::cpu(tasks.as_ref())).sum()
    }

    /// Lets a member leave, and returns when all others knew that.
    pub(crate) fn leave(&mut self, member: u8) -> io::Result<Instant> {
        let _client = self.order(member, "leave", &["leave"])?;
        let _leaving = self.remove(member)?;
        self.wait_for("EventMemberLeave", member)
    }

    /// Writes a line to a member. An agent of Serf takes its commands from a client, which is returned.
    fn order(&mut self, member: u8, line: &str, for_serf: &[&str]) -> io::Result<Option<Process>> {
        if self.system == System::Serf {
            let rpc = format!("-rpc-addr={}:{}", ip(member), self.ports[1]);
            let client = Command::new("serf").args(for_serf).arg(rpc).stdout(Stdio::null()).spawn()?;
            return Ok(Some(Process(client)));
        }
        let input = self.children.get_mut(&member).and_then(|process| process.0.stdin.as_mut());
        input.ok_or(io::ErrorKind::NotFound)?.write_all(format!("{line}\n").as_bytes())?;
        Ok(None)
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
            System::Foca => {
                command = Command::new(env::current_exe()?);
                command.args(["foca", &own.to_string(), &seed.to_string(), &self.size.to_string()]);
            }
            System::Kinship => {
                command = Command::new(format!("{PEERS}/kinship"));
                command.args([name(member), own.to_string(), seed.to_string()]);
            }
            System::Chitchat => {
                command = Command::new(format!("{PEERS}/chitchat"));
                command.args(["member", &name(member), &own.to_string(), &seed.to_string()]);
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
    pub(crate) fn wait_for(&self, event: &str, subject: u8) -> io::Result<Instant> {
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

/// Runs a program that `bench/peers/build` has built, and returns what it prints.
pub(crate) fn output_of(
    name: &str,
    kind: &str,
    numbers: impl IntoIterator<Item = String>,
) -> io::Result<String> {
    let output = Command::new(format!("{PEERS}/{name}")).arg(kind).args(numbers).output();
    let output = output
        .map_err(|error| io::Error::other(format!("{name}: not built: run bench/peers/build: {error}")))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a member with the defaults of the builder until it is killed.
pub(crate) fn run_swim(name: &str, addr: SocketAddr, seed: SocketAddr, tolerated_pause: Option<u64>) {
    let mut member = adapter_std::member("bench", name, Key::from_bytes([7; 32])).bind(addr).join(seed);
    if let Some(seconds) = tolerated_pause {
        member = member.tolerated_pause(Duration::from_secs(seconds));
    }
    let (cluster, events) = member.spawn().expect("a free address");
    let commanded = cluster.clone();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            match line.strip_prefix("tag ") {
                Some(value) => commanded.set("tag", value).expect("a short tag"),
                None => _ = commanded.leave(Duration::from_secs(5)),
            }
        }
    });
    for event in events {
        match event.fact {
            Fact::Joined { member } => println!("EventMemberJoin: {}", member.name),
            Fact::Updated { member, .. } => println!("EventMemberUpdate: {member}"),
            Fact::Left { member } => println!("EventMemberLeave: {}", member.name),
            Fact::Failed { member, .. } => println!("EventMemberFailed: {}", member.name),
            _ => {}
        }
    }
}

/// Runs a member of foca until it is killed. It has no tags, and reports a leave like a failure.
pub(crate) fn run_foca(addr: SocketAddr, seed: SocketAddr, size: u32) {
    // The last byte of a member's address is one more than its number.
    let name_at = |address: u32| name(address.to_le_bytes()[0] - 1);
    let address = crate::cluster::number_at(addr);
    let mut random = [1; 32];
    random[..4].copy_from_slice(&address.to_be_bytes());
    let peer = FocaPeer::at(addr, size, random, swim_core::Instant::ZERO);
    let sockets = Sockets::bind(addr).expect("a free address");
    let (cluster, events) = adapter_std::machine::spawn(peer, sockets).expect("a thread");
    println!("EventMemberJoin: {}", name_at(address));
    if addr != seed {
        cluster.with(|peer, now| peer.announce(now, seed));
    }
    let commanded = cluster.clone();
    thread::spawn(move || {
        if io::stdin().lines().next().is_some() {
            commanded.with(FocaPeer::leave);
        }
    });
    for event in events {
        match event {
            FocaEvent::Up(address) => println!("EventMemberJoin: {}", name_at(address)),
            FocaEvent::Down(address) => println!("EventMemberLeave: {}", name_at(address)),
        }
    }
}
