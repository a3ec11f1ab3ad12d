//! Output for the user of the program: errors that end it, warnings, and results of commands.

use std::io::{self, Stdout, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

use anstream::AutoStream;
use anstyle::{AnsiColor, Style};
use serde_json::{Value, json};
use swim_driver::internal::StateError;

use crate::clock::{Clock, today};
use crate::json;
use crate::system::Priority;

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
    // An error could only be reported here.
    let _ = anstream::stderr().write_all(line.as_bytes());
}

/// Standard output. Colours are removed unless it is a terminal, and with `NO_COLOR`.
pub(crate) struct StandardOutput {
    stdout: AutoStream<Stdout>,
}

impl StandardOutput {
    pub(crate) fn open() -> Self {
        Self { stdout: anstream::stdout() }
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
