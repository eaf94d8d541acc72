//! Walks the same key ranges of two clusters in lockstep, a page at a time. A [`Pager`] reads the leading side, and the other side is
//! read over exactly the range that each leading page covers. Memory holds a few pages, whatever the number of keys.

mod chunk;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub use self::chunk::{Chunk, Joined, join};
use crate::etcd::kv::{KeyRange, KeyValue, Revision, successor};
pub use crate::etcd::pager::PageBudget;
use crate::etcd::pager::{Backlog, PageSizer, Pager, PagerOptions, RangePage, ReadId, StreamId};
use crate::etcd::request::{Page, ReadRange};
use crate::link::side::Side;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalkOptions {
    /// The side that is read first, and whose pages determine the chunk boundaries.
    pub lead: Side,
    /// Read no values, on both sides.
    pub keys_only: bool,
    /// Revision to read the leading side at; 0 is the newest at each page.
    pub lead_revision: Revision,
    /// Like `lead_revision`, for the other side.
    pub follow_revision: Revision,
    /// Read the next leading page while this one is worked on.
    pub prefetch: bool,
    /// Maximum number of leading pages in flight. With more than one, chunks are not in key order.
    pub lanes: usize,
    /// See [`PagerOptions::extra_lanes_max`].
    pub extra_lanes_max: usize,
    /// Number of initial ranges that are walked first. Each is complete before the next one starts.
    pub ordered_ranges: usize,
    /// Initial page size and concurrency of the leading side.
    pub initial_budget: PageBudget,
    /// Maximum size of a leading page.
    pub page_bytes_max: usize,
    /// A range with more keys is split into parts, even if it has only a few pages.
    pub part_keys_max: u64,
}

impl WalkOptions {
    /// Options to read keys and values sequentially, each page at the newest revision.
    pub fn new(lead: Side) -> Self {
        WalkOptions {
            lead,
            keys_only: false,
            lead_revision: 0,
            follow_revision: 0,
            prefetch: false,
            lanes: 1,
            extra_lanes_max: 0,
            ordered_ranges: 0,
            initial_budget: PageBudget::FULL,
            page_bytes_max: PageBudget::FULL.bytes,
            part_keys_max: u64::MAX,
        }
    }
}

/// Identifies a read of a walk. The caller passes it back with the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadTicket {
    /// The cluster to read.
    pub side: Side,
    read: Read,
    took_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Read {
    Lead(ReadId),
    Follow { id: u64, limit: i64 },
}

impl ReadTicket {
    /// See [`ReadId::stream`].
    pub fn stream(&self) -> Option<StreamId> {
        match self.read {
            Read::Lead(id) => id.stream(),
            Read::Follow { .. } => None,
        }
    }

    /// Records the duration of the read, which is 0 by default.
    pub fn with_duration(self, took_ms: u64) -> Self {
        ReadTicket { took_ms, ..self }
    }
}

/// Maximum number of concurrent reads of the other side. A read of the standby waits for earlier writes, so with
/// sequential reads the standby would often have no new writes to process. The leading side pauses while more pages
/// than this are buffered, plus one for each extra lane.
const FOLLOW_READS_MAX: usize = 3;

/// The state of a walk. Call [`Walk::next_read`] until it returns `None`, and pass each response to [`Walk::page`].
#[derive(Debug)]
pub struct Walk {
    options: WalkOptions,
    lead: Pager,
    lead_pages: VecDeque<LeadPage>,
    follow_size: PageSizer,
    last_follow_id: u64,
    paused: bool,
    walked: u64,
}

/// The part of a leading page that has not been returned as a chunk yet.
#[derive(Debug)]
struct LeadPage {
    /// ID of the pending read of the other side.
    follow_read: Option<u64>,
    page: RangePage,
}

impl Walk {
    /// A walk over disjoint ranges.
    pub fn new(ranges: &[KeyRange], options: WalkOptions) -> Self {
        let lead = PagerOptions {
            keys_only: options.keys_only,
            revision: options.lead_revision,
            prefetch: options.prefetch,
            lanes: options.lanes,
            extra_lanes_max: options.extra_lanes_max,
            ordered_ranges: options.ordered_ranges,
            budget: options.initial_budget,
            start_full: options.keys_only && options.lead == Side::Standby,
            page_bytes_max: options.page_bytes_max,
            part_keys_max: options.part_keys_max,
            backlog_max: FOLLOW_READS_MAX,
        };
        Walk {
            options,
            lead: Pager::new(ranges, lead),
            lead_pages: VecDeque::new(),
            follow_size: PageSizer::new(options.keys_only, PageBudget::FULL.bytes),
            last_follow_id: 0,
            paused: false,
            walked: 0,
        }
    }

    /// The next read to start. Each lane has at most one read in flight on each side.
    pub fn next_read(&mut self) -> Option<(ReadTicket, ReadRange)> {
        let concurrency = self.lead.budget().lanes.min(FOLLOW_READS_MAX);
        let Some(lead) = self.lead_pages.iter_mut().take(concurrency).find(|lead| lead.follow_read.is_none()) else {
            return self.next_lead_read();
        };
        self.last_follow_id += 1;
        let id = self.last_follow_id;
        let limit = self.follow_size.limit();
        lead.follow_read = Some(id);
        let WalkOptions { keys_only, follow_revision: revision, .. } = self.options;
        let request = ReadRange { range: lead.page.range.clone(), limit, keys_only, revision };
        Some((ReadTicket { side: self.options.lead.other(), read: Read::Follow { id, limit }, took_ms: 0 }, request))
    }

    /// Like [`Walk::next_read`], but only for the leading side. Use it while there is no room for another chunk.
    pub fn next_lead_read(&mut self) -> Option<(ReadTicket, ReadRange)> {
        if self.paused {
            return None;
        }
        let (id, request) = self.lead.next_read(self.backlog())?;
        Some((ReadTicket { side: self.options.lead, read: Read::Lead(id), took_ms: 0 }, request))
    }

    /// Handles a response. Returns a chunk once both sides of a range are read.
    pub fn page(&mut self, ticket: ReadTicket, page: Page) -> Option<Chunk> {
        match ticket.read {
            Read::Lead(id) => {
                let page = self.lead.on_response(id, page, ticket.took_ms)?;
                self.lead_pages.push_back(LeadPage { follow_read: None, page });
                None
            }
            Read::Follow { id, .. } => {
                self.follow_size.record_page(&page, ticket.took_ms, PageBudget::FULL.bytes);
                self.follow_page(id, page)
            }
        }
    }

    /// Returns the newest leading page as a chunk without reading the other side. `if_equal` returns the page's
    /// relevant keys if the other side is known to have the same ones.
    pub fn take_if_equal(
        &mut self,
        if_equal: impl FnOnce(&KeyRange, &[KeyValue]) -> Option<Vec<KeyValue>>,
    ) -> Option<Chunk> {
        let page = &self.lead_pages.back().filter(|lead| lead.follow_read.is_none())?.page;
        let lead = if_equal(&page.range, &page.kvs)?;
        let RangePage { range, kvs, revision, .. } = self.lead_pages.pop_back()?.page;
        self.walked += kvs.len() as u64;
        Some(Chunk { range, follow: lead.clone(), lead, lead_revision: revision, follow_revision: 0 })
    }

    /// Handles a response that exceeded the size limit. The range is read again with fewer keys.
    pub fn too_large(&mut self, ticket: ReadTicket) {
        match ticket.read {
            Read::Lead(id) => self.lead.on_too_large(id),
            Read::Follow { id, limit } => {
                self.retry_follow_read(id);
                self.follow_size.shrink_after_oversized_page(limit);
                self.lead.expect_large_pages();
            }
        }
    }

    /// Handles a timeout. The range is read again with fewer keys, and concurrency is reduced.
    pub fn timed_out(&mut self, ticket: ReadTicket) {
        match ticket.read {
            Read::Lead(id) => self.lead.on_timeout(id),
            Read::Follow { id, .. } => {
                self.retry_follow_read(id);
                self.follow_size.timed_out();
                if ticket.side == Side::Primary {
                    self.lead.halve_lanes();
                }
            }
        }
    }

    /// The current page size and concurrency, as a starting point for a later walk.
    pub fn budget(&self) -> PageBudget {
        self.lead.budget()
    }

    /// Stops new reads of the leading side until [`Walk::resume`]. Reads in flight still complete.
    pub fn pause(&mut self) {
        self.paused = true;
    }

    /// See [`Pager::use_streams`].
    pub fn use_streams(&mut self) {
        self.lead.use_streams();
    }

    /// See [`Pager::reopen_streams`].
    pub fn reopen_streams(&mut self) {
        self.lead.reopen_streams();
    }

    /// Whether a read of the other side is in flight. Only its response yields a chunk.
    pub fn awaits_chunk(&self) -> bool {
        self.lead_pages.iter().any(|lead| lead.follow_read.is_some())
    }

    pub fn resume(&mut self) {
        self.paused = false;
    }

    /// Whether no read is in flight and no page is buffered.
    pub fn is_idle(&self) -> bool {
        self.lead.is_idle() && self.lead_pages.is_empty()
    }

    pub fn finished(&self) -> bool {
        self.lead.is_finished() && self.lead_pages.is_empty()
    }

    /// Whether the chunk that was just returned is the last one of an ordered range.
    pub fn has_ended_ordered_range(&self) -> bool {
        self.lead.has_ended_ordered_range() && self.lead_pages.is_empty()
    }

    /// Whether the chunk that covers `key` is pending, and its leading side may already have been read.
    pub fn is_requested(&self, key: &[u8]) -> bool {
        self.lead.is_requested(key) || self.is_buffered(key)
    }

    /// Whether the chunk that covers `key` has not been returned yet.
    pub fn is_pending(&self, key: &[u8]) -> bool {
        self.lead.is_unread(key) || self.is_buffered(key)
    }

    /// Number of leading keys walked, and their estimated total.
    pub fn progress(&self) -> (u64, u64) {
        (self.walked, self.lead.expected_keys().max(self.walked))
    }

    fn is_buffered(&self, key: &[u8]) -> bool {
        self.lead_pages.iter().any(|lead| lead.page.range.contains(key))
    }

    fn backlog(&self) -> Backlog {
        Backlog { pages: self.lead_pages.len(), has_ordered: self.lead_pages.iter().any(|lead| lead.page.is_ordered) }
    }

    fn follow_page(&mut self, id: u64, page: Page) -> Option<Chunk> {
        let index = self.lead_pages.iter().position(|lead| lead.follow_read == Some(id))?;
        let LeadPage { follow_read, page: lead } = &mut self.lead_pages[index];
        *follow_read = None;
        let end = match page.kvs.last() {
            Some(last) if page.more => successor(&last.key),
            _ => lead.range.end.clone(),
        };
        let range = KeyRange { start: lead.range.start.clone(), end: end.clone() };
        let count = lead.kvs.partition_point(|kv| range.contains(&kv.key));
        let kvs = if page.more { lead.kvs.drain(..count).collect() } else { std::mem::take(&mut lead.kvs) };
        self.walked += kvs.len() as u64;
        let lead_revision = lead.revision;
        if page.more {
            lead.range.start = end;
        } else {
            self.lead_pages.remove(index);
        }
        let follow_revision = page.read_at(self.options.follow_revision);
        Some(Chunk { range, lead: kvs, follow: page.kvs, lead_revision, follow_revision })
    }

    fn retry_follow_read(&mut self, id: u64) {
        for lead in self.lead_pages.iter_mut().filter(|lead| lead.follow_read == Some(id)) {
            lead.follow_read = None;
        }
    }
}
