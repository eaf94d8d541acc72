//! Finds the primary's compact revision. etcd does not report it, but refuses reads below it.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::ReadRange;
use futures_util::future::try_join_all;

/// Revisions that are tried concurrently in each round of the search.
const PROBES: Revision = 15;

/// Searches for the primary's compact revision between the `known` one and `checkpoint`. Returns 0 if nothing is
/// compacted, and `None` if the primary cannot be read. `key` is any key that the caller may read.
pub async fn find_compact_revision(
    primary: &Etcd,
    key: Bytes,
    known: Revision,
    checkpoint: Revision,
) -> Option<Revision> {
    // The compact revision itself can still be read, the one below it cannot.
    let mut below = (known - 1).clamp(0, checkpoint);
    let mut above = checkpoint + 1;
    // Usually the compact revision is unchanged, which one read confirms.
    if below + 1 < above && readable(primary, key.clone(), below + 1).await.ok()? {
        above = below + 1;
    }
    while below + 1 < above {
        let step = ((above - below) / (PROBES + 1)).max(1);
        let revisions: Vec<Revision> = (1..=PROBES).map(|n| below + n * step).filter(|at| *at < above).collect();
        let reads: Vec<_> = revisions.iter().map(|&revision| readable(primary, key.clone(), revision)).collect();
        let results = try_join_all(reads).await.ok()?;
        // Use the last failed probe, because a concurrent compaction can fail it after a lower one has succeeded.
        let compacted = results.iter().rposition(|is_readable| !is_readable).map_or(0, |last| last + 1);
        below = revisions[..compacted].last().copied().unwrap_or(below);
        above = revisions.get(compacted).copied().unwrap_or(above);
    }
    Some(if below == 0 { 0 } else { below + 1 })
}

/// Whether a cluster still has its history at `revision`; `key` is any key the caller may read.
pub(crate) async fn readable(etcd: &Etcd, key: Bytes, revision: Revision) -> Result<bool, Error> {
    match etcd.read(ReadRange::single(key, true, revision)).await {
        Ok(_) => Ok(true),
        Err(Error::Compacted { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
