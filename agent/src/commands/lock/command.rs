//! Runs a command under a lock, and ends its process group before the lease ends.
//!
//! One thread asks the node how much of the lease is left, and may block for any time. The main thread keeps the deadline
//! on its own clock, so a node that hangs or dies cannot extend it. A shell beside them kills the group if this process dies.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, waitpgid};
use serf_rpc::Query;
use signal_hook::consts::{
    SIGALRM, SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2, SIGWINCH,
};
use signal_hook::iterator::Signals;

use super::{ask, malformed};
use crate::clock::since_boot;
use crate::commands::{Connection, GREETING_TIMEOUT};
use crate::control::locks::{ACQUIRE, Grant, RELEASE, TIME_LEFT};
use crate::problem::{Problem, warn};
use crate::tasks::spawn_thread;
use crate::text::printable;

/// `EX_TEMPFAIL` of `sysexits.h`.
const NOT_HELD: u8 = 75;
/// Time between SIGTERM and the end of a lease of 10 s or more.
const NOTICE_MAX: Duration = Duration::from_secs(2);
/// Interval for asking the node about the lease.
const ASK_INTERVAL: Duration = Duration::from_millis(50);
/// Interval for checking the deadline and the group. No timer counts a suspend, and no signal reports an empty group.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Time for killed processes to end, and for the node to confirm a release.
const END_TIMEOUT: Duration = Duration::from_secs(1);
const NOT_RENEWED: &str = "its lease was not renewed in time";
const FORWARDED: [i32; 8] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH];
/// Reads the id of a group, and kills it unless a second line follows.
const GUARD: &str =
    r#"trap '' HUP INT QUIT TERM; read group && { read ended || kill -s KILL -- "-$group"; }"#;

enum Event {
    /// With the end of the lease, in the time since boot.
    Acquired {
        token: u64,
        lease: Duration,
        until: Duration,
    },
    Renewed {
        until: Duration,
    },
    /// The lock was not acquired, or is not renewed any more.
    Failed(Problem),
    Released,
    Signal(i32),
}

enum Phase {
    Running,
    /// The group has got SIGTERM, for this reason.
    Terminating(String),
    Killed(String),
}

pub(super) fn run(
    node: Connection,
    name: &str,
    wait: Option<Duration>,
    program: &OsStr,
    arguments: &[OsString],
) -> Result<(), Problem> {
    let (sender, events) = mpsc::channel();
    let (release, released) = mpsc::channel();
    let (lock, node_events) = (name.to_owned(), sender.clone());
    spawn_thread("swim-lock", move || {
        let last =
            hold(node, &lock, wait, &node_events, &released).map_or_else(Event::Failed, |()| Event::Released);
        let _ = node_events.send(last);
    })?;
    let name = printable(name);
    let (token, lease, until) =
        match events.recv_timeout(wait.map_or(Duration::MAX, |wait| wait.saturating_add(GREETING_TIMEOUT))) {
            Ok(Event::Acquired { token, lease, until }) => (token, lease, until),
            Ok(Event::Failed(problem)) => return Err(problem),
            _ => return Err(not_acquired("the node does not respond")),
        };
    let outcome = forward_signals(sender).and_then(|()| {
        // This process may have been paused since the response.
        if until < since_boot() + notice(lease) {
            return Err(not_acquired("its lease has ended before the command could start"));
        }
        let mut group = Group::start(program, arguments, token)?;
        Ok((supervise(&mut group, &events, lease, until), group))
    });
    // A process that cannot be killed may go on working. Without a release, it at least keeps the rest of the lease.
    if let Ok((_, Group { is_gone: false, id, .. })) = &outcome {
        let text = format!("the lock {name} was lost, and the process group {id} cannot be killed");
        return Err(Problem::Status(NOT_HELD, Some(text)));
    }
    if release.send(()).is_ok() {
        let deadline = since_boot() + END_TIMEOUT;
        let next = || events.recv_timeout(deadline.saturating_sub(since_boot()));
        while let Ok(Event::Signal(_) | Event::Renewed { .. }) = next() {}
    }
    match outcome? {
        (Phase::Running, Group { status: Some(0), .. }) => Ok(()),
        (Phase::Running, group) => Err(Problem::Status(group.status.unwrap_or(1), None)),
        (Phase::Terminating(why) | Phase::Killed(why), _) => Err(Problem::Status(
            NOT_HELD,
            Some(format!("the lock {name} was lost, so the command was ended: {why}")),
        )),
    }
}

/// Acquires the lock and reports its lease, until the main thread releases it.
fn hold(
    mut node: Connection,
    name: &str,
    wait: Option<Duration>,
    events: &Sender<Event>,
    released: &Receiver<()>,
) -> Result<(), Problem> {
    let query = |name: &str| Query { name: name.into(), ..Query::default() };
    // A timeout of zero would mean none.
    let timeout = wait.map_or(Duration::ZERO, |wait| wait.max(Duration::from_nanos(1)));
    let responses = ask(&mut node, Query { payload: name.into(), ..query(ACQUIRE) }.with_timeout(timeout))?;
    let grant: Grant = responses.first().ok_or_else(no_response)?.msgpack().map_err(malformed)?;
    let (token, millis) = grant.map_err(|why| not_acquired(&printable(&why)))?;
    let lease_end = |node: &mut Connection| {
        // From the request, because the response may be delayed.
        let asked = since_boot();
        let responses = ask(node, query(TIME_LEFT))?;
        let micros: u64 = responses.first().ok_or_else(no_response)?.msgpack().map_err(malformed)?;
        Ok::<_, Problem>((micros > 0).then(|| asked + Duration::from_micros(micros)))
    };
    let until = lease_end(&mut node)?.unwrap_or_default();
    let _ = events.send(Event::Acquired { token, lease: Duration::from_millis(millis), until });
    loop {
        match released.recv_timeout(ASK_INTERVAL) {
            Ok(()) => return ask(&mut node, query(RELEASE)).map(drop),
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        let Some(until) =
            lease_end(&mut node).map_err(|error| Problem::failed(format!("the node is gone: {error}")))?
        else {
            let _ =
                events.send(Event::Failed(Problem::failed("the node is leaving, or its lease has ended")));
            return released.recv().map_or(Ok(()), |()| ask(&mut node, query(RELEASE)).map(drop));
        };
        let _ = events.send(Event::Renewed { until });
    }
}

/// Returns when the group is gone, or has outlasted SIGKILL.
fn supervise(group: &mut Group, events: &Receiver<Event>, lease: Duration, mut until: Duration) -> Phase {
    let mut phase = Phase::Running;
    loop {
        let mut failure = None;
        let first = events.recv_timeout(CHECK_INTERVAL).ok();
        for event in first.into_iter().chain(events.try_iter()) {
            match event {
                Event::Renewed { until: later } if matches!(phase, Phase::Running) => {
                    until = until.max(later)
                }
                Event::Failed(problem) => failure = Some(problem.to_string()),
                Event::Signal(signal) if FORWARDED.contains(&signal) => {
                    group.signal(Signal::from_named_raw(signal))
                }
                _ => {}
            }
        }
        group.reap();
        let now = since_boot();
        if group.is_gone {
            // This process was paused, and the command may have worked without the lock.
            let is_late = until <= now && matches!(phase, Phase::Running);
            return if is_late { Phase::Killed(NOT_RENEWED.into()) } else { phase };
        }
        let why = || failure.clone().unwrap_or_else(|| NOT_RENEWED.into());
        // The next check could be too late.
        let is_over = until <= now + 2 * CHECK_INTERVAL;
        phase = match phase {
            // This process was paused, so no time is left for a notice.
            Phase::Running if is_over => {
                group.signal(Some(Signal::KILL));
                until = now;
                Phase::Killed(why())
            }
            Phase::Running if failure.is_some() || until <= now + notice(lease) => {
                group.signal(Some(Signal::TERM));
                // A stopped process handles no signal.
                group.signal(Some(Signal::CONT));
                Phase::Terminating(why())
            }
            Phase::Terminating(why) if is_over => {
                group.signal(Some(Signal::KILL));
                until = now;
                Phase::Killed(why)
            }
            Phase::Killed(_) if until + END_TIMEOUT <= now => return phase,
            phase => phase,
        };
    }
}

/// Returns the time between SIGTERM and the end of the lease. A lease that is renewed has three times as much left.
fn notice(lease: Duration) -> Duration {
    NOTICE_MAX.min(lease / 5)
}

/// Also catches SIGTSTP, which would stop the deadline but not the command, and SIGCHLD, to check the group at once.
fn forward_signals(events: Sender<Event>) -> Result<(), Problem> {
    let signals = Signals::new(FORWARDED.into_iter().chain([SIGTSTP, SIGCHLD]));
    let mut signals =
        signals.map_err(|error| Problem::failed(format!("cannot install signal handlers: {error}")))?;
    spawn_thread("swim-signals", move || {
        for signal in signals.forever() {
            let _ = events.send(Event::Signal(signal));
        }
    })
}

/// The process group of the command.
struct Group {
    id: Pid,
    /// Exit code of the command itself, as a shell reports it.
    status: Option<u8>,
    is_gone: bool,
    guard: Option<Child>,
}

impl Group {
    fn start(program: &OsStr, arguments: &[OsString], token: u64) -> Result<Self, Problem> {
        // The first process of a container may never reap orphans, which would stay in the group.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let mut guard = Command::new("/bin/sh");
        guard
            .args(["-c", GUARD])
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let guard = guard.spawn().inspect_err(|error| {
            warn(&format!("cannot start /bin/sh: {error}. If swim lock is killed, its command will go on"));
        });
        let mut command = Command::new(program);
        command.args(arguments).env("SWIM_LOCK_TOKEN", token.to_string()).process_group(0);
        // A group in the background would be stopped at its first read.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        let child = command.spawn().map_err(|error| {
            let status = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
            Problem::Status(
                status,
                Some(format!("cannot run {}: {error}", printable(&program.to_string_lossy()))),
            )
        })?;
        let mut group = Self { id: Pid::from_child(&child), status: None, is_gone: false, guard: guard.ok() };
        group.tell_guard(&child.id().to_string());
        Ok(group)
    }

    fn signal(&self, signal: Option<Signal>) {
        if let Some(signal) = signal {
            // A process that is left shows in `reap`.
            let _ = kill_process_group(self.id, signal);
        }
    }

    fn reap(&mut self) {
        while let Ok(Some((process, status))) = waitpgid(self.id, WaitOptions::NOHANG) {
            if process == self.id {
                let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                self.status = code.and_then(|code| u8::try_from(code).ok());
            }
        }
        if test_kill_process_group(self.id) == Err(Errno::SRCH) {
            self.is_gone = true;
            // Another group may get the id now.
            self.tell_guard("ended");
        }
    }

    fn tell_guard(&mut self, line: &str) {
        if let Some(input) = self.guard.as_mut().and_then(|guard| guard.stdin.as_mut()) {
            // Somebody has killed the guard, and the deadline still holds.
            let _ = input.write_all(format!("{line}\n").as_bytes());
        }
    }
}

fn not_acquired(why: &str) -> Problem {
    Problem::Status(NOT_HELD, Some(format!("the lock was not acquired: {why}")))
}

fn no_response() -> Problem {
    Problem::failed("the node has sent no response")
}
