//! Writes the lines of a running node to standard output, from any thread.

use std::io;
use std::mem;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, MutexGuard};

use serde_json::Value;
use serf_rpc::LogLevel;

use crate::clock::{Clock, today};
use crate::json::{self, Object};
use crate::losses::Loss;
use crate::problem::{Problem, StandardOutput, warn};
use crate::reports::Feed;
use crate::sync::Mutex;
use crate::system::{self, Priority, is_journal};
use crate::tasks::spawn_thread;
use crate::text::Line;

/// Maximum number of queued lines. Further ones are dropped, so that a slow reader never delays the node.
const QUEUE_MAX: usize = 256;

/// Prints lines for people, or JSON objects. Clones share their state.
#[derive(Clone)]
pub(crate) struct Output {
    json: bool,
    clock: Clock,
    printer: Arc<Mutex<Printer>>,
    queue: SyncSender<String>,
}

struct Printer {
    stdout: StandardOutput,
    /// Whether the last write failed, which was reported.
    has_failed: bool,
    /// Whether the last line was printed.
    has_ended: bool,
}

/// Delays all other lines until the first one is printed.
pub(crate) struct FirstLine<'a> {
    output: &'a Output,
    printer: MutexGuard<'a, Printer>,
}

impl FirstLine<'_> {
    pub(crate) fn print(mut self, line: &Line, object: impl FnOnce() -> Object) -> Result<(), Problem> {
        let Self { output, printer } = &mut self;
        printer.write(&if output.json { output.object(object()) } else { output.line(line) })
    }
}

impl Output {
    pub(crate) fn new(json: bool, clock: Clock) -> Result<Self, Problem> {
        let printer = Arc::new(Mutex::new(Printer {
            stdout: StandardOutput::open(),
            has_failed: false,
            has_ended: false,
        }));
        let (queue, queued) = mpsc::sync_channel(QUEUE_MAX);
        let shared = Arc::clone(&printer);
        spawn_thread("swim-queue", move || {
            // `on_output_closed` handles a closed output.
            queued.iter().for_each(|line: String| drop(shared.lock().write(&line)));
        })?;
        Ok(Self { json, clock, printer, queue })
    }

    /// Returns the text of the line or of the object. Without a line, only JSON output has the event.
    pub(crate) fn format(&self, line: Option<Line>, object: impl FnOnce() -> Object) -> Option<String> {
        match (self.json, line) {
            (true, line) => Some(format!("{}{}", priority(line.as_ref()), self.object(object()))),
            (false, line) => line.map(|line| self.line(&line)),
        }
    }

    /// Prints a [formatted](Self::format) text, and waits for the write.
    pub(crate) fn print(&self, text: &str) -> Result<(), Problem> {
        self.printer.lock().write(text)
    }

    /// Prints the last line. Queued lines of other threads are dropped.
    pub(crate) fn print_last(&self, line: &Line, object: impl FnOnce() -> Object) -> Result<(), Problem> {
        let text = if self.json { self.object(object()) } else { self.line(line) };
        let mut printer = self.printer.lock();
        let written = printer.write(&text);
        printer.has_ended = true;
        written
    }

    /// Holds back all lines until the first one is printed.
    pub(crate) fn hold(&self) -> FirstLine<'_> {
        FirstLine { output: self, printer: self.printer.lock() }
    }

    /// Prints the line or the object later, without waiting.
    pub(crate) fn queue(&self, line: impl FnOnce() -> Line, object: impl FnOnce() -> Object) {
        self.queue_all(|| vec![line()], || vec![object()]);
    }

    /// Like [`queue`](Self::queue), and adds the line to the log.
    pub(crate) fn log(&self, feed: &Feed, line: impl Fn() -> Line, object: impl FnOnce() -> Object) {
        let logged = line();
        let level = if logged.is_alarming() { LogLevel::Warn } else { LogLevel::Info };
        feed.log_line(level, logged.in_words());
        self.queue(line, object);
    }

    /// Like [`queue`](Self::queue), for several lines or a different number of objects.
    pub(crate) fn queue_all(&self, lines: impl FnOnce() -> Vec<Line>, objects: impl FnOnce() -> Vec<Object>) {
        let printed: Vec<_> = match self.json {
            true => objects().into_iter().map(|object| self.object(object)).collect(),
            false => lines().iter().map(|line| self.line(line)).collect(),
        };
        if !printed.is_empty() && self.queue.try_send(printed.join("\n")).is_err() {
            Loss::Output.add(1);
        }
    }

    fn line(&self, line: &Line) -> String {
        let text = if is_journal(io::stdout()) {
            line.in_columns()
        } else {
            line.with_time(today(), self.clock.now())
        };
        format!("{}{text}", priority(Some(line)))
    }

    fn object(&self, object: Object) -> String {
        let mut fields = json::stamp(today(), self.clock.now());
        fields.extend(object);
        json::text(&Value::Object(fields))
    }
}

/// Returns the prefix with which a journal marks the line as a warning, if it reports a problem.
fn priority(line: Option<&Line>) -> String {
    let is_alarming = line.is_some_and(Line::is_alarming);
    if is_alarming { Priority::Warning.prefix(io::stdout()) } else { String::new() }
}

impl Printer {
    /// Writes a line. The node continues after an error, such as a full disk or a journal that restarts, unless the
    /// reader has closed the pipe.
    fn write(&mut self, line: &str) -> Result<(), Problem> {
        if self.has_ended {
            return Ok(());
        }
        match self.stdout.line(line) {
            Err(Problem::OutputClosed) if system::prints_to_pipe() => return Err(Problem::OutputClosed),
            Err(problem) => {
                if !mem::replace(&mut self.has_failed, true) {
                    warn(&format!(
                        "{problem}. The node continues, but its output is lost until this works again"
                    ));
                }
            }
            Ok(()) => self.has_failed = false,
        }
        Ok(())
    }
}

/// Calls `end` once the reader of a pipe has closed it, even if nothing is printed.
pub(crate) fn on_output_closed(end: impl FnOnce() + Send + 'static) -> Result<(), Problem> {
    if !system::prints_to_pipe() {
        return Ok(());
    }
    spawn_thread("swim-reader", move || {
        if system::wait_until_pipe_closed() {
            end();
        }
    })
}
