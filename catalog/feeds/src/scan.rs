//! Paged reads at one revision.

use common_etcd::{Error, Etcd, Pages, ScanOptions};
use common_etcd_core::kv::{KeyRange, Revision};
use common_etcd_core::request::Page;

use crate::pacer::Pacer;
use crate::site::ClusterFeedConfig;

const FIRST_PAGE_KEYS: i64 = 100;

/// Reads ranges in key order, within the site's read limits.
pub(crate) struct Scan<'a> {
    pages: Pages,
    pacer: Pacer<'a>,
    /// The number of keys in the ranges that the scan has started reading.
    pub expected_keys: u64,
}

impl<'a> Scan<'a> {
    pub fn new(site: &'a ClusterFeedConfig, etcd: &'a Etcd, ranges: Vec<KeyRange>, revision: Revision) -> Scan<'a> {
        let is_paced = site.limits.has_fixed_rate;
        let options = ScanOptions { limit: FIRST_PAGE_KEYS, revision, is_paced, ..ScanOptions::default() };
        Scan { pages: etcd.scan(ranges, options), pacer: Pacer::new(&site.limits, etcd), expected_keys: 0 }
    }

    /// The next page; `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<Page>, Error> {
        self.pacer.throttle().await;
        if self.expected_keys > 0 {
            self.pacer.start_probe();
        }
        let Some(page) = self.pages.next().await? else { return Ok(None) };
        self.pacer.record(&page);
        self.expected_keys += page.count.unsigned_abs();
        Ok(Some(page))
    }
}
