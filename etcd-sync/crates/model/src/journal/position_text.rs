//! Describes the position of a standby, and the writes that a failover may lose.

use common_text::{UnixMs, count, moment, span, wrap};
use etcd_sync_core::link::state::{Phase, PrimaryContact};
use etcd_sync_core::revision::PrimaryRevision;

use super::Loss;

/// Timestamps more recent than this are shown without a date.
const RECENT_MS: u64 = 12 * 60 * 60 * 1000;

fn ago(position: &Loss, at_ms: UnixMs) -> String {
    span(position.now_ms.since(at_ms))
}

/// The times of the checkpoint and the contacts. `observer` labels the contact that is not the synchronizer's.
pub fn evidence(position: &Loss, observer: &str) -> String {
    let at = |at_ms| format!("{}, {} ago", moment(at_ms), ago(position, at_ms));
    let contact = |seen: &PrimaryContact| format!("revision {} at {}", seen.revision, at(seen.at_ms));
    let mut text = row("Last checkpoint", &at(position.applied_ms));
    text += &row("Last contact", &position.seen.as_ref().map_or_else(|| "none recorded".to_owned(), contact));
    if let Some(compared) = &position.compared {
        text += &row(observer, &contact(compared));
    }
    text
}

/// Describes which writes may be lost.
pub fn writes_at_risk(position: &Loss) -> String {
    let revision = position.applied_revision;
    if position.is_rewound {
        return format!(
            "The rewind drops the writes after revision {revision}. It saves the newest values that reached the standby."
        );
    }
    if revision == PrimaryRevision::ZERO {
        return "Any write that was not copied yet may be lost.".to_owned();
    }
    let is_streaming = position.phase == Phase::Streaming;
    let writes = match (position.newest_observation(), position.offset) {
        // Name a time only if the standby has every revision that the primary had at that time. Otherwise, earlier
        // writes may be lost too.
        (Some(seen), 0) if is_streaming && seen.revision <= revision => {
            format!("Writes after {}", format_time(position, seen.at_ms))
        }
        (_, 0) => format!("Writes after revision {revision}"),
        _ => format!("The rest of revision {revision} and later writes"),
    };
    let caveat = if is_streaming { "" } else { ", unless they were already copied" };
    format!("{writes} may be lost{caveat}.")
}

/// Describes how far ahead the primary was. `None` if no lag is known.
pub fn primary_lead_text(position: &Loss) -> Option<String> {
    let known =
        position.revisions_behind().filter(|known| *known > 0 && position.applied_revision > PrimaryRevision::ZERO)?;
    Some(format!(
        "The primary was {} ahead at {}.",
        count(known, "revision"),
        format_time(position, position.newest_observation()?.at_ms)
    ))
}

/// The time of day, or the full date for a moment that is not recent.
fn format_time(position: &Loss, at_ms: UnixMs) -> String {
    let moment = moment(at_ms);
    match moment.split_once('T') {
        Some((_, time)) if position.now_ms.abs_diff(at_ms) < RECENT_MS => time.replace('Z', " UTC"),
        _ => moment,
    }
}

/// Describes how much of the primary's history the standby has applied.
pub fn applied(position: &Loss) -> String {
    let revision = position.applied_revision;
    let bound = if position.offset == 0 { "up to" } else { "before" };
    let applied_text = format!("The standby has everything {bound} revision {revision}");
    let reason_text = match position.phase {
        Phase::Streaming if position.offset == 0 => {
            return format!("{applied_text} (checkpoint {} ago).", ago(position, position.applied_ms));
        }
        Phase::Streaming => {
            return format!(
                "{applied_text}, and only the first {} of that revision.",
                count(position.offset, "change")
            );
        }
        Phase::FirstSync => "The first sync never finished",
        Phase::Resync => "A resync was in progress",
    };
    match revision {
        PrimaryRevision::ZERO => {
            format!("{reason_text}, so the standby is not consistent with any revision of the primary.")
        }
        _ => format!(
            "{applied_text}, and some later writes. {reason_text}, so it is not consistent with any single revision."
        ),
    }
}

fn row(name: &str, text: &str) -> String {
    wrap(text, &format!("  {name:16}  "), "                    ")
}
