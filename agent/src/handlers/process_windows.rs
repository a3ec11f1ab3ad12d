//! Runs a command with `cmd`. Pipes are blocking on Windows, so threads read and write them.

use std::io::{self, PipeReader, Read, Write};
use std::os::windows::process::CommandExt;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::Duration;

use crate::clock::Clock;
use crate::handlers::command::{CommandInput, CommandOutcome, CommandOutput, CommandResult};

/// Interval for checking whether a command has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of buffered pieces of the output.
const PIECES_MAX: usize = 16;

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
    let (output, mut child) = start(command, input)?;
    let (send, pieces) = mpsc::sync_channel(PIECES_MAX);
    thread::Builder::new().name("swim-output".into()).spawn(move || read(output, &send))?;
    if let Some(stdin) = child.stdin.take() {
        let text = input.stdin.to_vec();
        thread::Builder::new().name("swim-input".into()).spawn(move || write(stdin, &text))?;
    }
    let mut written = CommandOutput::new(output_max);
    loop {
        let is_open = read_piece(&pieces, &mut written);
        if let Some(status) = child.try_wait()? {
            // The reading thread may not have passed on the last output yet.
            while is_open && read_piece(&pieces, &mut written) && clock.now() < deadline {}
            return Ok(written.into_result(CommandOutcome::Exited(status)));
        }
        if clock.now() >= deadline || is_cancelled() || input.errors.is_some() && written.is_truncated() {
            kill(&mut child)?;
            return Ok(written.into_result(CommandOutcome::TimedOut));
        }
        if !is_open {
            thread::park_timeout(CHECK_INTERVAL);
        }
    }
}

fn start(command: &str, input: &CommandInput) -> io::Result<(PipeReader, Child)> {
    let mut shell = Command::new("cmd");
    // With `/S`, `cmd` removes only the outer quotes.
    shell.args(["/D", "/S", "/C"]).raw_arg(format!("\"{command}\"")).stdin(Stdio::piped());
    Ok((input.connect(&mut shell)?, shell.spawn()?))
}

/// Writes the input. An error means that the command has closed its standard input.
fn write(mut stdin: ChildStdin, text: &[u8]) {
    let _ = stdin.write_all(text);
}

fn read(mut output: PipeReader, pieces: &SyncSender<Vec<u8>>) {
    let mut buf = [0; 4_096];
    while let Ok(len @ 1..) = output.read(&mut buf) {
        // After the end of the command, the output of its background processes is read and discarded.
        let _ = pieces.send(buf[..len].into());
    }
}

/// Appends the next piece of the output. Returns false if there is none for a while.
fn read_piece(pieces: &Receiver<Vec<u8>>, written: &mut CommandOutput) -> bool {
    match pieces.recv_timeout(CHECK_INTERVAL) {
        Ok(piece) => {
            written.push(&piece);
            true
        }
        Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => false,
    }
}

/// Kills a command and its child processes.
fn kill(child: &mut Child) -> io::Result<()> {
    let _ = Command::new("taskkill")
        .args(["/T", "/F", "/PID", &child.id().to_string()])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    // Fails if the command has just ended.
    let _ = child.kill();
    child.wait().map(drop)
}

/// Does nothing: on Windows, no process has to wait for orphans.
pub(super) fn reap_orphans() {}
