//! Lists the keys in scope at one revision. Unlike a watch, these reads do not block the writes of other clients.

use std::collections::VecDeque;

use bytes::Bytes;
use common_etcd::{Error, Etcd, Pages};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;

const KEYS_PAGE: i64 = 5_000;

/// The most keys that [`leased_plain_keys`] returns.
const LEASED_KEYS_MAX: usize = 10_000;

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
        let ranges = scope.ranges().iter().flat_map(|range| range.without(&bulk)).collect();
        Listing::of_ranges(etcd, scope, ranges, revision)
    }

    fn of_ranges(etcd: &'a Etcd, scope: &'a Scope, mut ranges: Vec<KeyRange>, revision: Revision) -> Self {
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

/// Lists the plain keys in scope that have a lease now.
pub async fn leased_plain_keys(etcd: &Etcd, scope: &Scope) -> Result<Vec<KeyValue>, Error> {
    let mut listing = Listing::of_ranges(etcd, scope, scope.plain_ranges(), 0);
    let mut leased = Vec::new();
    while leased.len() < LEASED_KEYS_MAX
        && let Some(kv) = listing.next().await?
    {
        if kv.lease != 0 {
            leased.push(KeyValue { key: Bytes::copy_from_slice(&kv.key), value: Bytes::new(), ..kv });
        }
    }
    Ok(leased)
}
