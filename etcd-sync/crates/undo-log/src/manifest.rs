//! The list of the primary's changes in one commit.
//!
//! The standby's history alone is not exact. A commit merges several revisions of the primary, writes only the last value
//! of each key, and leaves no event if it deletes a key that the standby's controllers have already deleted.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::state::Checkpoint;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::entry::Version;

/// The largest manifest that is stored inside the checkpoint, which the next commit must repeat in its fence.
const INLINE_BYTES_MAX: usize = 512;

/// The primary's changes in one commit, in their order. The field numbers are a storage format.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Manifest {
    /// A time at which the primary had none of these changes, in Unix milliseconds. 0 if unknown.
    #[prost(uint64, tag = "1")]
    pub after_ms: u64,
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<Change>,
}

/// One change of the primary.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Change {
    #[prost(int64, tag = "1")]
    pub revision: Revision,
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(enumeration = "ChangeKind", tag = "3")]
    pub kind: i32,
    /// The new value, if a later change in the same commit replaces it.
    #[prost(message, optional, tag = "4")]
    pub superseded: Option<Version>,
    /// The standby's copy was known to differ from the primary's previous value.
    #[prost(bool, tag = "5")]
    pub is_damaged: bool,
    /// The primary has put the key with a lease. The standby deletes its copy, but the primary has deleted nothing.
    #[prost(bool, tag = "6")]
    pub is_leased: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ChangeKind {
    Updated = 0,
    Created = 1,
    /// The new value has a deletion timestamp.
    Marked = 2,
    Deleted = 3,
    /// The object is no longer in scope. Its waiting value is deleted, but a live copy stays.
    LeftScope = 4,
}

/// The stored checkpoint of a commit with a small manifest. [`Checkpoint::decode`] ignores the added field.
#[derive(Serialize)]
struct CheckpointWithManifest<'a> {
    #[serde(flatten)]
    checkpoint: &'a Checkpoint,
    manifest: String,
}

impl Manifest {
    /// Encodes the checkpoint with this manifest inside, which saves etcd a put, an event and a read in most commits.
    /// Returns `None` if the manifest needs its own key, because it is large or contains values.
    pub fn encode_in(&self, checkpoint: &Checkpoint) -> Option<Bytes> {
        if self.encoded_len() > INLINE_BYTES_MAX || self.changes.iter().any(|change| change.superseded.is_some()) {
            return None;
        }
        let stored = CheckpointWithManifest { checkpoint, manifest: BASE64.encode(self.encode_to_vec()) };
        Some(serde_json::to_vec(&stored).expect("a checkpoint has only plain fields").into())
    }

    /// The manifest inside a stored checkpoint. Returns `None` if it has no valid one.
    pub(crate) fn from_checkpoint(value: &[u8]) -> Option<Manifest> {
        #[derive(Deserialize)]
        struct Stored<'a> {
            manifest: Option<&'a str>,
        }
        let encoded = serde_json::from_slice::<Stored>(value).ok()?.manifest?;
        Manifest::from_bytes(BASE64.decode(encoded).ok()?.into())
    }

    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Returns `None` for an invalid value.
    pub fn from_bytes(value: Bytes) -> Option<Manifest> {
        Manifest::decode(value).ok()
    }
}
