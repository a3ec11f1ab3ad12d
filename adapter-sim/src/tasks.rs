//! The tasks of one program. The seed decides which of them runs next.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use std::{mem, thread};

use sim::Rng;
use swim_core::Instant;
use swim_driver::Runtime;

use crate::runtime::Runtime as TokioRuntime;

/// Main task of a program, which need not be `Send`.
pub(crate) type Local = Pin<Box<dyn Future<Output = ()>>>;
type Boxed = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Time from the wake-up of a task to its run. Without it, tasks that wake each other would stop the clock.
const STEP: Duration = Duration::from_micros(1);
/// Maximum number of runs without a pause. Above it, tasks are taken to wake each other without end.
const RUNS_MAX: u32 = 200_000;

/// Number of tokio's runtime, which counts as one task.
const TOKIO: u64 = 0;

/// Payload of a panic.
pub(crate) type Panic = Box<dyn Any + Send>;

pub(crate) struct Tasks {
    all: BTreeMap<u64, (Local, Waker)>,
    queue: Arc<Queue>,
    rng: Rng,
    tokio: Option<TokioRuntime>,
    /// Time of the next run, if a task is ready.
    due: Option<Instant>,
    /// Number of runs since no task was ready.
    runs: u32,
}

/// State shared with wakers, timers and handles.
pub(crate) struct Queue(Mutex<Shared>);

struct Shared {
    now: Instant,
    /// Last number of a task or timer.
    last: u64,
    new: Vec<(u64, Boxed)>,
    ready: Vec<u64>,
    /// Number of ready tasks at the front whose order is final.
    sorted: usize,
    timers: BTreeMap<(Instant, u64), Waker>,
    /// Set once all tasks are dropped.
    has_ended: bool,
}

impl Queue {
    pub(crate) fn new(now: Instant) -> Arc<Self> {
        let (new, ready, timers) = (Vec::new(), Vec::new(), BTreeMap::new());
        Arc::new(Self(Mutex::new(Shared { now, last: 0, new, ready, sorted: 0, timers, has_ended: false })))
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        // A panic cannot leave it half changed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shared {
    fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn wake(&mut self, task: u64) {
        if !self.ready.contains(&task) {
            self.ready.push(task);
        }
    }
}

struct TaskWaker {
    task: u64,
    queue: Arc<Queue>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.queue.lock().wake(self.task);
    }
}

/// The runtime for the handles of a program.
pub(crate) struct VirtualRuntime(pub(crate) Arc<Queue>);

impl Runtime for VirtualRuntime {
    fn spawn(&self, task: Boxed) {
        let mut shared = self.0.lock();
        if shared.has_ended {
            // Like a runtime that shuts down, this drops the task.
            return;
        }
        let number = shared.next_number();
        shared.new.push((number, task));
        shared.ready.push(number);
    }

    fn sleep(&self, time: Duration) -> Boxed {
        let mut shared = self.0.lock();
        let due = (shared.now + time, shared.next_number());
        Box::pin(Sleep { due, queue: Arc::clone(&self.0) })
    }
}

struct Sleep {
    due: (Instant, u64),
    queue: Arc<Queue>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut shared = self.queue.lock();
        if self.due.0 <= shared.now {
            return Poll::Ready(());
        }
        let previous = shared.timers.insert(self.due, cx.waker().clone());
        drop(shared);
        drop(previous); // may drop a task, which locks the queue
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let waker = self.queue.lock().timers.remove(&self.due);
        drop(waker); // after the lock, as above
    }
}

impl Tasks {
    pub(crate) fn new(queue: &Arc<Queue>, rng: Rng, tokio: Option<TokioRuntime>, main: Local) -> Self {
        let mut tasks =
            Self { all: BTreeMap::new(), queue: Arc::clone(queue), rng, tokio, due: None, runs: 0 };
        let number = queue.lock().next_number();
        tasks.insert(number, main);
        queue.lock().ready.push(number);
        tasks
    }

    fn insert(&mut self, task: u64, future: Local) {
        let waker = Waker::from(Arc::new(TaskWaker { task, queue: Arc::clone(&self.queue) }));
        self.all.insert(task, (future, waker));
    }

    /// Wakes the tasks whose timers have expired. Returns whether a task has to run now.
    pub(crate) fn expire_timers(&mut self, now: Instant) -> bool {
        let mut shared = self.queue.lock();
        shared.now = shared.now.max(now);
        let later = shared.timers.split_off(&(now, u64::MAX));
        let expired = mem::replace(&mut shared.timers, later);
        drop(shared);
        let is_tokio_due =
            self.tokio.as_ref().and_then(TokioRuntime::poll_timeout).is_some_and(|due| due <= now);
        let has_expired = is_tokio_due || !expired.is_empty();
        if is_tokio_due {
            self.queue.lock().wake(TOKIO);
        }
        expired.into_values().for_each(Waker::wake);
        has_expired || self.due.is_some_and(|due| due <= now) || self.is_check_due(now)
    }

    /// Returns whether to look for timers of tokio that the simulator does not know.
    fn is_check_due(&self, now: Instant) -> bool {
        self.tokio.as_ref().is_some_and(|tokio| tokio.is_check_due(now)) && self.queue.lock().ready.is_empty()
    }

    /// Runs a ready task.
    pub(crate) fn run_one(&mut self) -> Result<(), Panic> {
        self.due = None;
        let now = self.queue.lock().now;
        if self.is_check_due(now)
            && let Some(tokio) = &mut self.tokio
        {
            let is_any_ready = || !self.queue.lock().ready.is_empty();
            return catch_unwind(AssertUnwindSafe(|| tokio.check_timers(now, is_any_ready)));
        }
        let (new, task) = {
            let mut shared = self.queue.lock();
            let Shared { ready, sorted, .. } = &mut *shared;
            // Some channels wake their tasks in a random order.
            ready[*sorted..].sort_unstable();
            let place = self.rng.index(ready.len());
            let task = (!ready.is_empty()).then(|| ready.swap_remove(place));
            *sorted = ready.len();
            (mem::take(&mut shared.new), task)
        };
        for (number, future) in new {
            self.insert(number, future);
        }
        if let Some(tokio) = self.tokio.as_mut().filter(|_| task == Some(TOKIO)) {
            return catch_unwind(AssertUnwindSafe(|| tokio.run(now)));
        }
        // A task may have been woken after its end.
        let Some((task, (future, waker))) = task.and_then(|task| Some((task, self.all.get_mut(&task)?)))
        else {
            return Ok(());
        };
        let waker = waker.clone();
        let poll = || future.as_mut().poll(&mut Context::from_waker(&waker));
        let polled = match &mut self.tokio {
            None => catch_unwind(AssertUnwindSafe(|| poll_without_runtime(poll)))?,
            Some(tokio) => {
                self.queue.lock().wake(TOKIO); // the task may wake or spawn tasks of tokio
                catch_unwind(AssertUnwindSafe(|| tokio.poll(now, poll)))?
            }
        };
        if polled.is_ready() {
            drop(self.all.remove(&task));
        }
        Ok(())
    }

    /// Schedules the next run if a task is ready.
    ///
    /// # Errors
    ///
    /// Fails when tasks never stop waking each other.
    pub(crate) fn schedule(&mut self, now: Instant) -> Result<(), &'static str> {
        if self.tokio.as_ref().is_some_and(TokioRuntime::is_woken) {
            self.queue.lock().wake(TOKIO);
        }
        if self.queue.lock().ready.is_empty() {
            self.runs = 0;
        } else if self.due.is_none() {
            self.due = Some(now + STEP);
            self.runs += 1;
        }
        if self.runs < RUNS_MAX {
            Ok(())
        } else {
            Err("its tasks wake themselves or each other without end: let them wait for something, such as \
                 `cluster.sleep`, in place of asking again and again")
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let timer = self.queue.lock().timers.first_key_value().map(|(&(at, _), _)| at);
        let tokio = self.tokio.as_ref().and_then(TokioRuntime::poll_timeout);
        [self.due, timer, tokio].into_iter().flatten().min()
    }

    /// Drops all tasks, also new ones.
    pub(crate) fn clear(&mut self) {
        self.queue.lock().has_ended = true;
        while let Some((_, task)) = self.all.pop_first() {
            drop(task);
        }
        let new = mem::take(&mut self.queue.lock().new);
        drop(new);
        self.tokio = None;
    }
}

thread_local! {
    /// A runtime without time and IO that never runs. It is leaked, because a runtime must not be dropped in an async function.
    static IDLE_RUNTIME: &'static tokio::runtime::Runtime = Box::leak(Box::new(
        tokio::runtime::Builder::new_current_thread().build().expect("without IO it needs nothing of the system"),
    ));
}

/// Polls a task without a runtime of tokio. Under `#[tokio::test]` the runtime of the test would take its tasks and timers, and
/// never wake them.
fn poll_without_runtime<T>(poll: impl FnOnce() -> T) -> T {
    if tokio::runtime::Handle::try_current().is_err() {
        return poll();
    }
    IDLE_RUNTIME.with(|runtime| {
        let _entered = runtime.enter();
        let tasks = runtime.metrics().num_alive_tasks();
        let polled = poll();
        // The text is tokio's own, for which `report.rs` has the advice.
        assert!(
            runtime.metrics().num_alive_tasks() == tasks,
            "there is no reactor running for `tokio::spawn`"
        );
        polled
    })
}

/// Seconds until a blocked task is reported, and until the process ends. Only seconds in which the process runs count, so a
/// debugger may stop it for any time.
const REPORTED_AFTER: u32 = 10;
const ABORTED_AFTER: u32 = 60;

/// Progress of one program. A watchdog thread reports a task that blocks: all members share one thread, so the test would hang
/// without a message.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The member and the seed.
    program: String,
    /// Odd while a task runs.
    calls: AtomicU64,
    now: AtomicU64,
}

struct Watched {
    progress: Weak<Progress>,
    calls: u64,
    /// Seconds for which the same call has run.
    blocked: u32,
}

static WATCHED: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

impl Progress {
    pub(crate) fn new(program: String) -> Arc<Self> {
        static THREAD: Once = Once::new();
        THREAD.call_once(|| {
            // Without the thread, only the report is missing.
            let _thread = thread::Builder::new().name("swim-watch".into()).spawn(watch);
        });
        let progress = Arc::new(Self { program, calls: AtomicU64::new(0), now: AtomicU64::new(0) });
        let watched = Watched { progress: Arc::downgrade(&progress), calls: 0, blocked: 0 };
        WATCHED.lock().unwrap_or_else(PoisonError::into_inner).push(watched);
        progress
    }

    /// Calls a function that runs a task.
    pub(crate) fn observe<T>(&self, now: Instant, run: impl FnOnce() -> T) -> T {
        self.now.store(now.as_nanos(), Ordering::Relaxed);
        self.calls.fetch_add(1, Ordering::Relaxed);
        let result = run();
        self.calls.fetch_add(1, Ordering::Relaxed);
        result
    }

    fn report(&self) -> String {
        let (program, now) = (&self.program, Instant::from_nanos(self.now.load(Ordering::Relaxed)));
        format!(
            "{program}: a task that began to run at {now} does not come back. In the simulator all members share one thread: let it \
             await what it waits for, and neither block (as `blocking_recv` does) nor loop, or test it with `sim-kernel`; the test \
             ends after {ABORTED_AFTER} s"
        )
    }
}

#[allow(clippy::disallowed_methods, reason = "a blocked task sends no event to wait for")]
fn watch() {
    loop {
        thread::sleep(Duration::from_secs(1));
        WATCHED.lock().unwrap_or_else(PoisonError::into_inner).retain_mut(|watched| {
            let Some(progress) = watched.progress.upgrade() else { return false };
            match watched.count_second(&progress) {
                REPORTED_AFTER => eprintln!("{}", progress.report()),
                ABORTED_AFTER => {
                    eprintln!("{}", progress.report());
                    std::process::abort();
                }
                _ => {}
            }
            true
        });
    }
}

impl Watched {
    /// Returns for how many seconds the present call has run.
    fn count_second(&mut self, progress: &Progress) -> u32 {
        let calls = progress.calls.load(Ordering::Relaxed);
        let is_blocked = calls == self.calls && calls % 2 == 1;
        self.calls = calls;
        self.blocked = if is_blocked { self.blocked + 1 } else { 0 };
        self.blocked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_blocked_only_while_one_call_lasts() {
        let progress = Progress::new("m1, seed 7".into());
        let mut watched = Watched { progress: Arc::downgrade(&progress), calls: 0, blocked: 0 };
        assert_eq!(
            [watched.count_second(&progress), watched.count_second(&progress)],
            [0, 0],
            "no task runs"
        );
        progress.observe(Instant::from_nanos(5_000_000_000), || {
            assert_eq!([(); 3].map(|()| watched.count_second(&progress)), [0, 1, 2]);
        });
        assert_eq!(watched.count_second(&progress), 0);
        assert!(progress.report().starts_with("m1, seed 7: a task that began to run at 5"));
    }
}
