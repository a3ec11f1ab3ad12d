//! Output for the user of the program: errors that end it, warnings, and results of commands.

use std::convert::Infallible;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use anstyle::{AnsiColor, Style};
use serde_json::{Value, json};
use swim_driver::internal::StateError;

use crate::clock::{Clock, today};
use crate::json;
use crate::sync::Mutex;
use crate::system::{self, Priority};
use crate::text::count;

/// Error that ends the program. The text includes a remedy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    /// Invalid command line or settings: exit code 2.
    #[error("{0}")]
    Usage(String),
    /// Failure at run time: exit code 1.
    #[error("{0}")]
    Failed(String),
    /// Another exit code, such as that of a command, and a message unless the command has printed its own.
    #[error("{}", .1.as_deref().unwrap_or_default())]
    Status(u8, Option<String>),
    /// The reader of standard output has closed the pipe, as `head` does: exit code 0 without a message.
    #[error("standard output is closed")]
    OutputClosed,
}

impl Problem {
    pub(crate) fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    pub(crate) fn failed(text: impl Into<String>) -> Self {
        Self::Failed(text.into())
    }

    /// The node cannot know the answer now: exit code 75, `EX_TEMPFAIL`.
    pub(crate) fn try_later(text: impl Into<String>) -> Self {
        Self::Status(75, Some(text.into()))
    }

    /// Converts an error of a write to standard output.
    pub(crate) fn output(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::OutputClosed;
        }
        Self::failed(format!("cannot write to standard output: {error}"))
    }

    /// Prints the error and returns the exit code.
    pub(crate) fn report(&self) -> ExitCode {
        let code = match self {
            Self::Usage(_) => 2,
            Self::Failed(_) => 1,
            Self::Status(code, Some(_)) => *code,
            Self::Status(code, None) => return ExitCode::from(*code),
            Self::OutputClosed => return ExitCode::SUCCESS,
        };
        // The process exits next, so this line must not wait in the queue.
        flush_messages();
        print_message(Priority::Error, &self.to_string());
        ExitCode::from(code)
    }
}

impl From<StateError> for Problem {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Foreign(_) => Self::Usage(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// Prints a warning.
pub(crate) fn warn(text: &str) {
    print_message(Priority::Warning, text);
}

/// Prints a line that is neither an error nor a result.
pub(crate) fn inform(text: &str) {
    print(Priority::Info, "notice", text, || text.into());
}

/// Clock for the time stamps on standard error; set once messages are printed as JSON.
static JSON_CLOCK: OnceLock<Clock> = OnceLock::new();

/// Prints each message on standard error as a JSON object from now on.
pub(crate) fn print_json(clock: Clock) {
    JSON_CLOCK.get_or_init(|| clock);
}

#[cfg(unix)]
pub(crate) fn prints_json() -> bool {
    JSON_CLOCK.get().is_some()
}

fn print_message(priority: Priority, text: &str) {
    let (kind, color) = match priority {
        Priority::Error => ("error", AnsiColor::Red),
        _ => ("warning", AnsiColor::Yellow),
    };
    let style = Style::new().bold().fg_color(Some(color.into()));
    print(priority, kind, text, || format!("{style}{kind}:{style:#} {text}"));
}

/// Writes to standard error: `line`, or an object with `kind` and `text`.
pub(crate) fn print(priority: Priority, kind: &str, text: &str, line: impl FnOnce() -> String) {
    let line = match JSON_CLOCK.get() {
        None => line(),
        Some(clock) => {
            let mut object = json::stamp(today(), clock.now());
            object.extend(json::object(json!({"event": kind, "text": text})));
            json::text(&Value::Object(object))
        }
    };
    // A single write, because standard output may go to the same file.
    let line = format!("{}{line}\n", priority.prefix(io::stderr()));
    if let Some(queue) = &*QUEUE.lock() {
        if queue.lines.try_send(line).is_err() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        return;
    }
    write_message(&line);
}

fn write_message(line: &str) {
    // An error could only be reported here.
    let _ = system::styled(io::stderr()).write_all(line.as_bytes());
}

/// Maximum number of lines that wait for standard error. Further ones are dropped.
const QUEUE_MAX: usize = 4_096;
/// Time for the queued lines to reach a slow reader at the exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Set while a node runs.
static QUEUE: Mutex<Option<MessageQueue>> = Mutex::new(None);
/// Number of dropped lines that have not been reported. It is no [loss](crate::losses), whose warning would be dropped in turn.
static DROPPED: AtomicUsize = AtomicUsize::new(0);

struct MessageQueue {
    lines: SyncSender<String>,
    /// Closes after the last line is written.
    written: Receiver<Infallible>,
}

/// While this exists, a thread writes to standard error, so that a slow reader blocks neither the node nor its handlers.
pub(crate) struct QueuedMessages(());

impl QueuedMessages {
    pub(crate) fn start() -> io::Result<Self> {
        let (lines, queued) = mpsc::sync_channel::<String>(QUEUE_MAX);
        let (is_writing, written) = mpsc::channel();
        thread::Builder::new().name("swim-log".into()).spawn(move || {
            let _is_writing = is_writing;
            while let Ok(first) = queued.recv() {
                for line in [first].into_iter().chain(queued.try_iter()) {
                    write_message(&line);
                }
                let dropped = DROPPED.swap(0, Ordering::Relaxed);
                if dropped > 0 {
                    warn(&format!(
                        "lost {} of the log: the reader of standard error is too slow",
                        count(dropped, "line")
                    ));
                }
            }
        })?;
        *QUEUE.lock() = Some(MessageQueue { lines, written });
        Ok(Self(()))
    }
}

impl Drop for QueuedMessages {
    fn drop(&mut self) {
        flush_messages();
    }
}

/// Waits for the queued lines. Later ones are written directly.
fn flush_messages() {
    let Some(MessageQueue { lines, written }) = QUEUE.lock().take() else { return };
    drop(lines);
    let _closed_or_late = written.recv_timeout(FLUSH_TIMEOUT);
}

/// Standard output. Colours are removed unless it is a terminal, and with `NO_COLOR`.
pub(crate) struct StandardOutput {
    stdout: Box<dyn Write + Send>,
}

impl StandardOutput {
    pub(crate) fn open() -> Self {
        Self { stdout: Box::new(system::styled(io::stdout())) }
    }

    /// Writes and flushes one line.
    pub(crate) fn line(&mut self, text: &str) -> Result<(), Problem> {
        let line = format!("{text}\n");
        self.stdout
            .write_all(line.as_bytes())
            .and_then(|()| self.stdout.flush())
            .map_err(|error| Problem::output(&error))
    }

    /// Writes an object in one line.
    pub(crate) fn json(&mut self, object: &Value) -> Result<(), Problem> {
        self.line(&json::text(object))
    }
}
