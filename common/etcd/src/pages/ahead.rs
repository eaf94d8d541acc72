//! The task that reads ahead of the caller of [`Pages`](super::Pages).

use std::sync::Arc;

use common_etcd_core::kv::KeyRange;
use common_etcd_core::pager::{Backlog, Pager, PagerOptions, RangePage, StreamId};
use common_etcd_core::request::{Page, ReadRange};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::{Notify, mpsc};

use super::ScanOptions;
use super::parts::{Part, cut, keys_after, read_capped, read_fitting, sampled_keys};
use crate::cluster::Etcd;
use crate::error::Error;
use crate::range_stream::RangeStreams;

/// The most values in a first page. It is low, because nothing is known about their size, and a CRD can have 100 KB.
const FIRST_VALUES_MAX: i64 = 32;

pub(super) enum Queued {
    Page(Page),
    Part(Part),
}

pub(super) struct ReadAhead {
    pub(super) etcd: Etcd,
    pub(super) options: ScanOptions,
    /// Its capacity limits the pages in flight.
    pub(super) queue: mpsc::Sender<Queued>,
}

impl ReadAhead {
    /// Queues all pages. After the first, it waits for `is_continued`.
    pub(super) async fn run(self, ranges: Vec<KeyRange>, is_continued: Arc<Notify>) -> Result<(), Error> {
        let ScanOptions { limit, keys_only, is_batched, .. } = self.options;
        let first_limit = if keys_only { limit } else { limit.min(FIRST_VALUES_MAX) };
        let mut is_continued = Some(is_continued);
        for ranges in ranges.chunks(if is_batched { usize::MAX } else { self.queue.max_capacity() }) {
            let requests = Vec::from_iter(ranges.iter().map(|range| self.request(range.clone(), first_limit)));
            let mut first_pages = if is_batched {
                self.etcd.read_many(requests)
            } else {
                let reads = Vec::from_iter(requests.into_iter().map(|first| read_fitting(self.etcd.clone(), first)));
                stream::iter(join_all(reads).await).boxed()
            };
            for range in ranges {
                let page = first_pages.try_next().await?.expect("each request has a result");
                let rest = page.rest(range.clone());
                let rest_keys = page.count - page.kvs.len() as i64;
                let is_short = rest_keys <= keys_after(&page, limit);
                self.send(page).await;
                if let Some(is_continued) = is_continued.take() {
                    is_continued.notified().await;
                }
                match rest {
                    Some(rest) if is_short => self.start_part(rest, rest_keys, false).await,
                    Some(rest) => self.read_long(rest).await?,
                    None => {}
                }
            }
        }
        Ok(())
    }

    /// Reads the rest of a long range. The pager keeps etcd from counting all of it for each page.
    async fn read_long(&self, range: KeyRange) -> Result<(), Error> {
        let ScanOptions { keys_only: wants_keys, revision, is_paced, .. } = self.options;
        let Some(range) = self.read_stream(range).await else { return Ok(()) };
        let keys_only = wants_keys || !is_paced;
        let options = PagerOptions { keys_only, revision, start_full: keys_only, ..PagerOptions::default() };
        let mut pager = Pager::new(std::slice::from_ref(&range), options);
        while !pager.is_finished() {
            let (ids, requests): (Vec<_>, Vec<_>) = std::iter::from_fn(|| pager.next_read(Backlog::default())).unzip();
            let reads = Vec::from_iter(requests.into_iter().map(|request| read_capped(&self.etcd, request)));
            for (id, response) in ids.into_iter().zip(join_all(reads).await) {
                let Some(response) = response? else {
                    pager.on_too_large(id);
                    continue;
                };
                let Some(page) = pager.on_response(id, response, 0) else { continue };
                let more = page.range.end != range.end;
                if keys_only == wants_keys {
                    self.send(Page { kvs: page.kvs, more, count: 0, revision: page.revision }).await;
                } else {
                    self.read_values(page, more).await?;
                }
            }
        }
        Ok(())
    }

    /// Reads values with `RangeStream` as far as possible, and returns the rest of the range. At the newest revision, a
    /// stream's snapshot would fall behind the caller's other reads.
    async fn read_stream(&self, mut range: KeyRange) -> Option<KeyRange> {
        if self.options.keys_only || self.options.revision == 0 || !self.etcd.has_range_stream() {
            return Some(range);
        }
        let streams = RangeStreams::default();
        loop {
            let request = self.request(range.clone(), 0);
            let Some(chunk) = streams.next(&self.etcd, Some(StreamId::default()), &request, 0).await else {
                return Some(range);
            };
            let rest = chunk.rest(range);
            self.send(Page { count: 0, ..chunk }).await;
            range = rest?;
        }
    }

    /// Starts to read the values of listed keys. `more` tells whether the range continues after them.
    async fn read_values(&self, listed: RangePage, more: bool) -> Result<(), Error> {
        let mut samples = self.etcd.get_many(sampled_keys(&listed.kvs), self.options.revision);
        let mut sizes = Vec::new();
        while let Some(sample) = samples.try_next().await? {
            sizes.push(sample.map_or(0, |kv| kv.value.len()));
        }
        for (range, keys) in cut(&listed, &sizes) {
            let more = more || range.end != listed.range.end;
            self.start_part(range, keys, more).await;
        }
        Ok(())
    }

    async fn start_part(&self, range: KeyRange, keys: i64, more: bool) {
        if let Ok(place) = self.queue.reserve().await {
            place.send(Queued::Part(Part::start(&self.etcd, self.request(range, keys.max(1)), more)));
        }
    }

    async fn send(&self, page: Page) {
        // The receiver's owner aborts this task when it is dropped.
        let _ = self.queue.send(Queued::Page(page)).await;
    }

    fn request(&self, range: KeyRange, limit: i64) -> ReadRange {
        ReadRange { range, limit, keys_only: self.options.keys_only, revision: self.options.revision }
    }
}
