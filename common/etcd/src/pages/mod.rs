//! Reads ranges in key order, with several pages in flight.
//!
//! A page's start is known only when the previous page has arrived, and etcd limits a page by its keys and not by its
//! bytes. So a task lists the keys of a long range first, samples the sizes of their values, and then requests the
//! values in parts of about one page.

mod ahead;
mod parts;

use std::sync::Arc;

use common_etcd_core::kv::{KeyRange, Revision};
use common_etcd_core::request::{Page, ReadRange};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use self::ahead::{Queued, ReadAhead};
use self::parts::{Part, output};
use crate::cluster::Etcd;
use crate::error::Error;

/// Pages in flight or unread. They cover a round trip of 100 ms at 1 Gbit/s.
const DISTANT_PAGES_MAX: usize = 12;
const NEARBY_PAGES_MAX: usize = 3;

/// The options of [`Etcd::scan`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ScanOptions {
    /// The most keys in the first page of each range. Later pages hold about 1 MiB.
    pub limit: i64,
    pub keys_only: bool,
    /// The revision to read at; 0 is the newest at each page. A page may then be older than an earlier one.
    pub revision: Revision,
    /// Read the first pages with [`Etcd::read_many`], which suits many small ranges, but may omit leases.
    pub is_batched: bool,
    /// Read one page at a time and no key twice, because the caller limits its rate.
    pub is_paced: bool,
}

/// The pages of some ranges, in order. Dropping it cancels the reads in flight.
///
/// Each range has at least one page, and only its last page may be empty. The first has the range's `count`, and the
/// others have 0.
pub struct Pages {
    etcd: Etcd,
    reader: JoinSet<Result<(), Error>>,
    queue: mpsc::Receiver<Queued>,
    /// The part that the next page comes from.
    part: Option<Part>,
    has_begun: bool,
    is_continued: Arc<Notify>,
    end: Option<Result<(), Error>>,
}

impl Etcd {
    /// Starts to read the ranges. A caller that takes only one page causes no more than a few first pages to be read.
    pub fn scan(&self, ranges: Vec<KeyRange>, options: ScanOptions) -> Pages {
        let pages_max = match options {
            ScanOptions { is_paced: true, .. } => 1,
            _ if self.inner.dialer.compression.has_low_latency() => NEARBY_PAGES_MAX,
            _ => DISTANT_PAGES_MAX,
        };
        let (sender, queue) = mpsc::channel(pages_max);
        let is_continued = Arc::new(Notify::new());
        let mut reader = JoinSet::new();
        let ahead = ReadAhead { etcd: self.clone(), options, queue: sender };
        reader.spawn(Box::pin(ahead.run(ranges, Arc::clone(&is_continued))));
        Pages { etcd: self.clone(), reader, queue, part: None, has_begun: false, is_continued, end: None }
    }

    /// Like [`Etcd::scan`], for one range.
    pub fn pages(&self, ReadRange { range, limit, keys_only, revision }: ReadRange) -> Pages {
        self.scan(vec![range], ScanOptions { limit, keys_only, revision, ..ScanOptions::default() })
    }
}

impl Pages {
    /// Returns the next page, or `None` after the last. Fails like [`Etcd::read`], and then repeats that error.
    pub async fn next(&mut self) -> Result<Option<Page>, Error> {
        if std::mem::replace(&mut self.has_begun, true) {
            self.is_continued.notify_one();
        }
        loop {
            if let Some(end) = &self.end {
                return end.clone().map(|()| None);
            }
            match self.receive().await {
                Ok(Some(page)) if page.more && page.kvs.is_empty() => {}
                Ok(Some(page)) => return Ok(Some(page)),
                end => self.end = Some(end.map(drop)),
            }
        }
    }

    async fn receive(&mut self) -> Result<Option<Page>, Error> {
        let part = match &mut self.part {
            Some(part) => part,
            absent => match self.queue.recv().await {
                Some(Queued::Part(part)) => absent.insert(part),
                Some(Queued::Page(page)) => return Ok(Some(page)),
                None => return output(&mut self.reader).await.map(|()| None),
            },
        };
        let (page, rest) = part.finish(&self.etcd).await?;
        self.part = rest;
        Ok(Some(page))
    }
}
