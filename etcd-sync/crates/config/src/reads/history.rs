//! Reads the evidence that shows whether a cluster still has its recorded history.

use std::collections::HashSet;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::history::{HistoryRecord, KeyState, ObservedKeys, Witness};
use futures_util::TryStreamExt;

/// Reads the current revisions of the keys in a history record.
pub async fn read_recorded_keys(primary: &Etcd, record: &HistoryRecord) -> Result<ObservedKeys, Error> {
    let keys: HashSet<&str> = record.keys().collect();
    let wanted: Vec<Bytes> = keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
    let found: Vec<_> = primary.get_many(wanted, 0).map_ok(|kv| kv.as_ref().map(KeyState::of)).try_collect().await?;
    Ok(keys.into_iter().map(str::to_owned).zip(found).collect())
}

/// Whether the primary's history contains the change that the checkpoint names. `None` if that revision cannot be read.
pub async fn verify_witness(primary: &Etcd, witness: &Witness) -> Result<Option<bool>, Error> {
    let read = async |revision| {
        match primary.read(ReadRange::single(witness.key.clone().into(), false, revision)).await {
            Ok(page) => Ok(Some(page.kvs.into_iter().next())),
            // A future revision needs no error, because callers detect it from the primary's current revision.
            Err(Error::Compacted { .. } | Error::FutureRevision { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    };
    let Some(at) = read(witness.revision.get()).await? else { return Ok(None) };
    let before = match (&at, witness.deleted) {
        (None, true) => match read((witness.revision - 1).get()).await? {
            Some(before) => before,
            None => return Ok(None),
        },
        _ => None,
    };
    Ok(Some(witness.recognizes(at.as_ref(), before.as_ref())))
}
