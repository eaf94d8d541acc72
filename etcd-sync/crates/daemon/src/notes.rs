//! Logs the events that a session reports ([`Note`]). Each kind has a limit, so that one problem with many keys does
//! not flood the log.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use common_runtime::logging::DETAIL;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::too_large;
use etcd_sync_session::Note;
use tracing::{error, info, warn};

/// Keys named in the log for each kind of note.
const LOGGED_PER_KIND: u64 = 10;

/// The counts are reset after this time.
const RESET_AFTER: Duration = Duration::from_secs(3_600);

/// Counts notes of the process, by kind.
#[derive(Debug, Default)]
pub(super) struct NoteLimit(Mutex<HashMap<&'static str, Kind>>);

#[derive(Debug)]
struct Kind {
    since: Instant,
    count: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogAction {
    Full,
    /// Log only the kind and its recent count.
    Count(&'static str, u64),
    /// Count the note without logging it.
    Suppress,
}

impl NoteLimit {
    /// Logs a note, or counts it.
    pub(super) fn log(&self, note: &Note) {
        match self.admit(note, Instant::now()) {
            LogAction::Full => log(note),
            LogAction::Count(what, count) => {
                warn!(count, "{what}: only the first ten were logged; the rest are counted")
            }
            LogAction::Suppress => {}
        }
    }

    /// Counts a note. After the first ten of a kind, only the 100th, the 1,000th and so on are logged.
    fn admit(&self, note: &Note, now: Instant) -> LogAction {
        let Some(name) = kind(note) else { return LogAction::Full };
        let mut kinds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let kind = kinds.entry(name).or_insert(Kind { since: now, count: 0 });
        if now.saturating_duration_since(kind.since) > RESET_AFTER {
            *kind = Kind { since: now, count: 0 };
        }
        kind.count += 1;
        match kind.count {
            ..=LOGGED_PER_KIND => LogAction::Full,
            count if is_power_of_ten(count) => LogAction::Count(name, count),
            _ => LogAction::Suppress,
        }
    }
}

/// The kind of a per-key note; `None` for notes that are not limited.
fn kind(note: &Note) -> Option<&'static str> {
    match note {
        Note::TooLarge { .. } => Some("values that are too large for a transaction of the standby"),
        Note::Undecodable { .. } => Some("values that cannot be decoded"),
        Note::KeptLocal { .. } => Some("keys deleted on the primary that are local to the standby"),
        Note::RepeatedlyDeleted { .. } => Some("keys that are repeatedly deleted on the standby"),
        Note::Contested { .. } => Some("keys that are repeatedly changed on the standby"),
        Note::UnknownOrigin { .. } => Some("surplus keys of unknown origin"),
        Note::RecreatedForDependents { .. } => Some("keys repaired because other objects depend on them"),
        Note::KeptSurplusDependent { .. } => Some("objects that the standby's controllers keep creating"),
        Note::OverwroteNameConflict { .. } => Some("objects that overwrote ones created by the standby's controllers"),
        _ => None,
    }
}

fn log(note: &Note) {
    match note {
        Note::LongBacklog { changes, keys } => {
            info!(changes, keys, "starting a resync, because comparing all keys is faster than applying the backlog")
        }
        Note::CopyBegan { first: true } => info!("first sync begins"),
        Note::CopyBegan { first: false } => info!("resync by difference begins"),
        Note::Planned { deletions, overwrites, scope } => {
            info!(deletions, overwrites, scope, "counted what the resync would delete or overwrite");
        }
        Note::Saved { key } => warn!(
            key = printable(key),
            "saved and then deleted a key on the standby; cannot verify that the primary deleted it. See `etcd-sync \
             status` and `etcd-sync restore --saved`"
        ),
        Note::Copied { written, equal } => info!(written, equal, "all values are copied; checking surplus keys"),
        // Do not reword this message, because operators search the log for it.
        Note::Streaming { revision } => info!(revision = revision.get(), "Start Sync update"),
        Note::Wrote { key, deleted, revision } => {
            let what = if *deleted { "deleted" } else { "put" };
            info!(target: DETAIL, key = printable(key), revision = revision.get(), "{what}");
        }
        Note::KindPaused { reason: why } => warn!("one kind is paused, and all others continue: {why}"),
        Note::TooLarge { key, bytes } => error!(
            key = printable(key),
            bytes,
            "this key is not replicated, because its value is too large for a transaction of the standby; {}",
            too_large::remedy(*bytes as u64)
        ),
        Note::Undecodable { key, reason: why } => warn!(
            key = printable(key),
            why, "the value cannot be decoded; it is synchronized unchanged, but its owners are unknown"
        ),
        Note::Repaired { deleted, changed } => {
            let [deleted, changed] = [deleted, changed].map(|tally| (tally.total() > 0).then(|| tally.to_string()));
            warn!(deleted, changed, "repaired keys that another client deleted or changed on the standby");
        }
        Note::Contested { key, manager } => warn!(
            key = printable(key),
            manager = manager.as_deref().unwrap_or("unknown"),
            "this key is repeatedly changed on the standby; it is now repaired only every few minutes"
        ),
        Note::RepeatedlyDeleted { key, times, cause } => {
            warn!(key = printable(key), times, cause, "this key is repeatedly deleted on the standby");
        }
        Note::RecreatedForDependents { key } => warn!(
            key = printable(key),
            "repaired an object that is terminating on the primary and was already deleted on the standby. Otherwise \
             the standby's garbage collector would delete its dependents"
        ),
        Note::KeptSurplusDependent { key } => warn!(
            key = printable(key),
            "keeping an object that the standby's controllers repeatedly create in addition to the primary's objects \
             for the same owner"
        ),
        Note::OverwroteNameConflict { key } => warn!(
            key = printable(key),
            "overwrote an object of the same name that the standby's controllers created. Pods of the old object may \
             keep running without an owner until the standby's kube-controller-manager restarts"
        ),
        Note::Audited { compared, missed: 0 } => info!(compared, "compared all keys: none is missed"),
        Note::Audited { compared, missed } => info!(
            compared,
            absent = missed,
            "compared all keys; repairing the missed ones, except those filtered by content"
        ),
        Note::KeptLocal { key } => warn!(
            key = printable(key),
            "keeping a key that was deleted on the primary, because it is local to the standby"
        ),
        Note::UnknownOrigin { key } => warn!(
            key = printable(key),
            "keeping a key that only the standby has. Its history is compacted, so it may be local. See `etcd-sync \
             check`"
        ),
    }
}

fn is_power_of_ten(count: u64) -> bool {
    10_u64.checked_pow(count.ilog10()) == Some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_warning_is_logged_ten_times_and_then_only_counted() {
        let limit = NoteLimit::default();
        let now = Instant::now();
        let note = Note::UnknownOrigin { key: "/registry/a".into() };
        let admit = |count: u64, now| (0..count).map(|_| limit.admit(&note, now)).collect::<Vec<_>>();
        let shown = admit(100_000, now);
        let fully_logged_count = shown.iter().filter(|shown| **shown == LogAction::Full).count();
        let counts: Vec<u64> = shown
            .iter()
            .filter_map(|shown| match shown {
                LogAction::Count(_, count) => Some(*count),
                _ => None,
            })
            .collect();
        assert_eq!((fully_logged_count, counts), (10, vec![100, 1_000, 10_000, 100_000]));
        // Each kind has its own count, which is reset after an hour.
        assert_eq!(limit.admit(&Note::KeptLocal { key: "/registry/a".into() }, now), LogAction::Full);
        assert_eq!(admit(1, now + RESET_AFTER * 2), [LogAction::Full]);
        assert_eq!(limit.admit(&Note::CopyBegan { first: true }, now), LogAction::Full);
    }
}
