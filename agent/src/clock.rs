//! Clocks. No other module reads the time.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::time::{format_date, format_duration};

/// End of the year 9999, in milliseconds since 1970.
const LAST_DATE: u64 = 253_402_300_799_000;

/// Monotonic time since the program has started.
#[derive(Clone, Copy)]
pub(crate) struct Clock {
    started: Instant,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { started: monotonic() }
    }

    pub(crate) fn now(self) -> Duration {
        monotonic() - self.started
    }

    /// Converts a time since the start to a date.
    pub(crate) fn date(self, at: Duration) -> SystemTime {
        today() - self.now().saturating_sub(at)
    }
}

/// Returns a monotonic time that also counts a suspend of the host.
#[cfg(unix)]
pub(crate) fn since_boot() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = rustix::time::ClockId::Monotonic;
    Duration::try_from(rustix::time::clock_gettime(clock)).unwrap_or_default()
}

/// Returns the date, which may jump in both directions.
#[allow(clippy::disallowed_methods, reason = "this is the program's clock")]
pub(crate) fn today() -> SystemTime {
    SystemTime::now().max(UNIX_EPOCH)
}

/// Returns the date in milliseconds since 1970, the unit of signed documents.
pub(crate) fn now() -> u64 {
    today().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Largest difference of two clocks that is not worth a report.
const TOLERANCE: Duration = Duration::from_secs(60);

/// Difference between two clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skew {
    Ahead(Duration),
    Behind(Duration),
}

/// Compares two dates in milliseconds since 1970. Returns `None` if the difference is at most a minute.
pub(crate) fn skew(clock: u64, from: u64) -> Option<Skew> {
    let by = Duration::from_millis(clock.abs_diff(from));
    (by > TOLERANCE).then_some(if clock > from { Skew::Ahead(by) } else { Skew::Behind(by) })
}

impl Skew {
    pub(crate) fn in_words(self) -> String {
        let (by, word) = match self {
            Self::Ahead(by) => (by, "ahead"),
            Self::Behind(by) => (by, "behind"),
        };
        // The clocks are read one after the other, so the seconds of a large difference only distract.
        let seconds = by.as_secs();
        let rounded = if seconds < 3_600 { seconds } else { (seconds + 30) / 60 * 60 };
        format!("{} {word}", format_duration(Duration::from_secs(rounded)))
    }
}

/// Formats a date in milliseconds since 1970. Later dates than the year 9999 are clamped.
pub(crate) fn show_date(milliseconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(milliseconds.min(LAST_DATE));
    format_date(time)
}

#[allow(clippy::disallowed_methods, reason = "this is the program's clock")]
fn monotonic() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_may_differ_by_a_minute() {
        let hour = 3_600_000;
        let words = |clock, from| skew(clock, from).map(Skew::in_words);
        assert_eq!(words(hour, hour + 59_000), None);
        assert_eq!(words(30 * hour, 0).as_deref(), Some("1day 6h ahead"));
        assert_eq!(words(0, 2 * hour).as_deref(), Some("2h behind"));
    }

    #[test]
    fn a_difference_of_an_hour_or_more_is_rounded_to_minutes() {
        let words = |seconds| Skew::Ahead(Duration::from_secs(seconds)).in_words();
        assert_eq!(words(3_599), "59m 59s ahead");
        for seconds in 7_170..7_230 {
            assert_eq!(words(seconds), "2h ahead");
        }
    }

    #[test]
    fn every_timestamp_has_a_date() {
        assert_eq!([0, u64::MAX].map(show_date), ["1970-01-01T00:00:00Z", "9999-12-31T23:59:59Z"]);
    }
}
