//! A process beside `swim lock` that kills the command's group if `swim lock` cannot, because it is stopped or killed.
//!
//! It reads one line for each renewal: the id of the group, and the end of the lease in microseconds since boot. It kills
//! the group at that time, and at the end of its input. Any other line ends it.
//!
//! `swim lock` may be stopped or killed before it can write the first line. So on Linux, the command's own process writes that
//! line too, before it becomes the command.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::process::{Pid, Signal, getpid, getppid, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP};

use super::command::{cannot_run, has_ended_early};
use crate::clock::{Clock, since_boot};
use crate::problem::{Problem, print_json, prints_json, warn};
use crate::tasks::spawn_thread;

/// The argument that makes this program a guard.
const ARGUMENT: &str = "--guard-of-a-lock";
/// The argument that makes this program the start of a command. One argument with numbers and the command follow.
const START_ARGUMENT: &str = "--command-of-a-lock";
/// This path outlasts an upgrade, and gives the guard another name, so that `killall swim` spares it.
const OWN_PROGRAM: &str = "/proc/self/exe";
/// Interval for checking the deadline, because no timer counts a suspend.
const SUSPEND_CHECK: Duration = Duration::from_secs(1);

/// The process of a guard, unless it could not be started.
pub(super) struct Guard(Option<Child>);

impl Guard {
    pub(super) fn start() -> Self {
        let process = spawn().inspect_err(|error| {
            warn(&format!(
                "cannot start a guard process: {error}. If swim lock is stopped or killed, its command will go on"
            ));
        });
        Self(process.ok())
    }

    /// Returns a command for this program, which the guard knows before it runs. It must get its own process group.
    pub(super) fn command(&self, program: &OsStr, until: Duration) -> Command {
        let Some((guard, pipe)) = self.0.as_ref().and_then(|guard| {
            let pipe = rustix::fs::fstat(guard.stdin.as_ref()?).ok()?;
            cfg!(target_os = "linux").then(|| (guard.id(), pipe.st_ino))
        }) else {
            return Command::new(program);
        };
        let (parent, until, is_json) = (getpid(), until.as_micros(), u8::from(prints_json()));
        let mut command = Command::new(OWN_PROGRAM);
        command.arg(START_ARGUMENT).arg(format!("{parent} {guard} {pipe} {until} {is_json}")).arg(program);
        command
    }

    pub(super) fn kill_at(&mut self, group: Pid, until: Duration) {
        self.send(&format!("{group} {}\n", until.as_micros()));
    }

    pub(super) fn dismiss(&mut self) {
        self.send("ended\n");
        self.0 = None;
    }

    fn send(&mut self, line: &str) {
        if let Some(input) = self.0.as_mut().and_then(|guard| guard.stdin.as_mut()) {
            // Somebody has killed or stopped the guard, and the deadline of this process still holds.
            let _ = input.write_all(line.as_bytes());
        }
    }
}

fn spawn() -> io::Result<Child> {
    let program = if cfg!(target_os = "linux") { OWN_PROGRAM.into() } else { env::current_exe()? };
    let mut command = Command::new(program);
    command.arg(ARGUMENT).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    let guard = command.spawn()?;
    rustix::io::ioctl_fionbio(guard.stdin.as_ref().ok_or(io::ErrorKind::BrokenPipe)?, true)?;
    Ok(guard)
}

/// Tells the guard about this process, and replaces it by the command. Returns `None` if the arguments are invalid.
fn start_command(mut arguments: impl Iterator<Item = OsString>) -> Option<Problem> {
    let numbers = arguments.next()?.into_string().ok()?;
    let numbers: Vec<u64> = numbers.split(' ').map(str::parse).collect::<Result<_, _>>().ok()?;
    let [parent, guard, pipe, until, is_json] = numbers.try_into().ok()?;
    let program = arguments.next()?;
    if is_json == 1 {
        print_json(Clock::start());
    }
    // The path can belong to another process, in another namespace. If it does, or cannot be opened, the guard still gets the
    // line of `swim lock`.
    let path = format!("/proc/{guard}/fd/0");
    if fs::metadata(&path).is_ok_and(|file| file.file_type().is_fifo() && file.ino() == pipe)
        && let Ok(mut input) = OpenOptions::new().write(true).open(&path)
    {
        let _ = input.write_all(format!("{} {until}\n", getpid()).as_bytes());
    }
    // Otherwise the guard may have seen the end of its input first.
    let has_parent = u64::try_from(Pid::as_raw(getppid())) == Ok(parent);
    if !has_parent || Duration::from_micros(until) <= since_boot() {
        return Some(has_ended_early());
    }
    Some(cannot_run(&program, &Command::new(&program).args(arguments).exec()))
}

/// Runs the guard or starts a command, if this process was started for that.
pub(crate) fn run_if_requested() -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    let first = arguments.next()?;
    if first == START_ARGUMENT {
        return Some(start_command(arguments)?.report());
    }
    if first != ARGUMENT {
        return None;
    }
    // A service manager signals all processes of a service.
    for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP] {
        let _ = signal_hook::flag::register(signal, Arc::default());
    }
    if let Some(group) = overdue_group() {
        // It may have ended.
        let _ = kill_process_group(group, Signal::KILL);
    }
    Some(ExitCode::SUCCESS)
}

/// Waits until the group must be killed. Returns `None` if it has ended, or never started.
fn overdue_group() -> Option<Pid> {
    let (sender, lines) = mpsc::channel();
    let read = move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let _ = sender.send(line);
        }
    };
    spawn_thread("swim-guard", read).ok()?;
    let (group, mut until) = parse(&lines.recv().ok()?)?;
    loop {
        match lines.recv_timeout(until.saturating_sub(since_boot()).min(SUSPEND_CHECK)) {
            // The line of the command's process can follow a renewal.
            Ok(line) => until = until.max(parse(&line)?.1),
            Err(RecvTimeoutError::Timeout) if since_boot() < until => {}
            Err(_) => return Some(group),
        }
    }
}

fn parse(line: &str) -> Option<(Pid, Duration)> {
    let (group, micros) = line.split_once(' ')?;
    // The group 1 would mean all processes.
    let group = Pid::from_raw(group.parse().ok().filter(|&group| group > 1)?)?;
    Some((group, Duration::from_micros(micros.parse().ok()?)))
}
