//! Stamps order the writes to a channel. A stamp is a date, made larger where that is needed to follow a known write: a
//! hybrid logical clock.
//!
//! After a write by a clock that is ahead, plain increments would order concurrent writes by their number instead of
//! their time. So a channel's clock keeps running: the next stamp is the known one plus its age.

use core::time::Duration;

use swim_codec::Epoch;

use crate::members::channels::PER_MILLISECOND;
use crate::members::row::STAMP_FOLLOWED_MAX;

/// Start of 2023, in milliseconds since 1970. Dates count from then, also in snapshots.
const ORIGIN: u64 = 1_672_531_200_000;
const YEAR: u64 = 365 * 24 * 3_600 * 1_000;
/// Latest date to which a channel's clock runs by itself.
const CONTINUED_MAX: u64 = STAMP_FOLLOWED_MAX / PER_MILLISECOND;
/// Maximum time by which a received stamp is ahead. The limit moves with the date, so there is always a larger stamp.
const AHEAD_MAX: u64 = CONTINUED_MAX + CONTINUED_MAX / 2;
/// Difference up to which two clocks count as equal, in milliseconds, and the divisor of a record's age that is added
/// for their drift.
const SKEW_MAX: u64 = 5_000;
const DRIFT_DIVISOR: u64 = 1_000;

/// Milliseconds since [`ORIGIN`], by the clock of this node.
#[derive(Clone, Copy)]
pub(super) struct Date(u64);

impl Date {
    /// Returns the date of a node that has started with this epoch, which drivers take from the system's clock.
    pub(super) fn new(epoch: Epoch, uptime: Duration) -> Self {
        // An event loop may count its epochs, and the clock of a host without a battery may start in 1970.
        let start = epoch.get().checked_sub(ORIGIN).unwrap_or(epoch.get().min(YEAR));
        Self(start.saturating_add(millis(uptime)))
    }
}

/// Returns the stamp of a write of this age, which outranks a known stamp with its age.
pub(super) fn of_write(now: Date, age: Duration, known: Option<(u64, Duration)>) -> u64 {
    let mut date = now.0.saturating_sub(millis(age));
    if let Some((stamp, known_age)) = known {
        let (known_date, between) = (stamp / PER_MILLISECOND, millis(known_age.saturating_sub(age)));
        let continued = known_date.saturating_add(between);
        if continued > date + SKEW_MAX + between / DRIFT_DIVISOR {
            date = continued.min(CONTINUED_MAX);
        }
        date = date.max(known_date + 1);
    }
    date * PER_MILLISECOND + (PER_MILLISECOND - 1)
}

pub(super) fn is_plausible(now: Date, stamp: u64) -> bool {
    stamp / PER_MILLISECOND <= now.0 + AHEAD_MAX
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DAY: u64 = 24 * 3_600 * 1_000;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn a_write_outranks_any_plausible_stamp_and_is_plausible_a_moment_later(
            now in 0..10 * YEAR,
            ahead in prop_oneof![0..AHEAD_MAX, Just(AHEAD_MAX)],
            known_age in any::<u64>(),
            age in 0..DAY,
        ) {
            let known = (now + ahead) * PER_MILLISECOND + 3;
            let stamp = of_write(Date(now), ms(age), Some((known, ms(known_age))));
            prop_assert!(stamp > known && is_plausible(Date(now + 1), stamp));
        }

        #[test]
        fn of_two_writes_after_one_by_a_fast_clock_the_later_wins_whatever_their_clocks_say(
            first in 1..3 * DAY,
            gap in 10..DAY,
            slow in prop::array::uniform2(prop_oneof![Just(0), Just(DAY)]),
        ) {
            let known = of_write(Date(YEAR + DAY), Duration::ZERO, None);
            let write = |after: u64, slow: u64| {
                of_write(Date(YEAR + after - slow), Duration::ZERO, Some((known, ms(after))))
            };
            prop_assert!(write(first, slow[0]) < write(first + gap, slow[1]));
        }
    }
}
