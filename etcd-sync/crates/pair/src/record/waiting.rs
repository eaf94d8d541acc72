//! Reads the waiting objects of a standby.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::link::waiting::{VOLUMES, WAITING_KEYS_MAX, Waiting};
use etcd_sync_core::object::header;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;

use crate::cluster::read::Scan;
use crate::cluster::space::growth_by;

/// Values read at once: volumes and claims are small.
const PAGE: i64 = 250;
const KEYS_PAGE: i64 = 5_000;

/// Reads the waiting objects at a revision (0: the newest), up to one page more than [`WAITING_KEYS_MAX`].
pub async fn waiting(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<Waiting, Error> {
    let mut waiting = Waiting::default();
    let mut pages = Scan::values(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE).at(revision);
    while waiting.len() <= WAITING_KEYS_MAX
        && let Some(page) = pages.next().await?
    {
        for kv in &page.kvs {
            waiting.insert(&kv.key[keys.waiting_prefix.len()..], kv);
        }
    }
    Ok(waiting)
}

/// The most that the standby's database grows when the waiting objects are activated.
pub async fn activation_growth(standby: &Etcd, keys: &StateKeys) -> Result<u64, Error> {
    let mut bytes = 0;
    let mut pages = Scan::values(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE);
    while let Some(page) = pages.next().await? {
        bytes += growth_by(&page.kvs);
    }
    Ok(bytes)
}

/// Whether a streaming standby has live copies of volumes, as an earlier release left them. `is_local` reads the
/// ledger.
pub async fn has_live_volume_copies(
    standby: &Etcd,
    scope: &Scope,
    checkpoint: Option<&Checkpoint>,
    is_local: impl Fn(&KeyValue) -> bool,
) -> Result<bool, Error> {
    let streams = |checkpoint: &&Checkpoint| checkpoint.phase == Phase::Streaming && !scope.has_live_volumes();
    let Some(seen) = checkpoint.filter(streams).map(|checkpoint| checkpoint.seen) else { return Ok(false) };
    for range in scope.ranges_below(VOLUMES) {
        if has_copies(standby, scope, range, seen, &is_local).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a streaming standby has live copies of removable resources, such as autoscalers. An earlier release or an
/// uninstallation can leave them behind.
pub async fn has_removable_copies(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Scope,
    checkpoint: Option<&Checkpoint>,
    is_local: impl Fn(&KeyValue) -> bool,
) -> Result<bool, Error> {
    let Some(checkpoint) = checkpoint.filter(|checkpoint| checkpoint.phase == Phase::Streaming) else {
        return Ok(false);
    };
    let ranges = scope.profiles().removable().flat_map(|directory| scope.ranges_below(&format!("{directory}/")));
    let is_local = &is_local;
    let search = |range: KeyRange| async move {
        let (synchronized, placed) = tokio::try_join!(
            has_copies(standby, scope, range.clone(), checkpoint.seen, is_local),
            has_live_copy_of_waiting_object(standby, keys, range)
        )?;
        Ok::<_, Error>(synchronized || placed)
    };
    let reads: Vec<_> = ranges.map(search).collect();
    Ok(try_join_all(reads).await?.contains(&true))
}

/// Whether a live object in the range has a waiting entry with the same UID. Two encrypted values are assumed to match.
async fn has_live_copy_of_waiting_object(standby: &Etcd, keys: &StateKeys, range: KeyRange) -> Result<bool, Error> {
    let uid = |kv: &KeyValue| header(&kv.value).ok().map(|header| header.uid);
    let mut pages = Scan::values(standby, [range], PAGE);
    while let Some(page) = pages.next().await? {
        let entries: Vec<Bytes> = page.kvs.iter().map(|kv| keys.waiting_entry(&kv.key)).collect();
        let mut entries = standby.get_many(entries, 0);
        for live in &page.kvs {
            if entries.try_next().await?.flatten().is_some_and(|entry| uid(&entry) == uid(live)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether a range has a key in scope that was created up to `seen` and is not local.
async fn has_copies(
    standby: &Etcd,
    scope: &Scope,
    range: KeyRange,
    seen: StandbyRevision,
    is_local: &impl Fn(&KeyValue) -> bool,
) -> Result<bool, Error> {
    let is_copy =
        |kv: &KeyValue| StandbyRevision(kv.create_revision) <= seen && scope.in_scope(&kv.key) && !is_local(kv);
    Scan::keys(standby, [range], KEYS_PAGE).any(is_copy).await
}
