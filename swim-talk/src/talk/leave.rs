//! The leave of a member with messages.
//!
//! ```text
//!  Running ─► Serving ────────────────► Sending ───────────────► Leaving
//!             answers open requests,    accepts no new message,  the node announces the leave
//!             whose handlers may send   delivers the others
//! ```
//!
//! A member goes straight to `Leaving` once no request is open and [all has arrived](super::flush).

use alloc::collections::BTreeSet;
use core::time::Duration;

use swim_core::{Instant, Machine as _, MemberId};

use super::Talk;
use super::flush::Goal;
use crate::context::Lifecycle;

/// Maximum time for messages. That leaves 2 s of Docker's grace period for the node's own leave.
const SEND_TIME: Duration = Duration::from_secs(8);
/// Time without a byte from any receiver after which they are given up. A link that hangs is replaced within it.
const STALL_TIME: Duration = Duration::from_secs(4);
/// Time for which tasks of the program may go on sending when no request is open.
const GRACE: Duration = Duration::from_secs(1);
/// Time before the end of a leave at which requests that have not started are rejected, so that the errors still arrive.
const REJECT_AHEAD: Duration = Duration::from_millis(100);
/// Number of times that readers are sent a farewell. Datagrams share a full link with the messages.
const FAREWELLS: u8 = 3;
/// Maximum number of readers that get one.
const FAREWELLS_TO_MAX: usize = 256;

pub(super) struct Leave {
    since: Instant,
    /// Time since which all messages are on links.
    progress: Instant,
    was_held: bool,
    /// End of the time for open requests.
    serve_until: Instant,
    until: Instant,
    /// Set once the requests that had not started were rejected.
    has_rejected: bool,
    patience: Patience,
    goal: Goal,
    /// Set if all had arrived when the node began to leave.
    pub(super) is_complete: bool,
    farewells: u8,
    next_deadline: Option<Instant>,
}

impl Leave {
    fn rejects_at(&self) -> Instant {
        self.serve_until.min(self.until - REJECT_AHEAD.min(self.until.since(self.since) / 4))
    }
}

/// How long a leave waits for receivers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    WhileProgress,
    /// The program has chosen the time.
    WholeTime,
}

/// Leaving.
impl Talk {
    /// Leaves the cluster without losing a message or a call.
    ///
    /// Removes all topics, and rejects new requests as `Busy`, so that callers ask other members. Open requests are
    /// answered for up to [`leave_time`](crate::TalkConfig::leave_time); those that have not started by then are
    /// rejected, too. Then it waits like a [flush](Self::flush), as long
    /// as bytes make progress and for up to 8 s, and leaves like [`Node::leave`](swim_core::Node::leave). In the end,
    /// [`undelivered`](Self::undelivered) returns what has not arrived.
    ///
    /// Leases of locks end at once. The leave waits for their release as it does for open requests.
    pub fn leave(&mut self, now: Instant) {
        let serve = self.cx.config.leave_time;
        self.start_leave(now, serve, SEND_TIME.max(serve), Patience::WhileProgress);
    }

    /// Leaves like [`leave`](Self::leave), and waits for requests and messages for this time, with or without progress.
    /// It shortens a leave that has begun.
    pub fn leave_within(&mut self, now: Instant, time: Duration) {
        self.start_leave(now, time, time, Patience::WholeTime);
    }

    /// Leaves like [`leave`](Self::leave), for a program whose handlers no longer run.
    pub fn leave_without_serving(&mut self, now: Instant) {
        self.start_leave(now, Duration::ZERO, SEND_TIME, Patience::WhileProgress);
    }

    fn start_leave(&mut self, now: Instant, serve: Duration, time: Duration, patience: Patience) {
        self.process(now);
        let (serve_until, until) = (self.cx.now + serve, self.cx.now + time);
        match &mut self.leave {
            Some(leave) if patience == Patience::WholeTime => {
                leave.serve_until = leave.serve_until.min(serve_until);
                leave.until = leave.until.min(until);
                if self.cx.lifecycle == Lifecycle::Leaving {
                    self.cx.node.leave_within(self.cx.now, time);
                }
            }
            Some(leave) if serve.is_zero() => leave.serve_until = leave.serve_until.min(serve_until),
            // Such as the drop of the last handle, which must not shorten the time that the program has chosen.
            Some(_) => {}
            None => {
                self.leave = Some(Leave {
                    since: self.cx.now,
                    progress: self.cx.now,
                    was_held: false,
                    serve_until,
                    until,
                    has_rejected: false,
                    patience,
                    goal: Goal { write: self.recent_write(), ..Goal::default() },
                    is_complete: false,
                    farewells: 0,
                    next_deadline: None,
                });
                self.cx.lifecycle = Lifecycle::Serving;
                self.cx.subscriptions.clear(&mut self.cx.node, self.cx.now);
                self.cx.links.start_flushing();
                if let Some(locks) = &mut self.locks {
                    locks.on_leave(&mut self.cx);
                }
            }
        }
        self.process(now);
    }

    /// Returns whether this member leaves, and waits for messages of its program.
    pub(super) fn is_delivering(&self) -> bool {
        let Some(leave) = self.leave.as_ref().filter(|_| self.cx.lifecycle != Lifecycle::Leaving) else {
            return false;
        };
        let mut goal = leave.goal;
        !self.has_reached(&mut goal)
    }

    /// Returns `true` once, when requests that have not started must be rejected.
    pub(super) fn take_due_rejection(&mut self) -> bool {
        match &mut self.leave {
            Some(leave) if leave.rejects_at() <= self.cx.now => {
                !core::mem::replace(&mut leave.has_rejected, true)
            }
            _ => false,
        }
    }

    /// Takes the next step of a leave. Returns whether the node has begun to leave.
    pub(super) fn advance_leave(&mut self) -> bool {
        let Some(mut leave) = self.leave.take() else { return false };
        let starts = self.cx.lifecycle != Lifecycle::Leaving && self.is_ready_to_leave(&mut leave);
        if starts {
            self.cx.lifecycle = Lifecycle::Leaving;
            leave.next_deadline = Some(self.cx.now);
            if let Some(store) = &mut self.store {
                store.on_left(&self.cx);
            }
        }
        let is_announcing = self.cx.lifecycle == Lifecycle::Leaving && !self.cx.node.has_left();
        if is_announcing && leave.next_deadline.is_some_and(|at| at <= self.cx.now) {
            let has_sent = self.send_farewells();
            leave.farewells += 1;
            let repeats = has_sent && leave.farewells < FAREWELLS;
            leave.next_deadline =
                if repeats { Some(self.cx.now + self.cx.node.config().gossip_interval / 2) } else { None };
        }
        let time_left = leave.until.since(self.cx.now);
        self.leave = Some(leave);
        if starts {
            // The node hands off its writes to state channels first.
            self.cx.node.leave_within(self.cx.now, time_left);
            // The first gossip round is due now, and the node may already have handled this timeout.
            self.cx.node.handle_timeout(self.cx.now);
        }
        starts
    }

    fn is_ready_to_leave(&mut self, leave: &mut Leave) -> bool {
        let now = self.cx.now;
        let is_serving_over = leave.serve_until <= now;
        let has_served_all = self.responder.is_idle() && self.cx.inboxes.count_jobs() == 0;
        if self.cx.lifecycle == Lifecycle::Serving {
            // The program may have sent more.
            leave.goal = Goal { write: self.recent_write().or(leave.goal.write), ..Goal::default() };
            if is_serving_over || has_served_all && leave.since + GRACE <= now {
                self.cx.lifecycle = Lifecycle::Sending;
            }
        }
        leave.is_complete = self.has_reached(&mut leave.goal);
        // Control messages, and an old change of the key-values, are not worth more than the time for requests.
        let is_idle = has_served_all
            && self.cx.links.is_idle()
            && self.locks.as_ref().is_none_or(|locks| locks.is_released(now))
            && self.store.as_ref().is_none_or(|store| store.is_handed_off(&self.cx));
        if leave.is_complete && (is_idle || is_serving_over) {
            return true;
        }
        // Messages that wait for the join, or for a reader since then, do not wait for a link.
        let is_held = self.cx.is_joining() || self.early.len() > 0;
        if is_held || leave.was_held {
            leave.progress = now;
        }
        leave.was_held = is_held;
        let mut gives_up_at = leave.until;
        if leave.patience == Patience::WhileProgress && !leave.is_complete {
            let progress =
                self.awaited(leave.goal).filter_map(|member| self.cx.links.last_progress(now, member));
            let stalls_at = progress.fold(leave.progress, Instant::max) + STALL_TIME;
            gives_up_at = gives_up_at.min(stalls_at.max(leave.serve_until));
        }
        let steps = [leave.since + GRACE, leave.rejects_at(), leave.serve_until];
        let steps = steps.into_iter().filter(|&at| at > now);
        leave.next_deadline = Some(steps.fold(gives_up_at, Instant::min));
        gives_up_at <= now
    }

    /// Tells the readers that may lack messages how many there were. Returns whether there are any.
    fn send_farewells(&mut self) -> bool {
        let readers: BTreeSet<MemberId> =
            self.awaited(Goal::default()).chain(self.flushes.members_with_losses()).collect();
        if readers.is_empty() {
            return false;
        }
        // Any of them may be a forwarder.
        let mut others = self.publisher.readers_behind_forwarders();
        others.remove(&self.cx.id);
        for &reader in readers.iter().chain(others.difference(&readers)).take(FAREWELLS_TO_MAX) {
            self.send_farewell(reader);
        }
        true
    }

    /// Lets the leave wait for what is queued now, because an earlier message has taken another route.
    pub(super) fn on_rerouted(&mut self) {
        self.flushes.on_rerouted();
        if let Some(leave) = &mut self.leave {
            leave.goal.ticket = None;
        }
    }

    /// Returns the change of the key-values that the leave waits for.
    pub(super) fn leave_write(&self) -> Option<u64> {
        let write = self.leave.as_ref()?.goal.write;
        if self.cx.lifecycle == Lifecycle::Serving { self.recent_write().or(write) } else { write }
    }

    pub(super) fn next_leave_deadline(&self) -> Option<Instant> {
        self.leave.as_ref()?.next_deadline
    }
}
