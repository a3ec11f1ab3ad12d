//! Recognizes an overloaded job queue, and estimates the time that a job needs.
//!
//! A queue that keeps its order under overload begins each job just before its deadline, and finishes none. So once a call has
//! missed its deadline, both sides prefer calls that have time for the longest recent job: the caller among its own calls,
//! and the member among its callers. Without a miss, nothing is reordered.

use core::time::Duration;

/// Number of jobs in a window. Lengths and misses are remembered for one to two windows.
const WINDOW: u8 = 64;

#[derive(Clone, Copy, Default)]
pub(crate) struct RecentJobs {
    current: Window,
    previous: Window,
}

#[derive(Clone, Copy, Default)]
struct Window {
    jobs: u8,
    /// Of the jobs that have finished.
    shortest: Option<Duration>,
    /// Also of those that were cut off, which would have taken even longer.
    longest: Duration,
    has_miss: bool,
}

impl RecentJobs {
    pub(crate) fn on_finished(&mut self, taken: Duration) {
        self.add(taken);
        self.current.shortest = Some(self.current.shortest.map_or(taken, |shortest| shortest.min(taken)));
    }

    pub(crate) fn on_cut_off(&mut self, taken: Duration) {
        self.add(taken);
    }

    fn add(&mut self, taken: Duration) {
        if self.current.jobs == WINDOW {
            self.previous = core::mem::take(&mut self.current);
        }
        self.current.jobs += 1;
        self.current.longest = self.current.longest.max(taken);
    }

    /// Records that a call has missed its deadline because of its wait.
    pub(crate) fn on_missed(&mut self) {
        self.current.has_miss = true;
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.current.has_miss || self.previous.has_miss
    }

    /// Returns the time of the longest job. While none has finished, that can be any time.
    pub(crate) fn longest(&self) -> Duration {
        match self.shortest() {
            Some(_) => self.current.longest.max(self.previous.longest),
            None => Duration::MAX,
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
    fn a_miss_and_a_long_job_are_forgotten_after_two_windows() {
        let (mut jobs, ms) = (RecentJobs::default(), Duration::from_millis);
        jobs.on_cut_off(ms(900));
        jobs.on_missed();
        assert_eq!((jobs.longest(), jobs.shortest()), (Duration::MAX, None));
        for _ in 1..2 * WINDOW {
            jobs.on_finished(ms(5));
            assert_eq!((jobs.is_overloaded(), jobs.longest()), (true, ms(900)));
        }
        jobs.on_finished(ms(7));
        assert_eq!((jobs.is_overloaded(), jobs.longest(), jobs.shortest()), (false, ms(7), Some(ms(5))));
    }
}
