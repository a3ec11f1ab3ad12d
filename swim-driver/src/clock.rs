//! The only place that reads a clock or the system's random number generator.

use std::io;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant as StdInstant, SystemTime, UNIX_EPOCH};

use swim_core::{Epoch, Instant};

/// Time since a driver started, which is the machine's [`Instant::ZERO`]. It keeps running while the host is suspended, so
/// that a suspend looks like any other pause.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: boot_time::Instant,
}

/// The clock that the handles of a machine use.
pub(crate) enum Time {
    System(Clock),
    /// Set by the simulator, and constant while tasks run.
    Simulated {
        now: AtomicU64,
        /// Number of reads since the time was set.
        reads: AtomicU32,
    },
}

/// A task that reads a simulated clock this often is taken to wait in a loop for time to pass.
const READS_MAX: u32 = 1_000_000;

impl Time {
    pub(crate) fn simulated(now: Instant) -> Self {
        Self::Simulated { now: AtomicU64::new(now.as_nanos()), reads: AtomicU32::new(0) }
    }

    pub(crate) fn now(&self) -> Instant {
        match self {
            Self::System(clock) => clock.now(),
            Self::Simulated { now, reads } => {
                // Values that a task drops while it unwinds may read the clock, too.
                assert!(
                    reads.fetch_add(1, Ordering::Relaxed) < READS_MAX || thread::panicking(),
                    "a task has used its member a million times without waiting, and simulated time does not advance \
                     meanwhile: let it await something, such as `cluster.sleep`"
                );
                Instant::from_nanos(now.load(Ordering::Relaxed))
            }
        }
    }

    /// Returns the time since 1970. A simulated one begins on 1 January 2026.
    #[cfg(feature = "talk")]
    #[allow(clippy::disallowed_methods, reason = "tokens of locks may continue from the date")]
    pub(crate) fn date(&self) -> Duration {
        match self {
            Self::System(_) => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            Self::Simulated { .. } => Duration::from_secs(1_767_225_600) + self.now().since(Instant::ZERO),
        }
    }

    /// Sets a simulated clock.
    pub(crate) fn set(&self, time: Instant) {
        if let Self::Simulated { now, reads } = self {
            now.store(time.as_nanos(), Ordering::Relaxed);
            reads.store(0, Ordering::Relaxed);
        }
    }
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { started: boot_time::Instant::now() }
    }

    /// Returns the current time of the machine.
    #[must_use]
    pub fn now(self) -> Instant {
        Instant::ZERO + self.started.elapsed()
    }

    /// Converts a time of the machine to that of the operating system. The result is at most a day from now, because
    /// some systems cannot wait much longer.
    #[must_use]
    pub fn at(self, instant: Instant) -> StdInstant {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        let left = instant.since(self.now()).min(DAY);
        monotonic() + left
    }
}

#[allow(clippy::disallowed_methods, reason = "this is the adapters' clock")]
pub(crate) fn monotonic() -> StdInstant {
    StdInstant::now()
}

/// Returns a new epoch for a member: the milliseconds since 1970, or the last result in this process plus one, if that
/// is larger.
///
/// It is larger than any epoch that this host used before, unless its clock is set back by more than the downtime.
#[must_use]
#[allow(clippy::disallowed_methods, reason = "this is the adapters' epoch")]
pub fn epoch_now() -> Epoch {
    // Two members with the same name can start within a millisecond, and need different epochs.
    static LAST: AtomicU64 = AtomicU64::new(0);
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX);
    let later_than = |last: u64| now.max(last.saturating_add(1));
    let last = LAST.update(Ordering::Relaxed, Ordering::Relaxed, later_than);
    Epoch::new(later_than(last)).unwrap_or(Epoch::MAX)
}

/// Returns a seed for a machine's random number generator.
///
/// # Errors
///
/// If the operating system's random number generator fails.
pub fn seed() -> io::Result<[u8; 32]> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed)?;
    Ok(seed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_epoch_is_larger_than_the_one_before() {
        let epochs: Vec<Epoch> = (0..1_000).map(|_| epoch_now()).collect();
        assert!(epochs.is_sorted_by(|a, b| a < b), "{epochs:?}");
    }
}
