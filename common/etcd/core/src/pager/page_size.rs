//! How many keys a pager reads at once, and how many pages.

use crate::request::Page;

/// A page is to come within this time: over a slow link it holds fewer bytes than it might.
const PAGE_MS: u64 = 2_000;

/// Bytes of a page where nothing else limits it.
const PAGE_BYTES: usize = 2 * 1024 * 1024;

/// No page is made smaller than this for its time: where a round trip takes long, small pages only take more of them.
const PAGE_BYTES_LEAST: usize = 64 * 1024;

/// So many pages in good time, one after the other, and one more may be under way.
const GOOD_PAGES: u32 = 16;

/// How large a page should be and how many may be under way at once, as the pages before have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageBudget {
    /// Bytes of a page, about.
    pub bytes: usize,
    /// Pages under way at once, at most.
    pub lanes: usize,
}

impl PageBudget {
    /// What a fast link gets.
    pub const FULL: PageBudget = PageBudget { bytes: PAGE_BYTES, lanes: usize::MAX };
}

impl Default for PageBudget {
    fn default() -> Self {
        PageBudget::FULL
    }
}

/// Finds the number of keys for a page that arrives within two seconds and has at most 2 MiB.
#[derive(Debug)]
pub struct PageSizer {
    pub(super) limit: i64,
    /// What the limit is growing towards.
    pub(super) full: i64,
    /// The directories that the last pages have ended in, and the limit there; `None` where no values are read.
    known: Option<Vec<(Vec<u8>, i64)>>,
    most_keys: i64,
    /// Lowered by a page that was too large, and raised slowly: where large values lie among small ones, more of them follow.
    ceiling: i64,
    bytes: usize,
}

impl PageSizer {
    pub(super) const FIRST: i64 = 100;
    /// Pages whose directory is remembered: more than there are lanes.
    const KNOWN: usize = 16;
    /// Without values a page cannot surprise by its size.
    const FIRST_KEYS: i64 = 1_500;
    /// Cap for pages with values: a run of 1 MiB values behind small ones must not make the server build gigabytes.
    const MOST_VALUES: i64 = 2_000;
    const MOST_KEYS: i64 = 10_000;
    /// What a page may hold in any case: a cap in proportion to its bytes must not leave a page without keys.
    const CAP_LEAST: i64 = 16;

    /// A sizer that starts with pages of about `bytes`.
    pub fn new(keys_only: bool, bytes: usize) -> Self {
        let (limit, most_keys) =
            if keys_only { (Self::FIRST_KEYS, Self::MOST_KEYS) } else { (Self::FIRST, Self::MOST_VALUES) };
        let known = (!keys_only).then(Vec::new);
        PageSizer { limit, full: most_keys, known, most_keys, ceiling: most_keys, bytes: bytes.max(1) }
    }

    /// The number of keys to request next.
    pub fn limit(&self) -> i64 {
        self.limit
    }

    /// No small page first: neither a link nor values can surprise.
    pub(super) fn begin_full(&mut self) {
        self.limit = self.cap();
    }

    /// The limit for a first page that holds this key. In another resource it is small again: its values may be much larger.
    pub(super) fn limit_at(&self, key: &[u8]) -> i64 {
        let Some(known) = self.known.as_ref().filter(|_| !key.is_empty()) else { return self.limit };
        known.iter().find(|(known, _)| known == directory(key)).map_or(Self::FIRST, |(_, limit)| *limit)
    }

    /// Bytes that a page should have.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// A page has come after `took_ms`; no page should have more than `most_bytes`.
    pub fn learn(&mut self, page: &Page, took_ms: u64, most_bytes: usize) {
        let Some(last) = page.kvs.last() else { return };
        let bytes: usize = page.kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 32).sum();
        if took_ms > PAGE_MS {
            let in_time = (bytes as u64 * PAGE_MS / took_ms) as usize;
            // A server that stalled once says little about the link.
            self.bytes = in_time.clamp(self.bytes / 4, self.bytes).max(PAGE_BYTES_LEAST.min(self.bytes));
        } else if took_ms < PAGE_MS / 2 && bytes >= self.bytes / 2 {
            self.bytes = (self.bytes * 2).min(most_bytes.max(1));
        }
        let fitting = (self.bytes as u64 * page.kvs.len() as u64 / bytes as u64).max(1) as i64;
        self.ceiling = (self.ceiling + 1 + self.ceiling / 32).min(self.most_keys);
        self.full = fitting.min(self.cap()).min(self.ceiling);
        self.limit = self.full.min(self.limit * 4);
        if let Some(known) = &mut self.known {
            known.insert(0, (directory(&last.key).to_vec(), self.limit));
            known.truncate(Self::KNOWN);
        }
    }

    /// On a slow link the values behind small ones must not be large and many either.
    fn cap(&self) -> i64 {
        ((self.most_keys as u64 * self.bytes as u64 / PAGE_BYTES as u64) as i64).clamp(Self::CAP_LEAST, self.most_keys)
    }

    /// A page of so many keys was too large to be received.
    pub fn too_large(&mut self, keys: i64) {
        self.ceiling = self.ceiling.min(keys / 4).max(1);
        self.limit = self.limit.min(self.ceiling);
    }

    /// A page did not come in time.
    pub fn timed_out(&mut self) {
        self.limit = (self.limit / 4).max(1);
        self.bytes = (self.bytes / 4).max(PAGE_BYTES_LEAST.min(self.bytes));
    }
}

/// `/registry/secrets` of a key below it.
fn directory(key: &[u8]) -> &[u8] {
    &key[..(0..key.len()).filter(|&at| key[at] == b'/').take(3).last().unwrap_or(0)]
}

/// How many pages may be under way at once: half as many after one that did not come in time, one more after many that did.
#[derive(Debug)]
pub(super) struct Lanes {
    now: usize,
    most: usize,
    good: u32,
    /// Bytes of the largest page lately.
    largest: usize,
}

impl Lanes {
    pub(super) fn new(most: usize, begin: usize) -> Self {
        Lanes { now: begin.clamp(1, most.max(1)), most: most.max(1), good: 0, largest: 0 }
    }

    pub(super) fn now(&self) -> usize {
        self.now
    }

    /// Fewer than that while some pages are much larger than `page_bytes`: those under way may all be so.
    pub(super) fn within(&self, page_bytes: usize) -> usize {
        (self.most * (page_bytes + page_bytes / 4) / self.largest.max(1)).clamp(1, self.now)
    }

    /// A page had so many bytes.
    pub(super) fn met(&mut self, bytes: usize) {
        self.largest = bytes.max(self.largest - self.largest / 128);
    }

    pub(super) fn came(&mut self, took_ms: u64) {
        self.good = if took_ms > 2 * PAGE_MS { 0 } else { self.good + 1 };
        if self.good >= GOOD_PAGES && self.now < self.most {
            (self.now, self.good) = (self.now + 1, 0);
        }
    }

    pub(super) fn timed_out(&mut self) {
        (self.now, self.good) = ((self.now / 2).max(1), 0);
    }
}
