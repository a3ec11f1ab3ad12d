//! Load shedding at the caller: under [overload](crate::overload), a call with too little time left loses its place in the
//! queue, and fails with `Busy` if it has less time than any job has needed.
//!
//! Overload begins with a *miss*, and ends after 64 to 128 jobs without one. A miss is a call that expires while it waits for a
//! slot, or a job that times out after less time than the longest finished job and less than 75 % of its timeout. That includes
//! a job that hangs, because the caller cannot tell the two apart.
//!
//! | overload | to keep its place, a call needs |
//! |---|---|
//! | a burst | the time of a usual job |
//! | lasting: no member has been idle for four timeouts | twice the time of the longest recent job |
//!
//! With `protect_long_jobs`, the second row also applies during a burst.

use core::time::Duration;

use swim_core::Instant;

use crate::calls::call::{Call, Callee};
use crate::calls::state::Request;
use crate::overload::RecentJobs;

/// The time that a call needs to keep its place in the queue; zero without overload.
#[derive(Clone, Copy, Default)]
pub(in crate::calls) struct TimeNeeded {
    pub(in crate::calls) usually: Duration,
    /// With [`protect_long_jobs`](crate::CallOptions::protect_long_jobs).
    pub(in crate::calls) for_longest: Duration,
}

/// The load on one topic.
pub(super) struct LoadShedding {
    jobs: RecentJobs,
}

impl LoadShedding {
    /// Begins with the first call on a topic, which has this timeout.
    pub(super) fn new(now: Instant, timeout: Duration) -> Self {
        let mut jobs = RecentJobs::default();
        jobs.on_idle(now, timeout);
        Self { jobs }
    }

    pub(super) fn time_needed(&self) -> TimeNeeded {
        if !self.jobs.is_overloaded() {
            return TimeNeeded::default();
        }
        // A caller may have seen only a few jobs, and more time than needed does no harm then.
        let for_longest = self.jobs.longest_begun().saturating_mul(2);
        let usually = if self.jobs.is_lasting() { for_longest } else { self.jobs.time_needed() };
        TimeNeeded { usually, for_longest }
    }

    /// Returns the time below which a call is not worth starting.
    pub(super) fn least_time(&self) -> Duration {
        if self.jobs.is_overloaded() { self.jobs.shortest().unwrap_or_default() } else { Duration::ZERO }
    }

    pub(super) fn on_response(&mut self, now: Instant, call: &Call, request: Request) {
        self.jobs.on_finished(now.since(request.sent));
        // Only now is it certain that the member has not returned the request.
        if matches!(call.to, Callee::Any(_)) && !call.has_waited_for_slot {
            self.jobs.on_idle(request.sent, call.options.timeout);
        }
    }

    /// Records that a call has expired while it waited for a slot.
    pub(super) fn on_unsent(&mut self, now: Instant) {
        self.jobs.on_missed(now);
    }

    /// Records that a job has timed out. Returns `true` if this policy has caused that, and not the job's member.
    pub(super) fn on_timeout(&mut self, now: Instant, call: &Call, request: Request) -> bool {
        let taken = now.since(request.sent);
        // It may have hung. Jobs are expected to take at most a quarter of their timeout.
        self.jobs.on_cut_off(taken.min(call.options.timeout / 4));
        // A job that has had almost all of its time, or more than any other has needed, is too long. That is no overload.
        if taken >= self.jobs.longest().min(call.options.timeout * 3 / 4) {
            return false;
        }
        // During a burst, jobs are started although they may lack time.
        let was_risked =
            self.jobs.is_overloaded() && !self.jobs.is_lasting() && !call.options.protects_long_jobs;
        self.jobs.on_missed(now);
        was_risked
    }
}
