//! Makes a machine leave whose driver may never run again: its process exits, or its runtime has dropped the driver.
//!
//! The calling thread polls the sockets itself. That is like a command of a handle, so it does not disturb a driver that
//! still runs, and nobody has to know whether one does.

use std::cell::Cell;
use std::ptr;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use swim_core::{Instant, Machine, Membership};

use crate::io::Progress;
use crate::lock::ThreadId;
use crate::outbox::Request;
use crate::state::{Departure, Phase, Shared, State};

/// Maximum time for requests and messages, as in a leave. It also ends a longer `leave_within` that the program has abandoned.
const DELIVERY_MAX: Duration = Duration::from_secs(8);
/// Further time after which any machine is ended. A node hands on the writes of others for up to 3 s.
const OVERTIME: Duration = Duration::from_secs(4);
/// Maximum time for the confirmation of the announcement, as in `leave_within`. Nothing is lost without it.
const ANNOUNCEMENT_MAX: Duration = Duration::from_secs(1);
/// The same over a transport whose tasks are gone. No confirmation can arrive, so it only allows a second round of gossip.
const UNCONFIRMED_MAX: Duration = Duration::from_millis(300);
/// Time in which a runtime that has dropped the driver drops its other tasks, and the releases of their locks are confirmed.
const TEARDOWN_TIME: Duration = Duration::from_millis(200);
/// Time after which a runtime that runs no task is blocked, and not only busy. A handler may compute for a second.
const BLOCKED_AFTER: Duration = Duration::from_millis(1_200);
/// Time between two turns in which no socket was ready.
const INTERVAL: Duration = Duration::from_millis(5);

thread_local! {
    /// The address of the last member whose handler has run on this thread, and the number of its request while it does.
    static HANDLER: Cell<(usize, Option<u64>)> = const { Cell::new((0, None)) };
}

/// The thread that exits the process, and so does nothing else any more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exiting {
    pub(crate) thread: ThreadId,
    handler: (usize, Option<u64>),
}

impl Exiting {
    pub(crate) fn current() -> Self {
        Self { thread: ThreadId::current(), handler: HANDLER.get() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Exit(Exiting),
    /// A new member needs the name or the address.
    Successor,
    DriverDropped,
}

impl<M> Departure<M> {
    /// For a machine of which only the farewell is known.
    pub(crate) fn with_farewell(leave: fn(&mut M, Instant)) -> Self {
        Self {
            leave,
            leave_within: |_, _, _| {},
            running: |_| Vec::new(),
            is_delivering: |_| false,
            stop_serving: |_, _| {},
            is_announcing: |_| false,
            time: DELIVERY_MAX,
        }
    }

    /// For a member whose requests get `serve_time`.
    pub(crate) fn of_member(serve_time: Duration) -> Self
    where
        M: Membership,
    {
        Self {
            leave_within: M::leave_within,
            is_delivering: |member| {
                member.node().local().state() != swim_core::State::Left && member.is_delivering()
            },
            is_announcing: |member| {
                member.node().local().state() == swim_core::State::Left && !member.is_delivering()
            },
            time: DELIVERY_MAX.max(serve_time),
            ..Self::with_farewell(M::leave)
        }
    }

    /// Returns the time after which the machine has ended at the latest.
    pub(crate) fn limit(&self) -> Duration {
        self.time.saturating_add(OVERTIME)
    }
}

impl<M: Machine> Shared<M> {
    /// Makes the machine leave, if it has a [`Departure`], and blocks until it has ended.
    pub(crate) fn depart(&self, cause: Cause) {
        if let Some(departure) = &self.departure {
            self.drive_leave(departure, cause);
        }
        self.lock().end();
    }

    /// Runs code of the handler of a request on this thread.
    #[cfg(feature = "talk")]
    pub(crate) fn run_handler<T>(&self, request: u64, run: impl FnOnce() -> T) -> T {
        HANDLER.set((ptr::from_ref(self).addr(), Some(request)));
        let result = run();
        HANDLER.set((ptr::from_ref(self).addr(), None));
        result
    }

    /// Returns whether the exiting thread is the only one that runs the tasks of this member, and any of them is needed.
    fn is_blocked_by(&self, departure: &Departure<M>, exiting: Exiting) -> bool {
        let state = self.lock();
        let runs_tasks =
            state.driver_thread == Some(exiting.thread) || exiting.handler.0 == ptr::from_ref(self).addr();
        let needs_tasks = state.last_sender.is_some()
            || (departure.running)(&state.machine).iter().any(|&it| state.is_awaited(it));
        drop(state);
        self.runtime.get().filter(|_| runs_tasks && needs_tasks).is_some_and(|runtime| {
            let (run, has_run) = mpsc::channel();
            runtime.spawn(Box::pin(async move { _ = run.send(()) }));
            has_run.recv_timeout(BLOCKED_AFTER).is_err()
        })
    }

    fn drive_leave(&self, departure: &Departure<M>, cause: Cause) {
        let exiting = if let Cause::Exit(exiting) = cause { Some(exiting) } else { None };
        let is_blocked = exiting.is_some_and(|exiting| self.is_blocked_by(departure, exiting));
        let started = self.clock.now();
        let mut state = self.lock();
        if state.has_ended() {
            return;
        }
        state.is_departing = true;
        let own_handler = exiting.map(|it| it.handler).filter(|it| it.0 == ptr::from_ref(self).addr());
        state.dropped_requests.extend(own_handler.and_then(|(_, request)| request));
        // Without its tasks, a transport can only send datagrams.
        let sender = state.last_sender.clone().filter(|_| cause == Cause::DriverDropped || is_blocked);
        let (time, announcement_max) = if sender.is_some() {
            (Duration::ZERO, UNCONFIRMED_MAX)
        } else {
            (departure.time, ANNOUNCEMENT_MAX)
        };
        let outbox = match &state.phase {
            Phase::Running { io, .. } => io.outbox().cloned().filter(|_| sender.is_some()),
            Phase::Simulated | Phase::Ended { .. } | Phase::Closed { .. } => None,
        };

        (departure.leave)(&mut state.machine, started);
        (departure.leave_within)(&mut state.machine, started, time);
        if is_blocked {
            // A task waits for the cancellation of its request. A thread that has one still runs.
            let mut of_tasks = (departure.running)(&state.machine);
            of_tasks.retain(|&request| state.is_awaited(request));
            state.dropped_requests.extend(of_tasks);
        }
        drop(state);

        let mut serve_until = (cause == Cause::DriverDropped).then(|| started + TEARDOWN_TIME);
        let mut until = started + departure.limit();
        loop {
            let mut state = self.lock();
            let now = self.clock.now();
            if let Some(exiting) = exiting {
                release_leases(&mut state, departure, now, exiting.thread);
            }
            let State { machine, dropped_requests, phase: Phase::Running { io, .. }, .. } = &mut *state
            else {
                return;
            };
            // A response to a dropped request would be final. Without one, its caller gets `Lost`, and may ask another member.
            let running = (departure.running)(machine);
            if !running.is_empty() && running.iter().all(|request| dropped_requests.contains(request)) {
                serve_until.get_or_insert(now + TEARDOWN_TIME);
            } else if cause != Cause::DriverDropped {
                serve_until = None;
            }
            if serve_until.take_if(|until| *until <= now).is_some() {
                (departure.stop_serving)(machine, now);
            }
            let progress = io.poll_sources(&mut **machine, now);
            // The machine would wait for its links to close.
            for stream in outbox.as_ref().map(|outbox| outbox.lock().streams()).unwrap_or_default() {
                io.fail(&mut **machine, now, stream);
            }
            if let Some(deadline) = state.settle(now) {
                state.wake_driver_by(deadline);
            }
            if (departure.is_announcing)(&state.machine) {
                until = until.min(now + announcement_max);
            }
            let is_over = state.has_ended() || until <= now;
            drop(state);

            if let (Some(send), Some(outbox)) = (&sender, &outbox) {
                while let Some(request) = outbox.next_request(std::task::Waker::noop()) {
                    if let Request::Send(to, datagram) = request {
                        send(to, &datagram);
                    }
                }
            }
            if is_over {
                return;
            }
            if progress == Progress::Drained {
                thread::park_timeout(INTERVAL);
            }
        }
    }
}

/// Releases the leases of the exiting thread once no handler runs and nothing is delivered, because both may be work under them.
fn release_leases<M: Machine>(
    state: &mut State<M>,
    departure: &Departure<M>,
    now: Instant,
    thread: ThreadId,
) {
    let Some(release) = state.release_leases else { return };
    let is_dropped = |request: &u64| state.dropped_requests.contains(request);
    if (departure.running)(&state.machine).iter().all(is_dropped)
        && !(departure.is_delivering)(&state.machine)
    {
        release(state, now, thread);
    }
}

/// Lets a machine whose driver was dropped leave on a thread. Returns `false` if none can be started.
///
/// The drop must not wait: the runtime may still have to drop a lease, or the driver of a peer that has to respond.
pub(crate) fn depart_on_thread<M: Machine<Event: Send> + Send + 'static>(shared: &Arc<Shared<M>>) -> bool {
    shared.set_unattended();
    let shared = Arc::clone(shared);
    let run = move || {
        shared.depart(Cause::DriverDropped);
        shared.lock().close();
    };
    thread::Builder::new().name("swim-leave".into()).spawn(run).is_ok()
}
