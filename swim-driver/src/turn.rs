//! Driving a machine: in turns by an adapter, or step by step by a simulator.

use std::fmt;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use socket2::Socket;
use swim_core::{Addr, Instant, Machine, StreamId};

use crate::clock::{Clock, Time};
use crate::departure::Cause;
use crate::events::Events;
use crate::exit;
use crate::handle::Handle;
use crate::io::{Binding, Io, Progress, SourcesVersion};
use crate::limits::Options;
use crate::lock::Guard;
use crate::sockets::Sockets;
use crate::state::{Departure, Phase, Runtime, Shared, State};
use crate::streams::Stream;

/// Prepares a machine to be driven. Its clock starts now, at [`Instant::ZERO`].
pub fn start<M: Machine>(
    machine: M,
    sockets: Sockets,
    options: Options<M>,
) -> (Handle<M>, Events<M>, Driving<M>) {
    let local_addr = sockets.local_addr().clone();
    start_on(
        machine,
        Binding::Bound(sockets),
        local_addr,
        options,
        options.farewell.map(Departure::with_farewell),
    )
}

pub(crate) fn start_on<M: Machine>(
    machine: M,
    binding: Binding,
    local_addr: Addr,
    options: Options<M>,
    departure: Option<Departure<M>>,
) -> (Handle<M>, Events<M>, Driving<M>) {
    let (io, clock) = (Box::new(Io::new(binding, &local_addr, options.limits)), Clock::start());
    let phase = Phase::Running { io, driver: None, sleeps_until: Instant::ZERO };
    let mut shared = Shared::new(Some(machine), phase, Time::System(clock), local_addr);
    shared.departure = departure;
    let shared = Arc::new(shared);
    let (handle, events) = Handle::new(&shared, options.farewell);
    (handle, events, Driving { shared, clock, has_own_thread: false, depart_on_thread: None })
}

/// Precedes the start of a thread that drives a machine for a program without a runtime.
pub fn prepare_thread<M: Machine<Event: Send> + Send + 'static>(driving: &Driving<M>) {
    driving.shared.is_on_thread.store(true, Ordering::Relaxed);
    exit::register(&driving.shared, None);
}

/// Held by the task or thread that drives a machine. Dropping it shuts the machine down and notifies the tasks that
/// wait for that, so an adapter has to close its own descriptors first. If a member still runs then, the drop blocks until it has
/// left.
pub struct Driving<M: Machine> {
    pub(crate) shared: Arc<Shared<M>>,
    pub(crate) clock: Clock,
    pub(crate) has_own_thread: bool,
    /// Set for a task, whose drop must not block.
    pub(crate) depart_on_thread: Option<DepartOnThread<M>>,
}

type DepartOnThread<M> = fn(&Arc<Shared<M>>) -> bool;

/// A socket that an adapter waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// The datagram socket.
    Datagrams,
    /// The listener.
    Listener,
    /// A stream.
    Stream(StreamId),
}

/// The conditions to wait for at a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest {
    /// Wait until it is readable, then call [`Turn::read`].
    pub read: bool,
    /// Wait until it is writable, then call [`Turn::write`].
    pub write: bool,
}

/// One turn of a driver: call [`read`](Self::read) and [`write`](Self::write) for the sources that are ready, then
/// [`settle`](Self::settle), then get the [`sources`](Self::sources) to wait for.
pub struct Turn<'a, M: Machine> {
    state: Guard<'a, State<M>>,
    now: Instant,
    /// Streams whose write has blocked since the last turn.
    blocked: Vec<StreamId>,
}

impl<M: Machine> Driving<M> {
    /// Begins a turn. Returns `None` if the machine has ended. `waker` is woken if the next turn is due before the
    /// deadline.
    #[must_use]
    pub fn turn(&self, waker: &Waker) -> Option<Turn<'_, M>> {
        self.begin(self.shared.lock(), waker)
    }

    /// Like [`turn`](Self::turn), for a driver that is a task like those that use the machine. If several of them are
    /// likely to send messages, it lets them run first, so that one write sends all of them.
    pub fn poll_turn(&self, cx: &mut Context<'_>) -> Poll<Option<Turn<'_, M>>> {
        let mut state = self.shared.lock();
        if state.batching.should_yield() {
            drop(state);
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(self.begin(state, cx.waker()))
    }

    fn begin<'a>(&self, mut state: Guard<'a, State<M>>, waker: &Waker) -> Option<Turn<'a, M>> {
        let State { phase: Phase::Running { io, driver, sleeps_until }, deferred, batching, .. } =
            &mut *state
        else {
            return None;
        };
        io.stats.turns += 1;
        batching.start_turn();
        *sleeps_until = Instant::ZERO;
        deferred.store_waker(driver, waker);
        let blocked = mem::take(&mut io.streams.blocked);
        state.driver_thread = Some(crate::lock::ThreadId::current());
        Some(Turn { state, now: self.clock.now(), blocked })
    }

    /// Sets the runtime for the tasks of the programs that use the machine. Only the first call has an effect.
    pub fn run_on(&self, runtime: impl Runtime + 'static) {
        let _known = self.shared.runtime.set(Box::new(runtime));
    }

    /// Returns whether the program wants the driver to have its [own thread](crate::Builder::own_thread).
    #[must_use]
    pub fn has_own_thread(&self) -> bool {
        self.has_own_thread
    }

    /// Returns the machine's clock.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.clock
    }
}

impl<M: Machine> Drop for Driving<M> {
    /// Completes the shutdown of a machine, after the adapter has closed its descriptors.
    fn drop(&mut self) {
        let Some(state) = self.shared.lock_unless_forked() else { return };
        let is_leaving = !state.has_ended() && self.shared.departure.is_some();
        let (has_transport, has_run) = (state.last_sender.is_some(), state.stats().turns > 0);
        drop(state);
        // A transport may need the thread of its runtime to send.
        let depart_on_thread = self.depart_on_thread.filter(|_| is_leaving && !has_transport);
        if depart_on_thread.is_some_and(|depart| depart(&self.shared)) {
            return;
        }
        // Without a turn, no other member knows it, unless the tasks of a transport have carried its join.
        if has_run || has_transport {
            self.shared.depart(Cause::DriverDropped);
        }
        // Under a lock of its own, so that its warning is logged before a task can see the end.
        self.shared.lock().end();
        // Bound first, so that the transport is dropped without the lock.
        let _sender = self.shared.lock().last_sender.take();
        self.shared.lock().close();
    }
}

impl<M: Machine> Turn<'_, M> {
    /// Reads a source, up to a limit, and passes the input to the machine.
    pub fn read(&mut self, source: Source) -> Progress {
        self.read_with(source, false)
    }

    /// Like [`read`](Self::read). `reports_end` is set if the runtime reports the peer's FIN as a separate event.
    pub(crate) fn read_with(&mut self, source: Source, reports_end: bool) -> Progress {
        let State { machine, phase: Phase::Running { io, .. }, .. } = &mut *self.state else {
            return Progress::Drained;
        };
        match source {
            Source::Datagrams => io.receive(&mut **machine, self.now),
            Source::Listener => io.accept(&mut **machine, self.now),
            Source::Stream(stream) => io.read(&mut **machine, self.now, stream, reports_end),
        }
    }

    /// Writes to a source once, and notifies the machine.
    pub fn write(&mut self, source: Source) -> Progress {
        let State { machine, phase: Phase::Running { io, .. }, .. } = &mut *self.state else {
            return Progress::Drained;
        };
        match source {
            Source::Datagrams | Source::Listener => Progress::Drained,
            Source::Stream(stream) => io.write(&mut **machine, self.now, stream),
        }
    }

    /// Handles a source that the adapter cannot wait for: drops the stream, or binds the sockets again. Wakes the
    /// driver for another turn.
    pub fn fail(&mut self, source: Source) {
        let State { machine, phase: Phase::Running { io, .. }, .. } = &mut *self.state else { return };
        match source {
            Source::Datagrams | Source::Listener => io.lose_sockets(self.now),
            Source::Stream(stream) => io.fail(&mut **machine, self.now, stream),
        }
        self.state.wake_driver_by(self.now);
    }

    /// Calls [`handle_timeout`](Machine::handle_timeout), transmits, and forwards an event. Returns when the next turn
    /// is due, which is now if the sources have changed, or `None` if the machine has ended.
    pub fn settle(&mut self) -> Option<Instant> {
        let deadline = self.state.settle(self.now)?;
        let Phase::Running { io, sleeps_until, .. } = &mut self.state.phase else { return None };
        let deadline = if mem::take(&mut io.sources_changed) { self.now } else { deadline };
        *sleeps_until = deadline;
        Some(deadline)
    }

    /// Returns the time at which the turn began.
    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Returns the streams whose write has blocked since the last turn.
    pub(crate) fn take_blocked(&mut self) -> Vec<StreamId> {
        mem::take(&mut self.blocked)
    }

    /// Returns a value that changes whenever a source is added or removed.
    pub(crate) fn sources_version(&self) -> Option<SourcesVersion> {
        self.io().map(Io::sources_version)
    }

    /// Returns all sources with their sockets.
    pub fn sources(&self) -> impl Iterator<Item = (Source, &Arc<Socket>)> {
        self.io().into_iter().flat_map(|io| {
            let datagrams = io.datagrams().map(|socket| (Source::Datagrams, socket));
            let listener = io.listener().map(|socket| (Source::Listener, socket));
            let streams = io.streams.iter().map(|(id, stream)| (Source::Stream(id), &stream.socket));
            datagrams.into_iter().chain(listener).chain(streams)
        })
    }

    /// Returns the socket of a source, unless the source was removed.
    #[must_use]
    pub fn socket(&self, source: Source) -> Option<&Arc<Socket>> {
        let io = self.io()?;
        match source {
            Source::Datagrams => io.datagrams(),
            Source::Listener => io.listener(),
            Source::Stream(stream) => io.streams.get(stream).map(|stream| &stream.socket),
        }
    }

    /// Returns the conditions to wait for at a source.
    #[must_use]
    pub fn interest(&self, source: Source) -> Interest {
        match source {
            Source::Datagrams | Source::Listener => Interest { read: true, write: false },
            Source::Stream(stream) => {
                let stream = self.io().and_then(|io| io.streams.get(stream));
                Interest {
                    read: stream.is_some_and(Stream::wants_to_read),
                    write: stream.is_some_and(Stream::wants_to_write),
                }
            }
        }
    }

    fn io(&self) -> Option<&Io> {
        match &self.state.phase {
            Phase::Running { io, .. } => Some(io),
            Phase::Simulated | Phase::Ended { .. } | Phase::Closed { .. } => None,
        }
    }
}

/// Held by a simulator, which has the machine, gives it input and transmits for it.
pub struct Simulated<M: Machine>(Arc<Shared<M>>);

/// Like [`start`], for a machine that a simulator has. The handles can be used while it is [lent](Simulated::lend).
pub fn simulate<M: Machine>(
    local_addr: Addr,
    now: Instant,
    options: Options<M>,
    runtime: impl Runtime + 'static,
) -> (Handle<M>, Events<M>, Simulated<M>) {
    let shared = Arc::new(Shared::new(None, Phase::Simulated, Time::simulated(now), local_addr));
    let _first = shared.runtime.set(Box::new(runtime));
    let (handle, events) = Handle::new(&shared, options.farewell);
    (handle, events, Simulated(shared))
}

impl<M: Machine> Simulated<M> {
    /// Wakes the tasks for which the machine has something, then calls `run`, which can use the machine through its
    /// handles. Returns whether the machine still runs. After its end, the simulator has to drop its streams, its
    /// output, and its input.
    ///
    /// `machine` is `None` during the call, and after it only if `run` has panicked.
    pub fn lend(&self, machine: &mut Option<Box<M>>, now: Instant, run: impl FnOnce()) -> bool {
        self.0.clock.set(now);
        let mut state = self.0.lock();
        mem::swap(&mut state.machine.0, machine);
        if state.check_running() {
            if let Some(farewell) = state.farewell.take() {
                farewell(&mut state.machine, now);
            }
            state.forward();
        }
        drop(state);
        run();
        let mut state = self.0.lock();
        let is_running = state.check_running();
        mem::swap(&mut state.machine.0, machine);
        is_running
    }

    /// Ends the machine, like [`Handle::abort`], and notifies the tasks that wait for that.
    pub fn abort(&self) {
        self.0.lock().close();
    }
}

impl<M: Machine> State<M> {
    /// Returns whether a simulated machine still runs. Closes one that has ended, because it has no driver to do that.
    fn check_running(&mut self) -> bool {
        let is_running = !self.has_ended() && self.machine.poll_timeout().is_some();
        if !is_running {
            self.close();
        }
        is_running
    }
}

impl<M: Machine> fmt::Debug for Driving<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driving").finish_non_exhaustive()
    }
}

impl<M: Machine> fmt::Debug for Turn<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Turn").finish_non_exhaustive()
    }
}

impl<M: Machine> fmt::Debug for Simulated<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulated").finish_non_exhaustive()
    }
}
