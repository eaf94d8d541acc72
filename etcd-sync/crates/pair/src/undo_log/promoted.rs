//! Keeps the undo log of a promoted cluster for one more window. No synchronizer may write there, so a lease deletes it.

use std::sync::Arc;

use common_etcd::Etcd;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::state::{ROLE_PRIMARY, StateKeys};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::{Blob, Ending, GapReason, LogKeys, Retention, Unreadable};

use super::history::record_since;
use super::write::{NewSegment, apply_all, commit};
use super::{LogError, list_parts, read_head};
use crate::cluster::history_size;
use crate::cluster::read::Scan;
use crate::cluster::space::{SpaceBudget, growth, growth_by};

/// The parts in the first page.
const PARTS_PAGE: i64 = 16;

/// The maximum number of revisions that are added to the log after a promotion. A longer history stays unstored, because
/// etcd blocks writes while it loads the history for a watch, and the promoted cluster already serves users.
pub const UNSTORED_REVISIONS_MAX: Revision = 10_000;

/// Stores the last changes, and attaches all segments to a lease. Does nothing unless the cluster is promoted, and can
/// be repeated.
pub async fn expire_after_window(etcd: &Etcd, keys: &StateKeys, scope: &Arc<Scope>) -> Result<(), LogError> {
    let (role, revision) = etcd.get(&keys.role).await?;
    let Some(role) = role.filter(|role| role.value == ROLE_PRIMARY) else { return Ok(()) };
    let log_keys = LogKeys::new(keys);
    let Some(stored) = read_head(etcd, &log_keys, revision).await? else { return Ok(()) };
    let parts = list_parts(etcd, &log_keys, revision).await?;
    let (segments, _) = stored.head.sort_keys(&log_keys, &Vec::from_iter(parts.iter().map(|kv| kv.key.clone())));
    let mut log = Retention::new(stored.head.clone(), segments);
    let last = end_span(etcd, keys, scope, &mut log, StandbyRevision(role.mod_revision)).await?;
    if let Some(last) = &last {
        SpaceBudget::new(etcd).check(growth([last.info.bytes as usize])).await?;
    }
    let mut head = log.head;
    head.gap = None;
    for ended in &mut head.ended {
        ended.expires_ms.get_or_insert(now_ms() + head.window_ms);
    }
    if head != stored.head {
        // The last manifest can contain values too.
        let success = vec![Op::Delete { key: log_keys.manifest.clone() }];
        let txn = Txn { compares: vec![is_primary(keys)], success, failure: Vec::new() };
        if commit(etcd, &log_keys, (&head, stored.revision), last.as_ref(), txn).await?.is_none() {
            return Ok(());
        }
    }
    if last.is_none() && parts.iter().all(|kv| kv.lease != 0) {
        return Ok(());
    }
    let expires_ms = head.ended.last().and_then(|ended| ended.expires_ms).unwrap_or(UnixMs::ZERO);
    attach_lease(etcd, keys, expires_ms.ms_since(now_ms()) / 1_000 + 1).await
}

/// Ends the current span at the standby's revision `promoted`, and returns its last segment.
async fn end_span(
    etcd: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    log: &mut Retention,
    promoted: StandbyRevision,
) -> Result<Option<NewSegment>, LogError> {
    let Some(span) = log.head.span else { return Ok(None) };
    let revisions = etcd.identity().await?.revision - span.cursor.get();
    if promoted - span.cursor > UNSTORED_REVISIONS_MAX
        || !history_size::is_short(etcd, revisions, log.head.database_bytes_at(span.cursor)).await
    {
        log.end_span(Ending::Promotion, promoted, true, now_ms());
        return Ok(None);
    }
    let Ok((mut recorder, segments)) = record_since(etcd, keys, scope, span.cursor, promoted).await? else {
        log.end_span(GapReason::Compaction.into(), span.cursor, false, now_ms());
        return Ok(None);
    };
    let (ending, end) = recorder.end().unwrap_or((Ending::Promotion, promoted));
    let (_, position) = recorder.take_segment();
    let newest = Blob::concat(&segments).map_err(|error| Unreadable::TemporaryFile(error.kind()))?;
    let last = (!segments.is_empty()).then(|| NewSegment::new(newest, recorder.seen(), position));
    let fits = last.as_ref().is_none_or(|last| log.has_room_for(last.info.bytes));
    if fits {
        log.extend(recorder.seen(), last.as_ref().map(|last| last.info));
        log.head.latest = recorder.latest().or(log.head.latest);
    }
    log.end_span(ending, end, !fits, now_ms());
    Ok(last.filter(|_| fits))
}

async fn attach_lease(etcd: &Etcd, keys: &StateKeys, seconds: u64) -> Result<(), LogError> {
    let range = KeyRange::prefix(&LogKeys::new(keys).segments_prefix);
    let mut pages = Scan::values(etcd, [range], PARTS_PAGE);
    let space = SpaceBudget::new(etcd);
    let mut lease = 0;
    while let Some(mut page) = pages.next().await? {
        page.kvs.retain(|kv| kv.lease == 0);
        space.admit(growth_by(&page.kvs)).await?;
        if lease == 0 && !page.kvs.is_empty() {
            lease = etcd.expiring_lease(seconds.cast_signed()).await?;
        }
        let puts: Vec<Op> = page.kvs.into_iter().map(|kv| Op::Put { key: kv.key, value: kv.value, lease }).collect();
        if apply_all(etcd, &[is_primary(keys)], &puts).await?.is_none() {
            break;
        }
    }
    Ok(())
}
