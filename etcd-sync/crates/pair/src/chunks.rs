//! Reads the same ranges of both clusters, and joins their pages in key order.

use std::collections::VecDeque;

use bytes::Bytes;
use common_etcd::{Error, Etcd, Pages, ScanOptions};
use etcd_sync_config::reads::pace::{ReadCost, ReadThrottle};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, successor};
use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::walk::{Chunk, WalkOptions};

/// The limits of the first page of each range.
const FIRST_KEYS: i64 = 10_000;
const FIRST_VALUES: i64 = 32;

/// The ranges for [`Chunks::skip_bulk`]. They include the pods and Events, because the standby's own can be orphans or
/// dependents of copies.
pub fn walked_ranges(scope: &Scope) -> Vec<KeyRange> {
    [scope.scanned_ranges(), scope.bulk_out_of_scope()].concat()
}

/// A walk over both clusters. Each side is read ahead on its own, with [`Etcd::scan`].
pub struct Chunks<'a> {
    clusters: Sides<&'a Etcd>,
    options: WalkOptions,
    /// Sorted.
    unread: VecDeque<KeyRange>,
    /// The ranges in which the primary is not read, and seems to have no keys.
    standby_only: Vec<KeyRange>,
    /// The leading side, and the other. They start with the next chunk.
    readers: Option<[SideReader; 2]>,
    pace: ReadThrottle<'a>,
    /// The cost of the last chunk.
    uncharged: ReadCost,
    /// Leading keys in all chunks so far, and in all ranges that have begun.
    walked: u64,
    counted: u64,
}

impl<'a> Chunks<'a> {
    /// A walk over disjoint ranges. Of the options, only the leading side, `keys_only` and the revisions apply.
    pub fn new(clusters: Sides<&'a Etcd>, mut ranges: Vec<KeyRange>, options: WalkOptions) -> Self {
        ranges.retain(|range| range.contains(&range.start));
        ranges.sort_by(|one, other| one.start.cmp(&other.start));
        Chunks {
            clusters,
            options,
            unread: ranges.into(),
            standby_only: Vec::new(),
            readers: None,
            pace: ReadThrottle::shared(),
            uncharged: ReadCost::default(),
            walked: 0,
            counted: 0,
        }
    }

    /// Omits the primary's [`Scope::bulk_out_of_scope`]. The ranges must be parts of the [`walked_ranges`].
    pub fn skip_bulk(self, scope: &Scope) -> Self {
        Chunks { standby_only: scope.bulk_out_of_scope(), ..self }
    }

    /// Replaces [`ReadThrottle::shared`], if there is another limit.
    pub fn with_pace(self, pace: Option<ReadThrottle<'a>>) -> Self {
        Chunks { pace: pace.unwrap_or(self.pace), ..self }
    }

    /// The next chunk, or `None` at the end. After a compaction, continue with [`Chunks::rebase`].
    pub async fn next(&mut self) -> Result<Option<Chunk>, Error> {
        // Throttle only between chunks, because a compaction could invalidate a half-read chunk.
        self.pace.charge(std::mem::take(&mut self.uncharged)).await;
        let Some(mut range) = self.unread.front().cloned() else { return Ok(None) };
        let WalkOptions { lead: side, lead_revision, follow_revision, .. } = self.options;
        let mut readers = match self.readers.take() {
            Some(readers) => readers,
            None => [self.start(side, lead_revision), self.start(side.other(), follow_revision)],
        };
        let [lead, follow] = &mut readers;
        let (lead_page, follow_page) =
            tokio::try_join!(lead.next(self.is_read(side, &range)), follow.next(self.is_read(side.other(), &range)))?;
        self.counted += lead_page.count.unsigned_abs();
        let end = end_of(&lead_page).into_iter().chain(end_of(&follow_page)).min();
        self.unread.pop_front();
        if let Some(end) = &end {
            self.unread.push_front(range.from(end.clone()));
            range.end = end.clone();
        }
        let chunk = Chunk {
            range,
            lead_revision: lead_page.read_at(lead_revision),
            follow_revision: follow_page.read_at(follow_revision),
            lead: lead.take_until(lead_page, end.as_ref()),
            follow: follow.take_until(follow_page, end.as_ref()),
        };
        self.walked += chunk.lead.len() as u64;
        self.uncharged = ReadCost::remote(&chunk.lead) + ReadCost::local(&chunk.follow);
        if !lead.options.keys_only && !lead.options.is_paced {
            self.uncharged = self.uncharged + ReadCost::listing(&chunk.lead);
        }
        self.readers = Some(readers);
        Ok(Some(chunk))
    }

    /// Continues after the last chunk, at other revisions.
    pub fn rebase(&mut self, lead_revision: Revision, follow_revision: Revision) {
        self.options = WalkOptions { lead_revision, follow_revision, ..self.options };
        self.readers = None;
        self.counted = self.walked;
    }

    /// Number of leading keys walked, and their total as far as it is known.
    pub fn progress(&self) -> (u64, u64) {
        (self.walked, self.counted.max(self.walked))
    }

    fn start(&self, side: Side, revision: Revision) -> SideReader {
        let ranges = self.unread.iter().filter(|range| self.is_read(side, range)).cloned().collect();
        let keys_only = self.options.keys_only;
        let limit = if keys_only { FIRST_KEYS } else { FIRST_VALUES };
        let options = ScanOptions { limit, keys_only, revision, is_batched: false, is_paced: !(self.pace.awaited)() };
        SideReader { pages: self.clusters.get(side).scan(ranges, options), options, rest: None }
    }

    fn is_read(&self, side: Side, range: &KeyRange) -> bool {
        side == Side::Standby || !self.standby_only.iter().any(|skipped| skipped.contains(&range.start))
    }
}

struct SideReader {
    pages: Pages,
    options: ScanOptions,
    /// The part of the last page that lies after the last chunk.
    rest: Option<Page>,
}

impl SideReader {
    /// The keys after the last chunk. There are none in a range that is not read.
    async fn next(&mut self, is_read: bool) -> Result<Page, Error> {
        match self.rest.take() {
            Some(rest) => Ok(rest),
            None if is_read => Ok(self.pages.next().await?.expect("each range has a last page")),
            None => Ok(Page { kvs: Vec::new(), more: false, count: 0, revision: self.options.revision }),
        }
    }

    /// Returns the keys before `end`, and keeps the rest of the page. `None` is the end of the range.
    fn take_until(&mut self, mut page: Page, end: Option<&Bytes>) -> Vec<KeyValue> {
        if let Some(end) = end.filter(|&end| end_of(&page).as_ref() != Some(end)) {
            let kvs = page.kvs.split_off(page.kvs.partition_point(|kv| kv.key < *end));
            self.rest = Some(Page { kvs, count: 0, ..page });
        }
        page.kvs
    }
}

/// The first key that a page does not cover, unless it ends its range.
fn end_of(page: &Page) -> Option<Bytes> {
    page.kvs.last().filter(|_| page.more).map(|last| successor(&last.key))
}
