//! The leave of a member with messages: what it waits for, and why it stops.
//!
//! ```text
//!             no handler has work after a second, or their time is over
//!  Serving ───────────────────────────────────────────────────────────► Sending
//!     │  answers open requests,                 accepts no new message,    │
//!     │  whose handlers may send                delivers the others        │
//!     └─────────────────────────────┬──────────────────────────────────────┘
//!                                   │ an `End`
//!                                   ▼
//!                              Announcing: the node hands off its state channels, and tells the others that it has left
//! ```
//!
//! | [`End`] | when |
//! |---|---|
//! | `Arrived` | all that the program has sent or written [has arrived](crate::talk::flush), or is known to be lost |
//! | `NoPeer` | no member is left to wait for, and none could take the rest: no seed has responded, all others have failed, or none has a store |
//! | `NoProgress` | no receiver has sent a byte for 4 s, and the program has not chosen the time |
//! | `TimeIsUp` | after 8 s, or the time that the program has chosen |
//!
//! # The result
//!
//! `leave` of a handle returns `true` if the node has announced its leave, and was neither aborted nor banned meanwhile, and
//! `leave_warning` of [`Talk`](crate::Talk) has nothing to say. No end alone decides that. All of these must hold:
//!
//! * No message or change of the key-values is unconfirmed. `Arrived` ensures that. After another end, it holds only if the
//!   rest arrives during the announcement, or if the program has sent nothing that `NoPeer` leaves behind.
//! * No message was lost, apart from those that a flush has reported before the leave began.
//! * Each handler has ended, and each job has run or has gone to [another worker](crate::talk::jobs).
//! * A member that stays has the copies of key-values that this one holds.
//! * Another member has each write to a state channel. The node waits for that itself.
//!
//! The first member of a cluster needs no confirmation. Neither does a member whose peers have all *left*. If none is live and one
//! has *failed*, or a seed has never responded, that one may be running behind a partition. A write or a broadcast that no member is
//! known to have then makes the result `false`.
//!
//! # Rules
//!
//! [`Leave::step`] is the only transition. Each branch that keeps a rule names it, and `model` checks them in all orders of steps.
//!
//! * **Requests get their time.** No end comes while a request is open and the time for requests lasts.
//!   Queued jobs count while handlers keep starting.
//! * **Leases last** for just as long. Then they end, and their release is a chore that the leave waits for.
//! * **Rejected in time.** Requests that have not started are rejected once, early enough for the others to finish.
//! * **No needless wait.** The leave ends in the step in which nothing is left to wait for.
//! * **Progress is waited for.** A receiver that sends bytes is not given up before the time is up.
//! * **Bounded.** No input makes a leave longer.
//! * **Readers are told.** They get the gaps of the messages that are unconfirmed at the end.

use alloc::vec::Vec;
use core::time::Duration;

use swim_core::Instant;

use crate::context::Lifecycle;
use crate::talk::flush::{Arrival, End};

/// Maximum time for messages. That leaves 2 s of Docker's grace period, in which members usually confirm the announcement.
const SEND_TIME: Duration = Duration::from_secs(8);
/// Time without a byte from any receiver after which they are given up. A link that hangs is replaced within it.
const STALL_TIME: Duration = Duration::from_secs(4);
/// Time for which queued requests may still start, and tasks of the program may go on sending. After the last handler, it is the
/// time for chores, and for the next job to start.
const GRACE: Duration = Duration::from_secs(1);

#[cfg_attr(test, derive(Clone, Debug, Hash))]
pub(super) struct Leave {
    limits: Limits,
    state: State,
    /// Set once the requests that had not started were rejected. That can happen in each state.
    has_rejected: bool,
    /// Set until the leases of locks were ended, which happens with the end at the latest.
    has_leases: bool,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug, Hash))]
struct Limits {
    since: Instant,
    /// End of the time in which queued requests may start. It is no later than `serve_until`.
    rejects_at: Instant,
    /// End of the time for open requests. It is no later than `until`.
    serve_until: Instant,
    until: Instant,
    /// Whether receivers without progress are given up before `until`.
    needs_progress: bool,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug, Hash))]
enum State {
    Serving(Wait),
    Sending(Wait),
    Announcing { end: End },
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug, Hash))]
struct Wait {
    /// Time since which all messages are on links; `None` while some are held.
    linked_since: Option<Instant>,
    /// Time since which no request is open; `None` while one is.
    idle_since: Option<Instant>,
    review_at: Instant,
}

/// How the program has asked for the leave.
#[derive(Clone, Copy, Debug)]
pub(super) enum Command {
    /// Requests get this time, and messages as long as they make progress.
    Leave { serve: Duration },
    /// Both get this time, with or without progress.
    LeaveWithin(Duration),
}

pub(super) enum Input {
    /// The program asks again.
    Command(Command),
    /// Time has passed. This precedes each review, which must see the errors for rejected requests.
    Time,
    Review(Facts),
}

/// What the other parts of the member have left to do.
#[derive(Clone, Copy)]
pub(super) struct Facts {
    /// Of all that the program has sent or written.
    pub(super) arrival: Arrival,
    /// Whether a request is open, or the handler of a job runs.
    pub(super) is_serving: bool,
    /// Whether a job waits for a handler.
    pub(super) has_jobs: bool,
    /// Whether a control message, a gap or the release of a lock is unconfirmed.
    pub(super) has_chores: bool,
    /// Whether messages wait for the join, or for room since then. They do not wait for a link.
    pub(super) is_held: bool,
    /// Time of the last byte from a member that the leave waits for. Only read if the leave [needs progress](Leave::needs_progress).
    pub(super) last_progress: Option<Instant>,
}

/// Actions for the caller to perform, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Reject the requests that have not started.
    Reject,
    /// End the leases of locks, so that the program releases them.
    EndLeases,
    /// Give up the unsent messages, and let the node leave, with this time for its state channels.
    Announce(Duration),
    /// Give the node, which is leaving, no more than this time.
    Hurry(Duration),
}

impl Leave {
    pub(super) fn new(now: Instant, command: Command) -> Self {
        let (start, serve, send, needs_progress) = match command {
            Command::Leave { serve } => (GRACE.min(serve / 2), serve, SEND_TIME.max(serve), true),
            Command::LeaveWithin(time) => (time / 2, time, time, false),
        };
        let (rejects_at, serve_until, until) = (now + start, now + serve, now + send);
        Self {
            limits: Limits { since: now, rejects_at, serve_until, until, needs_progress },
            state: State::Serving(Wait { linked_since: None, idle_since: None, review_at: now }),
            has_rejected: false,
            has_leases: true,
        }
    }

    pub(super) fn step(&mut self, now: Instant, input: &Input) -> Vec<Action> {
        let mut actions = Vec::new();
        let limits = &mut self.limits;
        match (self.state, input) {
            // Rule "bounded": a command can only shorten the limits.
            (state, &Input::Command(Command::LeaveWithin(time))) => {
                limits.rejects_at = limits.rejects_at.min(now + time / 2);
                limits.serve_until = limits.serve_until.min(now + time);
                limits.until = limits.until.min(now + time);
                if let State::Announcing { .. } = state {
                    actions.push(Action::Hurry(time));
                }
            }
            // The handlers no longer run.
            (_, Input::Command(Command::Leave { serve })) if serve.is_zero() => {
                limits.rejects_at = limits.rejects_at.min(now);
                limits.serve_until = limits.serve_until.min(now);
            }
            // Such as the drop of the last handle, which must not shorten the time that the program has chosen.
            (_, Input::Command(Command::Leave { .. })) => {}

            // Rule "rejected in time": their callers can still ask another member.
            (_, Input::Time) if !self.has_rejected && limits.rejects_at <= now => {
                self.has_rejected = true;
                actions.push(Action::Reject);
            }
            (_, Input::Time) => {}

            (State::Serving(wait) | State::Sending(wait), Input::Review(facts)) => {
                let wait =
                    Wait { idle_since: wait.idle_since.or(Some(now)).filter(|_| !facts.is_serving), ..wait };
                let has_work = (facts.is_serving || facts.has_jobs) && now < limits.busy_until(wait);
                // Rule "leases last": a handler may hold a lock, and would be cut off with its lease.
                if self.has_leases && !has_work {
                    self.has_leases = false;
                    actions.push(Action::EndLeases);
                }
                let may_send = has_work || now < limits.serve_until.min(limits.since + GRACE);
                self.state = match limits.review(now, wait, facts) {
                    Ok(wait) if may_send && matches!(self.state, State::Serving(_)) => State::Serving(wait),
                    Ok(wait) => State::Sending(wait),
                    Err(end) => {
                        actions.push(Action::Announce(limits.until.since(now)));
                        State::Announcing { end }
                    }
                };
            }
            (State::Announcing { .. }, Input::Review(_)) => {}
        }
        actions
    }
}

impl Limits {
    /// Returns how the wait goes on, or its end.
    fn review(self, now: Instant, wait: Wait, facts: &Facts) -> Result<Wait, End> {
        // Rule "requests get their time".
        let is_busy = (facts.is_serving || facts.has_jobs || facts.has_chores) && now < self.busy_until(wait);
        // Rule "no needless wait".
        match facts.arrival {
            Arrival::Complete if !is_busy => return Err(End::Arrived),
            Arrival::NoPeer if !is_busy => return Err(End::NoPeer),
            Arrival::Complete | Arrival::NoPeer | Arrival::Pending => {}
        }
        // Rule "bounded".
        if self.until <= now {
            return Err(End::TimeIsUp);
        }
        let linked_since = if facts.is_held { None } else { wait.linked_since.or(Some(now)) };
        let mut review_at = self.until;
        if self.needs_progress && facts.arrival == Arrival::Pending {
            // Rule "progress is waited for": no receiver is to blame for the time in which messages were held.
            let progress = linked_since.unwrap_or(now).max(facts.last_progress.unwrap_or(Instant::ZERO));
            let stalls_at = progress + STALL_TIME;
            if now < stalls_at {
                review_at = review_at.min(stalls_at);
            } else if !is_busy {
                return Err(End::NoProgress);
            }
        }
        for at in [self.since + GRACE, self.rejects_at, self.busy_until(wait)] {
            if now < at {
                review_at = review_at.min(at);
            }
        }
        Ok(Wait { linked_since, review_at, ..wait })
    }

    /// Returns the end of the time for handlers and chores. Without an open request, nobody may read the queued jobs.
    fn busy_until(self, wait: Wait) -> Instant {
        wait.idle_since
            .filter(|_| self.needs_progress)
            .map_or(self.serve_until, |at| self.serve_until.min(at + GRACE))
    }
}

/// Queries.
impl Leave {
    pub(super) fn lifecycle(&self) -> Lifecycle {
        match self.state {
            State::Serving(_) => Lifecycle::Serving,
            State::Sending(_) => Lifecycle::Sending,
            State::Announcing { .. } => Lifecycle::Announcing,
        }
    }

    /// Returns `None` while the leave waits.
    pub(super) fn end(&self) -> Option<End> {
        match self.state {
            State::Serving(_) | State::Sending(_) => None,
            State::Announcing { end } => Some(end),
        }
    }

    pub(super) fn needs_progress(&self) -> bool {
        self.limits.needs_progress && self.end().is_none()
    }

    /// Returns the latest time for the next [`Input::Review`].
    pub(super) fn review_at(&self) -> Option<Instant> {
        match self.state {
            State::Serving(wait) | State::Sending(wait) => Some(wait.review_at),
            State::Announcing { .. } => None,
        }
    }
}
