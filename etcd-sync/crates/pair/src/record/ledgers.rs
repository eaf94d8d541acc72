//! Reads the ledgers and the stored values in a link's record. Its single keys are in the [snapshot](super::snapshot).

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::commit_log::CommitLog;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::provenance::LOCAL_KEYS_MAX;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::filtered_owners::FilteredOwners;

use crate::cluster::read::Scan;

pub use etcd_sync_config::reads::history::{read_recorded_keys, verify_witness};

/// Entries of the ledger read at once.
const LEDGER_PAGE: i64 = 5_000;

/// Values in the first page. It is small, because one value can be 1.5 MiB.
const VALUES_PAGE: i64 = 32;

/// Reads the ledger of local keys. The result may exceed [`LOCAL_KEYS_MAX`] by up to one page.
pub async fn local_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.local_prefix).await
}

/// Like [`local_keys`], without the keys of unknown origin.
pub async fn confirmed_local_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    let confirmed = decoded_entries(standby, &keys.local_prefix, |entry| (entry != UNKNOWN_ORIGIN).then_some(()));
    Ok(confirmed.await?.into_keys().collect())
}

/// Reads the primary's objects that the leader has filtered by their content.
pub async fn filtered_owners(standby: &Etcd, keys: &StateKeys) -> Result<FilteredOwners, Error> {
    Ok(entries(standby, &keys.filtered_prefix).await?.into_iter().collect())
}

/// Synchronized keys that are recorded as changed by other clients of the standby.
pub async fn edited_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.edited_prefix).await
}

/// Keys whose values are recorded as too large for the standby.
pub async fn too_large_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashMap<Bytes, TooLarge>, Error> {
    decoded_entries(standby, &keys.edited_prefix, TooLarge::decode).await
}

/// Keys that other clients have deleted or changed on the standby, and that are not repaired yet.
pub async fn damaged_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashMap<Bytes, Damage>, Error> {
    decoded_entries(standby, &keys.edited_prefix, Damage::decode).await
}

/// Jobs that the standby has finished and removed.
pub async fn finished_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashMap<Bytes, Finished>, Error> {
    decoded_entries(standby, &keys.edited_prefix, Finished::decode).await
}

/// The entries below `prefix` that `decode` accepts, by key.
async fn decoded_entries<T>(
    standby: &Etcd,
    prefix: &Bytes,
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Result<HashMap<Bytes, T>, Error> {
    let entry = move |kv: KeyValue| decode(&kv.value).map(|one| (Bytes::copy_from_slice(&kv.key[prefix.len()..]), one));
    Scan::values(standby, [KeyRange::prefix(prefix)], LEDGER_PAGE).filter_map(entry).await
}

pub async fn entries(standby: &Etcd, prefix: &Bytes) -> Result<HashSet<Bytes>, Error> {
    entries_at(standby, prefix, 0).await
}

/// The keys below `prefix` at a revision (0: the newest), without that prefix.
pub async fn entries_at(standby: &Etcd, prefix: &Bytes, revision: Revision) -> Result<HashSet<Bytes>, Error> {
    let mut found = HashSet::new();
    let mut pages = Scan::keys(standby, [KeyRange::prefix(prefix)], LEDGER_PAGE).at(revision);
    while found.len() <= LOCAL_KEYS_MAX
        && let Some(page) = pages.next().await?
    {
        // Copy the key, because a slice would keep the whole response in memory.
        found.extend(page.kvs.iter().map(|kv| Bytes::copy_from_slice(&kv.key[prefix.len()..])));
    }
    Ok(found)
}

/// Whether a synchronizer of this link wrote a revision of the standby; `None` if the revision is compacted.
pub async fn is_link_write(standby: &Etcd, keys: &StateKeys, revision: StandbyRevision) -> Result<Option<bool>, Error> {
    for mark in [&keys.checkpoint, &keys.copied] {
        match standby.read(ReadRange::single(mark.clone(), true, revision.get())).await {
            Ok(page) if page.kvs.iter().any(|kv| StandbyRevision(kv.mod_revision) == revision) => {
                return Ok(Some(true));
            }
            Ok(_) => {}
            Err(Error::Compacted { .. }) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
    Ok(Some(false))
}

/// Reads the log of the standby's revisions that earlier copies wrote.
pub async fn commit_log(standby: &Etcd, keys: &StateKeys) -> Result<CommitLog, Error> {
    let mut log = CommitLog::default();
    let mut pages = Scan::values(standby, [KeyRange::prefix(&keys.commit_log_prefix)], LEDGER_PAGE);
    while let Some(page) = pages.next().await? {
        page.kvs.iter().for_each(|entry| log.load(keys, entry));
    }
    Ok(log)
}

/// Keys whose values are saved on the standby.
pub async fn saved_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.saved_prefix).await
}

/// The keys of the objects that wait for the promotion.
pub async fn waiting_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.waiting_prefix).await
}

/// The values that were saved before a deletion or overwrite, under their original keys.
pub async fn saved_values(standby: &Etcd, keys: &StateKeys) -> Result<Vec<KeyValue>, Error> {
    values(standby, &keys.saved_prefix).await
}

pub async fn values(standby: &Etcd, prefix: &Bytes) -> Result<Vec<KeyValue>, Error> {
    let scan = Scan::values(standby, [KeyRange::prefix(prefix)], VALUES_PAGE);
    scan.map(|kv| KeyValue { key: kv.key.slice(prefix.len()..), ..kv }).await
}
