//! Counts the user data on the primary that is not synchronized.

mod by_content;

use std::collections::BTreeMap;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::{Decision, Reason, STATE_ROOT, Scope};
use etcd_sync_planner::preflight::switch::{Cause, FilteredFact};

use self::by_content::Candidates;

/// Keys read at once.
const PAGE: i64 = 10_000;

/// Keys that an API server writes outside its prefix, and that Kubernetes creates in the namespace `default`.
const COMPACTOR: &[u8] = b"compact_rev_key";
const DEFAULT_OBJECTS: [&[u8]; 2] = [b"namespaces/default", b"serviceaccounts/default/default"];

/// Reads all keys in scope, and the values of the objects that a `label=` or `owner=` rule can match. `elsewhere` are
/// the ranges of other links.
///
/// # Errors
/// Why the primary cannot be read.
pub async fn filtered(
    primary: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
    elsewhere: &[KeyRange],
) -> Result<FilteredFact, Error> {
    let mut fact = FilteredFact::default();
    let mut candidates = Candidates::new(scope);
    let bulk = scope.bulk_out_of_scope();
    for range in scope.ranges().iter().flat_map(|range| range.without(&bulk)) {
        let mut pages = primary.pages(ReadRange { range, limit: PAGE, keys_only: true, revision: 0 });
        while let Some(page) = pages.next().await? {
            page.kvs
                .iter()
                .filter_map(|kv| cause(scope, kv))
                .for_each(|cause| *fact.counts.entry(cause).or_default() += 1);
            page.kvs.iter().for_each(|kv| candidates.add(kv));
        }
    }
    fact.counts.extend(candidates.count(primary, encryption).await?);
    let known =
        [scope.ranges(), elsewhere, &[KeyRange::prefix(STATE_ROOT), KeyRange::single(COMPACTOR.into())]].concat();
    match outside(primary, KeyRange::all().without(&known)).await {
        Ok(counts) => fact.counts.extend(counts),
        Err(Error::PermissionDenied { .. }) => fact.is_outside_denied = true,
        Err(error) => return Err(error),
    }
    Ok(fact)
}

/// Why a key is filtered, if it is user data.
fn cause(scope: &Scope, kv: &KeyValue) -> Option<Cause> {
    let Decision::Out(reason) = scope.decide_kv(kv) else { return None };
    let is_system = || {
        scope.is_cluster_local(&kv.key) || scope.split(&kv.key).is_some_and(|(_, key)| DEFAULT_OBJECTS.contains(&key))
    };
    match reason {
        Reason::LeaseBound => Some(Cause::Lease),
        Reason::ExcludedNamespace("default") if !is_system() => Some(Cause::DefaultNamespace),
        Reason::ExcludedNamespace(name) if scope.added_exclusions().any(|added| added == name) && !is_system() => {
            Some(Cause::Chosen(format!("--exclude-namespace {name}")))
        }
        Reason::Rule(_) | Reason::ExcludedKey => Some(Cause::Chosen("your rules".to_owned())),
        _ => None,
    }
}

async fn outside(primary: &Etcd, ranges: Vec<KeyRange>) -> Result<BTreeMap<Cause, u64>, Error> {
    let (mut first, mut count) = (None, 0);
    for range in ranges {
        let page = primary.read(ReadRange { range, limit: 1, keys_only: true, revision: 0 }).await?;
        first = first.or(page.kvs.first().map(|kv| printable(&kv.key)));
        count += page.count.unsigned_abs();
    }
    Ok(first.map(|first| (Cause::Outside { first }, count)).into_iter().collect())
}
