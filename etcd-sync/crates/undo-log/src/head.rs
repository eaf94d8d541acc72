//! The record that says which moments the undo log can reach.

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::revision::StandbyRevision;
use foldhash::HashSet;
use serde::{Deserialize, Serialize};

use crate::keys::{LogKeys, SegmentInfo};
use crate::moment::Moment;
use crate::span::{EndedSpan, GapReason, Span};

/// The state of the undo log. It is written in the same transaction as each segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Head {
    pub format: u32,
    /// The current span. `None` while nothing is recorded.
    ///
    /// It covers only the changes since the last gap, so a release that does not know `ended` never reads across one.
    pub span: Option<Span>,
    /// The last interruption of the log.
    pub gap: Option<Gap>,
    /// The time at which the log last reached its size limit. It is cleared after one window.
    pub full_ms: Option<UnixMs>,
    pub window_ms: u64,
    /// The size of the current span's segments.
    pub bytes: u64,
    pub limit_bytes: u64,
    /// Deleted segments that the standby has not compacted yet, as revisions of the standby and sizes.
    pub uncompacted: Vec<(StandbyRevision, u64)>,
    /// The cluster ID of the current span's primary.
    #[serde(default)]
    pub primary: ClusterId,
    /// The last moment that the current span's segments can reconstruct.
    #[serde(default)]
    pub latest: Option<Moment>,
    /// The earlier spans, oldest first.
    #[serde(default)]
    pub ended: Vec<EndedSpan>,
    /// The leader's `--standby-quota-reserve`, which `failover --to` respects too.
    #[serde(default)]
    pub reserve_percent: Option<u64>,
    /// The space that the standby's database used when the newest span's cursor was stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database_bytes: Option<u64>,
}

/// An interruption of the log. The standby cannot be rewound to a moment before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gap {
    pub reason: GapReason,
    pub at_ms: UnixMs,
}

impl Head {
    pub const FORMAT: u32 = 1;

    /// The head of a log that has recorded nothing.
    pub fn new() -> Head {
        Head { format: Head::FORMAT, ..Head::default() }
    }

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("the head has only plain fields").into()
    }

    pub fn decode(stored: &KeyValue) -> Result<Head, BadRecord> {
        let mut head: Head = BadRecord::decode("undo log", Head::FORMAT, &stored.value)?;
        head.on_stored(StandbyRevision(stored.mod_revision));
        Ok(head)
    }

    /// The size of all segments.
    pub fn total_bytes(&self) -> u64 {
        self.bytes + self.ended.iter().map(|ended| ended.bytes).sum::<u64>()
    }

    /// The space that the standby's database used at a span's cursor, if it is recorded.
    pub fn database_bytes_at(&self, cursor: StandbyRevision) -> Option<u64> {
        let newest = self.span.or(self.ended.last().map(|ended| ended.span))?;
        self.database_bytes.filter(|_| newest.cursor == cursor)
    }

    /// Extends the span up to the standby's revision `cursor`, with a segment if there were entries.
    pub fn extend(&mut self, cursor: StandbyRevision, segment: Option<&SegmentInfo>) {
        self.span.iter_mut().for_each(|span| span.cursor = span.cursor.max(cursor));
        self.bytes += segment.map_or(0, |segment| segment.bytes);
    }

    /// Sorts the stored segment keys into the log's segments, in order, and the keys that an interrupted write or deletion
    /// has left. A segment counts only if its last part exists, because that is written together with the head.
    pub fn sort_keys(&self, keys: &LogKeys, stored: &[Bytes]) -> (Vec<SegmentInfo>, Vec<Bytes>) {
        let is_in_span = |segment: &SegmentInfo| {
            self.ended.iter().map(|ended| ended.span).chain(self.span).any(|span| span.contains(segment))
        };
        let last_parts =
            stored.iter().filter_map(|key| keys.parse(key)).filter(|(segment, part)| part + 1 == segment.parts);
        let segments: Vec<SegmentInfo> = last_parts.map(|(segment, _)| segment).filter(is_in_span).collect();
        let used: HashSet<Bytes> = segments.iter().flat_map(|segment| keys.all(segment)).collect();
        (segments, stored.iter().filter(|key| !used.contains(*key)).cloned().collect())
    }

    /// Moves the cursor past the head's own write, if nothing came in between. Otherwise a compaction of an idle standby
    /// would look like a gap.
    pub fn on_stored(&mut self, revision: StandbyRevision) {
        if let Some(span) = self.span.as_mut().filter(|span| span.cursor + 1 == revision) {
            span.cursor = revision;
        }
    }
}
