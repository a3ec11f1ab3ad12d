//! The state that the driver, the handles and the events of a machine share, behind one lock.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::{Deref, DerefMut};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use swim_core::{Addr, Instant, Machine, Name, Node, Roster};

use crate::address::OwnAddress;
use crate::budget::Budget;
use crate::clock::Time;
use crate::io::Io;
use crate::limits::IoStats;
use crate::lock::{DeferredWakes, Guard, Lock, Locked, Subject, ThreadId, Waiter, Waiters};
use crate::outbox::Sender;
use crate::process::Process;

/// Runs tasks and timers: tokio, smol, or a simulator. An adapter passes it to
/// [`Driving::run_on`](crate::Driving::run_on).
pub trait Runtime: Send + Sync {
    /// Starts a task.
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>);

    /// Returns a future that is ready after `time`, counted from this call.
    fn sleep(&self, time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

pub(crate) struct Shared<M: Machine> {
    state: Lock<State<M>>,
    pub(crate) clock: Time,
    pub(crate) local_addr: Addr,
    /// Name of the cluster, if the program set it. The machine only has its hash.
    pub(crate) cluster: OnceLock<String>,
    pub(crate) runtime: OnceLock<Box<dyn Runtime>>,
    pub(crate) budget: Budget,
    /// Set while the member chooses its own address. Locked before the state.
    pub(crate) address: Mutex<Option<OwnAddress>>,
    /// Number of the current discovery. Earlier ones end.
    pub(crate) discovery: AtomicU64,
    /// Set if the member has a state file; see [`close_state_file`](Self::close_state_file).
    pub(crate) state_file_closer: OnceLock<StateWrite<M>>,
    /// Set with it; see `StateFile::save_now`.
    pub(crate) state_file_saver: OnceLock<StateWrite<M>>,
    /// Path of the state file.
    pub(crate) state_file: OnceLock<std::path::PathBuf>,
    pub(crate) process: Process,
    /// `None` if the machine does not leave, but ends as in a crash.
    pub(crate) departure: Option<Departure<M>>,
    /// Set if the machine has a thread, and its program no runtime.
    pub(crate) is_on_thread: AtomicBool,
    /// Set once it leaves on a thread, and the program has no way to wait for that.
    is_unattended: AtomicBool,
}

type StateWrite<M> = Box<dyn Fn(&Shared<M>) + Send + Sync>;
type ClockCheck<M> = fn(&M, Instant) -> Option<Instant>;

// A program can catch a panic and continue to use its handles: a panic under the lock ends the machine, and the other
// fields are always consistent.
impl<M: Machine> UnwindSafe for Shared<M> {}
impl<M: Machine> RefUnwindSafe for Shared<M> {}

pub(crate) struct State<M: Machine> {
    pub(crate) machine: MachineSlot<M>,
    pub(crate) phase: Phase,
    pub(crate) event: EventSlot<M::Event>,
    /// Tasks that wait for a change of the members.
    pub(crate) watchers: Waiters<Version<M>>,
    /// The members as several of these tasks have last seen them.
    pub(crate) roster: Option<Arc<Roster>>,
    /// Tasks that wait until [`Machine::poll_ready`] returns their number.
    ready_waiters: BTreeMap<u64, Waker>,
    /// Tasks that wait for [`Phase::Closed`].
    pub(crate) end_waiters: Waiters<()>,
    /// Set until the state file was written for the last time.
    pub(crate) is_saving: bool,
    pub(crate) batching: Batching,
    #[cfg(feature = "talk")]
    pub(crate) handlers: Vec<Handler>,
    /// Wakes the replaced handlers whose backlog is gone. Set while there are replaced ones.
    pub(crate) wake_replaced: Option<fn(&mut Self)>,
    /// Set if the last handle was dropped while a simulator had the machine.
    pub(crate) farewell: Option<fn(&mut M, Instant)>,
    /// Name of the member, for its warnings.
    pub(crate) name: Option<Name>,
    /// Returns the warning to log if the machine has ended unexpectedly.
    pub(crate) end_warning: Option<fn(&M) -> Option<String>>,
    /// Set once the machine leaves because its process exits, or its driver is gone.
    pub(crate) is_departing: bool,
    /// The thread of the driver's last turn.
    pub(crate) driver_thread: Option<ThreadId>,
    /// Numbers of the requests that the program has dropped, and that are not refused yet.
    pub(crate) dropped_requests: BTreeSet<u64>,
    /// The claims that the program holds or waits for, each with the thread that has last used it.
    #[cfg(feature = "talk")]
    pub(crate) claims: BTreeMap<u64, (swim_talk::ClaimId, Arc<crate::lock::LastThread>)>,
    /// Releases those of a thread. Set once locks are enabled.
    pub(crate) release_leases: Option<fn(&mut Self, Instant, ThreadId)>,
    /// Time of a turn that a task needs, although the machine has no deadline then.
    pub(crate) alarm: Option<Instant>,
    /// Returns the next warning of the machine for the log.
    pub(crate) next_warning: Option<fn(&mut M) -> Option<String>>,
    /// Set if the member logs a warning when it becomes lossy.
    pub(crate) loss_warning: Option<LossWarning<M>>,
    /// Returns the time for the next look at the clock, while the machine must soon notice a suspend of the host.
    pub(crate) check_clock: Option<ClockCheck<M>>,
    /// Sends datagrams through the transport of the program, after its runtime has ended.
    pub(crate) last_sender: Option<Sender>,
    pub(crate) deferred: DeferredWakes,
}

pub(crate) enum Phase {
    Running {
        io: Box<Io>,
        /// Wakes the driver. `None` after that, until its next turn.
        driver: Option<Waker>,
        /// When the driver wakes by itself. Zero while it runs.
        sleeps_until: Instant,
    },
    /// A simulator drives the machine and transmits for it.
    Simulated,
    /// The machine has ended or was shut down. All sockets are closed, except for those that the driver still holds.
    Ended { stats: IoStats },
    /// The driver has closed everything.
    Closed { stats: IoStats },
}

/// The machine. It is `None` while a simulator has it, which lends it to the handles while tasks run.
pub(crate) struct MachineSlot<M>(pub(crate) Option<Box<M>>);

const NOT_LENT: &str = "this member is simulated, and only its own tasks can use its handle, while they run: \
                        from outside call `with` of the cluster";

impl<M> Deref for MachineSlot<M> {
    type Target = M;

    fn deref(&self) -> &M {
        self.0.as_ref().expect(NOT_LENT)
    }
}

impl<M> DerefMut for MachineSlot<M> {
    fn deref_mut(&mut self) -> &mut M {
        self.0.as_mut().expect(NOT_LENT)
    }
}

/// The next event. It is taken from the machine only for a task that waits, so no task is woken in vain.
pub(crate) enum EventSlot<E> {
    Idle,
    Awaited(Waker),
    Ready(E),
}

/// The open service of a handler, which a later service of its topic replaces.
#[cfg(feature = "talk")]
pub(crate) struct Handler {
    pub(crate) topic: swim_talk::TopicId,
    pub(crate) inbox: swim_talk::InboxId,
    /// The service that gets the new requests on the topic.
    pub(crate) successor: Option<swim_talk::InboxId>,
    /// Set with it, for the task that reads the inbox.
    pub(crate) is_replaced: Arc<std::sync::atomic::AtomicBool>,
}

/// How a machine leaves.
pub(crate) struct Departure<M> {
    pub(crate) leave: fn(&mut M, Instant),
    /// Shortens the leave.
    pub(crate) leave_within: fn(&mut M, Instant, Duration),
    /// Returns the numbers of the requests whose handlers have begun.
    pub(crate) running: fn(&M) -> Vec<u64>,
    /// Returns whether the leave waits for messages or writes.
    pub(crate) is_delivering: fn(&M) -> bool,
    /// Ends the wait for requests.
    pub(crate) stop_serving: fn(&mut M, Instant),
    /// Returns whether the leave only waits for confirmations.
    pub(crate) is_announcing: fn(&M) -> bool,
    /// Maximum time for requests and messages.
    pub(crate) time: Duration,
}

/// A number that changes, and its last known value.
pub(crate) struct Version<M> {
    pub(crate) current: fn(&M) -> u64,
    pub(crate) seen: u64,
}

/// Warns once each time that a member becomes lossy.
pub(crate) struct LossWarning<M> {
    node: fn(&M) -> &Node,
    was_lossy: bool,
}

impl<M> LossWarning<M> {
    pub(crate) fn new(node: fn(&M) -> &Node) -> Self {
        Self { node, was_lossy: false }
    }

    fn poll(&mut self, machine: &M) -> Option<String> {
        let node = (self.node)(machine);
        let was_lossy = mem::replace(&mut self.was_lossy, node.is_lossy());
        (self.was_lossy && !was_lossy).then(|| {
            format!(
                "{} is lossy: at least 10 % of its pings are lost. Check the network link and the load of this host; if most \
                 members report this, check the network",
                node.local().name()
            )
        })
    }
}

impl<M: Machine> Shared<M> {
    pub(crate) fn new(machine: Option<M>, phase: Phase, clock: Time, local_addr: Addr) -> Self {
        let state = State {
            machine: MachineSlot(machine.map(Box::new)),
            phase,
            event: EventSlot::Idle,
            watchers: Waiters::default(),
            roster: None,
            ready_waiters: BTreeMap::new(),
            end_waiters: Waiters::default(),
            is_saving: false,
            batching: Batching::default(),
            #[cfg(feature = "talk")]
            handlers: Vec::new(),
            wake_replaced: None,
            farewell: None,
            name: None,
            end_warning: None,
            is_departing: false,
            driver_thread: None,
            dropped_requests: BTreeSet::new(),
            #[cfg(feature = "talk")]
            claims: BTreeMap::new(),
            release_leases: None,
            alarm: None,
            next_warning: None,
            loss_warning: None,
            check_clock: None,
            last_sender: None,
            deferred: DeferredWakes::default(),
        };
        Self {
            state: Lock::new(state),
            clock,
            local_addr,
            cluster: OnceLock::new(),
            runtime: OnceLock::new(),
            budget: Budget::default(),
            address: Mutex::default(),
            discovery: AtomicU64::default(),
            state_file: OnceLock::new(),
            state_file_closer: OnceLock::new(),
            state_file_saver: OnceLock::new(),
            process: Process::default(),
            departure: None,
            is_on_thread: AtomicBool::new(false),
            is_unattended: AtomicBool::new(false),
        }
    }

    /// Panics in a forked process, so destructors call [`lock_unless_forked`](Self::lock_unless_forked).
    pub(crate) fn lock(&self) -> Guard<'_, State<M>> {
        self.lock_unless_forked().unwrap_or_else(|| {
            panic!("the member runs in the process from which this one was forked: start another member here")
        })
    }

    /// Returns `None` in a forked process. A thread of the parent may have held the lock at the fork.
    pub(crate) fn lock_unless_forked(&self) -> Option<Guard<'_, State<M>>> {
        (!self.process.is_forked()).then(|| self.state.lock())
    }

    pub(crate) fn is_locked_by(&self, thread: ThreadId) -> bool {
        self.state.is_held_by(thread)
    }

    pub(crate) fn set_unattended(&self) {
        self.is_unattended.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_unattended(&self) -> bool {
        self.is_unattended.load(Ordering::Relaxed)
    }

    /// Writes the state file for the last time and unlocks it, unless that is done. Blocks until it is. A forked process
    /// only closes its copy of the lock.
    pub(crate) fn close_state_file(&self) {
        if let Some(close) = self.state_file_closer.get() {
            close(self);
        }
    }

    pub(crate) fn runtime(&self) -> &dyn Runtime {
        let runtime = self.runtime.get();
        &**runtime.expect(
            "a member whose driver has a runtime: use adapter-tokio or adapter-smol, or Driving::run_on",
        )
    }

    /// Calls `f` with the machine and the current time, then transmits what results.
    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut M, Instant) -> R) -> R {
        self.command(&mut self.lock(), f)
    }

    /// Like [`with`](Self::with), but returns `None` if the machine has ended.
    pub(crate) fn while_running<R>(&self, f: impl FnOnce(&mut M, Instant) -> R) -> Option<R> {
        let mut state = self.lock();
        if state.has_ended() { None } else { Some(self.command(&mut state, f)) }
    }

    /// Like [`while_running`](Self::while_running), but also returns `None` if a simulator has the machine, and in a
    /// forked process. For destructors, which can run at any time.
    pub(crate) fn while_lent<R>(&self, f: impl FnOnce(&mut M, Instant) -> R) -> Option<R> {
        let mut state = self.lock_unless_forked()?;
        if state.has_ended() || state.machine.0.is_none() { None } else { Some(self.command(&mut state, f)) }
    }

    /// Reverts [`State::wait_until_ready`]. For destructors.
    #[cfg(feature = "talk")]
    pub(crate) fn stop_waiting(&self, number: u64) {
        if let Some(mut state) = self.lock_unless_forked() {
            let waker = state.ready_waiters.remove(&number);
            state.deferred.drop_wakers(waker);
        }
    }

    pub(crate) fn command<R>(&self, state: &mut State<M>, f: impl FnOnce(&mut M, Instant) -> R) -> R {
        let now = self.clock.now();
        let result = f(&mut state.machine, now);
        if let Some(deadline) = state.settle(now) {
            state.wake_driver_by(deadline);
        }
        result
    }
}

impl<M: Machine> Locked for State<M> {
    fn deferred(&mut self) -> &mut DeferredWakes {
        &mut self.deferred
    }

    /// Ends the machine, whose state may be inconsistent.
    fn on_panic(&mut self) {
        if self.machine.0.is_some() {
            self.end();
        }
    }
}

impl<M: Machine> State<M> {
    /// Steps 3 to 5 of a turn. Returns when the next turn is due, or `None` if the machine has ended.
    pub(crate) fn settle(&mut self, now: Instant) -> Option<Instant> {
        let next_check = self.check_clock(now);
        match &mut self.phase {
            Phase::Running { io, .. } => io.handle_timeout(&mut *self.machine, now),
            Phase::Simulated => {}
            Phase::Ended { .. } | Phase::Closed { .. } => return None,
        }
        self.machine.handle_timeout(now);
        self.transmit(now, next_check)
    }

    /// Like [`settle`](Self::settle), after a command that has told the machine the time. So only a deadline that is due needs
    /// [`Machine::handle_timeout`].
    #[cfg(feature = "talk")]
    pub(crate) fn settle_after_command(&mut self, now: Instant) -> Option<Instant> {
        let next_check = self.check_clock(now);
        let deadline = self.transmit(now, next_check)?;
        if deadline <= now { self.settle(now) } else { Some(deadline) }
    }

    /// Steps 4 and 5 of a turn.
    fn transmit(&mut self, now: Instant, next_check: Option<Instant>) -> Option<Instant> {
        let io_deadline = match &mut self.phase {
            Phase::Running { io, .. } => {
                io.flush(&mut *self.machine, now);
                self.deferred.warn(Subject::Member, self.name.as_ref(), io.warning.take());
                if !io.wakes.is_empty() {
                    self.deferred.wake(io.wakes.drain(..));
                }
                io.next_deadline()
            }
            Phase::Simulated => None,
            Phase::Ended { .. } | Phase::Closed { .. } => return None,
        };
        self.forward();
        let Some(deadline) = self.machine.poll_timeout() else {
            self.end();
            return None;
        };
        self.alarm.take_if(|at| *at <= now);
        Some(earlier(earlier(earlier(deadline, io_deadline), self.alarm), next_check))
    }

    fn check_clock(&self, now: Instant) -> Option<Instant> {
        self.check_clock.and_then(|check| check(&self.machine, now))
    }

    /// Takes the next event from the machine if a task waits for one, and wakes the tasks whose condition is met.
    pub(crate) fn forward(&mut self) {
        if matches!(self.event, EventSlot::Awaited(_))
            && let Some(event) = self.machine.poll_event()
            && let EventSlot::Awaited(reader) = mem::replace(&mut self.event, EventSlot::Ready(event))
        {
            self.deferred.wake([reader]);
        }
        while let Some(warning) = self.next_warning.and_then(|next| next(&mut self.machine)) {
            self.deferred.warn(Subject::Talk, self.name.as_ref(), Some(warning));
        }
        if let Some(warning) = &mut self.loss_warning {
            self.deferred.warn(Subject::Member, self.name.as_ref(), warning.poll(&self.machine));
        }
        self.wake_ready();
        if let Some(wake_replaced) = self.wake_replaced {
            wake_replaced(self);
        }
        let has_changed = |version: &Version<M>| (version.current)(&self.machine) != version.seen;
        let changed = self.watchers.take_if(has_changed);
        // Even an empty list costs a call in each turn.
        if !changed.is_empty() {
            self.deferred.wake(changed);
        }
    }

    /// Wakes the tasks whose numbers [`Machine::poll_ready`] returns.
    pub(crate) fn wake_ready(&mut self) {
        while let Some(number) = self.machine.poll_ready() {
            if let Some(waker) = self.ready_waiters.remove(&number) {
                self.batching.woken += 1;
                self.deferred.wake([waker]);
            }
        }
    }

    /// Wakes a task when [`Machine::poll_ready`] returns `number`, or when the machine has ended.
    #[cfg(feature = "talk")]
    pub(crate) fn wait_until_ready(&mut self, number: u64, waker: &Waker) {
        let known = self.ready_waiters.entry(number).or_insert_with(|| waker.clone());
        if !known.will_wake(waker) {
            self.deferred.drop_wakers([mem::replace(known, waker.clone())]);
        }
    }

    /// Returns whether a task [waits](Self::wait_until_ready) for `number`.
    pub(crate) fn is_awaited(&self, number: u64) -> bool {
        self.ready_waiters.contains_key(&number)
    }

    /// Wakes the task that [waits](Self::wait_until_ready) for `number`, although the machine has not returned it.
    #[cfg(feature = "talk")]
    pub(crate) fn wake_waiter(&mut self, number: u64) {
        self.deferred.wake(self.ready_waiters.remove(&number));
    }

    /// Wakes the driver if it would sleep past `deadline`, or if it waits for the wrong sockets.
    pub(crate) fn wake_driver_by(&mut self, deadline: Instant) {
        let Phase::Running { io, driver, sleeps_until } = &mut self.phase else { return };
        if deadline < *sleeps_until || io.sources_changed {
            *sleeps_until = Instant::ZERO;
            self.deferred.wake(driver.take());
        }
    }

    /// Ends the machine: closes all sockets that the driver does not hold, and wakes the driver to close the others.
    /// Has no effect if the machine has ended.
    pub(crate) fn end(&mut self) {
        if self.has_ended() {
            return;
        }
        let stats = self.stats();
        if let Phase::Running { driver, io, .. } = &mut self.phase {
            let tasks = io.outbox().map(|outbox| outbox.lock().close());
            self.deferred.wake(driver.take().into_iter().chain(tasks.into_iter().flatten()));
        }
        // A simulator ends a machine that it has not lent. That is a crash, which logs nothing.
        if let (Some(end_warning), Some(machine)) = (self.end_warning, &self.machine.0) {
            self.deferred.warn(Subject::Member, self.name.as_ref(), end_warning(machine));
        }
        self.phase = Phase::Ended { stats };
        self.wake_all();
    }

    /// Completes the end, after the driver has closed its sockets or was dropped.
    pub(crate) fn close(&mut self) {
        self.end();
        self.phase = Phase::Closed { stats: self.stats() };
        self.wake_all();
    }

    /// Wakes every task that waits for the machine. Each checks the phase.
    pub(crate) fn wake_all(&mut self) {
        self.deferred.wake(self.end_waiters.take_if(|()| true));
        self.deferred.wake(self.watchers.take_if(|_| true));
        self.deferred.wake(mem::take(&mut self.ready_waiters).into_values());
        if let EventSlot::Awaited(_) = self.event
            && let EventSlot::Awaited(reader) = mem::replace(&mut self.event, EventSlot::Idle)
        {
            self.deferred.wake([reader]);
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended { .. } | Phase::Closed { .. })
    }

    pub(crate) fn stats(&self) -> IoStats {
        match &self.phase {
            Phase::Running { io, .. } => io.stats,
            Phase::Simulated => IoStats::default(),
            Phase::Ended { stats } | Phase::Closed { stats } => *stats,
        }
    }
}

fn earlier(deadline: Instant, other: Option<Instant>) -> Instant {
    other.map_or(deadline, |other| other.min(deadline))
}

/// Lets a thread wait for the end of a machine.
pub(crate) struct EndWaiter<'a, M: Machine> {
    shared: &'a Shared<M>,
    end: Waiter<()>,
    waker: Waker,
}

impl<'a, M: Machine> EndWaiter<'a, M> {
    /// For the current thread.
    pub(crate) fn new(shared: &'a Shared<M>) -> Self {
        let end = shared.lock().end_waiters.register();
        Self { shared, end, waker: Arc::new(Unpark(thread::current())).into() }
    }

    /// Waits for `time`, or until the machine has ended. Returns whether it has.
    pub(crate) fn wait(&self, time: Duration) -> bool {
        self.wait_while(time, |_| true)
    }

    /// Like [`wait`](Self::wait), but also returns once `current` differs from `seen`.
    pub(crate) fn wait_for_change(&self, time: Duration, current: fn(&M) -> u64, seen: u64) -> bool {
        let watcher = self.shared.lock().watchers.register();
        self.wait_while(time, |state| {
            state.deferred.drop_wakers(watcher.wait(Version { current, seen }, &self.waker));
            current(&state.machine) == seen
        })
    }

    fn wait_while(&self, time: Duration, should_wait: impl Fn(&mut State<M>) -> bool) -> bool {
        let deadline = self.shared.clock.now() + time;
        loop {
            drop(self.end.wait((), &self.waker));
            let mut state = self.shared.lock();
            let left = deadline.since(self.shared.clock.now());
            if state.has_ended() || left.is_zero() || !should_wait(&mut state) {
                return state.has_ended();
            }
            drop(state);
            thread::park_timeout(left);
        }
    }
}

pub(crate) struct Unpark(pub(crate) Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Decides when messages of several tasks are sent with one write.
///
/// A single message is written immediately. But if several tasks were just woken, each of them is likely to send
/// something. Their messages then stay in the machine until the driver, itself a task, has let the others run first.
#[derive(Default)]
pub(crate) struct Batching {
    phase: BatchPhase,
    /// Tasks that were woken and had not run when the driver had its last turn.
    woken: usize,
    /// Values that tasks have taken from the machine since then. One task can take many.
    pub(crate) taken: usize,
    /// Bytes of the messages that were published since then.
    published: usize,
    /// Messages that have waited for the driver since then.
    delayed: usize,
}

/// Number of messages after which the start of a batch is written. The peer then works on these calls while the others
/// are made. Otherwise caller and callee take turns, and each is idle half of the time.
const FIRST_WRITE: usize = 8;
/// Number of bytes after which a task that publishes without a pause lets the driver write them. Half a frame, so that
/// subscribers read while the next messages are queued.
const BURST_BYTES: usize = 32 * 1024;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum BatchPhase {
    /// The driver has its own thread, and cannot let tasks run first.
    #[default]
    Disabled,
    Idle,
    /// A message waits, and the driver was woken.
    Collecting,
    /// The driver has yielded to the other tasks, and runs next.
    Yielded,
}

#[cfg_attr(not(feature = "talk"), allow(dead_code, reason = "only messages are batched"))]
impl Batching {
    /// Returns whether a message that was just queued waits for the driver, instead of being written immediately.
    /// `is_blocked` is set if an earlier one waits for the driver already.
    pub(crate) fn should_delay(&mut self, is_blocked: bool) -> bool {
        if self.phase == BatchPhase::Idle && (is_blocked || self.woken.max(self.taken) > 1) {
            self.phase = BatchPhase::Collecting;
        }
        let is_delayed = matches!(self.phase, BatchPhase::Collecting | BatchPhase::Yielded);
        self.delayed = self.delayed.saturating_add(usize::from(is_delayed));
        // Publishers are not interrupted: their write would be one for each subscriber.
        is_delayed && (self.delayed != FIRST_WRITE || self.published > 0)
    }

    /// Counts a message of this length that a task is about to publish. Returns whether the task first yields to the
    /// driver, which then runs without yielding itself.
    pub(crate) fn should_pause(&mut self, len: usize) -> bool {
        if self.phase != BatchPhase::Disabled && self.published >= BURST_BYTES {
            (self.phase, self.published) = (BatchPhase::Yielded, 0);
            return true;
        }
        // Empty messages count, too: with a header, each takes about 16 bytes more.
        self.published = self.published.saturating_add(len + 16);
        false
    }

    /// Returns whether the driver, which is a task, lets the others run before its turn. It does so once.
    pub(crate) fn should_yield(&mut self) -> bool {
        let (phase, should_yield) = match self.phase {
            BatchPhase::Disabled | BatchPhase::Idle => (BatchPhase::Idle, false),
            BatchPhase::Collecting => (BatchPhase::Yielded, true),
            BatchPhase::Yielded => (BatchPhase::Yielded, false),
        };
        self.phase = phase;
        should_yield
    }

    /// Called when the driver begins a turn.
    pub(crate) fn start_turn(&mut self) {
        // Otherwise the tasks that the last turn woke may not have run yet.
        if self.taken > 0 || self.phase == BatchPhase::Yielded {
            self.woken = 0;
        }
        (self.taken, self.published, self.delayed) = (0, 0, 0);
        if self.phase != BatchPhase::Disabled {
            self.phase = BatchPhase::Idle;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{RefUnwindSafe, UnwindSafe};

    use swim_core::Node;

    use super::*;
    use crate::{Events, Handle, Watch};

    #[test]
    fn handles_can_be_used_after_a_caught_panic() {
        fn is_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
        is_unwind_safe::<(Handle<Node>, Events<Node>, Watch<Node>)>();
    }

    /// Returns the state after a driver task has woken `tasks` others, and had another turn before they ran.
    fn after_waking(tasks: usize) -> Batching {
        let mut batching = Batching::default();
        assert!(!batching.should_yield());
        batching.start_turn();
        batching.woken += tasks;
        batching.start_turn();
        batching
    }

    #[test]
    fn a_message_is_delayed_only_if_another_one_is_likely() {
        assert!(!after_waking(0).should_delay(false));
        assert!(!after_waking(1).should_delay(false));
        let mut batching = after_waking(2);
        assert!(batching.should_delay(false) && batching.should_yield());
        assert!(batching.should_delay(false) && !batching.should_yield());
        batching.start_turn();
        assert!(!batching.should_delay(false), "the next message is alone");
    }

    #[test]
    fn the_start_of_a_batch_is_written_early() {
        let mut batching = after_waking(20);
        let written: Vec<usize> = (1..=20).filter(|_| !batching.should_delay(false)).collect();
        assert_eq!(written, [FIRST_WRITE]);
    }

    #[test]
    fn a_task_that_publishes_without_a_pause_yields_to_the_driver() {
        let mut batching = after_waking(0);
        assert!(batching.should_delay(true), "a message waits behind another one");
        let published = (0..).take_while(|_| !batching.should_pause(1_008)).count();
        assert_eq!(published * 1_024, BURST_BYTES);
        assert!(!batching.should_yield() && !batching.should_pause(1_008));
    }

    #[test]
    fn a_driver_with_its_own_thread_delays_no_message() {
        let mut batching = Batching::default();
        batching.start_turn();
        batching.woken += 9;
        assert!(!batching.should_delay(true));
        assert!(!(0..3).any(|_| batching.should_pause(BURST_BYTES)));
    }
}
