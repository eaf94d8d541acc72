//! Lists the keys in scope at one revision. Unlike a watch, these reads do not block the writes of other clients.

use std::collections::VecDeque;

use common_etcd::{Error, Etcd, Pages};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;

const KEYS_PAGE: i64 = 5_000;

/// The keys whose names are in scope, in ascending order and without their values.
pub struct Listing<'a> {
    etcd: &'a Etcd,
    scope: &'a Scope,
    revision: Revision,
    ranges: VecDeque<KeyRange>,
    pages: Option<Pages<'a>>,
    unread: VecDeque<KeyValue>,
}

impl<'a> Listing<'a> {
    pub fn new(etcd: &'a Etcd, scope: &'a Scope, revision: Revision) -> Self {
        let bulk = scope.bulk_out_of_scope();
        let mut ranges: Vec<KeyRange> = scope.ranges().iter().flat_map(|range| range.without(&bulk)).collect();
        ranges.sort_by(|one, other| one.start.cmp(&other.start));
        Listing { etcd, scope, revision, ranges: ranges.into(), pages: None, unread: VecDeque::new() }
    }

    /// Returns the next key, or `None` at the end. It is a slice of its page, so copy it before keeping it long.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        loop {
            if let Some(kv) = self.unread.pop_front() {
                return Ok(Some(kv));
            }
            if let Some(pages) = &mut self.pages
                && let Some(page) = pages.next().await?
            {
                self.unread.extend(page.kvs.into_iter().filter(|kv| self.scope.in_scope(&kv.key)));
                continue;
            }
            let Some(range) = self.ranges.pop_front() else { return Ok(None) };
            let request = ReadRange { range, limit: KEYS_PAGE, keys_only: true, revision: self.revision };
            self.pages = Some(self.etcd.pages(request));
        }
    }
}
