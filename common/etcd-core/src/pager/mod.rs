//! Reads key ranges of one cluster in pages, in bounded memory. It is a state machine: the caller sends the requests that
//! [`Pager::next_read`] returns, and passes each response to [`Pager::on_response`].
//!
//! A page's start is known only when the previous page has arrived, so reading one page at a time leaves a slow link idle for a round
//! trip each. The pager therefore cuts long ranges into parts, and reads several of them in parallel, each in its own lane.
//! Where the server has `RangeStream`, a long range is not cut: its lane takes the chunks of one stream.

mod cuts;
mod page_size;
mod parts;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use self::page_size::LaneLimit;
pub use self::page_size::{PageBudget, PageSizer, directory};
use self::parts::{PART_PAGES_MAX, Part, Parts};
use crate::kv::{KeyRange, KeyValue, Revision};
use crate::request::{Page, ReadRange};

/// A reader that lists keys before their values samples the size of one value among so many.
pub const KEYS_PER_SAMPLE: usize = 64;

/// Minimum keys for splitting a range. Below this, the count requests cost more than they save.
const PART_KEYS_MIN: u64 = 500;

/// The same for an ordered range. It is lower, because all other lanes would be idle.
const ORDERED_PART_KEYS_MIN: u64 = 32;

/// Streams that are open at once. The next one opens shortly before the previous one ends.
const STREAMS_MAX: usize = 2;

/// Maximum unprocessed pages before a stream pauses. It is low, because chunks are large and HTTP/2 already reads
/// ahead.
const STREAM_BACKLOG_MAX: usize = 1;

/// Minimum chunks received for reopening a stream to pay off. Reopening discards the chunks in flight, and restarts
/// with small ones.
const REOPEN_CHUNKS_MIN: usize = 24;

/// Minimum weight of a request in flight, in percent of a full page. This limits concurrency.
const LOAD_MIN: usize = 50;
const LOAD_FULL: usize = 100;

/// How a [`Pager`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PagerOptions {
    /// Read no values.
    pub keys_only: bool,
    /// The revision to read at; 0 is the newest at each page.
    pub revision: Revision,
    /// Read one more page while the caller works on the previous ones.
    pub prefetch: bool,
    /// Maximum full pages in flight. With more than one, pages do not arrive in key order.
    pub lanes: usize,
    /// Maximum lanes that are added for a long round trip. Each also raises `backlog_max` by one.
    pub extra_lanes_max: usize,
    /// The number of leading ranges that are read first. Each is complete before the next one starts.
    pub ordered_ranges: usize,
    /// The initial page size and concurrency.
    pub budget: PageBudget,
    /// Start with full pages instead of growing them. This is safe for keys without values on a fast link.
    pub start_full: bool,
    /// Maximum bytes that a page should have.
    pub page_bytes_max: usize,
    /// A range with more keys is read in parts, even if they make only a few pages.
    pub part_keys_max: u64,
    /// No page is requested while the caller holds more pages than this.
    pub backlog_max: usize,
}

impl Default for PagerOptions {
    /// Keys and values, one page at a time in key order, each at the newest revision.
    fn default() -> Self {
        PagerOptions {
            keys_only: false,
            revision: 0,
            prefetch: false,
            lanes: 1,
            extra_lanes_max: 0,
            ordered_ranges: 0,
            budget: PageBudget::FULL,
            start_full: false,
            page_bytes_max: PageBudget::FULL.bytes,
            part_keys_max: u64::MAX,
            backlog_max: usize::MAX,
        }
    }
}

/// The pages that the caller has received and not finished. They count against the pager's limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    pub pages: usize,
    /// Whether one of the pages is [ordered](RangePage::is_ordered). No further range starts until that page is
    /// finished.
    pub has_ordered: bool,
}

/// Identifies a request of the pager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadId {
    id: u64,
    limit: i64,
    is_streamed: bool,
}

impl ReadId {
    /// The stream that this request opens or continues. The response may be its next chunk, of any length and
    /// [uncounted](Page::UNCOUNTED), or an ordinary page, which ends the stream.
    pub fn stream(&self) -> Option<StreamId> {
        self.is_streamed.then_some(StreamId(self.id))
    }
}

/// Identifies a stream of one pager.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamId(u64);

/// One page of results, with the key range that it covers completely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangePage {
    /// The range that the page covers. The ranges of all pages together are those that the pager was given.
    pub range: KeyRange,
    /// Sorted by key.
    pub kvs: Vec<KeyValue>,
    /// The revision at which the page was read.
    pub revision: Revision,
    /// Whether the page belongs to one of the [ordered ranges](PagerOptions::ordered_ranges).
    pub is_ordered: bool,
}

/// The state of a paged read.
#[derive(Debug)]
pub struct Pager {
    options: PagerOptions,
    /// The parts that no lane has started: a stage for each unfinished ordered range, and a last one for all others.
    /// The lanes read the first stage.
    stages: VecDeque<Parts>,
    lanes: Vec<Lane>,
    lanes_max: LaneLimit,
    sizer: PageSizer,
    last_id: u64,
    expected_keys: u64,
    uses_streams: bool,
    /// Chunks received since the streams were last reopened.
    chunks: usize,
}

/// A sequential reader of one subrange. Lanes run in parallel.
#[derive(Debug)]
struct Lane {
    id: u64,
    /// The unread rest of the part, including a page in flight.
    rest: Part,
    is_reading: bool,
    /// Keys per page. Each lane has its own limit, because value sizes differ between ranges.
    limit: i64,
    /// The expected size of the page in flight, in percent of a full one.
    load_percent: usize,
}

impl Lane {
    fn new(id: u64, rest: Part, limit: i64) -> Self {
        Lane { id, rest, is_reading: false, limit, load_percent: LOAD_FULL }
    }
}

impl Pager {
    /// A pager over disjoint ranges.
    pub fn new(ranges: &[KeyRange], options: PagerOptions) -> Self {
        let mut sizer = PageSizer::new(options.keys_only, options.budget.bytes.min(options.page_bytes_max));
        if options.start_full {
            sizer.begin_full();
        }
        let (ordered, others) = ranges.split_at(options.ordered_ranges.min(ranges.len()));
        let mut stages: VecDeque<Parts> = ordered.iter().map(|range| Parts::of([Part::new(range.clone())])).collect();
        // Count the other ranges while they wait for the ordered ones.
        let others = others.iter().cloned().map(Part::new);
        stages.push_back(Parts::of(others.map(|part| if ordered.is_empty() { part } else { part.probed() })));
        let lanes_max = LaneLimit::new(options.lanes, options.budget.lanes, options.extra_lanes_max);
        let lanes = Vec::new();
        Pager { options, stages, lanes, lanes_max, sizer, last_id: 0, expected_keys: 0, uses_streams: false, chunks: 0 }
    }

    /// The next request to send, if the limits allow one. Call it until it returns `None`.
    pub fn next_read(&mut self, backlog: Backlog) -> Option<(ReadId, ReadRange)> {
        self.last_id += 1;
        self.next_page(backlog).or_else(|| {
            let range = self.stages.iter_mut().find_map(|parts| parts.next_probe(self.last_id))?;
            let request = ReadRange { range, limit: 1, keys_only: true, revision: self.options.revision };
            Some((ReadId { id: self.last_id, limit: 1, is_streamed: false }, request))
        })
    }

    /// Takes a response that arrived after `took_ms`. Returns `None` if the request only counted keys, or is outdated.
    pub fn on_response(&mut self, read: ReadId, page: Page, took_ms: u64) -> Option<RangePage> {
        // A chunk may have arrived before it was requested.
        if !page.is_chunk() {
            self.lanes_max.record_round_trip(took_ms);
        }
        if let Some((stage, part)) = self.take_probed(read) {
            let keys = page.count.unsigned_abs();
            let keys_max = self.part_keys_max(stage);
            self.expected_keys += if part.is_new { keys } else { 0 };
            if part.is_new && keys > keys_max && self.can_stream() {
                self.stages[stage].add(Part::counted(part.range, keys).streamed());
            } else {
                self.stages[stage].add_counted(part.range, &page, keys_max);
            }
            return None;
        }
        self.lanes_max.record_latency(took_ms);
        let bytes = page.size_bytes();
        self.lanes_max.record_size(bytes);
        self.lanes_max.record_transfer(bytes, took_ms);
        let index = self.lanes.iter().position(|lane| lane.id == read.id && lane.is_reading)?;
        self.sizer.record_page(&page, took_ms, self.options.page_bytes_max);
        let Lane { id, rest: part, .. } = self.lanes.remove(index);
        let is_ordered = self.is_ordered(0);
        let is_chunk = page.is_chunk();
        self.chunks += usize::from(is_chunk);
        let count = if is_chunk { part.keys().unwrap_or(0) } else { page.count.unsigned_abs() };
        let Part { mut range, is_new, .. } = part;
        self.expected_keys += if is_new { count } else { 0 };
        if let (Some(rest), Some(last)) = (page.rest(range.clone()), page.kvs.last()) {
            range.end = rest.start.clone();
            let left = count.saturating_sub(page.kvs.len() as u64);
            let keys_max = self.part_keys_max(0);
            let mut rest = Part::counted(rest, left);
            rest.is_streamed = is_chunk || (is_new && left > keys_max && self.can_stream());
            // A part that was already split needs twice as many keys to be split again, because the extra count
            // requests delay the start of new lanes.
            let is_long = !rest.is_streamed && left > keys_max * if is_new { 1 } else { 2 };
            let may_split = is_long && (!is_ordered || self.options.lanes > 1);
            if !may_split || !self.stages[0].split_and_add(&rest.range, &last.key, left, keys_max) {
                self.lanes.insert(index, Lane::new(id, rest, self.sizer.limit));
            }
        }
        Some(RangePage { range, revision: page.read_at(self.options.revision), kvs: page.kvs, is_ordered })
    }

    /// Handles an oversized response by rereading its range with fewer keys.
    pub fn on_too_large(&mut self, read: ReadId) {
        self.expect_large_pages();
        self.read_again(read);
        self.sizer.shrink_after_oversized_page(read.limit);
    }

    /// Handles a timeout by rereading the range with smaller pages and less concurrency.
    pub fn on_timeout(&mut self, read: ReadId) {
        self.read_again(read);
        self.sizer.timed_out();
        self.halve_lanes();
    }

    /// Uses fewer lanes for a while, because the ranges have values that made a page too large.
    pub fn expect_large_pages(&mut self) {
        // Approximately the size at which callers reject a response as too large.
        self.lanes_max.record_size(3 * self.options.page_bytes_max);
    }

    /// Uses half as many lanes, because the link is congested. They grow again with pages that arrive in time.
    pub fn halve_lanes(&mut self) {
        self.lanes_max.timed_out();
    }

    /// Enables reading long ranges as [streams](ReadId::stream). All pages of a stream are read at the revision of its
    /// first page, even if revision 0 was requested. Key-only reads are never streamed, because etcd would omit the
    /// leases.
    pub fn use_streams(&mut self) {
        self.uses_streams = !self.options.keys_only;
    }

    /// Reopens every stream at its current position, so that its next page is read at the newest revision. If fewer
    /// than `REOPEN_CHUNKS_MIN` chunks arrived since the last reopening, ordinary pages are used instead. No request
    /// may be in flight.
    pub fn reopen_streams(&mut self) {
        debug_assert!(self.is_idle(), "the response to a request in flight would be ignored");
        let is_worthwhile = std::mem::take(&mut self.chunks) >= REOPEN_CHUNKS_MIN;
        for lane in &mut self.lanes {
            lane.rest.is_streamed &= is_worthwhile;
            self.last_id += 1;
            lane.id = self.last_id;
        }
    }

    /// The current page size and number of lanes, for a later pager to start with.
    pub fn budget(&self) -> PageBudget {
        PageBudget { bytes: self.sizer.bytes(), lanes: self.lanes_max.current() }
    }

    /// Keys in all ranges, as far as they have been counted.
    pub fn expected_keys(&self) -> u64 {
        self.expected_keys
    }

    /// Whether no request is in flight.
    pub fn is_idle(&self) -> bool {
        !self.lanes.iter().any(|lane| lane.is_reading) && !self.stages.iter().any(Parts::is_probing)
    }

    /// Whether every page has been returned.
    pub fn is_finished(&self) -> bool {
        self.stages.iter().all(Parts::is_empty) && self.lanes.is_empty()
    }

    /// Whether all pages of an ordered range have been returned, and the next range has not started.
    pub fn has_ended_ordered_range(&self) -> bool {
        self.is_ordered(0) && self.stages[0].is_empty() && self.lanes.is_empty()
    }

    /// Whether the page that covers `key` is still to be returned.
    pub fn is_unread(&self, key: &[u8]) -> bool {
        self.is_requested(key) || self.stages.iter().any(|parts| parts.contains(key))
    }

    /// Whether the page that covers `key` may have been read already, by a request in flight or by an open stream.
    pub fn is_requested(&self, key: &[u8]) -> bool {
        self.lanes.iter().any(|lane| lane.rest.range.contains(key))
    }

    fn next_page(&mut self, backlog: Backlog) -> Option<(ReadId, ReadRange)> {
        let load: usize = self.lanes.iter().filter(|lane| lane.is_reading).map(|lane| lane.load_percent).sum();
        let in_flight = load.div_ceil(LOAD_FULL);
        let lanes_max = self.lanes_max.limit_for(self.options.page_bytes_max);
        let pages_max = lanes_max + usize::from(self.options.prefetch);
        let backlog_max = self.options.backlog_max.saturating_add(self.lanes_max.extra());
        if in_flight >= lanes_max || backlog.pages + in_flight >= pages_max || backlog.pages > backlog_max {
            return None;
        }
        // The caller may want to pause after the last page of an ordered range, before anything else is read.
        while self.has_ended_ordered_range() && !backlog.has_ordered {
            self.stages.pop_front();
            self.sizer.forget_value_sizes();
        }
        if self.lanes.iter().all(|lane| lane.is_reading) && !self.streams_saturate_link(lanes_max) {
            self.open_lane();
        }
        let takes_chunk = backlog.pages <= STREAM_BACKLOG_MAX;
        let lane = self.lanes.iter_mut().find(|lane| !lane.is_reading && (takes_chunk || !lane.rest.is_streamed))?;
        let PagerOptions { keys_only, revision, .. } = self.options;
        let limit = lane.limit.min(self.sizer.limit);
        let is_streamed = lane.rest.is_streamed;
        // Estimate the page's load from its key count only if the value sizes are known and similar. Otherwise assume a
        // full page.
        let keys = lane
            .rest
            .keys()
            .filter(|_| limit > PageSizer::INITIAL_LIMIT && lanes_max == self.options.lanes + self.lanes_max.extra());
        let load = keys.map_or(LOAD_FULL, |keys| keys as usize * LOAD_FULL / limit as usize);
        lane.is_reading = true;
        lane.load_percent = load.clamp(LOAD_MIN, LOAD_FULL);
        let request = ReadRange { range: lane.rest.range.clone(), limit, keys_only, revision };
        Some((ReadId { id: lane.id, limit, is_streamed }, request))
    }

    /// Whether the open streams load the link as much as `pages` pages would. Another lane would then only disturb the
    /// key order.
    fn streams_saturate_link(&self, pages: usize) -> bool {
        let streams = || self.lanes.iter().filter(|lane| lane.rest.is_streamed);
        let keys: u64 = streams().filter_map(|lane| lane.rest.keys()).sum();
        streams().count() >= STREAMS_MAX || keys > pages as u64 * self.sizer.target_limit.unsigned_abs()
    }

    /// Starts the next part, if its size is known.
    fn open_lane(&mut self) {
        let keys_max = self.part_keys_max(0) / PART_PAGES_MAX;
        if let Some(rest) = self.stages[0].take(keys_max) {
            let limit = self.sizer.limit_at(&rest.last_seen_key);
            self.lanes.push(Lane::new(self.last_id, rest, limit));
        }
    }

    /// Removes the part that a request probed, and returns it with its stage.
    fn take_probed(&mut self, read: ReadId) -> Option<(usize, Part)> {
        self.stages.iter_mut().enumerate().find_map(|(stage, parts)| Some((stage, parts.take_probed(read.id)?)))
    }

    fn read_again(&mut self, read: ReadId) {
        if let Some((stage, part)) = self.take_probed(read) {
            self.stages[stage].add(part.probed());
        }
        for lane in self.lanes.iter_mut().filter(|lane| lane.id == read.id) {
            // Lower this lane's own limit, because other lanes may raise the shared one again.
            lane.is_reading = false;
            lane.limit = (lane.limit / 4).max(1);
            lane.rest.is_streamed = false;
        }
    }

    /// Whether to stream long ranges. Never on a link that needs small pages, because the server chooses the chunk size.
    fn can_stream(&self) -> bool {
        self.uses_streams && self.sizer.bytes() >= self.options.page_bytes_max
    }

    fn is_ordered(&self, stage: usize) -> bool {
        stage + 1 < self.stages.len()
    }

    fn part_keys_max(&self, stage: usize) -> u64 {
        let keys_min =
            if self.is_ordered(stage) && self.options.lanes > 1 { ORDERED_PART_KEYS_MIN } else { PART_KEYS_MIN };
        (PART_PAGES_MAX * self.sizer.target_limit.unsigned_abs()).max(keys_min).min(self.options.part_keys_max)
    }
}
