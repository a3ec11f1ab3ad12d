//! `--on EVENT=COMMAND`: runs commands at events, as Serf does.
//!
//! One command runs at a time: first those for one event in the order of the settings, then those for the next event.
//! So a script that writes a file has ended before another script reads it. Commands for troubles have their own
//! thread, so that an alert is sent while another command hangs.
//!
//! Text from other members is passed in the environment and on standard input, never on the command line.

mod backlog;
mod command;
#[cfg_attr(windows, path = "process_windows.rs")]
mod process;

use std::cell::Cell;
use std::convert::Infallible;
use std::io::{self, Read as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use serf_rpc::{Change, LogLevel};
use smol::future::block_on;
use swim_talk::ResponseError;

use crate::adapter::Handle;
use crate::clock::Clock;
use crate::config::{Rule, STATE_CHANGE};
use crate::handlers::command::{CommandInput, CommandOutput};
use crate::losses::Loss;
use crate::problem::Problem;
use crate::reports::messages::Query;
use crate::serf_events::{Audience, SerfEvent};
use crate::sync::{Hub, Mutex, Queue, Received};
use crate::tasks::spawn_thread;
use crate::text::{abbreviate, count, printable, readable};
use crate::trouble::{TROUBLE, TroubleKind, Troubles};

pub(crate) use crate::handlers::backlog::merge_updates;
#[cfg(test)]
pub(crate) use crate::handlers::command::member_line;
pub(crate) use crate::handlers::command::{CommandOutcome, CommandResult};

/// Maximum number of events that wait for a running command. Older ones are dropped.
const QUEUE_MAX: usize = 4_096;
/// Run time after which a command is reported as a trouble, because other events wait for it.
const SLOW_AFTER: Duration = Duration::from_secs(60);
/// Time for the running command and the queued events once the node has left. The packaged services wait longer.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response to a query.
const RESPONSE_MAX: usize = 16 << 20;
/// Maximum size of other output. Only the last line is needed, for the log.
const OUTPUT_MAX: usize = 8 << 10;

/// Runs the command of a health check without input. It is killed after the timeout, or once `is_cancelled` returns
/// true.
pub(crate) fn run_check(
    command: &str,
    timeout: Duration,
    clock: Clock,
    is_cancelled: impl Fn() -> bool,
) -> io::Result<CommandResult> {
    let input = CommandInput { kills_group: true, ..CommandInput::default() };
    process::run(command, &input, timeout, OUTPUT_MAX, clock, is_cancelled)
}

/// Runs a command without input, whose output is data. It is killed after the timeout, or once it has printed too much. Returns
/// the last line of its errors, too.
pub(crate) fn run_for_output(
    command: &str,
    timeout: Duration,
    output_max: usize,
    clock: Clock,
    is_cancelled: impl Fn() -> bool,
) -> io::Result<(CommandResult, String)> {
    /// Wait for the end of the errors. A daemon that the command has started may keep their pipe open.
    const ERRORS_TIMEOUT: Duration = Duration::from_secs(2);
    let (mut errors, writer) = io::pipe()?;
    let (send, last_line) = mpsc::channel();
    thread::Builder::new().name("swim-errors".into()).spawn(move || {
        let (mut written, mut buf) = (CommandOutput::new(OUTPUT_MAX), [0; 4_096]);
        while let Ok(len @ 1..) = errors.read(&mut buf) {
            written.push(&buf[..len]);
        }
        // Fails after the timeout.
        let _ = send.send(written.last_line());
    })?;
    let input = CommandInput { kills_group: true, errors: Some(writer), ..CommandInput::default() };
    let result = process::run(command, &input, timeout, output_max, clock, is_cancelled)?;
    drop(input);
    Ok((result, last_line.recv_timeout(ERRORS_TIMEOUT).unwrap_or_default()))
}

/// Runs the commands of the settings. Clones share their state.
#[derive(Clone)]
pub(crate) struct Handlers(Arc<HandlerState>);

struct HandlerState {
    handle: Handle,
    events: Hub<SerfEvent>,
    troubles: Troubles,
    clock: Clock,
    rules: Mutex<Rules>,
    queues: Mutex<Vec<Arc<Queue<SerfEvent>>>>,
    counts: [AtomicU64; Count::ALL.len()],
    slow: Mutex<SlowCommands>,
    /// One for each thread. It closes when the thread has handled its last event.
    threads: Mutex<Vec<mpsc::Receiver<Infallible>>>,
    /// Set when the time for the last events is over.
    is_cancelled: AtomicBool,
    /// Number of commands that were killed or skipped for that reason.
    cancelled: AtomicU64,
}

/// The events that have started the commands which have been running for too long. Each queue can have one.
#[derive(Default)]
struct SlowCommands(Vec<&'static str>);

impl SlowCommands {
    /// Returns the cause of the trouble, which lasts until the last slow command has exited.
    fn set(&mut self, event: &'static str, is_slow: bool) -> Option<String> {
        self.0.retain(|other| *other != event);
        self.0.extend(is_slow.then_some(event));
        // The command may contain secrets, and all members can read troubles.
        self.0.first().map(|event| format!("it was started by a {event} event"))
    }
}

#[derive(Clone, Default)]
struct Rules {
    all: Arc<[Rule]>,
    timeout: Option<Duration>,
    /// Queues that have a thread.
    running: Vec<EventQueue>,
}

/// Events whose commands share a thread.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EventQueue {
    /// The events of Serf, and changes of state channels.
    Cluster,
    Troubles,
}

/// Outcome of an event with a rule.
#[derive(Clone, Copy)]
enum Count {
    Succeeded,
    Failed,
    TimedOut,
}

impl Count {
    const ALL: [(Self, &'static str); 3] =
        [(Self::Succeeded, "succeeded"), (Self::Failed, "failed"), (Self::TimedOut, "timed_out")];
}

impl Handlers {
    pub(crate) fn start(
        rules: &[Rule],
        timeout: Option<Duration>,
        troubles: Troubles,
        events: Hub<SerfEvent>,
        clock: Clock,
    ) -> Result<Self, Problem> {
        let (no_rules, queues, counts, slow) = Default::default();
        let handle = troubles.handle().clone();
        let handlers = Self(Arc::new(HandlerState {
            handle,
            events,
            troubles,
            clock,
            rules: no_rules,
            queues,
            counts,
            slow,
            threads: Mutex::default(),
            is_cancelled: AtomicBool::new(false),
            cancelled: AtomicU64::new(0),
        }));
        handlers.set(rules, timeout)?;
        process::reap_orphans();
        Ok(handlers)
    }

    /// Replaces the rules. They also apply to events that wait, but not to a running command.
    pub(crate) fn set(&self, rules: &[Rule], timeout: Option<Duration>) -> Result<(), Problem> {
        let mut now = self.0.rules.lock();
        (now.all, now.timeout) = (rules.into(), timeout);
        let is_trouble = |event: &String| event.split(':').next() == Some(TROUBLE);
        let is_needed = |queue: EventQueue| {
            let mut events = rules.iter().flat_map(|rule| &rule.events);
            events.any(|event| is_trouble(event) == (queue == EventQueue::Troubles))
        };
        let mut new = vec![EventQueue::Cluster, EventQueue::Troubles];
        new.retain(|queue| is_needed(*queue) && !now.running.contains(queue));
        now.running.extend(&new);
        // The filters of the queues lock the rules.
        drop(now);
        for queue in new {
            let state = Arc::downgrade(&self.0);
            let is_wanted = move |event: &SerfEvent| {
                let Some(state) = state.upgrade() else { return false };
                let is_trouble = matches!(event, SerfEvent::Trouble { .. });
                is_trouble == (queue == EventQueue::Troubles)
                    && state.rules.lock().all.iter().any(|rule| rule.matches(event))
            };
            let (handlers, events) =
                (self.clone(), self.0.events.subscribe(QUEUE_MAX, Some(Loss::Handler), is_wanted));
            self.0.queues.lock().push(Arc::clone(&events));
            let (is_running, ended) = mpsc::channel();
            self.0.threads.lock().push(ended);
            spawn_thread("swim-handler", move || {
                let _is_running = is_running;
                handlers.handle_events(&events);
            })?;
        }
        Ok(())
    }

    /// Waits for the commands of all remaining events, once the feed has ended. After the timeout, kills or skips them,
    /// logs each, and fails.
    pub(crate) fn drain(&self, timeout: Duration) -> Result<(), Problem> {
        let threads = std::mem::take(&mut *self.0.threads.lock());
        let wait = |timeout: Duration| {
            let deadline = self.0.clock.now() + timeout;
            for ended in &threads {
                let _closed_or_late = ended.recv_timeout(deadline.saturating_sub(self.0.clock.now()));
            }
        };
        wait(timeout);
        self.0.is_cancelled.store(true, Ordering::Relaxed);
        // Also bounded, because a process that waits for a disk may not die.
        wait(DRAIN_TIMEOUT);
        match self.0.cancelled.load(Ordering::Relaxed) {
            0 => Ok(()),
            cancelled => Err(Problem::failed(format!(
                "{} did not finish within {} after the node had left",
                count(usize::try_from(cancelled).unwrap_or(usize::MAX), "handler"),
                readable(timeout)
            ))),
        }
    }

    /// Returns the number of events for each outcome.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Count::ALL
            .into_iter()
            .map(|(count, name)| (name, self.0.counts[count as usize].load(Ordering::Relaxed)))
            .chain([("dropped", Loss::Handler.total())])
    }

    /// Returns the number of events that wait for a running command.
    pub(crate) fn backlog(&self) -> usize {
        self.0.queues.lock().iter().map(|queue| queue.with_waiting(|events| events.len())).sum()
    }

    /// Returns the number of events that a later one has replaced while they waited.
    pub(crate) fn replaced(&self) -> usize {
        self.0.queues.lock().iter().map(|queue| queue.replaced()).sum()
    }

    fn handle_events(&self, events: &Queue<SerfEvent>) {
        while let Some(received) = block_on(events.next()) {
            // Losses are counted and logged where they occur.
            let Received::Item(event) = received else { continue };
            let event = events.with_waiting(|waiting| merge_updates(event, waiting));
            let Rules { all, timeout, .. } = self.0.rules.lock().clone();
            for rule in all.iter().filter(|rule| rule.matches(&event)) {
                self.run(&rule.command, timeout, &event);
            }
        }
    }

    fn run(&self, command: &str, timeout: Option<Duration>, event: &SerfEvent) {
        let output_max = if matches!(event, SerfEvent::Query(_)) { RESPONSE_MAX } else { OUTPUT_MAX };
        let (input, started) = (CommandInput::of(event, &self.0.handle), self.0.clock.now());
        let is_cancelled = || self.0.is_cancelled.load(Ordering::Relaxed);
        let log_cancelled = |outcome: &str| {
            self.0.cancelled.fetch_add(1, Ordering::Relaxed);
            log(
                LogLevel::Warn,
                command,
                &format!("{}: {outcome}, because the node exits", subject(event, &input)),
                "",
            );
        };
        if is_cancelled() {
            return log_cancelled("skipped");
        }
        let report = |is_slow: bool| {
            let mut slow = self.0.slow.lock();
            self.0.troubles.report(TroubleKind::Handler, "", slow.set(input.event, is_slow));
        };
        let is_reported = Cell::new(false);
        let report_if_slow = || {
            if self.0.clock.now() - started > SLOW_AFTER && !is_reported.replace(true) {
                report(true);
            }
            is_cancelled()
        };
        let timeout = timeout.unwrap_or(Duration::MAX);
        let result = process::run(command, &input, timeout, output_max, self.0.clock, report_if_slow);
        if is_reported.get() {
            report(false);
        }
        if is_cancelled() && matches!(result, Ok(CommandResult { outcome: CommandOutcome::TimedOut, .. })) {
            return log_cancelled("killed");
        }
        let took = readable(self.0.clock.now() - started);
        let failure = self.log_result(command, input.event, &took, &result);
        if let SerfEvent::Query(query) = event {
            respond(command, query, &result, failure);
        }
    }

    /// Logs and counts a result. Returns the failure as other members may read it: without the command and its output.
    fn log_result(
        &self,
        command: &str,
        event: &str,
        took: &str,
        result: &io::Result<CommandResult>,
    ) -> Option<String> {
        let mut output = String::new();
        let (count, text, failure) = match result {
            Ok(CommandResult { outcome: CommandOutcome::Exited(status), .. }) if status.success() => {
                (Count::Succeeded, format!("succeeded after {took}"), None)
            }
            Ok(result @ CommandResult { outcome: CommandOutcome::Exited(status), .. }) => {
                output = result.last_line();
                let failure = format!("its command failed with {status}");
                (Count::Failed, format!("{status} after {took}"), Some(failure))
            }
            Ok(CommandResult { outcome: CommandOutcome::TimedOut, .. }) => {
                let failure = format!("its command was killed after {took}");
                (Count::TimedOut, format!("killed after {took}, the limit in on_timeout"), Some(failure))
            }
            Err(error) => {
                (Count::Failed, format!("cannot be run: {error}"), Some("its command cannot be run".into()))
            }
        };
        let level = if failure.is_some() { LogLevel::Warn } else { LogLevel::Info };
        log(level, command, &format!("{event}: {text}"), &output);
        self.0.counts[count as usize].fetch_add(1, Ordering::Relaxed);
        failure
    }
}

/// Returns the kind of an event with its name or its members, so that an operator can repeat it.
fn subject(event: &SerfEvent, input: &CommandInput) -> String {
    let names = match event {
        SerfEvent::Members { members, .. } | SerfEvent::UpdateInJoin(members) => {
            abbreviate(members.iter().map(|member| member.peer.name.as_str()))
        }
        SerfEvent::User(event) => event.name.clone(),
        SerfEvent::Query(query) => query.name.clone(),
        SerfEvent::Channel(change) => change.channel.to_string(),
        SerfEvent::Trouble { trouble, .. } => trouble.member.clone(),
    };
    format!("{} {}", input.event, printable(&names))
}

/// Sends the output of a command as the response to a query. Without output, another command can respond.
fn respond(command: &str, query: &Query, result: &io::Result<CommandResult>, failure: Option<String>) {
    let why = match (result, failure) {
        (_, Some(failure)) => return query.fail(&failure),
        (Ok(CommandResult { is_truncated: true, .. }), None) => {
            let why = format!("its response is larger than {} MiB", RESPONSE_MAX >> 20);
            query.fail(&why);
            why
        }
        (Ok(CommandResult { output, .. }), None) if !output.is_empty() => match query.respond(output) {
            Ok(()) => return,
            Err(ResponseError::Closed) => {
                "its response was dropped: the query has timed out, or another command has responded".into()
            }
            Err(error) => format!("its response was not sent: {error}"),
        },
        _ => return,
    };
    log(LogLevel::Warn, command, &format!("query {}: {why}", printable(&query.name)), "");
}

/// Logs a message about a command. The command and its output are separate fields, which other hosts cannot read.
fn log(level: LogLevel, command: &str, text: &str, wrote: &str) {
    if level == LogLevel::Warn {
        tracing::warn!(command, wrote, "{text}");
    } else {
        tracing::info!(command, wrote, "{text}");
    }
}

impl Rule {
    pub(crate) fn matches(&self, event: &SerfEvent) -> bool {
        let (kind, name) = match event {
            SerfEvent::Members { change, .. } => (change.as_str(), None),
            SerfEvent::UpdateInJoin(_) => {
                let has = |change: Change| {
                    self.events.iter().any(|wanted| wanted == change.as_str() || wanted == "*")
                };
                return has(Change::Update) && !has(Change::Join);
            }
            SerfEvent::User(event) => ("user", Some(&*event.name)),
            SerfEvent::Query(query) => ("query", Some(&*query.name)),
            SerfEvent::Channel(state) => (STATE_CHANGE, Some(&*state.channel)),
            SerfEvent::Trouble { trouble, audience, .. } => {
                let kind = Some((TROUBLE, trouble.kind.as_str()));
                let is_named = self.events.iter().any(|wanted| wanted.split_once(':') == kind);
                // The events of a named kind include those for all kinds, so a rule with both gets each once.
                return match audience {
                    Audience::OneKind => is_named,
                    Audience::AllKinds => !is_named && self.events.iter().any(|wanted| wanted == TROUBLE),
                };
            }
        };
        self.events.iter().any(|wanted| match wanted.split_once(':') {
            // `*` stands for the events of Serf, which are all that its scripts expect.
            None if wanted == "*" => ![STATE_CHANGE, Change::Banned.as_str()].contains(&kind),
            None => wanted == kind,
            Some((STATE_CHANGE, prefix)) if prefix.ends_with('/') => {
                kind == STATE_CHANGE && name.is_some_and(|name| name.starts_with(prefix))
            }
            Some((wanted_kind, wanted_name)) => wanted_kind == kind && name == Some(wanted_name),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::messages::UserEvent;
    use crate::trouble::Trouble;

    #[test]
    fn a_hung_handler_stays_a_trouble_when_a_slow_alert_has_exited() {
        let mut slow = SlowCommands::default();
        let hung = slow.set("user", true);
        assert_eq!([slow.set(TROUBLE, true), slow.set(TROUBLE, false)], [hung.clone(), hung.clone()]);
        assert!(hung.is_some() && slow.set("user", false).is_none());
    }

    #[test]
    fn a_rule_matches_only_its_events() {
        let event = |name: &str| {
            SerfEvent::User(UserEvent { name: name.into(), payload: Vec::new(), coalesce: false, time: 1 })
        };
        let matches = |rule: &str, name: &str| rule.parse::<Rule>().expect(rule).matches(&event(name));
        for rule in ["*=x", "user=x", "user:a=x", "query,user:a=x"] {
            assert!(matches(rule, "a"), "{rule}");
        }
        for rule in ["user:b=x", "query:a=x", "member-join=x"] {
            assert!(!matches(rule, "a"), "{rule}");
        }
        assert!(matches("user:a:b=x", "a:b"));
        assert!(
            matches(r"user:a\,b=x", "a,b")
                && matches(r"user:a\=b=x", "a=b")
                && matches(r"user:a\b=x", r"a\b")
        );
    }

    #[test]
    fn only_a_rule_without_joins_gets_an_update_that_a_join_contains() {
        let matches =
            |rule: &str| rule.parse::<Rule>().expect(rule).matches(&SerfEvent::UpdateInJoin(Vec::new()));
        assert!(matches("member-update=x") && matches("member-failed,member-update=x"));
        assert!(!["*=x", "member-join,member-update=x", "member-join=x"].into_iter().any(matches));
    }

    #[test]
    fn a_rule_gets_each_trouble_once_and_a_star_gets_none() {
        let matches = |rule: &str| {
            [Audience::AllKinds, Audience::OneKind].map(|audience| {
                let trouble = Trouble::new(TroubleKind::Blocked, "a");
                rule.parse::<Rule>().expect(rule).matches(&SerfEvent::Trouble {
                    trouble,
                    begins: true,
                    audience,
                })
            })
        };
        assert_eq!(["*=x", "trouble:alone=x"].map(matches), [[false, false]; 2]);
        assert_eq!(["trouble=x", "trouble,trouble:lossy=x"].map(matches), [[true, false]; 2]);
        assert_eq!(["trouble:blocked=x", "trouble,trouble:blocked=x"].map(matches), [[false, true]; 2]);
    }
}
