//! Reads the edits that repair has [reverted and saved](etcd_sync_core::link::reverted), or left in place.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::reverted::{Marker, RevertedEdits};
use etcd_sync_core::link::state::StateKeys;

use crate::cluster::read::Scan;
use crate::record::ledgers::damaged_keys;

/// Entries per page. It can be large, because the saved values themselves are not read.
const PAGE: i64 = 5_000;

/// The entry of a saved value, without the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedEntry {
    /// The entry's `mod_revision`.
    pub revision: i64,
    /// Set if the value is a reverted edit.
    pub marker: Option<Marker>,
    /// The value is an object from the standby's own installation, which the first sync saved.
    pub is_from_installation: bool,
}

/// The keys with saved values, except objects from the standby's own installation.
pub async fn saved_data_keys(standby: &Etcd, keys: &StateKeys) -> Result<BTreeSet<Bytes>, Error> {
    let entries = saved_entries(standby, keys).await?;
    Ok(entries.into_iter().filter(|(_, entry)| !entry.is_from_installation).map(|(key, _)| key).collect())
}

/// The keys that clients edited while the primary was silent.
pub async fn reverted_edits(standby: &Etcd, keys: &StateKeys) -> Result<RevertedEdits, Error> {
    let (entries, damaged) = tokio::try_join!(saved_entries(standby, keys), damaged_keys(standby, keys))?;
    let saved = entries.into_iter().filter(|(_, entry)| entry.marker.is_some()).map(|(key, _)| key).collect();
    let mut unsaved: Vec<Bytes> =
        damaged.into_iter().filter(|(_, damage)| damage.unsaved).map(|(key, _)| key).collect();
    unsaved.sort();
    Ok(RevertedEdits { saved, unsaved })
}

/// The entries of all saved values, by the keys that they were saved from.
pub async fn saved_entries(standby: &Etcd, keys: &StateKeys) -> Result<BTreeMap<Bytes, SavedEntry>, Error> {
    let prefix = keys.reverted_prefix();
    let (saved, markers, (installation, _)) = tokio::try_join!(
        list(Scan::keys(standby, [KeyRange::prefix(&keys.saved_prefix)], PAGE), &keys.saved_prefix),
        list(Scan::values(standby, [KeyRange::prefix(&prefix)], PAGE), &prefix),
        standby.get(&keys.installation_saved)
    )?;
    let entry = |(key, kv): (Bytes, KeyValue)| {
        let marker = markers.get(&key).filter(|marker| marker.mod_revision == kv.mod_revision);
        let marker = marker.and_then(|marker| Marker::decode(&marker.value));
        let is_from_installation = installation.as_ref().is_some_and(|mark| kv.mod_revision < mark.mod_revision);
        (key, SavedEntry { revision: kv.mod_revision, marker, is_from_installation })
    };
    Ok(saved.into_iter().map(entry).collect())
}

/// The keys of a scan below `prefix`, by their names without it.
async fn list(scan: Scan<'_>, prefix: &Bytes) -> Result<BTreeMap<Bytes, KeyValue>, Error> {
    scan.map(|kv| (kv.key.slice(prefix.len()..), kv)).await
}
