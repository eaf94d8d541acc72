//! Merges the pages of a fill with a watch.
//!
//! Pages are read at the newest revision, so no compaction can stop a fill. A page read at revision P is written when the
//! changes up to exactly P are written. It therefore cannot restore a deleted object. Several reads can be in
//! flight, and their pages are written in the order of their revisions.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use common_etcd_core::kv::{Event, KeyRange, KeyValue, Revision};
use common_etcd_core::pager::{Backlog, Pager, PagerOptions, RangePage, ReadId};
use common_etcd_core::request::{Page, ReadRange};

use super::layout::{Layout, row_key};
use crate::feed::FillProgress;

/// Pages in flight from a nearby etcd, and the pages that are added to cover a round trip of 100 ms.
const LANES: usize = 2;
const EXTRA_LANES_MAX: usize = 7;

/// Orders watch events and range reads into database writes. The caller passes in watch messages and the responses to
/// [`Sequencer::next_read`], and performs each [`Step`] in order.
#[derive(Debug)]
pub struct Sequencer {
    layout: Layout,
    /// The changes up to this revision were returned as steps.
    applied: Revision,
    /// The watch has delivered the changes up to this revision.
    received: Revision,
    queue: VecDeque<Event>,
    fill: Option<Fill>,
    steps: VecDeque<Step>,
}

/// A write to the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Apply these changes, and move the position.
    Changes {
        /// Whole revisions, in order. There may be none.
        events: Vec<Event>,
        /// The new position.
        revision: Revision,
    },
    /// Write these keys, which were read at the feed's current revision.
    Page(Vec<KeyValue>),
    /// Delete the rows in a range that the fill has not written.
    Sweep {
        /// The first key.
        from: String,
        /// The key after the last one; `None` for no end.
        until: Option<String>,
    },
    /// The fill is complete.
    Filled,
}

/// An etcd response whose revision contradicts the changes already applied, which indicates a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it answered with revision {found}, although the catalog had followed it up to revision {followed}")]
pub struct Diverged {
    found: Revision,
    followed: Revision,
}

#[derive(Debug)]
struct Fill {
    pager: Pager,
    /// The reads in flight, each with the lowest revision that its page can have. No later change may be applied.
    in_flight: Vec<(ReadId, Revision)>,
    /// The pages that wait until the watch reaches their revisions, oldest first.
    arrived: VecDeque<RangePage>,
    unread: Vec<KeyRange>,
    /// Ranges whose stale rows are not yet deleted, split at the resource prefixes seen so far.
    unswept: Vec<KeyRange>,
    keys_read: u64,
}

impl Sequencer {
    /// Follows a cluster whose rows are complete at `revision`.
    pub fn new(layout: Layout, revision: Revision) -> Sequencer {
        let queue = VecDeque::new();
        let steps = VecDeque::new();
        Sequencer { layout, applied: revision, received: revision, queue, fill: None, steps }
    }

    /// Follows a cluster from `revision` on, and reads all its objects in pages of about `page_bytes`.
    pub fn with_fill(layout: Layout, revision: Revision, page_bytes: usize) -> Sequencer {
        let crds = layout.crd_ranges();
        let unread = layout.object_ranges();
        let non_crd_ranges = unread.iter().flat_map(|range| range.without(&crds));
        let ranges: Vec<KeyRange> = crds.iter().cloned().chain(non_crd_ranges).collect();
        let options = PagerOptions {
            lanes: LANES,
            extra_lanes_max: EXTRA_LANES_MAX,
            ordered_ranges: crds.len(),
            page_bytes_max: page_bytes,
            ..Default::default()
        };
        // Rows outside the ranges are swept too: the prefixes or the link may have changed.
        let unswept = vec![KeyRange { start: Bytes::new(), end: Bytes::new() }];
        let pager = Pager::new(&ranges, options);
        let fill = Fill { pager, in_flight: Vec::new(), arrived: VecDeque::new(), unread, unswept, keys_read: 0 };
        Sequencer { fill: Some(fill), ..Sequencer::new(layout, revision) }
    }

    /// Whether to read another watch message. This is false while complete revisions are buffered.
    pub fn wants_events(&self) -> bool {
        self.queue.front().is_none_or(|event| event.revision() > self.received)
    }

    /// Buffers watch events. If `complete` is false, their last revision continues in the next message.
    pub fn on_events(&mut self, mut events: Vec<Event>, complete: bool) -> Result<(), Diverged> {
        let complete_revision = events.last().map_or(0, |event| event.revision() - Revision::from(!complete));
        events.retain(|event| self.layout.watches(event.key()));
        if let Some(event) = events.first().filter(|event| event.revision() <= self.applied) {
            return Err(Diverged { found: event.revision(), followed: self.applied });
        }
        self.queue.extend(events);
        self.on_progress(complete_revision);
        Ok(())
    }

    /// Handles a watch progress notification.
    pub fn on_progress(&mut self, revision: Revision) {
        self.received = self.received.max(revision);
    }

    /// A read to send now. Call it until it returns `None`, and pass in each response or failure.
    pub fn next_read(&mut self) -> Option<(ReadId, ReadRange)> {
        let fill = self.fill.as_mut()?;
        let (id, request) = fill.pager.next_read(Backlog { pages: fill.arrived.len(), has_ordered: false })?;
        let newest = fill.arrived.back().map_or(0, |page| page.revision).max(self.received);
        fill.in_flight.push((id, newest));
        Some((id, request))
    }

    /// Handles the response to a read, which took `took_ms`.
    pub fn on_page(&mut self, id: ReadId, page: Page, took_ms: u64) -> Result<(), Diverged> {
        if page.revision < self.applied {
            return Err(Diverged { found: page.revision, followed: self.applied });
        }
        if let Some(fill) = self.finish_read(id)
            && let Some(page) = fill.pager.on_response(id, page, took_ms)
        {
            let index = fill.arrived.partition_point(|earlier| earlier.revision <= page.revision);
            fill.arrived.insert(index, page);
        }
        Ok(())
    }

    /// Repeats a read with fewer keys, because its response was too large.
    pub fn on_too_large(&mut self, id: ReadId) {
        if let Some(fill) = self.finish_read(id) {
            fill.pager.on_too_large(id);
        }
    }

    /// Repeats a read with fewer keys, because its response took too long.
    pub fn on_timeout(&mut self, id: ReadId) {
        if let Some(fill) = self.finish_read(id) {
            fill.pager.on_timeout(id);
        }
    }

    /// The progress of the unfinished fill.
    pub fn progress(&self) -> Option<FillProgress> {
        let fill = self.fill.as_ref()?;
        Some(FillProgress { done: fill.keys_read, total: fill.pager.expected_keys().max(fill.keys_read) })
    }

    /// The next write, if one is due.
    pub fn next_step(&mut self) -> Option<Step> {
        if self.steps.is_empty() {
            self.release_changes();
            self.release_page();
        }
        self.steps.pop_front()
    }

    fn finish_read(&mut self, id: ReadId) -> Option<&mut Fill> {
        let fill = self.fill.as_mut()?;
        fill.in_flight.retain(|(other, _)| *other != id);
        Some(fill)
    }

    fn release_changes(&mut self) {
        let in_flight = self.fill.iter().flat_map(|fill| &fill.in_flight).map(|(_, revision)| *revision);
        let arrived = self.fill.iter().flat_map(|fill| &fill.arrived).map(|page| page.revision);
        let revision = in_flight.chain(arrived).fold(self.received, Revision::min);
        if revision > self.applied {
            self.applied = revision;
            let count = self.queue.partition_point(|event| event.revision() <= revision);
            self.steps.push_back(Step::Changes { events: self.queue.drain(..count).collect(), revision });
        }
    }

    fn release_page(&mut self) {
        let Some(fill) = &mut self.fill else { return };
        if let Some(page) = fill.arrived.pop_front_if(|page| page.revision == self.applied) {
            let sweeps = fill.finish_page(&page, &self.layout);
            self.steps.push_back(Step::Page(page.kvs));
            self.steps.extend(sweeps.iter().map(sweep));
        }
        // Sweep all remaining ranges at the end, because the pager returns no page for a range that it has counted as
        // empty.
        if fill.arrived.is_empty() && fill.pager.is_finished() {
            self.steps.extend(fill.unswept.iter().map(sweep).chain([Step::Filled]));
            self.fill = None;
        }
    }
}

impl Fill {
    /// Marks a page as read, and returns the ranges that are now complete and can be swept.
    fn finish_page(&mut self, page: &RangePage, layout: &Layout) -> Vec<KeyRange> {
        self.keys_read += page.kvs.len() as u64;
        self.unread = self.unread.iter().flat_map(|range| range.without(std::slice::from_ref(&page.range))).collect();
        let ends = page.kvs.first().into_iter().chain(page.kvs.last());
        let split_keys: BTreeSet<Bytes> = ends.filter_map(|kv| layout.directory(&kv.key)).collect();
        let overlap = |a: &KeyRange, b: &KeyRange| a.contains(&b.start) || b.contains(&a.start);
        let parts = self.unswept.iter().flat_map(|range| range.cut(&split_keys));
        let (unswept, finished) = parts.partition(|part| self.unread.iter().any(|unread| overlap(part, unread)));
        self.unswept = unswept;
        finished
    }
}

fn sweep(range: &KeyRange) -> Step {
    let until = (!range.end.is_empty()).then(|| row_key(&range.end).into_owned());
    Step::Sweep { from: row_key(&range.start).into_owned(), until }
}
