//! Recognizes an overloaded job queue, and estimates the time that a job needs.
//!
//! A queue that keeps its order under overload begins each job just before its deadline, and finishes none. So once a call has
//! missed its deadline, both sides prefer calls that have enough time: the caller among its own calls, and the member among
//! its callers. Without a miss, nothing is reordered.
//!
//! | overload | enough is | because |
//! |---|---|---|
//! | a burst | the time of a usual job | the members will catch up, and a call that loses its place would expire meanwhile |
//! | lasting | the time of the longest job | some calls fail anyway, and those should not have begun |
//!
//! A job that was cut off may have hung, so a single one hardly changes the usual time. It does count as the longest, because
//! jobs that are always cut off would otherwise never be known.

use core::time::Duration;

use swim_core::Instant;

/// Number of jobs in a window. Lengths and misses are remembered for one to two windows.
const WINDOW: u8 = 64;
/// Number of jobs whose median is the usual time. They are few, so that it follows jobs that have become slower.
const LATEST: usize = 16;
/// Number of timeouts without an idle member after which an overload is no longer a burst. A queue just below its capacity is
/// often busy for two.
const BURST_TIMEOUTS: u32 = 4;

#[derive(Clone, Copy, Default)]
pub(crate) struct RecentJobs {
    current: Window,
    previous: Window,
    /// Times of the latest jobs, in a ring.
    latest: [Option<Duration>; LATEST],
    next: usize,
    last_miss: Instant,
    last_idle: Instant,
    /// A later miss shows a lasting overload.
    burst_until: Instant,
}

#[derive(Clone, Copy, Default)]
struct Window {
    jobs: u8,
    shortest: Option<Duration>,
    longest: Duration,
    longest_cut_off: Duration,
    has_miss: bool,
}

impl RecentJobs {
    pub(crate) fn on_finished(&mut self, taken: Duration) {
        self.add(taken);
        self.current.longest = self.current.longest.max(taken);
        self.current.shortest = Some(self.current.shortest.map_or(taken, |shortest| shortest.min(taken)));
    }

    pub(crate) fn on_cut_off(&mut self, taken: Duration) {
        // If most are cut off, the usual time was too short.
        self.add(Duration::MAX);
        self.current.longest_cut_off = self.current.longest_cut_off.max(taken);
    }

    fn add(&mut self, taken: Duration) {
        self.latest[self.next] = Some(taken);
        self.next = (self.next + 1) % LATEST;
        if self.current.jobs == WINDOW {
            self.previous = core::mem::take(&mut self.current);
        }
        self.current.jobs += 1;
    }

    /// Records that a call has missed its deadline because of its wait.
    pub(crate) fn on_missed(&mut self, now: Instant) {
        self.current.has_miss = true;
        self.last_miss = now;
    }

    /// Records that a member was idle, with the timeout of a call from that time.
    pub(crate) fn on_idle(&mut self, at: Instant, timeout: Duration) {
        // A caller learns it from the response, so a long job reports an old time, possibly with a timeout of hours.
        if at >= self.last_idle {
            self.last_idle = at;
            self.burst_until = at + timeout * BURST_TIMEOUTS;
        }
    }

    pub(crate) fn is_lasting(&self) -> bool {
        self.last_miss > self.burst_until
    }

    /// Returns the time that is enough for a call under overload.
    pub(crate) fn time_needed(&self) -> Duration {
        if self.is_lasting() { self.longest_begun() } else { self.usual() }
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.current.has_miss || self.previous.has_miss
    }

    /// Returns the time of the longest finished job. While none has finished, that can be any time.
    pub(crate) fn longest(&self) -> Duration {
        match self.shortest() {
            Some(_) => self.current.longest.max(self.previous.longest),
            None => Duration::MAX,
        }
    }

    /// Returns the time of the longest job, including those that were cancelled.
    pub(crate) fn longest_begun(&self) -> Duration {
        self.longest().max(self.current.longest_cut_off).max(self.previous.longest_cut_off)
    }

    /// Returns a time that suffices for most jobs: twice the median. With less, only the shorter jobs would finish, and the
    /// median would keep falling.
    fn usual(&self) -> Duration {
        let mut latest = self.latest;
        latest.sort_unstable();
        let unused = latest.partition_point(Option::is_none);
        match (latest.get(unused.midpoint(LATEST)), self.shortest()) {
            (Some(&Some(median)), Some(_)) => {
                // The margin is for the jitter of equal jobs.
                (self.longest() * 9 / 8).min(median.saturating_mul(2))
            }
            _ => Duration::MAX,
        }
    }

    pub(crate) fn shortest(&self) -> Option<Duration> {
        self.current.shortest.into_iter().chain(self.previous.shortest).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_to_an_old_call_neither_shortens_a_burst_nor_prolongs_it() {
        let secs = Duration::from_secs;
        for old_timeout in [10, 3_600] {
            let mut jobs = RecentJobs::default();
            jobs.on_idle(Instant::ZERO + secs(9), secs(10));
            jobs.on_idle(Instant::ZERO, secs(old_timeout));
            for (miss, is_lasting) in [(48, false), (50, true)] {
                jobs.on_missed(Instant::ZERO + secs(miss));
                assert_eq!(jobs.is_lasting(), is_lasting, "{old_timeout} s, a miss at {miss} s");
            }
        }
    }

    #[test]
    fn a_miss_and_a_long_job_are_forgotten_after_two_windows() {
        let (mut jobs, ms) = (RecentJobs::default(), Duration::from_millis);
        jobs.on_cut_off(ms(2_000));
        jobs.on_missed(Instant::ZERO);
        assert_eq!((jobs.longest(), jobs.shortest()), (Duration::MAX, None));
        assert_eq!(jobs.usual(), Duration::MAX);
        jobs.on_finished(ms(900));
        assert_eq!(jobs.usual(), ms(900) * 9 / 8);
        for _ in 2..2 * WINDOW {
            jobs.on_finished(ms(5));
            assert_eq!((jobs.is_overloaded(), jobs.longest()), (true, ms(900)));
        }
        assert_eq!(jobs.usual(), ms(10));
        jobs.on_finished(ms(7));
        assert_eq!((jobs.is_overloaded(), jobs.longest(), jobs.shortest()), (false, ms(7), Some(ms(5))));
    }
}
