//! Runs a test with many seeds, finds the faults that a failure needs, and compares two runs of a seed call by call.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher as _};
use std::num::NonZero;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, thread};

use sim::{Broken, Call, Step, TraceHash};
use swim_core::{Instant, Name, Transmit};
use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber, subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::faults::Fault;
use crate::net::sockets::Sockets;
use crate::report::{Page, log_events, panic_text, print_log, silently};
use crate::{Cluster, Program};

/// Runs a test with each of these seeds, and panics with the first [`Failure`].
///
/// ```
/// use std::time::Duration;
///
/// adapter_sim::check(0..3, |cluster| {
///     let alice = cluster.spawn("alice", |cluster| async move {
///         cluster.set("role", "primary")?;
///         std::future::pending().await
///     });
///     cluster.spawn("bob", |_cluster| std::future::pending());
///     cluster.run_with_faults(Duration::from_secs(60));
///     cluster.run_for(Duration::from_secs(30));
///     let members = cluster.with(alice, |talk, _| talk.node().members().len());
///     assert_eq!(members, Some(2));
/// });
/// ```
///
/// # Panics
///
/// If a run panics, the first seed gives two different runs, or the list of seeds is empty.
pub fn check(seeds: impl IntoIterator<Item = u64>, run: impl Fn(&mut Cluster)) {
    if let Err(failure) = search(seeds, &run) {
        // The search was silent, so this run prints the panic, and the log before it.
        let page = Page::default();
        let prepare = |cluster: &mut Cluster| {
            log_events(cluster);
            page.record(cluster);
        };
        let _repeated = print_log(|| play(failure.seed, &failure.left_out, &run, prepare));
        panic!("{failure}{}", page.save(&failure));
    }
}

/// Runs a test as [`check`] does, on all cores: for thousands of seeds.
///
/// # Panics
///
/// See [`check`].
pub fn sweep(seeds: impl IntoIterator<Item = u64, IntoIter: Send>, run: impl Fn(&mut Cluster) + Sync) {
    let mut seeds = seeds.into_iter();
    check(seeds.next(), &run);
    let (seeds, found) = (Mutex::new(seeds.enumerate()), Mutex::new(None));
    // The first failing seed by its position, not by time, so that each sweep has the same result.
    let next = || {
        let next = lock(&seeds).next()?;
        lock(&found).is_none_or(|found| next < found).then_some(next)
    };
    let work = || {
        silently(|| {
            while let Some(seed) = next() {
                if play(seed.1, &BTreeSet::new(), &run, |_| ()).failure.is_some() {
                    let mut found = lock(&found);
                    *found = Some(found.map_or(seed, |found| found.min(seed)));
                }
            }
        });
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(work);
        }
    });
    let found = *lock(&found);
    if let Some((_, seed)) = found {
        check([seed], &run);
        panic!("seed {seed} has failed, and succeeds when it runs again: the program depends on chance");
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a test as [`check`] does, and returns the failure.
///
/// # Errors
///
/// Returns the [`Failure`] of the first seed that has one.
///
/// # Panics
///
/// If the list of seeds is empty.
pub fn search(seeds: impl IntoIterator<Item = u64>, run: impl Fn(&mut Cluster)) -> Result<(), Failure> {
    let mut seeds = seeds.into_iter().peekable();
    let first = *seeds.peek().expect("no seeds: give at least one, such as 0..10");
    let none = BTreeSet::new();
    silently(|| {
        for seed in seeds {
            // The first seed is always traced, a later one only if it fails.
            let untraced = (seed != first).then(|| play(seed, &none, &run, |_| ()).failure);
            if untraced == Some(None) {
                continue;
            }
            let trace = Trace::default();
            let played = trace.observe(|| play(seed, &none, &run, |cluster| trace.record(cluster)));
            let repeated = trace.observe(|| play(seed, &none, &run, |cluster| trace.compare(cluster)));
            let outcomes = [played.failure, repeated.failure].into_iter().chain(untraced).collect::<Vec<_>>();
            let fail = |text| Err(Failure { seed, text, faults: Vec::new(), left_out: none.clone() });
            if let Some(difference) = trace.difference() {
                return fail(difference);
            }
            let Some(text) = outcomes.iter().flatten().next().cloned() else { continue };
            if outcomes.contains(&None) {
                // Leaving out faults would blame them for chance. Other bytes alone are harmless, such as the date in HTTP.
                let cause = trace.other_bytes().map_or(String::new(), |cause| format!(": {cause}"));
                return fail(format!("{text}\nanother run of this seed does not fail{cause}"));
            }
            return Err(shrink(seed, text, played.faults, &run));
        }
        Ok(())
    })
}

/// A seed with which a test fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    seed: u64,
    text: String,
    faults: Vec<Fault>,
    left_out: BTreeSet<usize>,
}

impl Failure {
    /// Returns the seed. [`check`] with this one alone repeats the run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the text of the panic, or how two runs of the seed differ.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the faults of [`Cluster::run_with_faults`] without which the test does not fail, as text.
    pub fn faults(&self) -> impl ExactSizeIterator<Item = String> {
        self.faults.iter().map(ToString::to_string)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, text, faults, .. } = self;
        write!(f, "seed {seed} fails: {text}")?;
        if !faults.is_empty() {
            write!(f, "\nwith these faults, and not without one of them:")?;
            faults.iter().try_for_each(|fault| write!(f, "\n  {fault}"))?;
        }
        write!(f, "\nrepeat it with check([{seed}], …)")
    }
}

impl std::error::Error for Failure {}

struct Played {
    failure: Option<String>,
    faults: Vec<Fault>,
}

fn play(
    seed: u64,
    left_out: &BTreeSet<usize>,
    run: &impl Fn(&mut Cluster),
    prepare: impl FnOnce(&mut Cluster),
) -> Played {
    let mut cluster = Cluster::new(seed);
    cluster.faults.left_out.clone_from(left_out);
    prepare(&mut cluster);
    let played = panic::catch_unwind(AssertUnwindSafe(|| run(&mut cluster)));
    Played {
        failure: played.err().map(|panic| panic_text(&*panic)),
        faults: std::mem::take(&mut cluster.faults.drawn),
    }
}

/// Leaves out each fault that the failure does not need. The text may change with that.
fn shrink(seed: u64, mut text: String, drawn: Vec<Fault>, run: &impl Fn(&mut Cluster)) -> Failure {
    let mut left_out = BTreeSet::new();
    for number in (0..drawn.len()).rev() {
        left_out.insert(number);
        match play(seed, &left_out, run, |_| ()).failure {
            Some(failure) => text = failure,
            None => drop(left_out.remove(&number)),
        }
    }
    let needed = drawn.into_iter().enumerate().filter(|(number, _)| !left_out.contains(number));
    Failure { seed, text, faults: needed.map(|(_, fault)| fault).collect(), left_out }
}

/// The calls of a first run, and the differences of a second one.
#[derive(Clone, Default)]
pub(crate) struct Trace {
    calls: Rc<RefCell<Vec<TracedCall>>>,
    /// Number of calls that the second run has made.
    position: Rc<Cell<usize>>,
    difference: Rc<RefCell<Option<String>>>,
    /// The first connection on which the second run has sent different bytes. Its calls are the same otherwise.
    other_bytes: Rc<RefCell<Option<String>>>,
    messages: Messages,
}

struct TracedCall {
    hash: TraceHash,
    member: Name,
    at: Instant,
    cause: &'static str,
    outputs: usize,
    timeout: Option<Instant>,
    messages: Vec<Message>,
    /// Hash of what the program has written to its connections.
    written: u64,
}

impl Trace {
    /// Runs a test, and records the messages that its programs send.
    pub(crate) fn observe<T>(&self, run: impl FnOnce() -> T) -> T {
        subscriber::with_default(tracing_subscriber::registry().with(self.messages.clone()), run)
    }

    /// Records the first run.
    pub(crate) fn record(&self, cluster: &mut Cluster) {
        let trace = self.clone();
        cluster.watch(move |step: &Step<'_, Program>| {
            trace.calls.borrow_mut().push(TracedCall::new(step, &trace.messages));
            Ok(())
        });
    }

    /// Compares the second run, and ends it at the first call that differs.
    pub(crate) fn compare(&self, cluster: &mut Cluster) {
        let trace = self.clone();
        cluster.watch(move |step: &Step<'_, Program>| {
            let second = TracedCall::new(step, &trace.messages);
            let calls = trace.calls.borrow();
            let is_repeated = |first: &TracedCall| {
                // `tracing` may miss a message while other threads install subscribers, so a message of only one run does not count.
                let has_same_messages =
                    first.messages == second.messages || first.topics() != second.topics();
                has_same_messages && first.hash == second.hash && first.timeout == second.timeout
            };
            let text = match calls.get(trace.position.replace(trace.position.get() + 1)) {
                Some(first) if is_repeated(first) => {
                    if first.written != second.written {
                        let text = || {
                            format!(
                                "{} at {} writes different bytes to a connection",
                                second.member, second.at
                            )
                        };
                        trace.other_bytes.borrow_mut().get_or_insert_with(text);
                    }
                    return Ok(());
                }
                Some(first) => first.difference(&second),
                None => format!("the first time nothing more happened; the second time {second}"),
            };
            trace.difference.replace(Some(text.clone()));
            Err(Broken { rule: "repeats", text })
        });
    }

    /// Returns how the calls of the second run differ, with advice.
    pub(crate) fn difference(&self) -> Option<String> {
        let difference = self.difference.borrow();
        difference.as_ref().map(|text| {
            format!(
                "two runs of this seed differ: {text}. A program must take its time from `cluster.now`, and must not depend on \
                 chance or on the order of a HashMap; `tokio::select!` needs `biased` or `cluster.tokio`"
            )
        })
    }

    pub(crate) fn other_bytes(&self) -> Option<String> {
        self.other_bytes.borrow().clone()
    }
}

impl TracedCall {
    fn new(step: &Step<'_, Program>, messages: &Messages) -> Self {
        let cause = match step.call {
            Call::Start => "its start",
            Call::Datagram { .. } => "a datagram",
            Call::Stream { .. } => "a stream",
            Call::Timeout => "a task or a deadline",
            Call::Command => "the test",
        };
        let mut written = DefaultHasher::new();
        for sent in step.sent {
            if matches!(sent.transmit, Transmit::Write { stream } if Sockets::owns(stream)) {
                written.write(&sent.bytes);
            }
        }
        Self {
            hash: step.trace_hash(),
            member: step.machine.node().local().name().clone(),
            at: step.now,
            cause,
            outputs: step.sent.len(),
            timeout: step.timeout,
            messages: messages.take(),
            written: written.finish(),
        }
    }

    fn topics(&self) -> Vec<&str> {
        self.messages.iter().map(|message| &*message.topic).collect()
    }

    fn difference(&self, second: &Self) -> String {
        let Self { member, at, .. } = second;
        let other = self.messages.iter().zip(&second.messages).find(|(first, second)| first != second);
        if let Some((first, _)) =
            other.filter(|_| (&self.member, self.at) == (member, *at) && self.topics() == second.topics())
        {
            return format!("{member} at {at} sends another value on the topic {:?}", first.topic);
        }
        match (self.to_string(), second.to_string()) {
            (first, second) if first == second => format!("{second}, each time with other bytes"),
            (first, second) => format!("the first time {first}; the second time {second}"),
        }
    }
}

impl fmt::Display for TracedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, at, cause, outputs, timeout, .. } = self;
        write!(f, "{member} at {at}, called by {cause}, sent {outputs}")?;
        timeout.map_or(Ok(()), |timeout| write!(f, " and is due at {timeout}"))
    }
}

/// Messages that programs have sent, as `swim-driver` reports them to `tracing`.
#[derive(Clone, Default)]
struct Messages(Arc<Mutex<Vec<Message>>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Message {
    topic: String,
    digest: u64,
}

impl Messages {
    /// Returns the messages since the last call.
    fn take(&self) -> Vec<Message> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Visit for Message {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "digest" {
            self.digest = value;
        }
    }

    fn record_str(&mut self, _topic: &Field, value: &str) {
        self.topic = value.into();
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

impl<S: Subscriber> Layer<S> for Messages {
    fn enabled(&self, data: &Metadata<'_>, _: Context<'_, S>) -> bool {
        data.target() == "swim::said"
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = Message::default();
        event.record(&mut message);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(message);
    }
}
