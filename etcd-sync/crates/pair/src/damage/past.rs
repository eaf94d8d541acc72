//! Reads single keys of the standby, at revisions that may be compacted.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};

use crate::cluster::read::get_at;

/// A result that depends on a past revision.
pub(super) enum Past<T> {
    Read(Option<T>),
    /// The revision is compacted, or its checkpoint is unreadable.
    Unknown,
}

pub(super) async fn read_past(standby: &Etcd, key: Bytes, revision: Revision) -> Result<Past<KeyValue>, Error> {
    match get_at(standby, key, revision).await {
        Err(Error::Compacted { .. }) => Ok(Past::Unknown),
        found => found.map(Past::Read),
    }
}
