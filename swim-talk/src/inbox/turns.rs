//! How one-way jobs and calls take turns at a service: while both wait, calls get two thirds of the handlers' time, because
//! only they have deadlines.
//!
//! In the order of arrival, a backlog of jobs would let each call time out. So a job goes first only if jobs are within their share of
//! the handlers, and the calls have made up for the time in which jobs had more.

use core::time::Duration;

use swim_core::Instant;

/// The time of calls for each unit of that of jobs.
const CALL_SHARE: usize = 2;
/// A worker that has been idle for this long has no call left to which it owes anything.
const IDLE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Turns {
    /// Number of handlers that run jobs.
    pub(super) jobs: usize,
    /// Time that calls are owed since the last job began.
    lead: Duration,
    updated: Instant,
}

budgets!(Turns { returns: [jobs], stays: [lead, updated] });

impl Turns {
    /// Counts the time in which this number of slots was taken, by jobs and calls together. It precedes each change of that.
    #[inline]
    pub(super) fn advance(&mut self, now: Instant, taken: usize) {
        if self.jobs > 0 || !self.lead.is_zero() {
            (self.lead, self.updated) = (self.lead_at(now, taken), now);
        }
    }

    pub(super) fn on_job_started(&mut self, now: Instant) {
        // Either it was their turn, or no call has wanted the slot.
        *self = Self { jobs: self.jobs + 1, lead: Duration::ZERO, updated: now };
    }

    pub(super) fn is_turn_of_jobs(&self, now: Instant, taken: usize) -> bool {
        (1 + CALL_SHARE) * self.jobs <= taken && self.lead_at(now, taken).is_zero()
    }

    fn lead_at(&self, now: Instant, taken: usize) -> Duration {
        if taken == 0 && self.updated + IDLE_TIME <= now {
            return Duration::ZERO;
        }
        let time_of =
            |slots: usize| now.since(self.updated).saturating_mul(u32::try_from(slots).unwrap_or(u32::MAX));
        self.lead.saturating_add(time_of(CALL_SHARE * self.jobs)).saturating_sub(time_of(taken - self.jobs))
    }
}
