//! Checks the monitor's last comparison against the standby, which may have received keys since.

use std::collections::HashSet;

use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::{KeyValue, from_printable, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_model::findings::comparison::Comparison;
use futures_util::TryStreamExt;

use crate::record::snapshot::{RecordError, read_checkpoint};

/// Removes keys from the comparison's missing list if they have since been replicated or repaired.
pub async fn remove_arrived(standby: &Etcd, keys: &StateKeys, comparison: &mut Comparison) -> Result<(), RecordError> {
    let missed: Vec<Bytes> = comparison.missed_keys.iter().filter_map(|key| from_printable(key)).collect();
    if missed.is_empty() {
        return Ok(());
    }
    let recorded = read_checkpoint(standby, keys).await?;
    let Some(checkpoint) = recorded.get()? else { return Ok(()) };
    if checkpoint.phase != Phase::Streaming {
        return Ok(());
    }
    let related_keys =
        |key: &Bytes| [key.clone(), keys.waiting_entry(key), keys.local_entry(key), keys.edited_entry(key)];
    let requests = missed.iter().flat_map(related_keys).map(|key| ReadRange::single(key, true, 0)).collect();
    let found: Vec<Option<KeyValue>> =
        standby.read_many(requests).map_ok(|mut page| page.kvs.pop()).try_collect().await?;
    let mut arrived = HashSet::new();
    for (key, [live, waiting, local, edited]) in missed.iter().zip(found.as_chunks::<4>().0) {
        // Ignore a same-name object that a client created. A repaired key has the same revision as its ledger entry.
        let is_copy = |live: &KeyValue| {
            (local.is_none() && live.create_revision <= recorded.mod_revision())
                || edited.as_ref().is_some_and(|entry| entry.mod_revision == live.mod_revision)
        };
        if waiting.is_some() || live.as_ref().is_some_and(is_copy) {
            arrived.insert(printable(key));
        }
    }
    comparison.remove_arrived(&arrived, checkpoint.applied());
    Ok(())
}
