//! Parses and formats durations and dates. No other module does.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::SignedDuration;
use jiff::civil::{self, DateTime};
use jiff::fmt::friendly::{Designator, SpanParser, SpanPrinter};
use jiff::fmt::temporal::Pieces;

/// Units in seconds. A duration has no calendar, so a month has 30.44 days, and a year 365.25.
const DAY: u32 = 86_400;
const MONTH: u32 = 2_630_016;
const YEAR: u32 = 31_557_600;

/// Dates are civil times in UTC, because a `jiff::Timestamp` ends before the last day of the year 9999.
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// A text is not a duration.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidDuration {
    #[error("value was empty")]
    Empty,
    /// With the offset in bytes.
    #[error("expected number at {0}")]
    NoNumber(usize),
    /// With the number.
    #[error("time unit needed, for example {0}sec or {0}ms")]
    NoUnit(String),
    #[error(
        "unknown time unit {0:?}, supported units: ns, us/µs, ms, sec, min, hours, days, weeks, months, years (and few \
         variations)"
    )]
    UnknownUnit(String),
    #[error(
        "number is too large or cannot be represented without a lack of precision (values below 1ns are not supported)"
    )]
    OutOfRange,
}

/// Parses a sum of numbers with units, such as `1h 30m` or `1.5days`.
///
/// Jiff gets only the units, because it refuses `1.5days` and `30m 1h`, which settings may have.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    if text.trim().is_empty() {
        return Err(InvalidDuration::Empty);
    }
    let mut sum = Duration::ZERO;
    let mut rest = text;
    while !rest.trim().is_empty() {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let number: String = number.split_whitespace().collect();
        if !number.split('.').all(|digits| !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit()))
        {
            return Err(InvalidDuration::NoNumber(text.len() - rest.len()));
        }
        sum = sum.checked_add(parse_term(&number, unit)?).ok_or(InvalidDuration::OutOfRange)?;
        rest = after;
    }
    Ok(sum)
}

fn parse_term(number: &str, unit: &str) -> Result<Duration, InvalidDuration> {
    // Jiff needs a date to know the length of these units.
    let (unit, factor) = match unit {
        "" => return Err(InvalidDuration::NoUnit(number.into())),
        "d" | "day" | "days" => ("s", DAY),
        "w" | "wk" | "wks" | "week" | "weeks" => ("s", 7 * DAY),
        "M" | "month" | "months" => ("s", MONTH),
        "y" | "yr" | "yrs" | "year" | "years" => ("s", YEAR),
        unit => (unit, 1),
    };
    let length = SpanParser::new().parse_unsigned_duration(format!("1{unit}"));
    let length = length.map_err(|_| InvalidDuration::UnknownUnit(unit.into()))?;
    multiply(length * factor, number).ok_or(InvalidDuration::OutOfRange)
}

/// Multiplies by a decimal number. Returns `None` unless a duration can hold the exact result.
fn multiply(length: Duration, number: &str) -> Option<Duration> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let times = |digits: &str| length.as_nanos().checked_mul(digits.parse().ok()?);
    let (part, divisor) = (times(fraction)?, 10_u128.checked_pow(fraction.len().try_into().ok()?)?);
    let nanos = times(whole)?.checked_add(part / divisor)?;
    (part % divisor == 0 && nanos <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(nanos))
}

/// Formats a duration exactly, such as `2days 3h 500ms`.
pub(crate) fn format_duration(time: Duration) -> String {
    let mut terms = Vec::new();
    let mut seconds = time.as_secs();
    for (unit, name) in [(YEAR, "year"), (MONTH, "month"), (DAY, "day")] {
        match seconds / u64::from(unit) {
            0 => {}
            1 => terms.push(format!("1{name}")),
            count => terms.push(format!("{count}{name}s")),
        }
        seconds %= u64::from(unit);
    }
    let rest = Duration::new(seconds, time.subsec_nanos());
    if terms.is_empty() || !rest.is_zero() {
        terms.push(SpanPrinter::new().designator(Designator::HumanTime).unsigned_duration_to_string(&rest));
    }
    terms.join(" ")
}

/// Parses a date and a time since 1970, such as `2030-01-31T12:00:00Z` or `2030-01-31 12:00+09:00`. Without an offset, it
/// is in UTC.
pub(crate) fn parse_date(text: &str) -> Option<SystemTime> {
    let pieces = Pieces::parse(text).ok().filter(|pieces| pieces.time_zone_annotation().is_none())?;
    let offset =
        SignedDuration::from_secs(pieces.to_numeric_offset().map_or(0, |offset| offset.seconds().into()));
    let since = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH) - offset;
    UNIX_EPOCH.checked_add(since.try_into().ok()?)
}

/// Formats a date in UTC: `2030-01-31T12:00:00Z`.
pub(crate) fn format_date(date: SystemTime) -> String {
    in_utc(date).strftime("%FT%TZ").to_string()
}

/// Formats a date in UTC with milliseconds: `2030-01-31T12:00:00.000Z`.
pub(crate) fn format_date_millis(date: SystemTime) -> String {
    in_utc(date).strftime("%FT%T%.3fZ").to_string()
}

/// Formats a date in UTC like the log of Serf: `2030/01/31 12:00:00`.
pub(crate) fn format_log_date(date: SystemTime) -> String {
    in_utc(date).strftime("%Y/%m/%d %T").to_string()
}

/// Clamps the date to the years from 1970 to 9999.
fn in_utc(date: SystemTime) -> DateTime {
    EPOCH.saturating_add(date.duration_since(UNIX_EPOCH).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_unit_has_its_length() {
        for (spellings, length) in [
            ("ns nsec nanos", Duration::from_nanos(1)),
            ("us µs usec", Duration::from_micros(1)),
            ("ms msec millis", Duration::from_millis(1)),
            ("s sec secs second seconds", Duration::from_secs(1)),
            ("m min mins minute minutes", Duration::from_mins(1)),
            ("h hr hrs hour hours", Duration::from_hours(1)),
            ("d day days", Duration::from_hours(24)),
            ("w wk wks week weeks", Duration::from_hours(168)),
            ("M month months", Duration::from_secs(2_630_016)),
            ("y yr yrs year years", Duration::from_secs(31_557_600)),
        ] {
            for unit in spellings.split(' ') {
                assert_eq!(parse_duration(&format!("3{unit}")), Ok(3 * length), "{unit}");
                assert_eq!(parse_duration(&format!(" 3 {unit} ")), Ok(3 * length), "{unit}");
            }
        }
    }

    #[test]
    fn terms_are_added_in_any_order() {
        for (text, millis) in [
            ("0", 0),
            ("0s", 0),
            ("007s", 7_000),
            ("1h30m", 5_400_000),
            ("30m 1h", 5_400_000),
            ("1s 1s", 2_000),
            ("1.5h 1s", 5_401_000),
            ("0.25s", 250),
            ("1.5000000000s", 1_500),
            ("1.5days", 129_600_000),
            ("1 500ms", 1_500),
            ("1h\u{a0}30\u{202f}min", 5_400_000),
            ("100000000000s", 100_000_000_000_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn a_text_that_is_not_a_duration_is_refused_with_the_reason() {
        use InvalidDuration::{Empty, NoNumber, NoUnit, OutOfRange, UnknownUnit};
        for (text, why) in [
            (" ", Empty),
            ("60", NoUnit("60".into())),
            ("1h 30", NoUnit("30".into())),
            ("-1s", NoNumber(0)),
            ("1,5s", NoNumber(0)),
            (".5s", NoNumber(0)),
            ("01:30:00", NoNumber(0)),
            ("PT1S", NoNumber(0)),
            ("1h ago", NoNumber(2)),
            ("1m s", NoNumber(2)),
            ("1H", UnknownUnit("H".into())),
            ("0.5ns", OutOfRange),
            ("1000000000000years", OutOfRange),
            ("18446744073709551615s 1s", OutOfRange),
        ] {
            assert_eq!(parse_duration(text), Err(why), "{text}");
        }
    }

    #[test]
    fn a_duration_is_printed_as_it_is_read() {
        for text in [
            "0s",
            "200ms",
            "1m",
            "59m 59s",
            "1day",
            "3days 4h",
            "1year 1month",
            "2years 2months 1s 2ms 3us 4ns",
        ] {
            assert_eq!(format_duration(parse_duration(text).expect(text)), text);
        }
    }

    #[test]
    fn each_spelling_of_a_date_is_read_with_its_offset() {
        for (text, printed) in [
            ("2030-01-31T12:00:00Z", "2030-01-31T12:00:00.000Z"),
            ("2030-01-31T12:00:00", "2030-01-31T12:00:00.000Z"),
            ("2030-01-31 12:00:00", "2030-01-31T12:00:00.000Z"),
            ("2030-01-31T12:00:00+00:00", "2030-01-31T12:00:00.000Z"),
            ("2030-01-31T12:00:00.1239Z", "2030-01-31T12:00:00.123Z"),
            ("2030-01-31T12:00:00.5+09:00", "2030-01-31T03:00:00.500Z"),
            ("2030-01-31T12:00-01:30", "2030-01-31T13:30:00.000Z"),
            ("2016-12-31T23:59:60Z", "2016-12-31T23:59:59.000Z"),
            ("1970-01-01T00:00:00Z", "1970-01-01T00:00:00.000Z"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59.000Z"),
        ] {
            assert_eq!(format_date_millis(parse_date(text).expect(text)), printed);
        }
        for text in [
            "",
            "2030-01-31",
            "2030-02-30T12:00:00Z",
            "1969-12-31T23:59:59Z",
            "2030-01-31T12:00:00[Europe/Oslo]",
        ] {
            assert_eq!(parse_date(text), None, "{text}");
        }
    }

    #[test]
    fn a_date_is_printed_without_rounding() {
        let date = UNIX_EPOCH + Duration::from_millis(1_800_000_000_999);
        assert_eq!(
            [format_date(date), format_log_date(date)],
            ["2027-01-15T08:00:00Z", "2027/01/15 08:00:00"]
        );
    }
}
