//! Counts the user data on the primary that is not synchronized.

mod by_content;

use std::collections::BTreeMap;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, prefix_end, printable, successor};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::{Decision, Reason, STATE_ROOT, Scope};
use etcd_sync_planner::preflight::switch::{Cause, FilteredFact};
use etcd_sync_store::link::COMPACTOR;

use self::by_content::Candidates;

/// Keys read at once.
const PAGE: i64 = 10_000;

/// Keys that Kubernetes creates in the namespace `default`.
const DEFAULT_OBJECTS: [&[u8]; 2] = [b"namespaces/default", b"serviceaccounts/default/default"];

/// Namespaces whose contents belong to one cluster.
const KUBERNETES_NAMESPACES: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];

/// Directories outside the prefixes that are counted one by one. The keys after them are counted together.
const DIRECTORIES_MAX: usize = 10;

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
        Reason::ExcludedNamespace(name) if !KUBERNETES_NAMESPACES.contains(&name) && !is_system() => {
            Some(Cause::PlatformNamespace(name.to_owned()))
        }
        Reason::Rule(_) | Reason::ExcludedKey => Some(Cause::Chosen("your rules".to_owned())),
        _ => None,
    }
}

/// Counts the keys in `ranges` by top-level directory, so that a review of one directory does not hide a new one.
async fn outside(primary: &Etcd, ranges: Vec<KeyRange>) -> Result<BTreeMap<Cause, u64>, Error> {
    let mut counts = BTreeMap::new();
    for mut rest in ranges {
        loop {
            let page = primary.read(ReadRange { range: rest.clone(), limit: 1, keys_only: true, revision: 0 }).await?;
            let Some(first) = page.kvs.first() else { break };
            let cause = Cause::Outside { first: printable(&first.key) };
            let end = match first.key.iter().skip(1).position(|&byte| byte == b'/') {
                Some(slash) => prefix_end(&first.key[..slash + 2]),
                None => successor(&first.key),
            };
            if counts.len() >= DIRECTORIES_MAX || !rest.contains(&end) {
                counts.insert(cause, page.count.unsigned_abs());
                break;
            }
            let directory = KeyRange { start: first.key.clone(), end: end.clone() };
            counts.insert(cause, primary.count(&directory).await?.0.unsigned_abs());
            rest = rest.from(end);
        }
    }
    Ok(counts)
}
