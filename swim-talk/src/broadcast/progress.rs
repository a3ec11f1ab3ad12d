//! The delivery of one origin's broadcasts, as a pure state machine. An *origin* is one run of a sender: its name and epoch.
//!
//! ```text
//!       an earlier run or an earlier broadcast is missing
//!  New ───────────────────────────────────────────────────► Starting
//!   │ delivers                                                 │ the wait ends
//!   ▼                                                          │
//!  InOrder ◄───────────────────────────────────────────────────┤
//!   │                                                          │ the wait ends
//!   └────────────────────────────────────────────────────────► Gap
//!       an earlier broadcast is missing
//! ```
//!
//! A wait ends when nothing is missing any more, after [`GAP_TIMEOUT`], or when the store is about to remove the broadcast that waits.
//!
//! # Restarts
//!
//! When the *sender* restarts, its broadcasts have a new origin, and count from 1. The earlier origin lives on, because other members
//! still store its broadcasts. When the *receiver* restarts, it has no progress, and starts each origin at the oldest broadcast that
//! others store. Those from before its start go only to inboxes with `replay`.
//!
//! # Rules
//!
//! [`Progress::step`] is the only transition. Each branch that keeps a rule names it.
//!
//! * **Once, and in order.** The delivered numbers only rise. The store rejects a broadcast below the next number.
//! * **Gaps are waited for.** Anti-entropy usually fills them within a round trip.
//! * **Runs in order.** A run does not start while an earlier run of its sender is known to have undelivered broadcasts. If one
//!   becomes known only afterwards, it is delivered late: dropping it would lose an event for the sake of its order.
//! * **Bounded wait.** No other member may have the missing broadcast, and the store is bounded.
//! * **Losses are counted.** Each number that is skipped is counted with the next broadcast.

use core::time::Duration;

use swim_core::Instant;

/// Maximum time that a broadcast waits for those before it. After a short network failure, TCP can take as long again
/// to resume; a longer failure ends the connections, and the broadcasts are fetched.
pub(super) const GAP_TIMEOUT: Duration = Duration::from_secs(12);

pub(super) struct Progress {
    /// Number of the next broadcast to deliver.
    next: u64,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    New,
    /// Nothing was delivered yet. The first broadcast, or an earlier run, is waited for.
    Starting {
        until: Instant,
    },
    InOrder,
    /// Later broadcasts wait for the next one.
    Gap {
        until: Instant,
    },
}

/// The first stored broadcast of the origin that was not delivered.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub(super) number: u64,
    /// Whether the store is about to remove it.
    pub(super) is_due: bool,
    /// Whether an earlier run of its sender is known to have undelivered broadcasts.
    pub(super) is_behind_earlier_run: bool,
}

pub(super) enum Action {
    Wait,
    /// Deliver the candidate. This many broadcasts before it are lost.
    Deliver {
        lost: u64,
    },
}

impl Progress {
    pub(super) fn new(next: u64) -> Self {
        Self { next, state: State::New }
    }

    pub(super) fn step(&mut self, now: Instant, candidate: Candidate) -> Action {
        let until = self.waits_until().unwrap_or(now + GAP_TIMEOUT);
        // Rule "bounded wait".
        let can_wait = now < until && !candidate.is_due;
        let has_gap = candidate.number > self.next;
        match self.state {
            // Rules "gaps are waited for" and "runs in order".
            State::New | State::Starting { .. }
                if can_wait && (has_gap || candidate.is_behind_earlier_run) =>
            {
                self.state = State::Starting { until };
                return Action::Wait;
            }
            // Rule "gaps are waited for".
            State::InOrder | State::Gap { .. } if can_wait && has_gap => {
                self.state = State::Gap { until };
                return Action::Wait;
            }
            State::New | State::Starting { .. } | State::InOrder | State::Gap { .. } => {}
        }
        // Rule "losses are counted".
        let lost = candidate.number - self.next;
        // Rule "once, and in order".
        self.next = candidate.number + 1;
        self.state = State::InOrder;
        Action::Deliver { lost }
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Returns the latest time for the next [`step`](Self::step); `None` if no broadcast waits.
    pub(super) fn waits_until(&self) -> Option<Instant> {
        match self.state {
            State::New | State::InOrder => None,
            State::Starting { until } | State::Gap { until } => Some(until),
        }
    }

    /// Stops waiting for the broadcasts up to this one. Returns how many of them were not delivered.
    pub(super) fn skip_through(&mut self, last: u64) -> u64 {
        let lost = (last + 1).saturating_sub(self.next);
        self.next += lost;
        lost
    }
}
