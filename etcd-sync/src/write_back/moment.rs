//! The ways to name an earlier moment on the command line.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use common_text::UnixMs;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_undo_log::Target;
use jiff::civil::{DateTime, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan};

/// No valid moment is longer.
const TEXT_BYTES_MAX: usize = 64;

/// A moment as the operator wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct When {
    text: String,
    form: Form,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// A revision, with a time at which its history was recorded if that is not the newest one.
    Revision(PrimaryRevision, Option<Timestamp>),
    Ago(Duration),
    Exact(Timestamp),
    Local(DateTime),
    /// The last time at which the clock showed this.
    TimeOfDay {
        time: Time,
        is_utc: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTime {
    #[error("{text} is in the future: it is {now} now")]
    Future { text: String, now: String },
    #[error(
        "{text} is ambiguous, because the clocks were changed around that time. Add the UTC offset, as in {text}+01:00"
    )]
    ClockChange { text: String },
    #[error("{text} is ambiguous, because the undo log covers it on several days. Add the date, as in {date}T{text}")]
    SeveralDays { text: String, date: String },
    #[error(
        "{text} is a local time, but the local time zone is not known. Correct TZ, or add the UTC offset, as in {text}Z"
    )]
    UnknownZone { text: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a duration (10m), a time (14:02:10, 2026-03-01 14:02:10 or 2026-03-01T14:02:10Z) or revision:N")]
pub struct InvalidWhen;

impl FromStr for When {
    type Err = InvalidWhen;

    fn from_str(text: &str) -> Result<When, InvalidWhen> {
        let text = text.trim();
        let form = Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX).and_then(parse).ok_or(InvalidWhen)?;
        Ok(When { text: text.to_owned(), form })
    }
}

fn parse(text: &str) -> Option<Form> {
    if let Some(number) = text.strip_prefix("revision:") {
        let (number, time) = match number.split_once('@') {
            Some((number, time)) => (number, Some(time.parse().ok()?)),
            None => (number, None),
        };
        return Some(Form::Revision(
            number.trim().parse().ok().filter(|revision| *revision > 0).map(PrimaryRevision)?,
            time,
        ));
    }
    if !text.contains(':') {
        // A bare number could be a revision, a time or a duration.
        let duration = text.strip_suffix("ago").unwrap_or(text).trim_end();
        return humantime::parse_duration(duration).ok().filter(|_| duration != "0").map(Form::Ago);
    }
    let text = text.strip_suffix("UTC").map_or_else(|| text.to_owned(), |time| format!("{}Z", time.trim_end()));
    let (hour, _) = text.split_once(':')?;
    if hour.len() > 2 {
        return text.parse().map(Form::Exact).or_else(|_| text.parse().map(Form::Local)).ok();
    }
    let on_some_day = format!("2000-01-02T{}{text}", "0".repeat(2 - hour.len()));
    Some(match on_some_day.parse::<Timestamp>() {
        Ok(exact) => Form::TimeOfDay { time: TimeZone::UTC.to_datetime(exact).time(), is_utc: true },
        Err(_) => Form::TimeOfDay { time: on_some_day.parse::<DateTime>().ok()?.time(), is_utc: false },
    })
}

/// Names a revision. `history_ms` is a time at which a former history was recorded.
pub fn revision_text(revision: PrimaryRevision, history_ms: Option<UnixMs>) -> String {
    match history_ms.and_then(|at_ms| Timestamp::from_millisecond(at_ms.signed()).ok()) {
        Some(time) => format!("revision:{revision}@{time}"),
        None => format!("revision:{revision}"),
    }
}

impl When {
    /// The revision in `revision:N`.
    pub fn plain_revision(&self) -> Option<PrimaryRevision> {
        if let Form::Revision(revision, None) = self.form { Some(revision) } else { None }
    }

    /// The time in `revision:N@TIME`.
    pub fn history_ms(&self) -> Option<UnixMs> {
        if let Form::Revision(_, time) = self.form { time.map(unix_ms) } else { None }
    }

    /// Finds the moment. `zone` is the local time zone, if it is known, and `earliest_ms` is the beginning of the undo log.
    pub fn resolve(&self, now_ms: UnixMs, zone: Option<&TimeZone>, earliest_ms: UnixMs) -> Result<Target, BadTime> {
        let text = || self.text.clone();
        let local = || zone.ok_or_else(|| BadTime::UnknownZone { text: text() });
        let at_ms = match self.form {
            Form::Revision(revision, _) => return Ok(Target::Revision(revision)),
            Form::Ago(duration) => now_ms - duration.as_millis().try_into().unwrap_or(u64::MAX),
            Form::Exact(exact) => unix_ms(exact),
            Form::Local(local_time) => self.in_zone(local_time, local()?)?,
            Form::TimeOfDay { time, is_utc } => {
                let utc = TimeZone::UTC;
                let zone = if is_utc { &utc } else { local()? };
                let now = zone.to_datetime(Timestamp::from_millisecond(now_ms.signed()).unwrap_or(Timestamp::MAX));
                let days_back = |days: i64| now.date().saturating_sub(days.days()).to_datetime(time);
                // While the clocks repeat an hour, a time later on the clock may be today's.
                let today_ms = zone.to_ambiguous_timestamp(days_back(0)).earlier().map_or(UnixMs::MAX, unix_ms);
                let days = i64::from(today_ms > now_ms);
                let day_before_ms =
                    zone.to_ambiguous_timestamp(days_back(days + 1)).later().map_or(UnixMs::ZERO, unix_ms);
                if day_before_ms >= earliest_ms {
                    return Err(BadTime::SeveralDays { text: text(), date: days_back(days).date().to_string() });
                }
                self.in_zone(days_back(days), zone)?
            }
        };
        if at_ms > now_ms {
            return Err(BadTime::Future { text: text(), now: common_text::moment(now_ms) });
        }
        Ok(Target::Time(at_ms))
    }

    fn in_zone(&self, time: DateTime, zone: &TimeZone) -> Result<UnixMs, BadTime> {
        let found = zone.to_ambiguous_timestamp(time);
        match found.offset() {
            AmbiguousOffset::Unambiguous { .. } => Ok(found.unambiguous().map_or(UnixMs::MAX, unix_ms)),
            AmbiguousOffset::Gap { .. } | AmbiguousOffset::Fold { .. } => {
                Err(BadTime::ClockChange { text: self.text.clone() })
            }
        }
    }
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn unix_ms(time: Timestamp) -> UnixMs {
    UnixMs(time.as_millisecond().try_into().unwrap_or(0))
}
