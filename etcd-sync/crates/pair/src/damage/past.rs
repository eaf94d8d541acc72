//! Reads single keys of the standby, at revisions that may be compacted.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;

use super::HistoryError;

/// A result that depends on a past revision.
pub(super) enum Past<T> {
    Read(Option<T>),
    /// The revision is compacted, or its checkpoint is unreadable.
    Unknown,
}

pub(super) async fn read_past(standby: &Etcd, key: Bytes, revision: Revision) -> Result<Past<KeyValue>, HistoryError> {
    match standby.read(ReadRange::single(key, false, revision)).await {
        Err(Error::Compacted { .. }) => Ok(Past::Unknown),
        page => Ok(Past::Read(page?.kvs.into_iter().next())),
    }
}

pub(super) async fn get_current(standby: &Etcd, key: Bytes) -> Result<Option<KeyValue>, HistoryError> {
    Ok(standby.get(&key).await?.0)
}
