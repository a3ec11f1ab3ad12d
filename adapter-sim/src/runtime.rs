//! A runtime of tokio for the program of one member, on the member's clock.
//!
//! This module is frozen: it gets fixes, and no new features.
//!
//! tokio's clock is paused, and a runtime that waits would move it to the next timer. So each call ends just before, when all
//! tasks wait, and the simulator calls again when that timer is due. tokio reports its timers only to `tracing`.

use std::collections::BTreeSet;
use std::fmt;
use std::future::poll_fn;
use std::panic::Location;
use std::pin::pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use sim::Seed;
use swim_core::Instant;
use tokio::runtime::{Builder, Handle, RngSeed, UnhandledPanic};
use tracing::dispatcher::WeakDispatch;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Dispatch, Event, Metadata, Subscriber, dispatcher};

use crate::host::Host;
use crate::report;

/// Maximum number of polls in one call. Above it, tasks are taken to wake each other without end.
const POLLS_MAX: u32 = 1_000_000;

/// Ends each refusal of a program that is correct outside of this simulator.
const USE_KERNEL: &str = "or test it with `sim-kernel`, which runs it unchanged";

pub(crate) struct Runtime {
    tokio: tokio::runtime::Runtime,
    idle: Arc<Idle>,
    blocking: Arc<BlockingThread>,
    timers: Timers,
    /// Start of the member's clock, and of tokio's.
    started: (Instant, tokio::time::Instant),
    now: Instant,
}

impl Runtime {
    pub(crate) fn new(now: Instant, seed: Seed, host: &Arc<Host>) -> Self {
        assert!(
            Handle::try_current().is_err(),
            "a cluster with tokio has its own runtimes: run it in a plain `#[test]`, not under `#[tokio::test]`"
        );
        report::record_panics();
        let (idle, blocking) = (Arc::<Idle>::default(), Arc::<BlockingThread>::default());
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.bytes()));
        builder.unhandled_panic(UnhandledPanic::ShutdownRuntime);
        idle.observe(&mut builder);
        let timers = Timers::new(&blocking);
        blocking.control(&mut builder, host, timers.subscriber.downgrade());
        let tokio = builder.build().expect("a runtime without sockets needs nothing of the system");
        let clock = timers.observe(|| {
            tokio.block_on(async {
                let _pending = pin!(tokio::time::sleep(Duration::from_millis(5))).poll(&mut idle_context());
                tokio::time::Instant::now()
            })
        });
        assert!(
            timers.next().is_some(),
            "tokio does not report its timers: leave out the features of `tracing` that limit its level, such as `max_level_info`"
        );
        timers.lock().due.clear();
        Self { tokio, idle, blocking, timers, started: (now, clock), now }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.timers.next().map(|ms| self.started.0 + Duration::from_millis(ms))
    }

    /// Whether a task was woken from outside the runtime.
    pub(crate) fn is_woken(&self) -> bool {
        self.tokio.metrics().global_queue_depth() > 0
    }

    /// Runs the tasks until all of them wait.
    pub(crate) fn run(&mut self, now: Instant) {
        let behind = self.set_time(now);
        let Self { tokio, idle, blocking, timers, .. } = self;
        let (outcome, clock) = timers.observe(|| {
            let mut outcome = tokio.block_on(async {
                tokio::time::advance(behind).await; // also by zero, which expires timers
                idle.reached().await
            });
            while outcome.is_ok() && blocking.run_jobs() {
                outcome = tokio.block_on(idle.reached());
            }
            (outcome, tokio.block_on(async { tokio::time::Instant::now() }))
        });
        assert!(
            *blocking.lock() != ThreadState::Blocked,
            "a job of `spawn_blocking` waits for a task, as in `blocking_send`, but no task runs during a job: return the result \
             from the job, {USE_KERNEL}"
        );
        if let Err(location) = outcome {
            panic!(
                "tasks run on without waiting, such as the one spawned at {location}: let them wait for something, such as \
                 `tokio::time::sleep`, in place of asking again and again"
            );
        }
        assert!(
            clock.duration_since(self.started.1) <= self.now.since(self.started.0),
            "the program has called `tokio::time::advance`: call `tokio::time::sleep`, which takes no real time"
        );
    }

    /// Advances the clock of a runtime that has no known work, and panics if that wakes a task: its timer was reported to another
    /// subscriber. `is_any_ready` returns whether a task of the simulator was woken.
    pub(crate) fn check_timers(&mut self, now: Instant, is_any_ready: impl FnOnce() -> bool) {
        let before = self.idle.lock().total;
        self.run(now);
        assert!(
            self.idle.lock().total == before && !is_any_ready(),
            "a task has its own `tracing` subscriber, which hides its timers from the simulator: set the subscriber around the \
             test, {USE_KERNEL}"
        );
    }

    /// Returns whether [`Runtime::check_timers`] is due. Once a second costs little.
    pub(crate) fn is_check_due(&self, now: Instant) -> bool {
        now.since(self.now) >= Duration::from_secs(1) && !self.is_woken()
    }

    /// Polls a task of the simulator inside the runtime.
    pub(crate) fn poll<T>(&mut self, now: Instant, poll: impl FnOnce() -> T) -> T {
        let behind = self.set_time(now);
        let mut poll = Some(poll);
        let Self { tokio, timers, .. } = self;
        timers.observe(|| {
            tokio.block_on(async {
                if !behind.is_zero() {
                    // The first poll sets the clock. A second one would let other tasks run.
                    let _set = pin!(tokio::time::advance(behind)).poll(&mut idle_context());
                }
                poll_fn(|_| poll.take().map_or(Poll::Pending, |poll| Poll::Ready(poll()))).await
            })
        })
    }

    /// Returns how far tokio's clock is behind.
    fn set_time(&mut self, now: Instant) -> Duration {
        let behind = now.since(self.now);
        self.now = self.now.max(now);
        let ms = u64::try_from(self.now.since(self.started.0).as_millis()).unwrap_or(u64::MAX);
        let mut timers = self.timers.lock();
        timers.now = ms;
        timers.due = timers.due.split_off(&(ms + 1));
        behind
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.blocking.release();
    }
}

fn idle_context() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

/// Notices when all tasks of a runtime wait, or when they never do.
#[derive(Default)]
struct Idle(Mutex<Polls>);

#[derive(Default)]
struct Polls {
    /// The error is the place where a task was spawned that never waits.
    outcome: Option<Result<(), &'static Location<'static>>>,
    waker: Option<Waker>,
    /// Number of polls in the current call, and in all calls.
    count: u32,
    total: u64,
}

impl Idle {
    fn observe(self: &Arc<Self>, builder: &mut Builder) {
        let (idle, polled) = (Arc::clone(self), Arc::clone(self));
        builder.on_thread_park(move || idle.lock().end(Ok(())));
        builder.on_after_task_poll(move |task| {
            let mut polls = polled.lock();
            polls.count += 1;
            polls.total += 1;
            if polls.count == POLLS_MAX {
                polls.end(Err(task.spawned_at()));
            }
        });
    }

    async fn reached(&self) -> Result<(), &'static Location<'static>> {
        self.lock().count = 0;
        poll_fn(|cx| {
            let mut polls = self.lock();
            polls.waker = Some(cx.waker().clone());
            polls.outcome.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, Polls> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Polls {
    fn end(&mut self, outcome: Result<(), &'static Location<'static>>) {
        self.outcome = Some(outcome);
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

const BLOCKING_THREAD: &str = "swim-blocking";

/// The only thread for jobs of `spawn_blocking`. It runs them while all tasks wait, so that a seed repeats them, and ends after
/// the last one.
#[derive(Default)]
struct BlockingThread {
    state: Mutex<ThreadState>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ThreadState {
    #[default]
    Absent,
    /// Started for a task, and held back until all tasks wait.
    Held,
    Running,
    /// A job waits for a channel or lock of tokio, and so for a task.
    Blocked,
    /// The runtime ends, and nothing waits for the jobs.
    Released,
}

impl BlockingThread {
    fn control(self: &Arc<Self>, builder: &mut Builder, host: &Arc<Host>, subscriber: WeakDispatch) {
        let [named, started, stopped] = [(); 3].map(|()| Arc::clone(self));
        builder.max_blocking_threads(1).thread_keep_alive(Duration::ZERO);
        // tokio asks for the name before the task that spawned the job continues, so the state is right by then.
        builder.thread_name_fn(move || {
            named.change(ThreadState::Absent, ThreadState::Held);
            BLOCKING_THREAD.into()
        });
        let host = Arc::clone(host);
        builder.on_thread_start(move || {
            Host::enter(Some(Arc::clone(&host)));
            // Weak, because the runtime's hooks may outlive it. The default lasts until the thread ends.
            if let Some(subscriber) = subscriber.upgrade() {
                std::mem::forget(dispatcher::set_default(&subscriber));
            }
            drop(started.wait_while(ThreadState::Held));
        });
        builder.on_thread_stop(move || stopped.change(ThreadState::Running, ThreadState::Absent));
    }

    /// Runs all jobs. Returns whether there were any, and all have ended.
    fn run_jobs(&self) -> bool {
        if *self.lock() != ThreadState::Held {
            return false;
        }
        self.change(ThreadState::Held, ThreadState::Running);
        *self.wait_while(ThreadState::Running) != ThreadState::Blocked
    }

    /// Runs the jobs that were spawned, and lets later ones run at any time.
    fn release(&self) {
        self.run_jobs();
        *self.lock() = ThreadState::Released;
    }

    fn change(&self, from: ThreadState, to: ThreadState) {
        let mut state = self.lock();
        if *state == from {
            *state = to;
            self.changed.notify_all();
        }
    }

    fn wait_while(&self, state: ThreadState) -> MutexGuard<'_, ThreadState> {
        let wait = self.changed.wait_while(self.lock(), |current| *current == state);
        wait.unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, ThreadState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Deadlines of the runtime's timers.
struct Timers {
    deadlines: Arc<Mutex<Deadlines>>,
    subscriber: Dispatch,
}

/// In milliseconds since the start of the runtime.
#[derive(Default)]
struct Deadlines {
    now: u64,
    /// A dropped timer remains until its deadline.
    due: BTreeSet<u64>,
}

impl Timers {
    fn new(blocking: &Arc<BlockingThread>) -> Self {
        let deadlines = Arc::<Mutex<Deadlines>>::default();
        let outer = dispatcher::get_default(Dispatch::clone);
        let blocking = Arc::clone(blocking);
        let subscriber =
            Dispatch::new(TimerSubscriber { deadlines: Arc::clone(&deadlines), blocking, outer });
        Self { deadlines, subscriber }
    }

    fn next(&self) -> Option<u64> {
        self.lock().due.first().copied()
    }

    /// Records the timers that `run` starts.
    fn observe<T>(&self, run: impl FnOnce() -> T) -> T {
        dispatcher::with_default(&self.subscriber, run)
    }

    fn lock(&self) -> MutexGuard<'_, Deadlines> {
        self.deadlines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Records timers and jobs that wait, and forwards everything else to the subscriber of the test.
struct TimerSubscriber {
    deadlines: Arc<Mutex<Deadlines>>,
    blocking: Arc<BlockingThread>,
    outer: Dispatch,
}

/// Returns whether an event reports the poll of a channel or lock.
fn is_poll(data: &Metadata<'_>) -> bool {
    data.is_event() && data.target() == "runtime::resource::poll_op"
}

struct IsPending(bool);

impl Visit for IsPending {
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0 |= field.name() == "is_ready" && !value;
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

fn is_timer(data: &Metadata<'_>) -> bool {
    data.is_event()
        && data.target() == "runtime::resource::state_update"
        && data.fields().field("duration").is_some()
}

/// Milliseconds until the deadline of a timer.
struct TimerDuration(Option<u64>);

impl Visit for TimerDuration {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "duration" {
            self.0 = Some(value);
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

impl Subscriber for TimerSubscriber {
    fn register_callsite(&self, data: &'static Metadata<'static>) -> Interest {
        if is_timer(data) || is_poll(data) { Interest::always() } else { self.outer.register_callsite(data) }
    }

    fn enabled(&self, data: &Metadata<'_>) -> bool {
        is_timer(data) || is_poll(data) || self.outer.enabled(data)
    }

    fn event(&self, event: &Event<'_>) {
        if is_poll(event.metadata()) {
            let mut is_pending = IsPending(false);
            event.record(&mut is_pending);
            if is_pending.0 && std::thread::current().name() == Some(BLOCKING_THREAD) {
                self.blocking.change(ThreadState::Running, ThreadState::Blocked);
            }
            return;
        }
        if !is_timer(event.metadata()) {
            return self.outer.event(event);
        }
        let mut duration = TimerDuration(None);
        event.record(&mut duration);
        let mut deadlines = self.deadlines.lock().unwrap_or_else(PoisonError::into_inner);
        let deadline = duration.0.map(|ms| deadlines.now.saturating_add(ms.max(1)));
        deadlines.due.extend(deadline);
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.outer.new_span(span)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.outer.record(span, values);
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        self.outer.record_follows_from(span, follows);
    }

    fn enter(&self, span: &Id) {
        self.outer.enter(span);
    }

    fn exit(&self, span: &Id) {
        self.outer.exit(span);
    }

    fn clone_span(&self, span: &Id) -> Id {
        self.outer.clone_span(span)
    }

    fn try_close(&self, span: Id) -> bool {
        self.outer.try_close(span)
    }
}
