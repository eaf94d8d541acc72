//! Checks the monitor's last comparison against the standby, which may have received keys since.

use std::collections::HashSet;

use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::{KeyValue, from_printable, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_model::findings::comparison::Comparison;
use futures_util::TryStreamExt;

use crate::record::snapshot::{RecordError, read_checkpoint};

/// Removes the missed keys that have since been replicated or repaired, and the values that have been written again.
pub async fn remove_arrived(standby: &Etcd, keys: &StateKeys, comparison: &mut Comparison) -> Result<(), RecordError> {
    let listed = comparison.missed_keys.iter().chain(&comparison.mismatched_keys);
    let listed: Vec<Bytes> = listed.filter_map(|key| from_printable(key)).collect();
    if listed.is_empty() {
        return Ok(());
    }
    let recorded = read_checkpoint(standby, keys).await?;
    let Some(checkpoint) = recorded.get()? else { return Ok(()) };
    if checkpoint.phase != Phase::Streaming {
        return Ok(());
    }
    let related_keys =
        |key: &Bytes| [key.clone(), keys.waiting_entry(key), keys.local_entry(key), keys.edited_entry(key)];
    let read = |key: Bytes| ReadRange::single(key.clone(), !key.starts_with(&keys.edited_prefix), 0);
    let requests = listed.iter().flat_map(related_keys).map(read).collect();
    let found: Vec<Option<KeyValue>> =
        standby.read_many(requests).map_ok(|mut page| page.kvs.pop()).try_collect().await?;
    let mut arrived = HashSet::new();
    for (key, [live, waiting, local, edited]) in listed.iter().zip(found.as_chunks::<4>().0) {
        // Ignore a same-name object that a client created. A repaired key has the same revision as its ledger entry.
        let is_copy = |live: &KeyValue| {
            (local.is_none() && live.create_revision <= recorded.mod_revision())
                || edited.as_ref().is_some_and(|entry| entry.mod_revision == live.mod_revision)
        };
        let name = printable(key);
        let has_arrived = if comparison.mismatched_keys.contains(&name) {
            let written = live.iter().chain(waiting).map(|kv| kv.mod_revision).max();
            // A later write, such as one of the status, does not resolve an edit that is on record as unrepaired.
            let is_damaged = edited.as_ref().is_some_and(|entry| Damage::decode(&entry.value).is_some());
            written.is_none_or(|revision| revision > comparison.standby_revision.get() && !is_damaged)
        } else {
            waiting.is_some() || live.as_ref().is_some_and(is_copy)
        };
        arrived.extend(has_arrived.then_some(name));
    }
    comparison.remove_arrived(&arrived, checkpoint.applied());
    Ok(())
}
