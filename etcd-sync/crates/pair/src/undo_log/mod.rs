//! Reads and writes the undo log in the standby.

mod foreign;
mod history;
mod local_keys;
mod promoted;
mod read;
mod segments;
mod spans;
mod write;

use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchError, WriteError};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_undo_log::{Head, LogKeys, Reach, Unreadable};

use crate::cluster::read::get_at;
use crate::cluster::space::NoSpace;

pub use self::foreign::{ForeignChanges, ForeignWatch};
pub use self::history::{first_readable, is_compacted, recorder_at};
pub use self::promoted::{UNSTORED_REVISIONS_MAX, expire_after_window};
pub use self::read::{LoadedLog, LogPart, load, reach};
pub use self::segments::Segments;
pub use self::spans::{AllSpans, load_all};
pub(crate) use self::write::apply_all;
pub use self::write::{NewSegment, clear, commit, delete_keys};

/// Segment keys listed at once. The limit never grows, because etcd before 3.7 loads their values, of up to 60 KiB each.
const PARTS_LISTED: i64 = 256;

#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("rewind is not possible ({0})")]
    Unavailable(Box<Reach>),
    #[error("the role, the leader or the log has changed")]
    Changed,
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error(transparent)]
    BadRecord(#[from] BadRecord),
    #[error(transparent)]
    Etcd(#[from] Error),
    #[error(transparent)]
    Watch(#[from] WatchError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(transparent)]
    NoSpace(#[from] NoSpace),
}

/// The head as it was read, with the revision of its last write.
#[derive(Clone, Debug)]
pub struct StoredHead {
    pub head: Head,
    pub revision: StandbyRevision,
}

/// Reads the head at a revision (0: the newest). Returns `None` if the link has no undo log.
pub async fn read_head(standby: &Etcd, keys: &LogKeys, revision: Revision) -> Result<Option<StoredHead>, LogError> {
    let stored = get_at(standby, keys.head.clone(), revision).await?;
    stored.map(|kv| Ok(StoredHead { head: Head::decode(&kv)?, revision: StandbyRevision(kv.mod_revision) })).transpose()
}

/// Lists the keys of all segments at a revision (0: the newest).
pub async fn segment_keys(standby: &Etcd, keys: &LogKeys, revision: Revision) -> Result<Vec<Bytes>, Error> {
    Ok(list_parts(standby, keys, revision).await?.into_iter().map(|kv| kv.key).collect())
}

async fn list_parts(standby: &Etcd, keys: &LogKeys, revision: Revision) -> Result<Vec<KeyValue>, Error> {
    let mut parts = Vec::new();
    let mut rest = Some(KeyRange::prefix(&keys.segments_prefix));
    while let Some(range) = rest {
        let page =
            standby.read(ReadRange { range: range.clone(), limit: PARTS_LISTED, keys_only: true, revision }).await?;
        rest = page.rest(range);
        parts.extend(page.kvs);
    }
    Ok(parts)
}
