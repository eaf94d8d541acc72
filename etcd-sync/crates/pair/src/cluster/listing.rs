//! Lists the keys in scope at one revision. Unlike a watch, these reads do not block the writes of other clients.

use std::collections::VecDeque;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_config::reads::pace::{ReadCost, ReadThrottle};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::scope::Scope;

use super::read::Scan;

const KEYS_PAGE: i64 = 5_000;

/// The most keys that [`leased_keys`] returns.
pub const LEASED_KEYS_MAX: usize = 10_000;

/// The keys whose names are in scope, in ascending order and without their values.
pub struct Listing<'a> {
    /// `None` lists every key of the ranges.
    scope: Option<&'a Scope>,
    pages: Scan<'a>,
    unread: VecDeque<KeyValue>,
}

impl<'a> Listing<'a> {
    pub fn new(etcd: &'a Etcd, scope: &'a Scope, revision: Revision) -> Self {
        Listing::of_ranges(etcd, Some(scope), scope.scanned_ranges(), revision)
    }

    fn of_ranges(etcd: &'a Etcd, scope: Option<&'a Scope>, mut ranges: Vec<KeyRange>, revision: Revision) -> Self {
        ranges.sort_by(|one, other| one.start.cmp(&other.start));
        Listing { scope, pages: Scan::keys(etcd, ranges, KEYS_PAGE).at(revision), unread: VecDeque::new() }
    }

    /// Returns the next key, or `None` at the end. It is a slice of its page, so copy it before keeping it long.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        loop {
            if let Some(kv) = self.unread.pop_front() {
                return Ok(Some(kv));
            }
            let Some(page) = self.pages.next().await? else { return Ok(None) };
            ReadThrottle::shared().charge(ReadCost::local(&page.kvs)).await;
            let is_listed = |kv: &KeyValue| self.scope.is_none_or(|scope| scope.in_scope(&kv.key));
            self.unread.extend(page.kvs.into_iter().filter(is_listed));
        }
    }
}

/// Lists the keys in some ranges that have a lease now, except those that `scope` excludes from its own ranges.
pub async fn leased_keys(etcd: &Etcd, scope: &Scope, ranges: Vec<KeyRange>) -> Result<Vec<Bytes>, Error> {
    let is_excluded = |key: &[u8]| scope.ranges().iter().any(|range| range.contains(key)) && !scope.in_scope(key);
    let mut listing = Listing::of_ranges(etcd, None, ranges, 0);
    let mut leased = Vec::new();
    while leased.len() < LEASED_KEYS_MAX
        && let Some(kv) = listing.next().await?
    {
        if kv.lease != 0 && !is_excluded(&kv.key) {
            leased.push(Bytes::copy_from_slice(&kv.key));
        }
    }
    Ok(leased)
}
