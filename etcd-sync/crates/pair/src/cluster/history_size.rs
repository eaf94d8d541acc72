//! Decides whether a watch may read a cluster's history.
//!
//! For a watch from a past revision, etcd loads every later revision of every key into memory, whatever the watched
//! range, and blocks all writes meanwhile. etcd does not report the size of that history, so this module bounds it.

use std::time::Duration;

use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::Revision;

/// The history that is read without asking for its size. etcd limits each request to 1.5 MiB by default.
pub const FEW_REVISIONS: Revision = 64;

/// The most history that is read otherwise.
const BYTES_MAX: u64 = 32 << 20;

/// etcd loads the rest of the history again after each 1,000 revisions, so many small ones are slow too.
const REVISIONS_MAX: Revision = 20_000;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a history of this many revisions is known to be short. It is at most as large as the database, or as its
/// growth if `bytes_before` gives the space that was in use before the first revision.
pub async fn is_short(etcd: &Etcd, revisions: Revision, bytes_before: Option<u64>) -> bool {
    if revisions <= FEW_REVISIONS {
        return true;
    }
    if revisions > REVISIONS_MAX {
        return false;
    }
    bytes_in_use(etcd).await.is_some_and(|bytes| bytes.saturating_sub(bytes_before.unwrap_or(0)) <= BYTES_MAX)
}

/// The space that the fullest member's database uses. `None` if no member reports it.
pub async fn bytes_in_use(etcd: &Etcd) -> Option<u64> {
    let members = etcd.answering_members(STATUS_TIMEOUT).await;
    members.iter().map(|(_, member)| member.db_size_in_use_bytes.unsigned_abs()).max()
}
