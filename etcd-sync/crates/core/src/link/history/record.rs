//! The stored data that identifies the histories of both clusters.

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::raft::RaftMark;
use crate::etcd::cluster_id::ClusterId;
use crate::revision::{PrimaryRevision, StandbyRevision};
use crate::versioned_record;

/// The creation or the last change of a key on the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    pub key: String,
    /// The primary's revision of the change.
    pub revision: PrimaryRevision,
    /// [`super::content_hash`] of its value. Empty for a creation.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hash: String,
    /// All data written to the standby up to this standby revision precedes the change. 0 if unknown.
    pub standby_revision: StandbyRevision,
}

/// Raft positions and sampled keys, used to detect a restore. Written in the same transaction as the checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoryRecord {
    pub format: u32,
    /// The primary's cluster id.
    pub primary: ClusterId,
    /// `None` if the primary's members could not be queried individually.
    pub primary_raft: Option<RaftMark>,
    pub standby_raft: Option<RaftMark>,
    /// The primary's revision at which the lists were exact.
    pub revision: PrimaryRevision,
    /// The primary's revision that the standby last matched, or 0 if none in this history. After an interrupted copy,
    /// the checkpoint is ahead of it.
    pub consistent: PrimaryRevision,
    /// Recently changed keys, newest first.
    pub changed: Vec<Sample>,
    /// Recently created keys, newest first.
    pub created: Vec<Sample>,
    /// Time of the write.
    pub at_ms: UnixMs,
}

versioned_record!(HistoryRecord, name: "history record", format: 1);

impl HistoryRecord {
    /// The keys to read from the primary to verify its history.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.changed.iter().chain(&self.created).map(|entry| entry.key.as_str())
    }
}
