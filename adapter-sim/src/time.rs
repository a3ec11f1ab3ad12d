//! The wall clock of a member, in place of the one of `std::time`.
//!
//! This module is frozen: it gets fixes, and no new features. New tests on Linux use `sim_kernel::run`.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use swim_core::Instant;

use crate::host::Host;

/// Date at which the clocks of all members begin: 1 January 2026.
pub(crate) const BEGIN: Duration = Duration::from_secs(1_767_225_600);

/// Reads the wall clock of a member. It jumps under [`run_with_faults`](crate::Cluster::run_with_faults).
#[derive(Clone, Copy, Debug)]
pub struct SystemTime;

impl SystemTime {
    /// See [`std::time::UNIX_EPOCH`].
    pub const UNIX_EPOCH: std::time::SystemTime = std::time::UNIX_EPOCH;

    /// Returns the date and time of the member.
    ///
    /// # Panics
    ///
    /// Panics outside the task of a member.
    #[must_use]
    pub fn now() -> std::time::SystemTime {
        let host = Host::here();
        Self::UNIX_EPOCH + host.hardware.clock.read(host.now())
    }
}

#[derive(Default)]
pub(crate) struct WallClock {
    /// Times of the jumps, and their seconds.
    jumps: Mutex<Vec<(Instant, i64)>>,
}

impl WallClock {
    pub(crate) fn add_jump(&self, at: Instant, secs: i64) {
        self.jumps.lock().unwrap_or_else(PoisonError::into_inner).push((at, secs));
    }

    /// Returns the time since the Unix epoch.
    fn read(&self, now: Instant) -> Duration {
        let jumps = self.jumps.lock().unwrap_or_else(PoisonError::into_inner);
        let ahead: i64 = jumps.iter().filter(|(at, _)| *at <= now).map(|(_, secs)| secs).sum();
        let time = BEGIN + now.since(Instant::ZERO);
        let by = Duration::from_secs(ahead.unsigned_abs());
        if ahead < 0 { time.saturating_sub(by) } else { time + by }
    }
}
