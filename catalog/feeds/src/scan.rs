//! Paged reads.

use common_etcd::{Error, Etcd};
use common_etcd_core::kv::{KeyRange, Revision};
use common_etcd_core::pager::{Backlog, Pager, PagerOptions, RangePage};

use crate::page_reader::PageReader;
use crate::site::ClusterFeedConfig;

/// The usual size of a page. As JSON, it fits into one batch.
pub(crate) const PAGE_BYTES: usize = 1 << 20;

/// Reads ranges in key order at one revision, within the site's read limits.
pub(crate) struct Scan<'a> {
    reader: PageReader<'a>,
    pager: Pager,
}

impl<'a> Scan<'a> {
    pub fn new(site: &'a ClusterFeedConfig, etcd: &'a Etcd, ranges: &[KeyRange], revision: Revision) -> Scan<'a> {
        let options =
            PagerOptions { revision, ordered_ranges: ranges.len(), page_bytes_max: PAGE_BYTES, ..Default::default() };
        Scan { reader: PageReader::new(&site.limits, etcd), pager: Pager::new(ranges, options) }
    }

    /// The next page; `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<RangePage>, Error> {
        while let Some((id, request)) = self.pager.next_read(Backlog::default()) {
            self.reader.throttle().await;
            let can_shrink = request.limit > 1;
            let result = self.reader.read(request).await;
            match self.reader.record(result) {
                Ok((page, took_ms)) => {
                    if let Some(page) = self.pager.on_response(id, page, took_ms) {
                        return Ok(Some(page));
                    }
                }
                Err(Error::MessageTooLarge { .. }) if can_shrink => self.pager.on_too_large(id),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// The expected number of keys in the ranges that the scan has started reading.
    pub fn expected_keys(&self) -> u64 {
        self.pager.expected_keys()
    }
}
