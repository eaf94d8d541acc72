//! Selects the pods that must be read. The names of a workload's pods start with its own, so etcd can count them. If the
//! workload's status has the same number, they all have an owner.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PODS;
use futures_util::TryStreamExt;

use crate::kubernetes::placement::Template;

/// The ranges of the pods that no status accounts for.
pub(super) struct PodRanges {
    /// The pods of the workloads that report another number, or that are StatefulSets in a rollout.
    pub unexplained: Vec<KeyRange>,
    /// The pods that are named after no workload.
    pub others: Vec<KeyRange>,
}

/// The pods that are named after one workload. They include those of `web-api` if the workload is `web`.
pub(super) struct ReportedPods {
    range: KeyRange,
    reported: u64,
    is_rolling: bool,
}

impl PodRanges {
    pub async fn find(etcd: &Etcd, scope: &Scope, reported: Vec<ReportedPods>) -> Result<PodRanges, Error> {
        let named = merge_nested(reported);
        let others = Vec::from_iter(scope.ranges_below(PODS).into_iter().flat_map(|all| gaps(all, &named)));
        let request =
            |pods: &ReportedPods| ReadRange { range: pods.range.clone(), limit: 1, keys_only: true, revision: 0 };
        let mut counts = etcd.read_many(named.iter().map(request).collect());
        let mut unexplained = Vec::new();
        for pods in named {
            let Some(page) = counts.try_next().await? else { break };
            if pods.is_rolling || page.count.unsigned_abs() != pods.reported {
                unexplained.push(pods.range);
            }
        }
        Ok(PodRanges { unexplained, others })
    }
}

impl ReportedPods {
    pub fn of(scope: &Scope, template: &Template) -> Option<ReportedPods> {
        let key = &template.workload.key;
        let start = format!("{}{PODS}{}-", scope.split(key)?.0, namespaced_name(key));
        let range = KeyRange::prefix(start.as_bytes());
        Some(ReportedPods { range, reported: template.reported_pods, is_rolling: template.update_revision.is_some() })
    }
}

/// Returns sorted, disjoint ranges.
fn merge_nested(mut named: Vec<ReportedPods>) -> Vec<ReportedPods> {
    named.sort_by(|one, other| one.range.start.cmp(&other.range.start));
    named.dedup_by(|inner, outer| {
        let is_within = outer.range.contains(&inner.range.start);
        if is_within {
            outer.reported += inner.reported;
            outer.is_rolling |= inner.is_rolling;
        }
        is_within
    });
    named
}

/// The parts of `rest` between the named pods. [`KeyRange::without`] would take quadratic time.
fn gaps(mut rest: KeyRange, named: &[ReportedPods]) -> Vec<KeyRange> {
    let mut gaps = Vec::new();
    for ReportedPods { range, .. } in named {
        if rest.contains(&range.start) {
            gaps.push(KeyRange { start: rest.start.clone(), end: range.start.clone() });
            rest.start = range.end.clone();
        }
    }
    gaps.push(rest);
    gaps
}
