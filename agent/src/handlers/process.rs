//! Runs a shell command, and reaps the background processes that commands leave behind.
//!
//! When a command ends, its background processes become children of process 1, which a node often is in a container.
//! Until their parent waits for them, ended processes keep their IDs, and eventually no new process can start.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{self, Child, Command};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process_group, waitid, waitpid};
use smol::{Async, Timer};

use crate::clock::Clock;
use crate::handlers::command::{CommandInput, CommandOutcome, CommandOutput, CommandResult};
use crate::sync::Mutex;
use crate::tasks;

/// Maximum interval for checking whether a command has ended. The pipes do not show it, because background processes
/// may keep them open.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval for reaping orphaned processes.
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// IDs of the child processes that [`run`] waits for. Locked while one is started or removed.
static CHILDREN: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// A child process that [`reap_orphans`] ignores.
struct OwnChild(Child);

impl OwnChild {
    fn start(command: &mut Command) -> io::Result<Self> {
        let mut children = CHILDREN.lock();
        let child = command.spawn()?;
        children.insert(child.id());
        Ok(Self(child))
    }
}

impl Drop for OwnChild {
    fn drop(&mut self) {
        CHILDREN.lock().remove(&self.0.id());
    }
}

/// Runs a command and waits for its end, but not for that of its background processes. Kills it after the timeout, or
/// once `is_cancelled` returns true.
pub(crate) fn run(
    command: &str,
    input: &CommandInput,
    timeout: Duration,
    output_max: usize,
    clock: Clock,
    is_cancelled: impl Fn() -> bool,
) -> io::Result<CommandResult> {
    let deadline = clock.now().saturating_add(timeout);
    let Started { mut child, mut stdin, mut unread, mut output } = start(command, input)?;
    fcntl_setfl(&output, OFlags::NONBLOCK)?;
    let mut written = CommandOutput::new(output_max);
    let mut is_open = true;
    let mut interval = Duration::from_millis(1);
    loop {
        unread = write_input(&mut stdin, unread);
        is_open = is_open && read_output(&mut output, &mut written);
        if input.kills_group && has_ended(&child.0) {
            // Until `try_wait` reaps the child, its ID still identifies the group.
            let _ = kill_process_group(Pid::from_child(&child.0), Signal::KILL);
        }
        if let Some(status) = child.0.try_wait()? {
            if is_open && read_output(&mut output, &mut written) {
                discard_output(output);
            }
            return Ok(written.into_result(CommandOutcome::Exited(status)));
        }
        let left = deadline.saturating_sub(clock.now());
        if left.is_zero() || is_cancelled() || input.errors.is_some() && written.is_truncated() {
            let _ = kill_process_group(Pid::from_child(&child.0), Signal::KILL);
            child.0.kill()?;
            child.0.wait()?;
            return Ok(written.into_result(CommandOutcome::TimedOut));
        }
        let readable = is_open.then(|| PollFd::from_borrowed_fd(output.as_fd(), PollFlags::IN));
        let writable = stdin.as_ref().map(|pipe| PollFd::from_borrowed_fd(pipe.as_fd(), PollFlags::OUT));
        let mut pipes: Vec<_> = readable.into_iter().chain(writable).collect();
        // An interruption only causes an earlier check.
        let _ = poll(&mut pipes, Timespec::try_from(interval.min(left)).ok().as_ref());
        interval = (interval * 2).min(CHECK_INTERVAL);
    }
}

struct Started<'a> {
    child: OwnChild,
    /// `None` once the input is written.
    stdin: Option<PipeWriter>,
    /// The input that did not fit into the pipe.
    unread: &'a [u8],
    output: PipeReader,
}

/// Starts a shell in its own process group. The shell's `Command` is dropped here: it holds the other ends of the pipes, which
/// would stay open.
fn start<'a>(command: &str, input: &'a CommandInput) -> io::Result<Started<'a>> {
    let mut shell = Command::new("/bin/sh");
    let output = input.connect(&mut shell)?;
    let (reader, writer) = io::pipe()?;
    fcntl_setfl(&writer, OFlags::NONBLOCK)?;
    let mut stdin = Some(writer);
    // Before the start, because a node that has left may exit right after it.
    let unread = write_input(&mut stdin, &input.stdin);
    let child = OwnChild::start(shell.args(["-c", command]).stdin(reader).process_group(0))?;
    Ok(Started { child, stdin, unread, output })
}

/// Writes as much as the pipe accepts, and returns the rest. Closes the pipe after the last byte.
fn write_input<'a>(stdin: &mut Option<PipeWriter>, input: &'a [u8]) -> &'a [u8] {
    let Some(pipe) = stdin else { return &[] };
    let rest = match pipe.write(input) {
        Ok(len) => &input[len..],
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => input,
        // The command has closed its standard input.
        Err(_) => &[],
    };
    if rest.is_empty() {
        *stdin = None;
    }
    rest
}

/// Reads the available output. Returns whether the pipe is still open.
fn read_output(output: &mut PipeReader, written: &mut CommandOutput) -> bool {
    let mut buf = [0; 4_096];
    // More than a pipe holds, but bounded, so that endless output cannot delay the timeout.
    for _ in 0..64 {
        match output.read(&mut buf) {
            Ok(0) => return false,
            Ok(len) => written.push(&buf[..len]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return error.kind() == ErrorKind::WouldBlock,
        }
    }
    true
}

fn has_ended(child: &Child) -> bool {
    let ended = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_child(child)), ended).is_ok_and(|ended| ended.is_some())
}

/// Reads and discards the output of background processes, because a closed pipe would kill them at the next write.
fn discard_output(output: PipeReader) {
    let read = async {
        let output = Async::new(output)?;
        while output.read_with(|mut output| output.read(&mut [0; 4_096])).await? > 0 {}
        io::Result::Ok(())
    };
    tasks::spawn(async { drop(read.await) }).detach();
}

/// Starts to reap orphaned processes, if this process becomes their parent.
pub(super) fn reap_orphans() {
    if !adopts_orphans() {
        return;
    }
    let any_ended = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    tasks::spawn(async move {
        loop {
            Timer::after(REAP_INTERVAL).await;
            if waitid(WaitId::All, any_ended).is_ok_and(|ended| ended.is_some()) {
                reap_ended();
            }
        }
    })
    .detach();
}

#[cfg(target_os = "linux")]
fn adopts_orphans() -> bool {
    process::id() == 1 || rustix::process::child_subreaper().is_ok_and(|it| it.is_some())
}

/// Only Linux lists processes in `/proc`, which [`reap_ended`] needs.
#[cfg(not(target_os = "linux"))]
fn adopts_orphans() -> bool {
    false
}

fn reap_ended() {
    let children = CHILDREN.lock();
    // The file `stat` contains `PID (NAME) STATE PARENT` and more.
    let ended = format!("Z {} ", process::id());
    let is_ended_child = |pid: u32| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(&ended))
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    for pid in pids.filter(|pid| !children.contains(pid) && is_ended_child(*pid)) {
        let _ = waitpid(i32::try_from(pid).ok().and_then(Pid::from_raw), WaitOptions::NOHANG);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);
    const OUTPUT_MAX: usize = 8 << 10;

    fn run_with(command: &str, stdin: &[u8], timeout: Duration) -> CommandResult {
        let environment = vec![("SERF_EVENT".into(), "$(echo no) `echo no`".into())];
        let input =
            CommandInput { event: "user", environment, stdin: stdin.into(), ..CommandInput::default() };
        run(command, &input, timeout, OUTPUT_MAX, Clock::start(), || false).expect("a shell")
    }

    #[test]
    fn a_command_gets_its_input_and_its_output_is_returned() {
        let large = vec![b'a'; 1 << 20];
        let CommandResult { outcome, output, is_truncated } =
            run_with("wc -c; echo \"$SERF_EVENT\" >&2; exit 3", &large, TIMEOUT);
        assert!(matches!(outcome, CommandOutcome::Exited(status) if status.code() == Some(3)));
        assert_eq!(String::from_utf8_lossy(&output).trim_start(), "1048576\n$(echo no) `echo no`\n");
        assert!(!is_truncated);
    }

    #[test]
    fn a_command_gets_its_input_if_the_node_exits_right_after_its_start() {
        let input = CommandInput { stdin: b"alice\n".into(), ..CommandInput::default() };
        let Started { mut child, stdin, output, .. } = start("cat", &input).expect("a shell");
        drop(stdin);
        assert_eq!(io::read_to_string(output).expect("text"), "alice\n");
        child.0.wait().expect("it exits");
    }

    #[test]
    fn the_end_of_a_long_output_is_kept() {
        let CommandResult { output, is_truncated, .. } =
            run_with("yes | head -c 1000000; printf end", b"unread", TIMEOUT);
        assert!(is_truncated && output.len() == OUTPUT_MAX && output.ends_with(b"y\nend"));
    }

    #[test]
    fn a_command_that_times_out_is_killed_with_its_children() {
        let CommandResult { outcome, output, .. } =
            run_with("echo begun; sleep 600 & sleep 600", b"", Duration::from_millis(300));
        assert!(matches!(outcome, CommandOutcome::TimedOut));
        assert!(output.is_empty() || output == b"begun\n");
    }

    #[test]
    fn a_check_leaves_no_process_behind() {
        let input = CommandInput { kills_group: true, ..CommandInput::default() };
        let command = "sleep 600 & echo $!";
        let result = run(command, &input, TIMEOUT, OUTPUT_MAX, Clock::start(), || false).expect("a shell");
        let left = result.last_line().parse().ok().and_then(Pid::from_raw).expect("a process ID");
        let is_gone = || {
            if cfg!(target_os = "linux") {
                // The command line of a zombie process is empty.
                fs::read(format!("/proc/{left}/cmdline")).map_or(true, |words| words.is_empty())
            } else {
                rustix::process::test_kill_process(left).is_err()
            }
        };
        assert!(
            (0..6_000).any(|_| is_gone() || (std::thread::park_timeout(Duration::from_millis(10)), false).1)
        );
    }

    #[test]
    fn background_processes_are_not_waited_for() {
        let CommandResult { outcome, output, .. } = run_with("sleep 5 & echo done", b"", TIMEOUT);
        assert!(matches!(outcome, CommandOutcome::Exited(status) if status.success()));
        assert_eq!(output, b"done\n");
    }
}
