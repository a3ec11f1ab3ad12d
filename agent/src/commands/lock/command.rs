//! Runs a command under a lock, and ends its process group before the lease ends.
//!
//! One thread asks the node how much of the lease is left, and may block for any time. The main thread keeps the deadline
//! on its own clock, so a node that hangs or dies cannot extend it. A [`Guard`] keeps it too, in case this process is stopped
//! or killed.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process_group, test_kill_process_group, wait};
use serf_rpc::{Query, Record};
use signal_hook::consts::{
    SIGALRM, SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2, SIGWINCH,
};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::guard::Guard;
use super::orphans::Orphans;
use super::{ACTION, Options, ask, malformed, responses};
use crate::clock::since_boot;
use crate::commands::internal::refusal_of_query;
use crate::commands::{ClientArgs, Connection, GREETING_TIMEOUT};
use crate::control::locks::{ACQUIRE, Grant, LOST, RELEASE, TIME_LEFT};
use crate::problem::{Problem, inform, warn};
use crate::system;
use crate::tasks::spawn_thread;
use crate::text::printable;

/// `EX_TEMPFAIL` of `sysexits.h`.
const NOT_HELD: u8 = 75;
/// Time between SIGTERM and the end of a lease of 10 s or more.
const NOTICE_MAX: Duration = Duration::from_secs(2);
/// Time after which a terminal shows that the lock is awaited.
const QUIET_WAIT: Duration = Duration::from_secs(1);
/// Interval for checking the deadline while the command runs. No timer counts a suspend.
const SUSPEND_CHECK: Duration = Duration::from_millis(100);
/// Interval for checking the deadline and the group while it ends. No signal reports an empty group.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Time for killed processes to end, and for the node to confirm a release.
const END_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two attempts with `--keep-waiting`.
const RETRY: Duration = Duration::from_secs(1);
/// Time for which a try can wait for the voters' decision: two of the longest leases.
const DECISION_MAX: Duration = Duration::from_secs(120);
const NOT_ACQUIRED: &str = "the lock was not acquired: ";
const NOT_RENEWED: &str = "its lease was not renewed in time";
const FORWARDED: [i32; 8] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH];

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

/// A lock that a thread holds and reports on.
struct Held {
    token: u64,
    lease: Duration,
    until: Duration,
    sender: Sender<Event>,
    events: Receiver<Event>,
    /// A byte releases the lock.
    release: PipeWriter,
}

pub(super) fn run(
    client: &ClientArgs,
    name: &str,
    options: Options,
    program: &OsStr,
    arguments: &[OsString],
) -> Result<(), Problem> {
    let Held { token, lease, until, sender, events, mut release } = wait_for_lock(client, name, options)?;
    let name = printable(name);
    let outcome = forward_signals(sender).and_then(|()| {
        // This process may have been paused since the response.
        if until < since_boot() + notice(lease) {
            return Err(has_ended_early());
        }
        let mut group = Group::start(program, arguments, options, token, until)?;
        Ok((supervise(&mut group, &events, lease, until), group))
    });
    // A process that cannot be killed may go on working. Without a release, it at least keeps the rest of the lease.
    if let Ok((_, Group { is_gone: false, id, .. })) = &outcome {
        let text = format!("the lock {name} was lost, and a process of the command {id} cannot be killed");
        return Err(Problem::Status(NOT_HELD, Some(text)));
    }
    if release.write_all(&[0]).is_ok() {
        let deadline = since_boot() + END_TIMEOUT;
        let next = || events.recv_timeout(deadline.saturating_sub(since_boot()));
        while let Ok(Event::Signal(_) | Event::Renewed { .. }) = next() {}
    }
    match outcome? {
        (Phase::Running, Group { status: Some(0), .. }) => Ok(()),
        (Phase::Running, group) => {
            // A shell ends its script after Ctrl-C only if the program has died of that signal.
            // The first process of a container cannot.
            if group.is_interrupted && group.fatal_signal == Some(SIGINT) && !getpid().is_init() {
                let _ = emulate_default_handler(SIGINT);
            }
            Err(Problem::Status(group.status.unwrap_or(1), None))
        }
        (Phase::Terminating(why) | Phase::Killed(why), _) => Err(Problem::Status(
            NOT_HELD,
            Some(format!("the lock {name} was lost, so the command was ended: {why}")),
        )),
    }
}

fn wait_for_lock(client: &ClientArgs, name: &str, options: Options) -> Result<Held, Problem> {
    let mut reported = None;
    loop {
        match claim(client, name, options) {
            Err(Problem::Status(NOT_HELD, Some(why))) if options.keep_waiting => {
                if reported.as_ref() != Some(&why) {
                    let cause = why.strip_prefix(NOT_ACQUIRED).unwrap_or(&why);
                    warn(&format!("still waiting for the lock: {cause}"));
                }
                reported = Some(why);
                thread::park_timeout(RETRY);
            }
            result => return result,
        }
    }
}

/// Connects to the node, and claims the lock once.
fn claim(client: &ClientArgs, name: &str, options: Options) -> Result<Held, Problem> {
    let node = client.connect_or(|why| not_acquired(&why))?;
    let (sender, events) = mpsc::channel();
    let (released, release) =
        io::pipe().map_err(|error| Problem::failed(format!("cannot create a pipe: {error}")))?;
    let (lock, node_events) = (name.to_owned(), sender.clone());
    spawn_thread("swim-lock", move || {
        let last = hold(node, &lock, options, &node_events, released)
            .map_or_else(Event::Failed, |()| Event::Released);
        let _ = node_events.send(last);
    })?;
    let mut first = events.recv_timeout(QUIET_WAIT);
    if let Err(RecvTimeoutError::Timeout) = first {
        if io::stderr().is_terminal() && options.wait.is_none_or(|wait| wait > QUIET_WAIT) {
            inform(&format!("waiting for the lock {}; `swim lock --list` shows its holder", printable(name)));
        }
        first = match options.wait {
            None => events.recv_timeout(Duration::MAX),
            Some(Duration::ZERO) => wait_for_decision(client, &events),
            Some(wait) => events.recv_timeout(wait.saturating_add(GREETING_TIMEOUT)),
        };
    }
    match first {
        Ok(Event::Acquired { token, lease, until }) => {
            Ok(Held { token, lease, until, sender, events, release })
        }
        Ok(Event::Failed(problem)) => Err(problem),
        _ => Err(not_acquired("the node does not respond")),
    }
}

/// Waits for the result of a try, as long as the node greets new connections. Slow voters are no reason to give up, because
/// the other tries may yield to this one.
fn wait_for_decision(client: &ClientArgs, events: &Receiver<Event>) -> Result<Event, RecvTimeoutError> {
    let deadline = since_boot() + DECISION_MAX;
    while since_boot() < deadline && client.connect().is_ok() {
        match events.recv_timeout(QUIET_WAIT) {
            Err(RecvTimeoutError::Timeout) => {}
            result => return result,
        }
    }
    events.recv_timeout(Duration::ZERO)
}

/// Acquires the lock and reports its lease, until the main thread writes a byte to release it.
fn hold(
    mut node: Connection,
    name: &str,
    options: Options,
    events: &Sender<Event>,
    mut released: PipeReader,
) -> Result<(), Problem> {
    let is_gone = |error: Problem| format!("the node is gone: {error}");
    let (token, lease) = acquire(&mut node, name, options)?;
    let mut until = lease_end(&mut node).map_err(|error| not_acquired(&is_gone(error)))?;
    let _ = events.send(Event::Acquired { token, lease, until: until.unwrap_or_default() });
    node.query(query(LOST)).map_err(|error| Problem::failed(is_gone(crate::commands::failed(error))))?;
    while let Some(end) = until {
        if is_released_within(ask_delay(lease, end.saturating_sub(since_boot())), &released, &node) {
            break;
        }
        until = lease_end(&mut node).map_err(|error| Problem::failed(is_gone(error)))?;
        let _ = events.send(match until {
            Some(until) => Event::Renewed { until },
            None => Event::Failed(Problem::failed("the node is leaving, or its lease has ended")),
        });
    }
    released.read_exact(&mut [0]).map_or(Ok(()), |()| ask(&mut node, query(RELEASE)).map(drop))
}

fn query(name: &str) -> Query {
    Query { name: name.into(), until_answered: true, ..Query::default() }
}

/// Waits for the lock, and returns the token and the lease.
fn acquire(node: &mut Connection, name: &str, options: Options) -> Result<(u64, Duration), Problem> {
    // A timeout of zero would mean none.
    let timeout = options.wait.map_or(Duration::ZERO, |wait| wait.max(Duration::from_nanos(1)));
    let request = Query { payload: name.into(), ..query(ACQUIRE) }.with_timeout(timeout);
    let seq = node.query(request).map_err(|error| match error {
        serf_rpc::Error::Refused(_) => refusal_of_query(error, ACTION),
        error => not_acquired(&error.to_string()),
    })?;
    let records = responses(node, seq).map_err(|error| not_acquired(&error.to_string()))?;
    let grant: Grant = first(&records)?.msgpack().map_err(malformed)?;
    match grant {
        Ok((token, millis)) => Ok((token, Duration::from_millis(millis))),
        // That is no error: the caller has asked to skip the command then.
        Err((true, why)) => {
            if !options.quiet {
                inform(&format!("the command was skipped: {}", printable(&why)));
            }
            Err(Problem::Status(options.skip_code.unwrap_or(NOT_HELD), None))
        }
        Err((false, why)) => Err(not_acquired(&printable(&why))),
    }
}

/// Returns the end of the lease in the time since boot, unless it is lost.
fn lease_end(node: &mut Connection) -> Result<Option<Duration>, Problem> {
    // From the request, because the response may be delayed.
    let asked = since_boot();
    let micros: u64 = first(&ask(node, query(TIME_LEFT))?)?.msgpack().map_err(malformed)?;
    Ok((micros > 0).then(|| asked + Duration::from_micros(micros)))
}

/// Returns early, and with `false`, if the node has reported a loss or has closed the connection.
fn is_released_within(time: Duration, released: &PipeReader, node: &Connection) -> bool {
    let mut sources = [PollFd::new(released, PollFlags::IN), PollFd::new(node.socket(), PollFlags::IN)];
    // An interruption only causes an early request.
    let _ = poll(&mut sources, Some(&Timespec::try_from(time).unwrap_or_default()));
    !sources[0].revents().is_empty()
}

/// Returns the time until the next request. The node renews a lease when 0.6 of it are left, so one request shortly after
/// that usually suffices.
fn ask_delay(lease: Duration, left: Duration) -> Duration {
    left.saturating_sub(lease * 58 / 100).max(lease / 50)
}

/// Returns when the group is gone, or has outlasted SIGKILL.
fn supervise(group: &mut Group, events: &Receiver<Event>, lease: Duration, mut until: Duration) -> Phase {
    let mut phase = Phase::Running;
    loop {
        let mut failure = None;
        let is_running = matches!(phase, Phase::Running);
        let interval = if is_running && group.status.is_none() {
            until.saturating_sub(since_boot() + notice(lease)).min(SUSPEND_CHECK)
        } else {
            CHECK_INTERVAL
        };
        let first = events.recv_timeout(interval).ok();
        for event in first.into_iter().chain(events.try_iter()) {
            match event {
                // A later renewal could reach the guard after its deadline.
                Event::Renewed { until: later } if is_running && since_boot() + CHECK_INTERVAL < until => {
                    until = until.max(later);
                    group.guard.kill_at(group.id, until);
                }
                Event::Failed(problem) => failure = Some(problem.to_string()),
                Event::Signal(signal) if FORWARDED.contains(&signal) => group.forward(signal),
                _ => {}
            }
        }
        group.reap();
        let now = since_boot();
        if group.is_gone {
            // This process was paused, and the command may have worked without the lock.
            let is_late = until <= now && is_running;
            if is_late {
                group.kill();
                return Phase::Killed(NOT_RENEWED.into());
            }
            return phase;
        }
        let why = || failure.clone().unwrap_or_else(|| NOT_RENEWED.into());
        // The next check could be too late.
        let is_over = until <= now + 2 * CHECK_INTERVAL;
        phase = match phase {
            // This process was paused, so no time is left for a notice.
            Phase::Running if is_over => {
                group.kill();
                until = now;
                Phase::Killed(why())
            }
            Phase::Running if failure.is_some() || until <= now + notice(lease) => {
                group.forward(SIGTERM);
                Phase::Terminating(why())
            }
            Phase::Terminating(why) if is_over => {
                group.kill();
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
    // The command inherits an ignored signal, as under `nohup`, only if it is not caught here.
    let wanted = [&FORWARDED[..], &[SIGTSTP]].concat();
    let ignored = system::ignored_signals(&wanted);
    let caught = wanted.into_iter().filter(|signal| !ignored.contains(signal));
    let signals = Signals::new(caught.chain([SIGCHLD]));
    let mut signals =
        signals.map_err(|error| Problem::failed(format!("cannot install signal handlers: {error}")))?;
    system::stop_exiting_at_signals();
    spawn_thread("swim-signals", move || {
        for signal in signals.forever() {
            let _ = events.send(Event::Signal(signal));
        }
    })
}

/// What the processes outside of the command's group get, once that has ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    Nothing,
    Terminate,
    Kill,
}

/// The process group of the command, and its orphans.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct Group {
    id: Pid,
    /// Exit code of the command itself, as a shell reports it.
    status: Option<u8>,
    /// The signal that has ended the command itself.
    fatal_signal: Option<i32>,
    /// Whether SIGINT was forwarded.
    is_interrupted: bool,
    has_used_terminal: bool,
    /// Whether the group itself has no process any more. Another group may get its id then.
    is_empty: bool,
    /// Whether no process is left for which the lock must last.
    is_gone: bool,
    ending: Ending,
    orphans: Orphans,
    guard: Guard,
}

impl Group {
    fn start(
        program: &OsStr,
        arguments: &[OsString],
        options: Options,
        token: u64,
        until: Duration,
    ) -> Result<Self, Problem> {
        let mut guard = Guard::start();
        let orphans = Orphans::adopt(options.keep_daemons);
        let mut command = guard.command(program, until);
        command.args(arguments).env("SWIM_LOCK_TOKEN", token.to_string()).process_group(0);
        // A group in the background would be stopped at its first read.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        let child = command.spawn().map_err(|error| cannot_run(program, &error))?;
        let id = Pid::from_child(&child);
        guard.kill_at(id, until);
        Ok(Self {
            id,
            status: None,
            fatal_signal: None,
            is_interrupted: false,
            has_used_terminal: false,
            is_empty: false,
            is_gone: false,
            ending: Ending::Nothing,
            orphans,
            guard,
        })
    }

    fn signal(&self, signal: Signal) {
        if !self.is_empty {
            // A process that is left shows in `reap`.
            let _ = kill_process_group(self.id, signal);
        }
    }

    fn kill(&mut self) {
        self.ending = Ending::Kill;
        self.signal(Signal::KILL);
        self.orphans.kill();
    }

    fn forward(&mut self, number: i32) {
        let Some(signal) = Signal::from_named_raw(number) else { return };
        self.is_interrupted |= number == SIGINT;
        // Many programs take SIGHUP for a reload, and go on.
        if number != SIGHUP && system::ENDING_SIGNALS.contains(&number) {
            self.ending = self.ending.max(Ending::Terminate);
        }
        self.signal(signal);
        // A stopped process handles no signal.
        if number != SIGWINCH {
            self.signal(Signal::CONT);
        }
    }

    fn reap(&mut self) {
        // All children, because the command may wait for the end of a daemon, which a zombie has not reached.
        while let Ok(Some((process, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            if let Some(signal) = status.stopping_signal() {
                if [SIGTTIN, SIGTTOU].contains(&signal)
                    && !std::mem::replace(&mut self.has_used_terminal, true)
                {
                    warn(
                        "the command is stopped, because it cannot use the terminal under swim lock; end it with Ctrl-C",
                    );
                }
            } else if process == self.id {
                self.fatal_signal = status.terminating_signal();
                let code = status.exit_status().or(self.fatal_signal.map(|signal| 128 + signal));
                self.status = code.and_then(|code| u8::try_from(code).ok());
            }
        }
        if !self.is_empty && test_kill_process_group(self.id) == Err(Errno::SRCH) {
            self.is_empty = true;
            self.guard.dismiss();
        }
        match self.ending {
            // Not earlier, because a program such as `su` passes the signal on by itself.
            Ending::Terminate if self.is_empty => self.orphans.terminate(),
            Ending::Kill => self.orphans.kill(),
            Ending::Terminate | Ending::Nothing => {}
        }
        self.is_gone = self.is_empty && !self.orphans.exist();
    }
}

pub(super) fn cannot_run(program: &OsStr, error: &io::Error) -> Problem {
    let status = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
    Problem::Status(status, Some(format!("cannot run {}: {error}", printable(&program.to_string_lossy()))))
}

pub(super) fn has_ended_early() -> Problem {
    not_acquired("its lease has ended before the command could start")
}

fn not_acquired(why: &str) -> Problem {
    Problem::Status(NOT_HELD, Some(format!("{NOT_ACQUIRED}{why}")))
}

fn first(responses: &[Record]) -> Result<&Record, Problem> {
    responses.first().ok_or_else(|| Problem::failed("the node has sent no response"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates five leases in 1 000 steps each, with a node that is paused during some. It renews as the tests of
    /// `swim-talk` show, and its round trips take 0.01 leases. Returns the number of requests, or `None` at SIGTERM.
    fn requests(lease: Duration, pause: std::ops::Range<u32>) -> Option<u32> {
        let mut node_until = lease * 4 / 5;
        let (mut renewal, mut until) = (lease / 5, node_until);
        let mut ask_at = ask_delay(lease, until);
        let mut requests = 0;
        for step in 0..5_000 {
            let now = lease * step / 1_000;
            if until <= now + notice(lease) {
                return None;
            }
            if pause.contains(&step) {
                renewal = renewal.max(now);
                continue;
            }
            if renewal + lease / 100 <= now {
                node_until = renewal + lease * 4 / 5;
                renewal += lease / 5;
            }
            if ask_at <= now {
                requests += 1;
                until = until.max(ask_at + node_until.saturating_sub(now));
                ask_at = now + ask_delay(lease, until - now);
            }
        }
        Some(requests)
    }

    #[test]
    fn a_command_survives_a_pause_of_a_third_of_a_lease_at_any_time() {
        for lease in [1, 10, 60].map(Duration::from_secs) {
            for start in (1_000..1_250).step_by(5) {
                assert!(requests(lease, start..start + 334).is_some(), "{lease:?}, from step {start}");
            }
            assert_eq!(requests(lease, 1_000..1_800), None);
        }
    }

    #[test]
    fn the_node_is_asked_once_for_each_renewal() {
        assert_eq!(requests(Duration::from_secs(10), 0..0), Some(24));
    }
}
