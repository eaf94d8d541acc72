use common_text::UnixMs;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_undo_log::Target;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::write_back::moment::{BadTime, When};

fn unix_ms(time: &str) -> UnixMs {
    UnixMs(time.parse::<Timestamp>().unwrap().as_millisecond().try_into().unwrap())
}

/// Resolves a text in Central Europe, with a log that goes back this many hours.
fn resolve(text: &str, now: &str, hours: u64) -> Result<Target, BadTime> {
    let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    text.parse::<When>().unwrap().resolve(unix_ms(now), Some(&zone), unix_ms(now) - hours * 3_600_000)
}

#[test]
fn every_form_names_the_same_moment() {
    let forms = [
        "10m",
        "10m ago",
        " 600s ",
        "14:02:10",
        "13:02:10Z",
        "13:02:10 UTC",
        "15:02:10+02:00",
        "2026-03-01 14:02:10",
        "2026-03-01T14:02:10",
        "2026-03-01T13:02:10Z",
        "2026-03-01 13:02:10 UTC",
        "2026-03-01T08:02:10-05:00",
    ];
    for text in forms {
        assert_eq!(
            resolve(text, "2026-03-01T13:12:10Z", 1),
            Ok(Target::Time(unix_ms("2026-03-01T13:02:10Z"))),
            "{text}"
        );
    }
    assert_eq!(resolve("revision:42", "2026-03-01T13:12:10Z", 1), Ok(Target::Revision(PrimaryRevision(42))));
}

#[test]
fn text_that_names_no_single_moment_is_rejected() {
    for text in [
        "",
        "0",
        "1402",
        "revision:0",
        "revision:-1",
        "revision:",
        "25:00",
        "2026-03-01",
        "yesterday",
        &"1s".repeat(40),
    ] {
        assert!(text.parse::<When>().is_err(), "{text}");
    }
}

#[test]
fn time_of_day_before_midnight_means_yesterday() {
    assert_eq!(resolve("23:55", "2026-03-01T23:05:00Z", 1), Ok(Target::Time(unix_ms("2026-03-01T22:55:00Z"))));
}

#[test]
fn ambiguous_and_future_times_are_refused() {
    let refusal = |text, now, hours| resolve(text, now, hours).unwrap_err();
    assert!(matches!(refusal("02:30", "2026-10-25T01:10:00Z", 1), BadTime::ClockChange { .. }));
    assert!(matches!(refusal("2026-03-29 02:30", "2026-03-29T01:45:00Z", 1), BadTime::ClockChange { .. }));
    assert!(matches!(refusal("14:02", "2026-03-01T13:12:10Z", 48), BadTime::SeveralDays { .. }));
    assert!(matches!(refusal("2026-03-01T14:02:10Z", "2026-03-01T13:12:10Z", 1), BadTime::Future { .. }));
    let without_zone = "14:02".parse::<When>().unwrap().resolve(unix_ms("2026-03-01T15:00:00Z"), None, UnixMs::ZERO);
    assert!(matches!(without_zone, Err(BadTime::UnknownZone { .. })));
}

#[test]
fn offset_resolves_a_time_in_the_repeated_hour() {
    assert_eq!(resolve("02:30+02:00", "2026-10-25T01:10:00Z", 1), Ok(Target::Time(unix_ms("2026-10-25T00:30:00Z"))));
}
