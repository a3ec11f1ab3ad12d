//! Drives a machine with one task of an async runtime, or on a thread that runs such a task.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::io;
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::thread;
use std::time::{Duration, Instant as StdInstant};

use socket2::Socket;
use swim_core::{Instant, Machine};

use crate::budget;
use crate::clock::Clock;
use crate::departure::depart_on_thread;
use crate::exit;
use crate::io::{Progress, SourcesVersion};
use crate::process::Process;
use crate::state::Runtime;
use crate::turn::{Driving, Source, Turn};

/// Maximum number of turns before the task yields to others.
const TURNS_AT_ONCE: usize = 16;
/// Maximum duration of these turns. Long messages take much time in a debug build.
const TIME_AT_ONCE: Duration = Duration::from_millis(5);

/// A runtime that watches sockets and timers, such as tokio and smol. Every `Reactor` is also a [`Runtime`].
pub trait Reactor: Send + Sync + 'static {
    /// A socket registered with the runtime.
    type Watched: Watched;
    /// A future that is ready at a given time.
    type Timer: Future + Send;

    /// Returns the runtime in which this is called.
    fn current() -> Self;

    /// Starts a task.
    fn start(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Returns a timer that is ready after `time`, counted from this call.
    fn timer(&self, time: Duration) -> Self::Timer;

    /// Sets a timer to another time, also if it has expired.
    fn set(timer: Pin<&mut Self::Timer>, to: StdInstant);

    /// Wakes the task after others have run and the runtime has checked its sockets.
    fn give_way(cx: &mut Context<'_>);

    /// Returns `Pending`, and wakes the task later, if it has [spent](Self::spend_budget) its budget and has to yield.
    /// `operation` distinguishes the streams and futures that a task polls.
    ///
    /// By default, the tasks of a thread share a budget. A runtime that has one for each task implements both functions.
    fn poll_budget(cx: &mut Context<'_>, operation: u64) -> Poll<()> {
        budget::poll_on_thread(cx, operation)
    }

    /// Charges the current task for an item of a stream, or the result of a future. A budget has 128 units.
    fn spend_budget(units: u32) {
        budget::spend_on_thread(units);
    }
}

/// A socket registered with a runtime, which reports when it is ready.
pub trait Watched: Sized + Send + Sync + Unpin + 'static {
    /// Whether the runtime reports the peer's FIN as a separate event, even if it arrived with the last bytes. If so, a
    /// read that does not fill its buffer needs no second one to detect the end.
    const ENDS_SHOW: bool = false;

    /// Registers a socket.
    fn new(socket: Arc<Socket>) -> io::Result<Self>;

    /// Returns the socket.
    fn socket(&self) -> &Arc<Socket>;

    /// Calls `step` once if the socket is readable. Returns whether there may be more. If not, it polls the socket
    /// again, so that this task is woken without another turn.
    fn read(&self, cx: &mut Context<'_>, step: impl FnOnce() -> Progress) -> io::Result<Progress>;

    /// Like [`read`](Self::read), if the socket is writable.
    fn write(&self, cx: &mut Context<'_>, step: impl FnOnce() -> Progress) -> io::Result<Progress>;

    /// Calls `step` each time the socket is readable or has failed, until it returns `Some`.
    fn next<T: Send>(
        &self,
        step: impl FnMut() -> Option<T> + Send,
    ) -> impl Future<Output = io::Result<T>> + Send;
}

impl<R: Reactor> Runtime for R {
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.start(task);
    }

    fn sleep(&self, time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let timer = self.timer(time);
        Box::pin(async {
            timer.await;
        })
    }
}

/// Drives a machine in a task of the current runtime. The handles of the machine use the same runtime.
pub fn drive<R: Reactor, M: Machine<Event: Send> + Send + 'static>(mut driving: Driving<M>) {
    driving.run_on(R::current());
    driving.shared.budget.set(R::poll_budget, R::spend_budget);
    driving.depart_on_thread = Some(depart_on_thread);
    exit::register(&driving.shared, None);
    let alarm = Alarm::<R>::new(driving.clock());
    R::current().start(run(driving, alarm));
}

/// Like [`drive`], on a new thread, where `block_on` runs a future to its end and watches sockets and timers. The tasks of
/// programs stay in the runtime in which this is called.
///
/// # Errors
///
/// If no thread can be started.
pub fn drive_on_thread<R: Reactor, M: Machine<Event: Send> + Send + 'static>(
    driving: Driving<M>,
    block_on: impl FnOnce(Pin<Box<dyn Future<Output = ()> + Send>>) + Send + 'static,
) -> io::Result<()> {
    driving.run_on(R::current());
    driving.shared.budget.set(R::poll_budget, R::spend_budget);
    exit::register(&driving.shared, None);
    let driver = Box::pin(async {
        // Created here, because the timer belongs to the runtime of the new thread.
        let alarm = Alarm::<R>::new(driving.clock());
        run(driving, alarm).await;
    });
    thread::Builder::new().name("swim-driver".into()).spawn(|| block_on(driver)).map(drop)
}

/// Drives a machine until it has ended. The last lines are the order of its shutdown.
async fn run<M: Machine, R: Reactor>(driving: Driving<M>, mut alarm: Alarm<R>) {
    let mut sockets = WatchedSockets::<R::Watched>::new();
    poll_fn(|cx| poll_turns(&driving, &mut sockets, &mut alarm, cx)).await;
    // If the runtime ends first, it drops this future, and with it these variables in the same order.
    drop(sockets);
    drop(alarm);
    drop(driving); // lets a machine leave that still runs, and notifies the tasks that wait for its end
}

/// Repeats the five steps, and is ready when the machine has ended.
fn poll_turns<M: Machine, R: Reactor>(
    driving: &Driving<M>,
    sockets: &mut WatchedSockets<R::Watched>,
    alarm: &mut Alarm<R>,
    cx: &mut Context<'_>,
) -> Poll<()> {
    let mut until = None;
    for _ in 0..TURNS_AT_ONCE {
        let Some(mut turn) = ready!(driving.poll_turn(cx)) else { return Poll::Ready(()) };
        if until.is_some() || !sockets.unfinished.is_empty() {
            // The runtime checks its sockets only when no task runs, and pings should not wait for that.
            let _ = turn.read(Source::Datagrams);
        }
        sockets.feed(&mut turn, cx);
        let Some(deadline) = turn.settle() else { return Poll::Ready(()) };
        sockets.update(&mut turn);
        let began = turn.now();
        drop(turn);
        if sockets.unfinished.is_empty() && alarm.wait(began, deadline, cx) {
            return Poll::Pending;
        }
        let now = driving.clock().now();
        if *until.get_or_insert(now + TIME_AT_ONCE) <= now {
            break;
        }
    }
    R::give_way(cx);
    Poll::Pending
}

/// The sources of a machine, as registered with the runtime.
struct WatchedSockets<W> {
    registered: BTreeMap<Source, Registered<W>>,
    /// Version of the sources when `registered` was updated.
    version: Option<SourcesVersion>,
    /// Sources that are new, or were not drained in the last turn.
    unfinished: Vec<Source>,
    ready: Arc<ReadySources>,
    process: Process,
}

impl<W> Drop for WatchedSockets<W> {
    fn drop(&mut self) {
        if self.process.is_forked() {
            // Both processes share one epoll instance, so this would deregister the sockets of the parent.
            mem::forget(mem::take(&mut self.registered));
        }
    }
}

struct Registered<W> {
    socket: W,
    /// Adds the source to [`ReadySources`] and wakes the driver.
    waker: Waker,
}

impl<W: Watched> WatchedSockets<W> {
    fn new() -> Self {
        let (ready, process) = Default::default();
        Self { registered: BTreeMap::new(), version: None, unfinished: Vec::new(), ready, process }
    }

    /// Reads and writes the sources that are ready. The others cost nothing, however many there are.
    fn feed<M: Machine>(&mut self, turn: &mut Turn<'_, M>, cx: &mut Context<'_>) {
        let mut due = mem::take(&mut self.unfinished);
        self.ready.take(cx.waker(), &mut due);
        due.extend(turn.take_blocked().into_iter().map(Source::Stream));
        due.sort_unstable();
        due.dedup();
        due.retain(|source| self.registered.get(source).is_some_and(|known| known.feed(turn, *source)));
        self.unfinished = due;
    }

    /// Removes and registers sources, if they have changed.
    fn update<M: Machine>(&mut self, turn: &mut Turn<'_, M>) {
        let version = turn.sources_version();
        if mem::replace(&mut self.version, version) == version {
            return;
        }
        self.registered.retain(|&source, known| {
            turn.socket(source).is_some_and(|socket| Arc::ptr_eq(socket, known.socket.socket()))
        });
        let new = turn.sources().filter(|(source, _)| !self.registered.contains_key(source));
        let new: Vec<_> = new.map(|(source, socket)| (source, Arc::clone(socket))).collect();
        for (source, socket) in new {
            let Ok(socket) = W::new(socket) else {
                turn.fail(source);
                continue;
            };
            let waker = Arc::new(SourceWaker { source, ready: Arc::clone(&self.ready) }).into();
            self.registered.insert(source, Registered { socket, waker });
            self.unfinished.push(source);
        }
    }
}

impl<W: Watched> Registered<W> {
    /// Writes once and reads once, if the source is ready. Returns whether there may be more.
    fn feed<M: Machine>(&self, turn: &mut Turn<'_, M>, source: Source) -> bool {
        let (mut cx, mut more) = (Context::from_waker(&self.waker), false);
        let mut interest = turn.interest(source);
        if interest.write {
            let progress = self.socket.write(&mut cx, || turn.write(source));
            // A stream that has just connected can be read now.
            interest = turn.interest(source);
            more = matches!(progress, Ok(Progress::More)) && interest.write;
        }
        if interest.read {
            let progress = self.socket.read(&mut cx, || turn.read_with(source, W::ENDS_SHOW));
            more |= matches!(progress, Ok(Progress::More)) && turn.interest(source).read;
        }
        more
    }
}

/// Sources whose wakers were woken. Each source has its own waker, so the driver need not poll all of them.
#[derive(Default)]
struct ReadySources(Mutex<ReadyList>);

#[derive(Default)]
struct ReadyList {
    sources: Vec<Source>,
    /// The driver, unless it was woken since it took the list.
    driver: Option<Waker>,
}

struct SourceWaker {
    source: Source,
    ready: Arc<ReadySources>,
}

impl ReadySources {
    /// Moves the ready sources to `due`, and wakes `driver` when another one is ready.
    fn take(&self, driver: &Waker, due: &mut Vec<Source>) {
        let mut list = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        due.append(&mut list.sources);
        let before = match &list.driver {
            Some(known) if known.will_wake(driver) => None,
            _ => list.driver.replace(driver.clone()),
        };
        drop(list);
        drop(before); // which may end a task
    }
}

impl Wake for SourceWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut list = self.ready.0.lock().unwrap_or_else(PoisonError::into_inner);
        list.sources.push(self.source);
        let driver = list.driver.take();
        drop(list);
        if let Some(driver) = driver {
            driver.wake();
        }
    }
}

/// Wakes a task at a deadline.
pub(crate) struct Alarm<R: Reactor> {
    clock: Clock,
    /// Reused for all deadlines, because there is a new one after each datagram.
    timer: Pin<Box<R::Timer>>,
    set_to: Instant,
}

impl<R: Reactor> Alarm<R> {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, timer: Box::pin(R::current().timer(Duration::ZERO)), set_to: Instant::ZERO }
    }

    #[cfg(feature = "server")]
    pub(crate) fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Returns `false` if the deadline has passed. Otherwise the task is woken then. `now` may be a moment old.
    pub(crate) fn wait(&mut self, now: Instant, deadline: Instant, cx: &mut Context<'_>) -> bool {
        if deadline <= now {
            return false;
        }
        if self.set_to != deadline {
            self.set_to = deadline;
            R::set(self.timer.as_mut(), self.clock.at(deadline));
        }
        let is_pending = self.timer.as_mut().poll(cx).is_pending();
        if !is_pending {
            self.set_to = Instant::ZERO; // the timer may have reached the limit of `Clock::at` instead of the deadline
        }
        is_pending
    }
}
