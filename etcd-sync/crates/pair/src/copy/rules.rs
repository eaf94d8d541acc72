//! Finds scope rules that match no key, usually because of a typo.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::rules::Rule;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

/// Keys read at once, without values.
const PAGE: i64 = 10_000;

/// Ranges that are searched concurrently.
const RANGES_AT_ONCE: usize = 16;

/// Maximum number of keys to scan per rule. Beyond it, the rule counts as matching. `plan` scans all keys.
const KEYS_MAX: usize = 200_000;

/// The text of each rule that takes effect on no key of this cluster.
pub async fn unmatched_rules(etcd: &Etcd, scope: &Scope) -> Result<Vec<String>, Error> {
    let rules = scope.rules();
    // Rules that need values are counted by `plan` instead.
    let mut matched: Vec<bool> = rules.iter().map(Rule::needs_content).collect();
    // Each range is read once, for all rules that can match in it.
    let mut ranges: Vec<(KeyRange, Vec<usize>)> = Vec::new();
    for (index, rule) in rules.iter().enumerate().filter(|(index, _)| !matched[*index]) {
        for range in scope.ranges_of(rule) {
            match ranges.iter_mut().find(|(known, _)| *known == range) {
                Some((_, indexes)) => indexes.push(index),
                None => ranges.push((range, vec![index])),
            }
        }
    }
    let searches = iter(ranges).map(|(range, indexes)| matching(etcd, scope, range, indexes));
    let found: Vec<Vec<usize>> = searches.buffer_unordered(RANGES_AT_ONCE).try_collect().await?;
    found.into_iter().flatten().for_each(|index| matched[index] = true);
    let unmatched = rules.iter().zip(matched).filter(|(_, matched)| !matched);
    Ok(unmatched.map(|(rule, _)| rule.text().to_owned()).collect())
}

/// The subset of `indexes` whose rules take effect on a key in `range`.
async fn matching(etcd: &Etcd, scope: &Scope, range: KeyRange, indexes: Vec<usize>) -> Result<Vec<usize>, Error> {
    let mut unmatched = indexes.clone();
    let mut keys = 0;
    let mut pages = etcd.pages(ReadRange { range, limit: PAGE, keys_only: true, revision: 0 });
    while !unmatched.is_empty()
        && let Some(page) = pages.next().await?
    {
        for found in page.kvs.iter().filter_map(|kv| scope.effective_rule_of(&kv.key, None)) {
            unmatched.retain(|index| *index != found);
        }
        keys += page.kvs.len();
        if keys >= KEYS_MAX {
            unmatched.clear();
        }
    }
    Ok(indexes.into_iter().filter(|index| !unmatched.contains(index)).collect())
}
