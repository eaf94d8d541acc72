//! Lists every synchronized kind through the standby's API server.

use std::collections::BTreeMap;
use std::time::Instant;

use common_kube::Cluster;
use common_kube::discovery::{Resource, discover};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::directory::{directory, resource_name};
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_model::findings::Level;
use etcd_sync_pair::api_server::kinds::{KindRead, read_kind};
use etcd_sync_pair::copy::conversion;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::applied_scope;
use futures_util::StreamExt;
use futures_util::future::join_all;
use tracing::info;

use super::report::{KindCount, KindFinding, Part, PartName, is_resource, trials_of_kinds};
use super::trial::{part, trial, without_api_server};
use crate::switch::Context;

/// Kinds that are listed concurrently.
const KINDS_AT_ONCE: usize = 32;

/// Lists every synchronized kind, and compares the number of objects with the keys in etcd at the same revision.
pub async fn kinds(context: &Context<'_>, report: Option<&CheckReport>) -> Part {
    let Ok(standby) = &context.standby else {
        return without_api_server(context, PartName::Kinds);
    };
    let Some(report) = report else {
        return Part::skipped(
            PartName::Kinds,
            "the comparison did not complete, so the synchronized resources are unknown",
        );
    };
    let began = Instant::now();
    let served = match discover(standby).await {
        Ok(served) => served,
        Err(error) => return part(PartName::Kinds, began, vec![trial("discovery", Level::Fail, error.to_string())]),
    };
    let stored = report.resources.iter().filter(|count| count.standby > 0 && is_resource(&count.resource));
    let mut synchronized: BTreeMap<&str, bool> = stored.map(|count| (count.resource.as_str(), false)).collect();
    let mut wanted = Vec::new();
    for kind in &served.resources {
        if let Some(seen) = synchronized.get_mut(resource_name(&kind.group, &kind.resource).as_str()) {
            *seen = true;
            wanted.push(kind);
        }
    }
    let mut counted = Vec::new();
    for batch in wanted.chunks(KINDS_AT_ONCE) {
        for (kind, found) in batch.iter().zip(read(context, standby, batch).await) {
            let resource = resource_name(&kind.group, &kind.resource);
            counted.push(KindCount { resource, api_version: kind.api_version.clone(), found });
        }
    }
    let unserved = synchronized.into_iter().filter(|(_, seen)| !seen).map(|(resource, _)| KindCount {
        resource: resource.to_owned(),
        api_version: String::new(),
        found: KindFinding::NotServed,
    });
    counted.extend(unserved);
    let mut trials = trials_of_kinds(&counted);
    // An unavailable API group is only a warning. Its synchronized resources were reported as failures above, and its
    // other resources belong to an aggregated API server.
    let unavailable = served.failed.iter().map(|(api_version, why)| {
        let details = format!("{why}. Namespaces cannot be deleted until it answers; see `kubectl get apiservices`");
        trial(api_version, Level::Warn, details)
    });
    trials.extend(unavailable);
    part(PartName::Kinds, began, trials)
}

/// Lists the kinds and counts their keys immediately, because the API server compacts revisions after five minutes.
async fn read(context: &Context<'_>, standby: &Cluster, kinds: &[&Resource]) -> Vec<KindFinding> {
    let lists: Vec<_> = kinds.iter().map(|kind| read_kind(standby, kind, 0)).collect();
    let lists = join_all(lists).await;
    let requests: Vec<Vec<ReadRange>> =
        kinds.iter().zip(&lists).map(|(kind, list)| counts(context, kind, list)).collect();
    let mut pages = context.pair.standby.read_many(requests.concat());
    let mut findings = Vec::new();
    for ((kind, list), requests) in kinds.iter().zip(lists).zip(requests) {
        info!(resource = list.resource, objects = list.count, "read");
        let counted: Vec<_> = pages.by_ref().take(requests.len()).collect().await;
        let stored: Result<u64, _> = counted.into_iter().map(|page| page.map(|page| page.count.unsigned_abs())).sum();
        findings.push(match (list.error, list.revision, stored) {
            (Some(error), ..) if list.is_denied => KindFinding::Denied(error),
            (Some(error), ..) => {
                blocked_conversion(context, kind).await.map_or(KindFinding::Failed(error), KindFinding::NotConverted)
            }
            (None, None, _) => KindFinding::Failed("the API server returned no resourceVersion for the list".into()),
            (None, Some(_), Ok(stored)) => KindFinding::Read { served: list.count, stored },
            (None, Some(_), Err(error)) => KindFinding::Failed(format!("its keys cannot be counted: {error}")),
        });
    }
    findings
}

/// The blocked namespace that explains a failed list. After a failed read, the list's own error is reported.
async fn blocked_conversion(context: &Context<'_>, kind: &Resource) -> Option<String> {
    let Pair { standby, keys, .. } = &context.pair;
    let scope = applied_scope(standby, keys, context.scope).await.ok()?;
    conversion::blocked_namespace(standby, &scope, &context.encryption.keyring, kind).await.ok()?
}

/// The requests that count the keys of a kind at the revision of its list.
fn counts(context: &Context<'_>, kind: &Resource, list: &KindRead) -> Vec<ReadRange> {
    let Some(revision) = list.revision else { return Vec::new() };
    let ranges = context.scope.ranges_below(&format!("{}/", directory(&kind.group, &kind.resource)));
    ranges.into_iter().map(|range| ReadRange { range, limit: 1, keys_only: true, revision }).collect()
}
