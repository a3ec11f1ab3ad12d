//! The delivery of one origin's broadcasts, as a pure state machine. An *origin* is one process of a sender: its name and epoch.
//!
//! ```text
//!                    the first undelivered broadcast is not the next one
//!  new ──► InOrder ───────────────────────────────────────────────────────► Gap
//!           │   ▲                                                            │
//!           └───┤ delivers the next one                                      │
//!               └────────────────────────────────────────────────────────────┘
//!                 the missing one arrives; or it is given up, after 12 s or before the store removes a later one
//! ```
//!
//! # Rules
//!
//! [`Progress::step`] is the only transition. Each branch that keeps a rule names it.
//!
//! * **Once, and in order.** The delivered numbers only rise. The store rejects a broadcast below the next number.
//! * **Gaps are waited for.** Anti-entropy usually fills them within a round trip.
//! * **Bounded wait.** No other member may have the missing broadcast, so the wait ends after [`GAP_TIMEOUT`], and before the
//!   store removes the broadcast that waits.
//! * **Losses are counted.** Each number that is skipped is counted with the next broadcast.

use core::time::Duration;

use swim_core::Instant;

/// Maximum time that a broadcast waits for those before it. After a short network failure, TCP can take as long again
/// to resume; a longer failure ends the connections, and the broadcasts are fetched.
const GAP_TIMEOUT: Duration = Duration::from_secs(12);

pub(super) struct Progress {
    /// Number of the next broadcast to deliver.
    next: u64,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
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
        Self { next, state: State::InOrder }
    }

    pub(super) fn step(&mut self, now: Instant, candidate: Candidate) -> Action {
        let until = self.waits_until().unwrap_or(now + GAP_TIMEOUT);
        // Rule "bounded wait".
        let can_wait = now < until && !candidate.is_due;
        // Rule "gaps are waited for".
        if can_wait && candidate.number > self.next {
            self.state = State::Gap { until };
            return Action::Wait;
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
            State::InOrder => None,
            State::Gap { until } => Some(until),
        }
    }
}
