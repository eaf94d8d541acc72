//! Compares the settings of the scope with what the clusters hold.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, NAMESPACES};
use etcd_sync_store::link::{holds_usual_kubernetes, other_prefixes};

/// The settings, other than rules, that have no effect. Each is a sentence.
pub(crate) async fn idle(primary: &Etcd, scope: &Scope) -> Result<Vec<String>, Error> {
    let absent =
        scope.absent_rules_file().map(|file| format!("--rules-file {file} has no effect: the file does not exist"));
    let mut idle = Vec::from_iter(absent);
    for prefix in scope.plain_prefixes().filter(|_| !scope.is_wide()) {
        if !has_any(primary, vec![KeyRange::prefix(prefix.as_bytes())]).await? {
            idle.push(format!("--plain-prefix {prefix} has no effect: the primary has no key below it"));
        }
    }
    let exactly =
        |key: String| scope.ranges_below(&key).into_iter().map(|range| KeyRange::single(range.start)).collect();
    let checks_namespaces = scope.added_exclusions().next().is_some()
        && (scope.kubernetes_prefixes().next().is_none() || has_any(primary, scope.ranges_below(NAMESPACES)).await?);
    for name in scope.added_exclusions().filter(|_| checks_namespaces) {
        if !has_any(primary, exactly(format!("{NAMESPACES}{name}"))).await? {
            idle.push(format!("--exclude-namespace {name} has no effect: the primary has no such namespace"));
        }
    }
    for directory in scope.deferred_directories() {
        let resource = directory.trim_end_matches('/');
        let name = resource.split_once('/').map_or(resource.to_owned(), |(group, plural)| format!("{plural}.{group}"));
        let is_known = scope.profiles().name(resource.as_bytes()).is_some()
            || has_any(primary, [scope.ranges_below(directory), exactly(format!("{CRDS}{name}"))].concat()).await?;
        if !is_known {
            idle.push(format!("--defer {name} has no effect: the primary has no such objects and no such CRD"));
        }
    }
    Ok(idle)
}

/// The sides that hold Kubernetes data, if the scope would treat that as plain keys.
pub(crate) async fn wide_over_kubernetes(sides: Sides<&Etcd>, scope: &Scope) -> Result<Vec<Side>, Error> {
    let mut found = Vec::new();
    for side in Side::BOTH.into_iter().filter(|_| scope.is_wide()) {
        let etcd = sides.get(side);
        if holds_usual_kubernetes(etcd).await? || !other_prefixes(etcd, &[]).await?.is_empty() {
            found.push(side);
        }
    }
    Ok(found)
}

async fn has_any(etcd: &Etcd, ranges: Vec<KeyRange>) -> Result<bool, Error> {
    for range in ranges {
        if !etcd.read(ReadRange { range, limit: 1, keys_only: true, revision: 0 }).await?.kvs.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
