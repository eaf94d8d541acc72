//! Changes of keys whose page is in flight. A copy applies changes without waiting for such a page, so the page may be
//! stale when it arrives. The overlay updates it.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::walk::Chunk;

/// Approximate memory overhead of an entry.
const ENTRY_BYTES: usize = 192;

/// The newest change of each key.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    changes: BTreeMap<Bytes, Event>,
    bytes: usize,
}

impl Overlay {
    /// Adds a change whose key is in scope. It is copied, because a slice would keep a whole watch response in memory.
    pub(super) fn add(&mut self, event: &Event) {
        let key = Bytes::copy_from_slice(event.key());
        let change = match event {
            Event::Put(kv) if kv.lease == 0 => {
                Event::Put(KeyValue { key: key.clone(), value: Bytes::copy_from_slice(&kv.value), ..*kv })
            }
            // Chunks contain no leased keys, so a put with a lease counts as a deletion.
            _ => Event::Delete { key: key.clone(), revision: event.revision() },
        };
        self.bytes += size(&change);
        self.bytes -= self.changes.insert(key, change).as_ref().map_or(0, size);
    }

    /// Updates the primary's side of a chunk to revision `settled`, unless it is newer. Returns the newest revision in
    /// the result, which exceeds `settled` if a part of the next revision was added.
    pub(super) fn update(&mut self, chunk: &mut Chunk, settled: PrimaryRevision) -> PrimaryRevision {
        let read_at = chunk.lead_revision;
        chunk.lead_revision = read_at.max(settled.get());
        let mut newest = chunk.lead_revision;
        let KeyRange { start, end } = chunk.range.clone();
        let end = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) };
        for (key, change) in self.changes.extract_if((Bound::Included(start), end), |_, _| true) {
            self.bytes -= size(&change);
            if change.revision() <= read_at {
                continue;
            }
            newest = newest.max(change.revision());
            match (chunk.lead.binary_search_by(|kv| kv.key.cmp(&key)), change) {
                (Ok(at), Event::Put(kv)) => chunk.lead[at] = kv,
                (Err(at), Event::Put(kv)) => chunk.lead.insert(at, kv),
                (Ok(at), Event::Delete { .. }) => drop(chunk.lead.remove(at)),
                (Err(_), Event::Delete { .. }) => {}
            }
        }
        PrimaryRevision(newest)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

fn size(change: &Event) -> usize {
    ENTRY_BYTES + change.size_bytes()
}
