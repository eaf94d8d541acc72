//! Counts the user data on the primary that is not synchronized.

mod by_content;
mod left_behind;

use std::collections::BTreeMap;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_text::first;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::{Decision, Reason, STATE_ROOT, Scope};
use etcd_sync_model::findings::filtered::{Cause, FilteredFact};
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::cluster::directories::{directory_end, first_keys};
use etcd_sync_pair::cluster::distribution;
use etcd_sync_pair::cluster::prefixes::COMPACTOR;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::{from_same_primary, is_streaming, other_ranges};
use futures_util::TryStreamExt;

use self::by_content::Candidates;
use self::left_behind::Unexplained;
use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::options::SwitchOptions;

/// Keys read at once.
const PAGE: i64 = 10_000;
/// The most objects that a finding names.
const NAMED_MAX: usize = 5;
/// Keys that Kubernetes creates in the namespace `default`.
const DEFAULT_OBJECTS: [&[u8]; 2] = [b"namespaces/default", b"serviceaccounts/default/default"];
/// Namespaces whose contents belong to one cluster.
const KUBERNETES_NAMESPACES: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];
/// The number of directories outside the prefixes that get their own count. The keys of later directories are counted
/// together.
const DIRECTORIES_MAX: usize = 10;
/// The maximum number of directories to search for. Keys in later directories are still counted.
const DIRECTORIES_SEARCHED: usize = 200;

pub async fn read(
    context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>,
) -> Result<FilteredFact, ReadError> {
    let SwitchOptions { config, encryption, readiness, .. } = options;
    let count = async {
        let other_link_ranges = other_ranges(&pair.standby, &pair.keys).await?;
        let mut fact = count_filtered_keys(pair, &config.scope, encryption, &other_link_ranges).await?;
        for (name, record) in from_same_primary(&pair.standby, &pair.keys).await? {
            fact.other_links.insert(name, is_streaming(&record));
        }
        Ok::<_, Error>(fact)
    };
    context.read(&Side::BOTH, readiness.timeout, count).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    // The standby's record names these losses, also if the primary is down.
    let record = &report.require(&seen.standby)?.record;
    if record.stored_elsewhere.exists() {
        let names = record.stored_elsewhere.known().map(|found| format!(": {}", found.resources.join(", ")));
        report.warn(
            WarningId::StoredElsewhere.about(&[]),
            format!("--etcd-servers-overrides keeps resources out of the pair's etcd{}", names.unwrap_or_default()),
            "move them to the main etcd. Except for pods and leases, the rule `exclude RESOURCE` accepts the loss",
        );
    }
    let record = &record.default_objects;
    if record.exists() {
        let names = record.known().map(|objects| format!(": {}", first(&objects.first, objects.count, NAMED_MAX)));
        report.warn(
            WarningId::DefaultObjects.about(&[]),
            format!("a switch loses the applications in the namespace default{}", names.unwrap_or_default()),
            "give the synchronizer --include-namespace default, or accept the loss with --exclude-namespace default",
        );
    }
    let what = "which user data is not synchronized";
    let fact = report.require_known(&seen.filtered, WarningId::NotCounted, what, "run `etcd-sync plan --verbose`")?;
    report.add(fact.findings());
    report.add(left_behind::findings(&fact.left_behind));
    report.otherwise_pass("no user data is filtered by its key, its lease or your rules");
    Ok(())
}

/// Reads all keys in scope, and the values of the objects that a `label=` or `owner=` rule can match. `elsewhere` holds
/// the ranges of other links.
async fn count_filtered_keys(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    elsewhere: &[KeyRange],
) -> Result<FilteredFact, Error> {
    let primary = &pair.primary;
    let mut fact = FilteredFact::default();
    let mut candidates = Candidates::new(scope);
    let mut unexplained = Unexplained::new(scope);
    let mut pages = Scan::keys(primary, scope.scanned_ranges(), PAGE);
    while let Some(page) = pages.next().await? {
        for kv in &page.kvs {
            if let Some(cause) = cause(scope, kv) {
                *fact.counts.entry(cause).or_default() += 1;
            }
            candidates.add(kv);
            unexplained.add(kv);
        }
    }
    fact.counts.extend(candidates.count(primary, encryption).await?);
    fact.left_behind = Box::pin(unexplained.left_behind(pair, encryption)).await?;
    let mut known =
        [scope.ranges(), elsewhere, &[KeyRange::prefix(STATE_ROOT), KeyRange::single(COMPACTOR.into())]].concat();
    known.extend(distribution::recognize(primary, scope).await?.own_ranges());
    match count_keys_by_directory(primary, KeyRange::all().without(&known)).await {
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
    let is_chosen = |name: &str| {
        scope.added_exclusions().any(|added| added == name) || name == "default" && scope.is_excluded_by_name(name)
    };
    match reason {
        Reason::LeaseBound => Some(Cause::Lease),
        Reason::ExcludedNamespace(name) if is_chosen(name) && !is_system() => {
            Some(Cause::Chosen(format!("--exclude-namespace {name}")))
        }
        Reason::ExcludedNamespace("default") if !is_system() => Some(Cause::DefaultNamespace),
        Reason::ExcludedNamespace(name) if !KUBERNETES_NAMESPACES.contains(&name) && !is_system() => {
            Some(Cause::PlatformNamespace(name.to_owned()))
        }
        Reason::Rule(_) => Some(Cause::Chosen("your rules".to_owned())),
        _ => None,
    }
}

/// Counts the keys in `ranges` by top-level directory, so that a review of one directory does not hide a new one.
async fn count_keys_by_directory(primary: &Etcd, ranges: Vec<KeyRange>) -> Result<BTreeMap<Cause, u64>, Error> {
    let firsts = first_keys(primary, ranges.clone(), |key| directory_end(key, 1), DIRECTORIES_SEARCHED).await?;
    let mut parts: Vec<KeyRange> = Vec::new();
    for range in ranges {
        let room = DIRECTORIES_MAX.saturating_sub(parts.len());
        let mut starts = firsts.iter().filter(|key| range.contains(key)).take(room + 1);
        parts.extend(starts.next().map(|first| range.from(first.clone()).cut(starts)).unwrap_or_default());
    }
    let requests = parts.into_iter().map(|range| ReadRange { range, limit: 1, keys_only: true, revision: 0 });
    let pages: Vec<Page> = primary.read_many(requests.collect()).try_collect().await?;
    let count =
        |page: &Page| Some((Cause::Outside { first: printable(&page.kvs.first()?.key) }, page.count.unsigned_abs()));
    Ok(pages.iter().filter_map(count).collect())
}
