//! Times and durations in the notation of the Kubernetes API.

use jiff::civil::{DateTime, date};
use jiff::{SignedDuration, Timestamp};

/// Go's zero time in Unix seconds. The API writes it as null.
pub const ZERO_TIME: i64 = -62_135_596_800;

/// Formats Unix seconds as RFC 3339, with six more digits if there are microseconds. `None`: the year is out of range.
pub fn format_time(seconds: i64, microseconds: Option<i64>) -> Option<String> {
    // `Timestamp` ends before the last day of the year 9999, which objects use for "never".
    const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    Some(match microseconds {
        Some(microseconds) => format!("{time}.{microseconds:06}Z"),
        None => format!("{time}Z"),
    })
}

/// Reads RFC 3339 as Unix milliseconds.
pub fn parse_time(text: &str) -> Option<i64> {
    text.parse::<Timestamp>().ok().map(Timestamp::as_millisecond)
}

/// Formats nanoseconds as Go's `Duration.String` does: `1h0m2.5s`, `1.5ms`.
pub fn format_duration(nanoseconds: i64) -> String {
    const SECOND: u64 = 1_000_000_000;
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let size = nanoseconds.unsigned_abs();
    let minutes = size / (60 * SECOND);
    let seconds = decimal(size % (60 * SECOND), 9);
    match (size, minutes) {
        (1..1_000, _) => format!("{sign}{size}ns"),
        (1_000..1_000_000, _) => format!("{sign}{}µs", decimal(size, 3)),
        (1_000_000..SECOND, _) => format!("{sign}{}ms", decimal(size, 6)),
        (_, 0) => format!("{sign}{seconds}s"),
        (_, 1..60) => format!("{sign}{minutes}m{seconds}s"),
        _ => format!("{sign}{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

/// Divides by a power of ten, and writes the result without trailing zeros.
fn decimal(number: u64, places: usize) -> String {
    let unit = 10u64.pow(places as u32);
    format!("{}.{:0places$}", number / unit, number % unit).trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_as_in_go() {
        for (nanoseconds, expected) in [
            (0, "0s"),
            (1, "1ns"),
            (1_100, "1.1µs"),
            (2_200_000, "2.2ms"),
            (10_000_000_000, "10s"),
            (245_001_000_000, "4m5.001s"),
            (3_600_000_000_000, "1h0m0s"),
            (i64::MIN, "-2562047h47m16.854775808s"),
        ] {
            assert_eq!(format_duration(nanoseconds), expected);
        }
    }

    #[test]
    fn format_time_supports_year_9999_and_rejects_overflow() {
        assert_eq!(format_time(253_402_300_799, None).as_deref(), Some("9999-12-31T23:59:59Z"));
        assert_eq!(format_time(0, Some(12)).as_deref(), Some("1970-01-01T00:00:00.000012Z"));
        assert_eq!(format_time(i64::MAX, None), None);
        assert_eq!(format_time(i64::MIN, None), None);
    }
}
