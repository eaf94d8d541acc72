//! Reads stored segments, or only their [outlines](Segment::outline).

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_undo_log::{Blob, BlobStore, Entry, LogKeys, Segment, SegmentInfo, Unreadable};
use futures_util::TryStreamExt;

use super::LogError;
use crate::spool::Spool;

/// Reads the segments of one cluster at one revision.
pub struct Segments {
    etcd: Etcd,
    keys: LogKeys,
    revision: Revision,
    spool: Spool,
    outlined: Vec<Arc<Outlined>>,
}

/// A segment that reads as its outline until it is loaded.
struct Outlined {
    info: SegmentInfo,
    outline: Blob,
    whole: OnceLock<Blob>,
}

impl Segments {
    pub(super) fn new(etcd: &Etcd, keys: &LogKeys, revision: Revision) -> Segments {
        Segments { etcd: etcd.clone(), keys: keys.clone(), revision, spool: Spool::default(), outlined: Vec::new() }
    }

    /// Loads each segment that has a needed entry. The values of all other entries may stay empty.
    pub async fn load_values(&mut self, is_needed: impl Fn(&Entry) -> bool) -> Result<(), LogError> {
        let mut needed = Vec::new();
        for segment in std::mem::take(&mut self.outlined) {
            let commits = Segment::load(&segment.outline)?;
            let mut entries = commits.iter().flat_map(|commit| &commit.entries);
            needed.extend(entries.any(|entry| entry.previous.is_some() && is_needed(entry)).then_some(segment));
        }
        let segments = Vec::from_iter(needed.iter().map(|segment| segment.info));
        let loaded = match self.read(&segments).await {
            // A segment never changes, so any revision will do unless it has expired.
            Err(LogError::Etcd(Error::Compacted { .. })) => {
                Segments::new(&self.etcd, &self.keys, 0).read(&segments).await?
            }
            loaded => loaded?,
        };
        needed.iter().zip(loaded).for_each(|(segment, whole)| _ = segment.whole.set(whole));
        Ok(())
    }

    /// Like [`Segments::read`], but a segment with a valid outline lacks its values until [`Segments::load_values`].
    pub(super) async fn read_outlines(&mut self, segments: &[SegmentInfo]) -> Result<Vec<Blob>, LogError> {
        let keys = Vec::from_iter(segments.iter().map(|segment| self.keys.outline(segment)));
        let mut stored = self.etcd.get_many(keys, self.revision);
        let mut outlines = Vec::new();
        let mut others = Vec::new();
        for &info in segments {
            let outline = stored.try_next().await?.flatten().map(|kv| self.spool.keep(&kv.value));
            let outline = outline.filter(|outline| Segment::load(outline).is_ok());
            others.extend(outline.is_none().then_some(info));
            outlines.push(outline.map(|outline| Arc::new(Outlined { info, outline, whole: OnceLock::new() })));
        }
        drop(stored);
        self.outlined.extend(outlines.iter().flatten().cloned());
        let mut others = self.read(&others).await?.into_iter();
        let blob = |outlined: Option<Arc<Outlined>>| match outlined {
            Some(outlined) => Some(Blob::stored(outlined, 0, 0)),
            None => others.next(),
        };
        Ok(outlines.into_iter().filter_map(blob).collect())
    }

    pub(super) async fn read(&mut self, segments: &[SegmentInfo]) -> Result<Vec<Blob>, LogError> {
        let part_keys: Vec<Bytes> = segments.iter().flat_map(|segment| self.keys.parts(segment)).collect();
        let mut parts = self.etcd.get_many(part_keys, self.revision);
        let mut values = Vec::new();
        for segment in segments {
            let mut value = Vec::new();
            for _ in 0..segment.parts {
                value.extend_from_slice(&parts.try_next().await?.flatten().ok_or(Unreadable::Damaged)?.value);
            }
            values.push(self.spool.keep(&value));
        }
        Ok(values)
    }
}

impl BlobStore for Outlined {
    fn read(&self, _: u64, _: usize) -> io::Result<Bytes> {
        self.whole.get().unwrap_or(&self.outline).load()
    }
}

/// Checks that no segment of a span is missing.
pub(super) fn check_size(segments: &[SegmentInfo], expected_bytes: u64) -> Result<(), Unreadable> {
    let is_complete = segments.iter().map(|segment| segment.bytes).sum::<u64>() == expected_bytes;
    if is_complete { Ok(()) } else { Err(Unreadable::Damaged) }
}
