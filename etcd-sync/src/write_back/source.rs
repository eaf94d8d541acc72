//! The values that a source offers to a restore.

use bytes::Bytes;
use common_runtime::clock::now_ms;
use common_text::{UnixMs, ago, moment};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_model::recovery::brake::UnrelatedDeletions;
use etcd_sync_model::saved::FileHeader;
use etcd_sync_undo_log::{Blob, Moment};
use serde::Serialize;

use super::plan::Candidate;
use crate::saved::entries::Store;

#[derive(Default)]
pub struct Offer {
    /// The end of the plan's title.
    pub description: String,
    /// Set if the source is the undo log.
    pub moment: Option<Moment>,
    /// The deletions that the brake has not counted, if no selection decides about them.
    pub unrelated: Option<UnrelatedDeletions>,
    /// The candidates, still without the primary's present values.
    pub candidates: Vec<Candidate>,
    /// Keys whose earlier value was not read, because the selection cannot need it. Only the primary knows if they exist.
    pub unread: Vec<Bytes>,
    /// The number of further such keys, which the source knows to be deleted.
    pub unread_deleted: u64,
    /// Warnings about objects that the plan may lack, or should not have.
    pub notes: Vec<String>,
    /// The source may lack keys that should be restored.
    pub is_incomplete: bool,
    pub paused: Paused,
    pub snapshot: Option<SnapshotFacts>,
    /// Set if the source is a file of saved values.
    pub file: Option<FileHeader>,
    /// That file is not known to be from the pair.
    pub is_foreign_file: bool,
    /// The places of the values, if they are saved in etcd.
    pub stores: Vec<Store>,
}

/// The facts about a snapshot that reports include.
#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotFacts {
    pub revision: Revision,
    pub has_checksum: bool,
    pub has_wrong_checksum: bool,
    /// The prefixes of its Kubernetes objects.
    pub prefixes: Vec<String>,
    /// The creation time of its newest object.
    pub newest_object_ms: Option<UnixMs>,
    /// Whether it is not known to be of the live cluster. `None` if no cluster was read.
    pub other_cluster: Option<bool>,
}

impl Offer {
    /// The keys whose earlier values are known, with those values.
    pub fn values(&self) -> impl Iterator<Item = (&Bytes, &Blob)> {
        self.candidates.iter().filter_map(|one| Some((&one.key, one.earlier.as_ref()?)))
    }
}

impl SnapshotFacts {
    pub fn description(&self) -> String {
        let age = match self.newest_object_ms {
            Some(at_ms) => format!("its newest object was created at {}, {}", moment(at_ms), ago(now_ms(), at_ms)),
            None => "its age is unknown".to_owned(),
        };
        format!("revision {}; {age}", self.revision)
    }

    pub fn notes(&self) -> Vec<String> {
        let no_checksum = "The file has no checksum, so damage can go unnoticed. If it is a member's snap/db, it may also \
                           lack the last writes.";
        let other_cluster = "The snapshot is of another cluster, or of an unknown one: the UID of kube-system is not the \
                             live cluster's. Its cluster IPs and node names may not fit here.";
        let wrong_checksum =
            "The file's checksum is wrong, so any of its values may be damaged. Read them before you use them.";
        let notes = [
            (!self.has_checksum, no_checksum),
            (self.has_wrong_checksum, wrong_checksum),
            (self.other_cluster == Some(true), other_cluster),
        ];
        notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect()
    }
}
