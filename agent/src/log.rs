//! Logging: to the standard error output, and to clients that follow the log of a node.

use std::fmt::{self, Write};
use std::io;
use std::sync::OnceLock;

use serf_rpc::LogLevel;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

use crate::clock::{Clock, today};
use crate::config::refusal;
use crate::problem::{print, warn};
use crate::reports::{Feed, LogLine, Report};
use crate::system::{Priority, is_journal};
use crate::text::{Label, Line, one_line};

/// Environment variable with the log filter, such as `debug` or `agent=debug`.
const VARIABLE: &str = "SWIM_LOG";

const LEVELS: &str =
    "expected error, warn, info, debug or trace, or a level for a part of the program, such as agent=debug";

/// Starts logging. The default level is `warn`; each `-v` lowers it, and `SWIM_LOG` has priority.
pub(crate) fn start(verbose: u8, clock: Clock) {
    let own_targets = ["agent", "swim_driver"].map(|target| (target, LevelFilter::DEBUG));
    let logs = tracing_subscriber::registry()
        .with(ToStderr(clock).with_filter(filter(verbose)))
        .with(ToFeed.with_filter(Targets::new().with_targets(own_targets)));
    // Fails if a logger is already installed, for example by an earlier call in a test.
    let _ = logs.try_init();
}

/// Receives the log of a running node, in addition to the standard error output.
static FEED: OnceLock<Feed> = OnceLock::new();

/// Copies the log to this feed.
pub(crate) fn copy_to_feed(feed: &Feed) {
    FEED.get_or_init(|| feed.clone());
}

/// Words of the lines that are not printed.
static EXPECTED: OnceLock<&[&str]> = OnceLock::new();

/// Hides the lines with one of these texts, for warnings that the program causes on purpose.
pub(crate) fn expect(texts: &'static [&str]) {
    EXPECTED.get_or_init(|| texts);
}

/// Prints lines with the columns of the standard output.
struct ToStderr(Clock);

impl<S: Subscriber> Layer<S> for ToStderr {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (kind, priority) = match *event.metadata().level() {
            tracing::Level::ERROR => (Label::bad("error"), Priority::Error),
            tracing::Level::WARN => (Label::warning("warning"), Priority::Warning),
            tracing::Level::INFO => (Label::plain("info"), Priority::Info),
            tracing::Level::DEBUG => (Label::plain("debug"), Priority::Debug),
            tracing::Level::TRACE => (Label::plain("trace"), Priority::Debug),
        };
        let text = one_line(&Text::of(event).whole());
        if EXPECTED.get().is_some_and(|texts| texts.iter().any(|words| text.contains(words))) {
            return;
        }
        print(priority, kind.word(), &text, || {
            let line = Line::new(kind, event.metadata().target(), &*text);
            if is_journal(io::stderr()) { line.in_columns() } else { line.with_time(today(), self.0.now()) }
        });
    }
}

struct ToFeed;

impl<S: Subscriber> Layer<S> for ToFeed {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let level = match *event.metadata().level() {
            tracing::Level::ERROR => LogLevel::Err,
            tracing::Level::WARN => LogLevel::Warn,
            tracing::Level::INFO => LogLevel::Info,
            tracing::Level::DEBUG => LogLevel::Debug,
            tracing::Level::TRACE => LogLevel::Trace,
        };
        let Some(feed) = FEED.get().filter(|feed| level >= LogLevel::Info || feed.has_readers()) else {
            return;
        };
        let text = Text::of(event);
        let public = (!text.command.is_empty() || !text.output.is_empty()).then(|| one_line(&text.public));
        feed.publish(Report::Log(LogLine { at: today(), level, text: one_line(&text.whole()), public }));
    }
}

/// Message of an event, followed by its fields as `name=value`.
#[derive(Default)]
struct Text {
    /// Command of a handler, which precedes the message.
    command: String,
    public: String,
    /// Output of that command, which follows the message.
    output: String,
    is_of_driver: bool,
}

impl Text {
    fn of(event: &Event<'_>) -> Self {
        let is_of_driver = event.metadata().target().starts_with("swim_driver");
        let mut text = Self { is_of_driver, ..Self::default() };
        event.record(&mut text);
        text
    }

    fn whole(&self) -> String {
        let parts = [&self.command, &self.public, &self.output].into_iter().filter(|part| !part.is_empty());
        parts.map(String::as_str).collect::<Vec<_>>().join(": ")
    }
}

impl Visit for Text {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "command" => self.command = value.into(),
            "wrote" => self.output = value.into(),
            // The driver names this node in each warning.
            "member" if self.is_of_driver => {}
            _ => self.record_debug(field, &value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let space = if self.public.is_empty() { "" } else { " " };
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.public, "{space}{value:?}"),
            name => write!(self.public, "{space}{name}={value:?}"),
        };
    }
}

fn filter(verbose: u8) -> Targets {
    let default = Targets::new().with_default(level(verbose));
    let text = std::env::var(VARIABLE).unwrap_or_default();
    if text.is_empty() {
        return default;
    }
    parse(&text).unwrap_or_else(|why| {
        warn(&format!("{VARIABLE} was ignored: {why}"));
        default
    })
}

/// A single word has to be a level. As the name of a target it would be valid, too, which would hide a typo.
fn parse(text: &str) -> Result<Targets, String> {
    let words = text.split(',').filter(|part| !part.contains('='));
    for word in words {
        let _: LevelFilter = word.trim().parse().map_err(|_| refusal(word, LEVELS))?;
    }
    text.parse().map_err(|error| refusal(text, error))
}

fn level(verbose: u8) -> LevelFilter {
    match verbose {
        0 => LevelFilter::WARN,
        1 => LevelFilter::INFO,
        2 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    }
}
