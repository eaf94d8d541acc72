//! Reads all values that are saved in a cluster, by the synchronizer or [by commands](etcd_sync_core::link::saved).

pub mod reverted;
pub mod write;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::reverted::Marker;
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_core::link::state::StateKeys;

use self::reverted::saved_entries;
use crate::record::ledgers::{entries, saved_keys, saved_values, values};

/// A value that is saved in etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedValue {
    /// The original key and value. The revisions are those of the entry.
    pub kv: KeyValue,
    /// The key of the entry that stores it.
    pub entry: Bytes,
    /// `None` if the synchronizer or an earlier release saved it.
    pub origin: Option<Origin>,
    /// Set if the value is an edit on the standby that the synchronizer has reverted.
    pub marker: Option<Marker>,
}

impl SavedValue {
    /// Whether a rejoin or a discard saved it as a precaution. Users have usually changed or deleted its key on purpose.
    pub fn is_older(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.reason == Reason::Older)
    }
}

/// Reads all saved values. A key can occur more than once.
pub async fn all_saved(etcd: &Etcd, keys: &StateKeys) -> Result<Vec<SavedValue>, Error> {
    let (single, entries, of_runs) =
        tokio::try_join!(saved_values(etcd, keys), saved_entries(etcd, keys), saved_by_runs(etcd, keys))?;
    let single = single.into_iter().map(|kv| {
        let marker = entries.get(&kv.key).and_then(|entry| entry.marker.clone());
        SavedValue { entry: keys.saved_entry(&kv.key), kv, origin: None, marker }
    });
    Ok(single.chain(of_runs).collect())
}

/// Reads the values that commands have saved.
pub async fn saved_by_runs(etcd: &Etcd, keys: &StateKeys) -> Result<Vec<SavedValue>, Error> {
    let prefix = keys.saved_runs_prefix();
    let saved = values(etcd, &prefix).await?.into_iter().filter_map(|kv| {
        let entry = Bytes::from([&prefix[..], &kv.key].concat());
        let (origin, key) = keys.saved_run_key(&entry)?;
        Some(SavedValue { kv: KeyValue { key, ..kv }, entry, origin: Some(origin), marker: None })
    });
    Ok(saved.collect())
}

/// Counts all saved values.
pub async fn count_saved(etcd: &Etcd, keys: &StateKeys) -> Result<u64, Error> {
    let prefix = keys.saved_runs_prefix();
    let (single, of_runs) = tokio::try_join!(saved_keys(etcd, keys), entries(etcd, &prefix))?;
    Ok((single.len() + of_runs.len()) as u64)
}
