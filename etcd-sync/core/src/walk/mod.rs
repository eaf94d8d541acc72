//! Walks the same key ranges of two clusters in lockstep, a page at a time: the leading side sets the pace, the other is
//! read over exactly the range each leading page covers. Memory holds a few pages, whatever the number of keys.
//!
//! Where the next page begins is known only when one has come, so over a slow link one page at a time leaves it idle for a
//! round trip each. A walk may therefore have several lanes: each reads one of its [`Parts`], page by page.

mod chunk;
mod cuts;
mod page_size;
mod parts;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub use self::chunk::{Chunk, Joined, join};
pub use self::page_size::PageBudget;
use self::page_size::{Lanes, PageSizer};
use self::parts::{Part, Parts};
use crate::etcd::kv::{KeyRange, KeyValue, Revision, successor};
use crate::etcd::request::{Page, ReadRange};
use crate::link::side::Side;

/// How a walk reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalkOptions {
    /// The side whose pages set the pace.
    pub lead: Side,
    /// Read no values, on both sides.
    pub keys_only: bool,
    /// Revision to read the leading side at; 0 is the newest at each page.
    pub lead_revision: Revision,
    /// The same for the other side.
    pub follow_revision: Revision,
    /// Read the next leading page while this one is worked on.
    pub prefetch: bool,
    /// Leading pages under way at once, at most. With more than one, chunks do not come in the order of the keys.
    pub lanes: usize,
    /// So many ranges are walked one after the other first, each in one lane, before anything else is begun.
    pub alone: usize,
    /// What the leading side's pages begin with.
    pub begin: PageBudget,
    /// Bytes of a leading page, at most.
    pub page_bytes_max: usize,
    /// A range with more keys is read in parts, even if they make only a few pages.
    pub part_keys_max: u64,
}

impl WalkOptions {
    /// Keys and values of both sides, each page at the newest revision, one after the other in key order.
    pub fn new(lead: Side) -> Self {
        WalkOptions {
            lead,
            keys_only: false,
            lead_revision: 0,
            follow_revision: 0,
            prefetch: false,
            lanes: 1,
            alone: 0,
            begin: PageBudget::FULL,
            page_bytes_max: PageBudget::FULL.bytes,
            part_keys_max: u64::MAX,
        }
    }
}

/// Whose read it is; its answer comes back with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The cluster to read.
    pub side: Side,
    id: u64,
    limit: i64,
    took_ms: u64,
}

impl Ask {
    fn with(side: Side, id: u64, read: ReadRange) -> (Ask, ReadRange) {
        (Ask { side, id, limit: read.limit, took_ms: 0 }, read)
    }

    /// The same, answered after so long. Without it a page counts as one that came at once.
    pub fn took(self, took_ms: u64) -> Self {
        Ask { took_ms, ..self }
    }
}

/// A range of more pages is cut, unless it has so few keys that its probes would cost more than they save.
const PART_PAGES_MAX: u64 = 3;
const PART_KEYS_LEAST: u64 = 500;

/// Leading pages that are read on the other side at once: a read of the standby waits for the writes before it, and one at a time would leave
/// it without further ones. When more than these wait, the leading side is fast enough, and no lane reads on.
const FOLLOWED_AT_ONCE: usize = 3;

/// The state of a walk. Call [`Walk::next_read`] until it gives nothing, feed each answer to [`Walk::page`].
#[derive(Debug)]
pub struct Walk {
    options: WalkOptions,
    /// What no lane has begun: the ranges that are walked alone, in their order, and the others.
    alone: VecDeque<Part>,
    parts: Parts,
    lanes: Vec<Lane>,
    lanes_max: Lanes,
    last_id: u64,
    lead_pages: VecDeque<LeadPage>,
    lead_size: PageSizer,
    follow_size: PageSizer,
    paused: bool,
    /// Keys the leading side has in all, as far as known.
    expected: u64,
    walked: u64,
}

/// A part that is being read.
#[derive(Debug)]
struct Lane {
    id: u64,
    /// What is left of it; a page under way is a part of that.
    rest: Part,
    is_reading: bool,
    alone: bool,
    /// Keys that make a page here: another lane may be among smaller values.
    limit: i64,
}

#[derive(Debug)]
struct LeadPage {
    /// Of the read of the other side, while that is under way.
    follow_read: Option<u64>,
    range: KeyRange,
    kvs: std::vec::IntoIter<KeyValue>,
    revision: Revision,
    /// Of a range that is walked alone.
    alone: bool,
}

impl Walk {
    /// A walk over disjoint ranges.
    pub fn new(ranges: &[KeyRange], options: WalkOptions) -> Self {
        let mut lead_size = PageSizer::new(options.keys_only, options.begin.bytes.min(options.page_bytes_max));
        if options.keys_only && options.lead == Side::Standby {
            lead_size.begin_full();
        }
        let mut ranges = ranges.iter().cloned().map(Part::new);
        let (alone, mut parts): (VecDeque<_>, _) = (ranges.by_ref().take(options.alone).collect(), Parts::default());
        // What has to wait anyway is counted meanwhile.
        ranges.for_each(|part| parts.add(if alone.is_empty() { part } else { part.probed() }));
        Walk {
            options,
            alone,
            parts,
            lanes: Vec::new(),
            lanes_max: Lanes::new(options.lanes, options.begin.lanes),
            last_id: 0,
            lead_pages: VecDeque::new(),
            lead_size,
            follow_size: PageSizer::new(options.keys_only, PageBudget::FULL.bytes),
            paused: false,
            expected: 0,
            walked: 0,
        }
    }

    /// The next read to make, if any; for each lane at most one is under way on each side.
    pub fn next_read(&mut self) -> Option<(Ask, ReadRange)> {
        let is_alone = self.lead_pages.iter().any(|page| page.alone);
        let at_once = if is_alone { 1 } else { self.lanes_max.now().min(FOLLOWED_AT_ONCE) };
        if let Some(page) = self.lead_pages.iter_mut().take(at_once).find(|page| page.follow_read.is_none()) {
            self.last_id += 1;
            page.follow_read = Some(self.last_id);
            let range = page.range.clone();
            let read = self.read(range, self.options.follow_revision, &self.follow_size);
            return Some(Ask::with(self.follow(), self.last_id, read));
        }
        self.next_lead_read()
    }

    /// The same of the leading side only, for who has no room for a chunk now.
    pub fn next_lead_read(&mut self) -> Option<(Ask, ReadRange)> {
        if self.paused {
            return None;
        }
        self.last_id += 1;
        self.next_lead_page().or_else(|| {
            let range = self.parts.next_probe(self.last_id)?;
            let probe = ReadRange { range, limit: 1, keys_only: true, revision: self.options.lead_revision };
            Some(Ask::with(self.options.lead, self.last_id, probe))
        })
    }

    fn next_lead_page(&mut self) -> Option<(Ask, ReadRange)> {
        let under_way = self.lanes.iter().filter(|lane| lane.is_reading).count();
        let lanes_max = self.lanes_max.within(self.options.page_bytes_max);
        let pages_max = lanes_max + usize::from(self.options.prefetch);
        let waiting = self.lead_pages.len();
        if under_way >= lanes_max || waiting + under_way >= pages_max || waiting > FOLLOWED_AT_ONCE {
            return None;
        }
        if under_way == self.lanes.len() {
            self.open_lane();
        }
        let lane = self.lanes.iter_mut().find(|lane| !lane.is_reading)?;
        lane.is_reading = true;
        let (id, range, limit) = (lane.id, lane.rest.range.clone(), lane.limit.min(self.lead_size.limit));
        let read = self.read(range, self.options.lead_revision, &self.lead_size);
        Some(Ask::with(self.options.lead, id, ReadRange { limit, ..read }))
    }

    /// Takes the answer to a read. Gives the chunk that is now known on both sides.
    pub fn page(&mut self, ask: Ask, page: Page) -> Option<Chunk> {
        if let Some(part) = self.parts.take_probed(ask.id) {
            self.expected += if part.is_new { page.count.unsigned_abs() } else { 0 };
            self.parts.add_counted(part.range, &page, self.part_keys_max());
            return None;
        }
        if ask.side == self.options.lead {
            self.lanes_max.came(ask.took_ms);
            self.lanes_max.met(page.size_bytes());
            self.lead_page(ask, page);
            return None;
        }
        self.follow_size.learn(&page, ask.took_ms, PageBudget::FULL.bytes);
        let index = self.lead_pages.iter().position(|lead| lead.follow_read == Some(ask.id))?;
        let lead = &mut self.lead_pages[index];
        lead.follow_read = None;
        let end = match page.kvs.last() {
            Some(last) if page.more => successor(&last.key),
            _ => lead.range.end.clone(),
        };
        let range = KeyRange { start: lead.range.start.clone(), end: end.clone() };
        let count = lead.kvs.as_slice().partition_point(|kv| range.contains(&kv.key));
        let kvs: Vec<_> = lead.kvs.by_ref().take(count).collect();
        self.walked += kvs.len() as u64;
        let lead_revision = lead.revision;
        if page.more {
            lead.range.start = end;
        } else {
            self.lead_pages.remove(index);
        }
        let follow_revision = read_at(self.options.follow_revision, &page);
        Some(Chunk { range, lead: kvs, follow: page.kvs, lead_revision, follow_revision })
    }

    /// Gives the leading page that came last as a chunk without a read of the other side, if `alike` knows that to hold the same: it gives
    /// those keys of the page that count.
    pub fn take_alike(&mut self, alike: impl FnOnce(&KeyRange, &[KeyValue]) -> Option<Vec<KeyValue>>) -> Option<Chunk> {
        let page = self.lead_pages.back().filter(|page| page.follow_read.is_none())?;
        let lead = alike(&page.range, page.kvs.as_slice())?;
        let LeadPage { range, kvs, revision, .. } = self.lead_pages.pop_back()?;
        self.walked += kvs.len() as u64;
        Some(Chunk { range, follow: lead.clone(), lead, lead_revision: revision, follow_revision: 0 })
    }

    /// An answer was larger than may be received: the same range is read again with fewer keys.
    pub fn too_large(&mut self, ask: Ask) {
        // About where its reader gives up.
        self.lanes_max.met(3 * self.options.page_bytes_max);
        self.read_again(ask).too_large(ask.limit);
    }

    /// An answer did not come in time: the same range is read again with fewer keys, and fewer pages are read at once.
    pub fn timed_out(&mut self, ask: Ask) {
        self.read_again(ask).timed_out();
        if ask.side == self.options.lead || ask.side == Side::Primary {
            self.lanes_max.timed_out();
        }
    }

    /// Nothing came of a read. Gives the size of the pages of its side.
    fn read_again(&mut self, ask: Ask) -> &mut PageSizer {
        if let Some(part) = self.parts.take_probed(ask.id) {
            self.parts.add(part.probed());
        }
        if ask.side == self.options.lead {
            for lane in self.lanes.iter_mut().filter(|lane| lane.id == ask.id) {
                // Pages of other lanes may raise the common limit again.
                (lane.is_reading, lane.limit) = (false, (lane.limit / 4).max(1));
            }
            &mut self.lead_size
        } else {
            self.lead_pages
                .iter_mut()
                .filter(|page| page.follow_read == Some(ask.id))
                .for_each(|page| page.follow_read = None);
            &mut self.follow_size
        }
    }

    /// What the leading side's pages have come to, for a later walk to begin with.
    pub fn budget(&self) -> PageBudget {
        PageBudget { bytes: self.lead_size.bytes(), lanes: self.lanes_max.now() }
    }

    /// Starts no read of a leading page until [`Walk::resume`]; what is under way comes to its end.
    pub fn pause(&mut self) {
        self.paused = true;
    }

    /// See [`WalkOptions::prefetch`].
    pub fn prefetches(&self) -> bool {
        self.options.prefetch
    }

    /// Whether [`Walk::pause`] is in force.
    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Goes on after [`Walk::pause`].
    pub fn resume(&mut self) {
        self.paused = false;
    }

    /// Nothing is under way and no page is buffered: everything requested has been given out as chunks.
    pub fn at_rest(&self) -> bool {
        !self.lanes.iter().any(|lane| lane.is_reading) && !self.parts.is_probing() && self.lead_pages.is_empty()
    }

    /// Everything has been walked.
    pub fn finished(&self) -> bool {
        self.alone.is_empty() && self.parts.is_empty() && self.lanes.is_empty() && self.at_rest()
    }

    /// Whether no page of the leading side has covered `key` yet; a page under way does not count.
    pub fn is_ahead(&self, key: &[u8]) -> bool {
        let begun = self.lanes.iter().map(|lane| &lane.rest);
        begun.chain(&self.alone).any(|part| part.range.contains(key)) || self.parts.contains(key)
    }

    /// Whether no chunk with `key`'s place has been given out yet.
    pub fn is_pending(&self, key: &[u8]) -> bool {
        self.is_ahead(key) || self.lead_pages.iter().any(|page| page.range.contains(key))
    }

    /// (keys of the leading side walked, keys it has in all as far as known)
    pub fn progress(&self) -> (u64, u64) {
        (self.walked, self.expected.max(self.walked))
    }

    /// Goes on at other revisions from here (the old ones were compacted); buffered pages are read again.
    pub fn rebase(&mut self, lead_revision: Revision, follow_revision: Revision) {
        (self.options.lead_revision, self.options.follow_revision) = (lead_revision, follow_revision);
        self.parts.forget_probes();
        let pages = self.lead_pages.drain(..).map(|page| (Part::rest(page.range), page.alone));
        for (part, alone) in pages.chain(self.lanes.drain(..).map(|lane| (lane.rest, lane.alone))).rev() {
            if alone { self.alone.push_front(part) } else { self.parts.add(part) }
        }
    }

    fn follow(&self) -> Side {
        match self.options.lead {
            Side::Primary => Side::Standby,
            Side::Standby => Side::Primary,
        }
    }

    fn read(&self, range: KeyRange, revision: Revision, size: &PageSizer) -> ReadRange {
        ReadRange { range, limit: size.limit, keys_only: self.options.keys_only, revision }
    }

    fn part_keys_max(&self) -> u64 {
        (PART_PAGES_MAX * self.lead_size.full.unsigned_abs()).max(PART_KEYS_LEAST).min(self.options.part_keys_max)
    }

    /// Begins the next part, if it is known and its turn has come.
    fn open_lane(&mut self) {
        // Who takes the last chunk of a range that is walked alone may pause before anything behind it is read.
        if self.lanes.iter().any(|lane| lane.alone) || self.lead_pages.iter().any(|page| page.alone) {
            return;
        }
        let (alone, keys_max) = (!self.alone.is_empty(), self.part_keys_max() / PART_PAGES_MAX);
        if let Some(rest) = self.alone.pop_front().or_else(|| self.parts.take(keys_max)) {
            let limit = self.lead_size.limit_at(&rest.sample);
            self.lanes.push(Lane { id: self.last_id, rest, is_reading: false, alone, limit });
        }
    }

    fn lead_page(&mut self, ask: Ask, page: Page) {
        let Some(index) = self.lanes.iter().position(|lane| lane.id == ask.id && lane.is_reading) else { return };
        self.lead_size.learn(&page, ask.took_ms, self.options.page_bytes_max);
        let Lane { id, rest: Part { mut range, is_new, .. }, alone, .. } = self.lanes.remove(index);
        let count = page.count.unsigned_abs();
        self.expected += if is_new { count } else { 0 };
        if let (Some(rest), Some(last)) = (page.rest(range.clone()), page.kvs.last()) {
            range.end = rest.start.clone();
            // To cut a part again takes round trips in which no further lane begins.
            let keys_max = self.part_keys_max().saturating_mul(if is_new { 1 } else { 2 });
            let is_long = !alone && count > page.kvs.len() as u64 + keys_max;
            if !is_long || !self.parts.add_cut(&rest, &last.key) {
                let (rest, limit) = (Part::rest(rest), self.lead_size.limit);
                self.lanes.insert(index, Lane { id, rest, is_reading: false, alone, limit });
            }
        }
        let revision = read_at(self.options.lead_revision, &page);
        self.lead_pages.push_back(LeadPage { follow_read: None, range, kvs: page.kvs.into_iter(), revision, alone });
    }
}

fn read_at(requested: Revision, page: &Page) -> Revision {
    if requested == 0 { page.revision } else { requested }
}
