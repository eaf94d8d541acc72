//! The change log, which holds the recent changes of all clusters in the order of their commits.
//!
//! Each change has a *position*. Positions increase, stay near the Unix time in nanoseconds, and have a random part. A
//! position is valid only while the log has it, so one from another database, or from a lost commit, is recognized.
//!
//! An entry refers to an object's old and new version, and holds neither. A version is a current row, a row of the history,
//! or a copy in `change_versions`. Only ended versions that the history lacks are copied, so a first fill copies nothing.

mod append;
mod forget;
mod locate;
mod read;
mod trim;
mod versions;

pub(crate) use append::PendingLogEntries;
pub(crate) use forget::forget;
pub use read::{Content, Segment, Transition};
pub(crate) use read::{entries_since, has_lost_namespace};
use serde::{Deserialize, Serialize};
pub(crate) use versions::{Detail, VersionReference, find, save_recent_versions, save_versions};

/// The time for which changes are kept, in milliseconds.
const AGE_MAX_MS: i64 = 5 * 60_000;

/// Serializes deletions from the log on PostgreSQL to prevent deadlocks. The lock ID is arbitrary.
const DELETE_LOCK: &str = "SELECT pg_advisory_xact_lock(7310577382525465955)";

/// Selects the position of the last change.
const LAST_POSITION: &str = "SELECT max(position) FROM change_log";

/// One change: the stored key, then the timeline and revision of its old version, and those of its new one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry(pub String, pub Option<(i64, i64)>, pub Option<(i64, i64)>);

/// The local time in Unix milliseconds. The change log uses it instead of the timestamp that a feed supplies with a
/// batch.
fn now_ms() -> i64 {
    common_runtime::clock::now_ms().signed()
}
