//! The ranges of the primary that a copy has read, with their revisions.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_core::revision::PrimaryRevision;

/// The walked ranges by their start, with the revision their page was read at.
#[derive(Debug, Default)]
pub(super) struct Pages(BTreeMap<Bytes, (KeyRange, PrimaryRevision)>);

impl Pages {
    pub(super) fn add(&mut self, range: KeyRange, read_at: PrimaryRevision) {
        self.0.insert(range.start.clone(), (range, read_at));
    }

    /// Whether the event's key was read in a page that is older than the event.
    pub(super) fn has_page_older_than(&self, event: &Event) -> bool {
        self.read_at(event.key()).is_some_and(|read_at| PrimaryRevision(event.revision()) > read_at)
    }

    /// The revision of the page that covers `key`, if it was read.
    pub(super) fn read_at(&self, key: &Bytes) -> Option<PrimaryRevision> {
        let (_, (range, read_at)) = self.0.range::<Bytes, _>(..=key).next_back()?;
        range.contains(key).then_some(*read_at)
    }

    /// Merges adjacent pages that are older than `received`, because their exact revisions no longer matter.
    pub(super) fn merge_older(&mut self, received: PrimaryRevision) {
        let mut last: Option<(KeyRange, PrimaryRevision)> = None;
        for (_, (range, read_at)) in std::mem::take(&mut self.0) {
            let read_at = read_at.max(received);
            match &mut last {
                Some((before, at)) if *at == read_at && before.end == range.start => before.end = range.end,
                _ => {
                    let done = last.replace((range, read_at));
                    self.0.extend(done.map(|page| (page.0.start.clone(), page)));
                }
            }
        }
        self.0.extend(last.map(|page| (page.0.start.clone(), page)));
    }
}
