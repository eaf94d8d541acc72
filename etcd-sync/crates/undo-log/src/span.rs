//! Spans: the parts of the undo log that are recorded without interruption.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::revision::StandbyRevision;
use serde::{Deserialize, Serialize};

use crate::keys::SegmentInfo;
use crate::moment::Moment;

/// A part of the history that is recorded without interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Span {
    pub earliest: Moment,
    /// The segments cover the standby's revisions after this one.
    pub start: StandbyRevision,
    /// The segments cover the standby's revisions up to this one. Later changes are only in the standby's history.
    pub cursor: StandbyRevision,
}

/// A span that takes no more changes. Releases that know only one span ignore it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EndedSpan {
    pub span: Span,
    /// The primary's cluster ID. It is unknown if it was not recorded.
    pub primary: ClusterId,
    /// The last moment that the span can reconstruct.
    pub latest: Moment,
    /// The size of its segments.
    pub bytes: u64,
    pub ending: Ending,
    pub ended_ms: UnixMs,
    /// The standby's revision of the ending.
    pub end: StandbyRevision,
    /// The changes after the cursor did not fit or were too many to read, and are only in the standby's history.
    pub has_unstored: bool,
    /// The time at which a lease deletes the segments.
    pub expires_ms: Option<UnixMs>,
}

/// The event that ends a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    /// A resync has finished. Its changes are the last step of the span.
    #[error("a resync applied the changes as one step")]
    Resync,
    #[error("the standby was promoted")]
    Promotion,
    #[error("the primary was replaced or restored")]
    NewHistory,
    /// A command has omitted the changes after the cursor. This is never stored.
    #[error("the last changes are only in a long history, which is read only with --accept-long-history")]
    Unread,
    #[error(transparent)]
    Gap(#[from] GapReason),
}

/// The reason for a gap. All releases with an undo log decode it, so it cannot get more variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum GapReason {
    #[error("a first sync or a resync copied the primary")]
    Copy,
    #[error("the standby compacted changes that were not recorded yet")]
    Compaction,
    #[error("a synchronizer without an undo log applied changes")]
    Unrecorded,
    #[error("the standby had too little space")]
    Space,
}

impl Span {
    pub fn contains(&self, segment: &SegmentInfo) -> bool {
        self.start < segment.cursor && segment.cursor <= self.cursor
    }
}

impl EndedSpan {
    pub fn has_expired(&self, now_ms: UnixMs) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
    }
}

impl Ending {
    /// The reason why the standby cannot be rewound past this ending. A promoted cluster resyncs before it records again.
    pub fn gap_reason(self) -> GapReason {
        match self {
            Ending::Resync | Ending::Promotion | Ending::NewHistory | Ending::Unread => GapReason::Copy,
            Ending::Gap(reason) => reason,
        }
    }
}
