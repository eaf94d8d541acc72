//! Copies the synchronizer's state keys that the catalog needs into the feed's state.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_etcd_core::kv::{KeyRange, Revision};
use common_etcd_core::request::ReadRange;
use etcd_sync_catalog_core::feed::LinkRecord;
use etcd_sync_catalog_core::fill::row_key;
use etcd_sync_core::link::history::HistoryRecord;
use etcd_sync_core::link::reclaim::RECLAIM;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::scope::STATE_ROOT;
use futures_util::future::try_join_all;

use crate::scan::Scan;
use crate::site::ClusterFeedConfig;

/// Size limit for a copied state value. The synchronizer's values are normally a few kilobytes.
const ENTRY_BYTES_MAX: usize = 256 << 10;

static RECLAIM_KEY: Bytes = Bytes::from_static(RECLAIM);

/// Whether `Feed::link` may hold a copy of a key.
pub(crate) fn is_copied(keys: &StateKeys, key: &[u8]) -> bool {
    key.starts_with(&keys.edited_prefix) || single_keys(keys).iter().any(|single| *single == key)
}

/// Reads all copied keys at one revision into a record.
pub(crate) async fn read(
    site: &ClusterFeedConfig,
    etcd: &Etcd,
    at: Revision,
    record: &mut LinkRecord,
) -> Result<(), Error> {
    let keys = &site.keys;
    let reads = single_keys(keys).map(|key| etcd.read(ReadRange::single(key.clone(), false, at)));
    for (key, page) in single_keys(keys).into_iter().zip(try_join_all(reads).await?) {
        update(record, keys, key, page.kvs.first().map(|kv| &kv.value[..]));
    }
    if !is_promoted(record) {
        let edited = entry_name(&keys.edited_prefix);
        record.entries.retain(|name, _| !name.starts_with(&edited));
    }
    let mut scan = Scan::new(site, etcd, vec![KeyRange::prefix(&keys.edited_prefix)], at);
    while let Some(page) = scan.next().await? {
        page.kvs.iter().for_each(|kv| update(record, keys, &kv.key, Some(&kv.value)));
    }
    Ok(())
}

/// Applies the change of a copied key.
pub(crate) fn update(record: &mut LinkRecord, keys: &StateKeys, key: &[u8], value: Option<&[u8]>) {
    let name = entry_name(key);
    let describes_replication = key.starts_with(&keys.edited_prefix)
        || [&keys.checkpoint, &keys.history, &keys.paused_kinds].iter().any(|known| *known == key);
    match value.and_then(|value| storable(keys, key, value)) {
        Some(text) => drop(record.entries.insert(name, text)),
        // Keep these entries after a promotion, even if the old link's keys are deleted, because they show which
        // changes the failover lost.
        None if value.is_none() && describes_replication && is_promoted(record) => {}
        None => drop(record.entries.remove(&name)),
    }
}

/// Whether the cluster with this record has become the primary.
fn is_promoted(record: &LinkRecord) -> bool {
    record.role() == Role::Primary
}

/// Whether a synchronizer is running a copy into this standby. A paused or absent one reads nothing, and an
/// unreadable checkpoint pauses it.
pub(crate) async fn is_copying(standby: &Etcd, keys: &StateKeys) -> Result<bool, Error> {
    let (checkpoint, _) = standby.get(&keys.checkpoint).await?;
    let checkpoint = Checkpoint::read(checkpoint.as_ref()).known();
    Ok(checkpoint.is_some_and(|checkpoint| checkpoint.phase != Phase::Streaming)
        && standby.get(&keys.condition).await?.0.is_none()
        && standby.count(&KeyRange::prefix(&keys.leader_prefix)).await?.0 > 0)
}

/// The link's individual state keys. The role comes first, because [`update`] depends on it.
fn single_keys(keys: &StateKeys) -> [&Bytes; 8] {
    [
        &keys.role,
        &keys.promotion,
        &RECLAIM_KEY,
        &keys.checkpoint,
        &keys.history,
        &keys.approval_request,
        &keys.condition,
        &keys.paused_kinds,
    ]
}

fn entry_name(key: &[u8]) -> String {
    row_key(&key[STATE_ROOT.len()..]).into_owned()
}

/// The text to store for a value. It has no hashes of objects, which would let a reader guess redacted values.
fn storable(keys: &StateKeys, key: &[u8], value: &[u8]) -> Option<String> {
    let value = if key == keys.checkpoint {
        // Keep the entry of an unreadable checkpoint, so that readers do not take the link for a new one.
        let Ok(mut checkpoint) = Checkpoint::decode(value) else { return Some("unreadable".to_owned()) };
        checkpoint.witness.iter_mut().for_each(|witness| witness.hash = None);
        checkpoint.encode()
    } else if key == keys.history {
        let mut record = HistoryRecord::decode(value).ok()?;
        record.changed.iter_mut().for_each(|entry| entry.hash.clear());
        record.encode()
    } else if key.starts_with(&keys.edited_prefix) {
        // Keep only the entries about oversized values. The other entries describe edits on the standby, and there can
        // be many of them.
        TooLarge::decode(value)?.encode()
    } else {
        Bytes::copy_from_slice(value)
    };
    (value.len() <= ENTRY_BYTES_MAX).then(|| String::from_utf8_lossy(&value).replace('\0', "\u{fffd}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_sync_core::revision::PrimaryRevision;

    const CHECKPOINT: &[u8] = br#"{"format":1,"primary":"a","phase":"streaming","revision":7,"offset":0,"epoch":1,
        "writes":1,"witness":{"key":"k","revision":7,"deleted":false,"last":true,"hash":"0123abcd"},"scope":"s",
        "seen":1,"base":1,"at_ms":1}"#;

    #[test]
    fn copied_checkpoint_omits_hash_and_outlives_its_etcd_key_only_after_promotion() {
        let keys = StateKeys::new("default");
        for (role, is_kept) in [("standby", false), ("primary", true)] {
            let mut record = LinkRecord::default();
            update(&mut record, &keys, &keys.role, Some(role.as_bytes()));
            update(&mut record, &keys, &keys.checkpoint, Some(CHECKPOINT));
            let stored = Checkpoint::decode(record.entries["default/checkpoint"].as_bytes()).unwrap();
            assert_eq!((stored.revision, stored.witness.unwrap().hash), (PrimaryRevision(7), None));
            update(&mut record, &keys, &keys.checkpoint, Some(b"{}"));
            assert_eq!(record.entries["default/checkpoint"], "unreadable");
            update(&mut record, &keys, &keys.checkpoint, None);
            assert_eq!(record.entries.contains_key("default/checkpoint"), is_kept);
        }
    }
}
