//! The process under test, which exchanges lines with its test, and the peer that observes its member.

use std::io::{self, BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::process::{self, Child, Command, ExitStatus, Stdio};
use std::sync::{LazyLock, mpsc};
use std::time::Duration;
use std::{env, fmt, thread};

use adapter_std::talk::{CallOptions, Talk};
use adapter_std::{Config, Key};
use rustix::process::{Pid, Signal, kill_process};
use smol::channel::{self, Receiver};

use super::GROUPS;
use super::member::Binding;
use crate::timeout::TIMEOUT;

/// Variables that select the program of a process, and give it the address of its seed.
const CELL: &str = "SWIM_TEST_CELL";
const SEED: &str = "SWIM_TEST_PEER";

pub(super) const CLUSTER: &str = "bindings";
pub(super) const MEMBER: &str = "member";
pub(super) const PEER: &str = "peer";

/// The body of `main`.
pub(super) type Program = Pin<Box<dyn Future<Output = ()>>>;
pub(super) type Peer = adapter_std::Handle<Talk>;

#[derive(Clone, Copy)]
pub(super) struct Cell {
    pub(super) group: &'static str,
    pub(super) subject: &'static str,
    pub(super) case: &'static str,
    pub(super) binding: Binding,
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}::{}::{}::{}", self.group, self.binding.as_str(), self.subject, self.case)
    }
}

pub(super) fn key() -> Key {
    Key::from_bytes([7; 32])
}

/// No member is declared dead for being slow.
pub(super) fn config() -> Config {
    Config::local().with(|config| config.suspicion_multiplier = 100)
}

pub(super) fn patiently() -> CallOptions {
    CallOptions::new().timeout(TIMEOUT).wait_for_handler(TIMEOUT)
}

pub(super) fn start_peer() -> Peer {
    start_peer_with(config())
}

pub(super) fn start_peer_with(config: Config) -> Peer {
    let peer = adapter_std::talk::member(CLUSTER, PEER, key()).config(config);
    peer.bind(tests::bind_addr(Ipv4Addr::LOCALHOST)).spawn().expect("it starts").0
}

/// Keeps a peer from responding, until this is dropped.
pub(super) struct Pause(mpsc::Sender<()>);

impl Pause {
    /// Longer than an exit waits for the confirmation of a leave.
    const DELAY: Duration = Duration::from_millis(600);

    pub(super) fn begin(peer: &Peer) -> Self {
        let ((block, blocked), (release, released)) = (mpsc::channel(), mpsc::channel());
        let peer = peer.clone();
        thread::spawn(move || {
            peer.with(|_, _| {
                block.send(()).expect("the test waits");
                // Longer than the test waits for a process, which must not exit because the peer is back.
                if released.recv_timeout(2 * TIMEOUT).is_ok() {
                    thread::park_timeout(Self::DELAY);
                }
            });
        });
        blocked.recv_timeout(TIMEOUT).expect("the peer is busy");
        Self(release)
    }

    /// Lets the peer respond once a member that barely waits has given up. Returns immediately.
    pub(super) fn end_late(&self) {
        self.0.send(()).expect("the peer waits");
    }
}

/// The test's side of a process. Dropping it kills the process.
pub(super) struct Process {
    child: Child,
    lines: mpsc::Receiver<String>,
}

impl Process {
    pub(super) fn start(cell: Cell, peer: &Peer) -> Self {
        let mut command = Command::new(env::current_exe().expect("the path of this program"));
        command.env(CELL, cell.to_string()).env(SEED, peer.local_addr().to_string());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { child, lines }
    }

    pub(super) fn send(&mut self, command: &str) {
        writeln!(self.child.stdin.as_mut().expect("a pipe"), "{command}").expect("the process runs");
    }

    pub(super) fn next_line(&self) -> String {
        self.lines.recv_timeout(TIMEOUT).expect("another line of the process")
    }

    /// Returns the next line that contains this text.
    pub(super) fn expect(&self, text: &str) -> String {
        loop {
            let line = self.next_line();
            if line.contains(text) {
                return line;
            }
        }
    }

    pub(super) fn terminate(&self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("the process runs");
    }

    pub(super) fn wait(&mut self) -> ExitStatus {
        // Unlike `Child::wait`, this has a timeout.
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(_) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => panic!("the process does not exit"),
            }
        }
        // `wait` would close it, which ends the process with another status.
        let _input = self.child.stdin.take();
        self.child.wait().expect("its status")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _has_exited = (self.child.kill(), self.child.wait());
    }
}

/// Runs the program of a cell if this is a process under test. Returns whether it is.
pub(crate) fn run_if_child() -> bool {
    let Ok(title) = env::var(CELL) else { return false };
    LazyLock::force(&COMMANDS);
    for group in &GROUPS {
        if let Some(cell) = group.rows().flatten().find(|cell| cell.to_string() == title) {
            cell.binding.block_on((group.program)(cell));
        }
    }
    true
}

pub(super) fn seed() -> String {
    env::var(SEED).expect("the address of the peer")
}

/// Waits for a line from the test.
pub(super) async fn expect(command: &str) {
    assert_eq!(COMMANDS.recv().await.as_deref(), Ok(command));
}

static COMMANDS: LazyLock<Receiver<String>> = LazyLock::new(|| {
    let (sender, commands) = channel::unbounded();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            sender.send_blocking(line).expect("the receiver is static");
        }
        // The test was killed.
        process::exit(2);
    });
    commands
});
