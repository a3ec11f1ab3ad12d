//! A process beside `swim lock` that kills the command's group if `swim lock` cannot, because it is stopped or killed.
//!
//! It reads one line for each renewal: the id of the group, and the end of the lease in microseconds since boot. It kills
//! the group at that time, and at the end of its input. Any other line ends it.

use std::env;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{ChildStdin, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP};

use crate::clock::since_boot;
use crate::problem::warn;
use crate::tasks::spawn_thread;

/// The argument that makes this program a guard.
const ARGUMENT: &str = "--guard-of-a-lock";
/// Interval for checking the deadline, because no timer counts a suspend.
const SUSPEND_CHECK: Duration = Duration::from_secs(1);

/// The input of a guard, unless it could not be started.
pub(super) struct Guard(Option<ChildStdin>);

impl Guard {
    pub(super) fn start() -> Self {
        let input = spawn().inspect_err(|error| {
            warn(&format!(
                "cannot start a guard process: {error}. If swim lock is stopped or killed, its command will go on"
            ));
        });
        Self(input.ok())
    }

    pub(super) fn kill_at(&mut self, group: Pid, until: Duration) {
        self.send(&format!("{group} {}\n", until.as_micros()));
    }

    pub(super) fn dismiss(&mut self) {
        self.send("ended\n");
    }

    fn send(&mut self, line: &str) {
        if let Some(input) = &mut self.0 {
            // Somebody has killed or stopped the guard, and the deadline of this process still holds.
            let _ = input.write_all(line.as_bytes());
        }
    }
}

fn spawn() -> io::Result<ChildStdin> {
    // This path outlasts an upgrade, and gives the guard another name, so that `killall swim` spares it.
    let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { env::current_exe()? };
    let mut command = Command::new(program);
    command.arg(ARGUMENT).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    let input = command.spawn()?.stdin.ok_or(io::ErrorKind::BrokenPipe)?;
    rustix::io::ioctl_fionbio(&input, true)?;
    Ok(input)
}

/// Runs the guard, if this process was started as one.
pub(crate) fn run_if_requested() -> Option<ExitCode> {
    if env::args_os().nth(1)? != ARGUMENT {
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
    let (mut group, mut until) = parse(&lines.recv().ok()?)?;
    loop {
        match lines.recv_timeout(until.saturating_sub(since_boot()).min(SUSPEND_CHECK)) {
            Ok(line) => (group, until) = parse(&line)?,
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
