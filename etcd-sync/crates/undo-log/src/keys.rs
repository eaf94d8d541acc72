//! The keys of the undo log, below `/etcd-sync/<link>/undo-log/`.

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use crate::moment::Moment;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogKeys {
    /// The [`crate::Head`]. The link has an undo log if this key exists.
    pub head: Bytes,
    /// The last [`crate::Manifest`] that did not fit into its checkpoint.
    pub manifest: Bytes,
    pub segments_prefix: Bytes,
}

/// The description of a segment. It is part of the segment's keys, so that a leader need not read the values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The last revision of the standby in the segment.
    pub cursor: StandbyRevision,
    /// The standby's position after the segment.
    pub end: Moment,
    pub written_ms: UnixMs,
    /// The compressed size, with that of the outline.
    pub bytes: u64,
    /// The number of keys that hold the segment.
    pub parts: u64,
}

impl LogKeys {
    pub fn new(keys: &StateKeys) -> LogKeys {
        let name = |suffix: &str| Bytes::from([&keys.root[..], b"undo-log/", suffix.as_bytes()].concat());
        LogKeys { head: name("head"), manifest: name("manifest"), segments_prefix: name("segments/") }
    }

    /// The keys of a segment's parts. They sort in the order of the log.
    pub fn parts(&self, segment: &SegmentInfo) -> impl Iterator<Item = Bytes> + use<'_> {
        let segment = *segment;
        (0..segment.parts).map(move |part| self.key(&segment, &format!("{part:06}")))
    }

    /// The key of a segment's [outline](crate::Segment::outline), which is optional. To releases without outlines it is
    /// left over from an interrupted write, so their commands ignore it, and their leaders delete it.
    pub fn outline(&self, segment: &SegmentInfo) -> Bytes {
        self.key(segment, "outline")
    }

    /// All keys that a segment can have.
    pub fn all(&self, segment: &SegmentInfo) -> impl Iterator<Item = Bytes> + use<'_> {
        self.parts(segment).chain([self.outline(segment)])
    }

    fn key(&self, segment: &SegmentInfo, suffix: &str) -> Bytes {
        let SegmentInfo { cursor, end: Moment { revision, at_ms }, written_ms, bytes, parts } = *segment;
        let name = format!("{cursor:019}-{revision}-{at_ms}-{written_ms}-{bytes}-{parts}-{suffix}");
        [&self.segments_prefix[..], name.as_bytes()].concat().into()
    }

    /// The segment that a key belongs to and the index of the part, or `None` for any other key.
    pub(crate) fn parse(&self, key: &[u8]) -> Option<(SegmentInfo, u64)> {
        let name = str::from_utf8(key.strip_prefix(&self.segments_prefix[..])?).ok()?;
        let numbers: Vec<u64> = name.split('-').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let [cursor, revision, at_ms, written_ms, bytes, parts, part] = numbers[..] else { return None };
        let end = Moment { revision: PrimaryRevision(revision.try_into().ok()?), at_ms: UnixMs(at_ms) };
        Some((
            SegmentInfo {
                cursor: StandbyRevision(cursor.try_into().ok()?),
                end,
                written_ms: UnixMs(written_ms),
                bytes,
                parts,
            },
            part,
        ))
    }
}
