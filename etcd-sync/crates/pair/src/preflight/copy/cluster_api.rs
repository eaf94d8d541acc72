//! Checks that the platform's workload clusters are copied, and that the objects of its cluster `global` are not.

use std::collections::HashSet;

use bytes::Bytes;
use common_etcd::Error;
use common_text::first;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::platform::{CLUSTERS, Membership, NAMESPACE, PlatformObject, PlatformObjects};
use etcd_sync_core::scope::rules::Rule;
use etcd_sync_core::scope::{Decision, Reason, Scope};
use etcd_sync_model::findings::{Checked, Report, WarningId};

use super::CopyObservation;
use crate::cluster::workload_clusters::{read_cluster, read_ranges};
use crate::preflight::options::Clients;

const MANUAL: &str = "docs/install-platform.md";

/// The most objects that a finding names.
const NAMED_MAX: usize = 10;

#[derive(Default)]
pub struct Input {
    /// The value of `--workload-clusters`.
    is_enabled: bool,
    /// The keys of the objects of `global` that a rule would copy.
    copied_global: Vec<Bytes>,
    /// The names of the workload clusters whose Cluster object is not copied.
    uncopied_clusters: Vec<String>,
    /// The keys that `--workload-clusters` skips, because their cluster is unknown. ConfigMaps and Secrets are omitted.
    without_cluster: Vec<Bytes>,
    /// The keys that workload clusters need and the standby lacks, because `global` shares them or their owners are local.
    needed_on_standby: Vec<Bytes>,
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let input = report.require(&seen.cluster_api)?;
    if !input.copied_global.is_empty() {
        let evidence = format!(
            "objects of the cluster global would be copied, and would act on the standby's own hosts: {}",
            listed(&input.copied_global)
        );
        let fix = format!("remove the setting that includes them, and use --workload-clusters ({MANUAL})");
        report.fail(evidence, fix);
    }
    for cluster in &input.uncopied_clusters {
        let evidence =
            format!("the workload cluster {cluster} is not copied, so the standby could not manage its hosts");
        let fix = if input.is_enabled {
            format!("include its objects in {NAMESPACE} with rules, or remove the rule that excludes them ({MANUAL})")
        } else {
            format!("set --workload-clusters (with the chart: workload_clusters=true; see {MANUAL})")
        };
        report.warn(WarningId::WorkloadCluster.about(&[&cluster]), evidence, fix);
    }
    // One finding for each object, so that reviewing one does not hide a new one.
    for key in input.without_cluster.iter().map(|key| printable(key)) {
        let evidence = format!("{key} is not copied, because its cluster cannot be determined");
        let fix = "label it with cluster.x-k8s.io/cluster-name, or include or exclude it with a rule";
        report.warn(WarningId::UnknownCluster.about(&[&key]), evidence, fix);
    }
    for key in input.needed_on_standby.iter().map(|key| printable(key)) {
        let evidence = format!(
            "a workload cluster needs {key}, which is not copied because global uses it too or its owner is local"
        );
        let fix = "create it on the standby";
        report.warn(WarningId::SharedObject.about(&[&key]), evidence, fix);
    }
    Ok(())
}

fn listed(keys: &[Bytes]) -> String {
    let names: Vec<String> = keys.iter().take(NAMED_MAX).map(|key| printable(key)).collect();
    first(&names, keys.len() as u64, NAMED_MAX)
}

pub async fn read(Clients { primary, standby, scope, encryption, .. }: Clients<'_>) -> Result<Input, Error> {
    let is_excluded = scope.excluded_namespaces().iter().any(|name| name == NAMESPACE);
    let may_copy = scope.copies_workload_clusters() || !is_excluded || scope.rules().iter().any(Rule::includes);
    let ranges = if may_copy { scope.cluster_api_ranges() } else { scope.ranges_below(CLUSTERS) };
    let mut objects = read_ranges(primary, scope, encryption, ranges).await?;
    if may_copy && !objects.is_empty() {
        objects.extend(read_ranges(primary, scope, encryption, scope.platform_data_ranges()).await?);
    }
    let objects = PlatformObjects::new(objects).beside(&read_cluster(standby, scope, encryption).await?);
    let mut input = classify(scope, &Kinds::with_platform(objects));
    let mut exists = standby.exist(input.needed_on_standby.clone()).await?.into_iter();
    input.needed_on_standby.retain(|_| exists.next() != Some(true));
    Ok(input)
}

/// Sorts the objects by the synchronizer's own decision.
fn classify(scope: &Scope, kinds: &Kinds) -> Input {
    let is_in_scope = |object: &PlatformObject| {
        scope.in_scope(&object.key)
            && match &object.header {
                Some(header) => content::decide(scope, kinds, &object.key, header) == Decision::InScope,
                None => !scope.depends_on_membership(&object.key),
            }
    };
    let filtered = kinds.platform.iter().filter(|(object, _)| !is_in_scope(object));
    let filtered: HashSet<&String> = filtered.filter_map(|(object, _)| Some(&object.header.as_ref()?.uid)).collect();
    // The garbage collector deletes the copy of an object whose owners are all filtered.
    let has_copied_owner = |object: &PlatformObject| {
        let owners = object.header.as_ref().map_or(&[][..], |header| &header.owners);
        owners.is_empty() || owners.iter().any(|owner| !filtered.contains(&owner.uid))
    };

    let mut input = Input { is_enabled: scope.copies_workload_clusters(), ..Input::default() };
    for (object, membership) in kinds.platform.iter() {
        let key = object.key.clone();
        let is_of_global = membership == Membership::Global || membership == Membership::Shared && object.is_custom;
        if is_in_scope(object) {
            input.copied_global.extend((is_of_global && has_copied_owner(object)).then_some(key));
        } else if membership == Membership::Workload && object.is_cluster {
            input.uncopied_clusters.push(printable(object.name.as_bytes()));
        } else if input.is_enabled && (membership == Membership::Shared || has_local_owner(scope, kinds, object)) {
            input.needed_on_standby.push(key);
        } else if membership == Membership::Unknown && object.is_custom && scope.depends_on_membership(&key) {
            input.without_cluster.push(key);
        }
    }
    input
}

/// Whether an object of a workload cluster is filtered only because of its owners, such as a Certificate's Secret. The
/// dependents of SeedImages are meant to stay.
fn has_local_owner(scope: &Scope, kinds: &Kinds, object: &PlatformObject) -> bool {
    let Some(header) = object.header.as_ref().filter(|_| scope.depends_on_membership(&object.key)) else {
        return false;
    };
    let decision = content::decide(scope, kinds, &object.key, header);
    matches!(decision, Decision::Out(Reason::OwnerOutOfScope | Reason::OwnerIsLocal))
        && header.owners.iter().all(|owner| owner.kind != "SeedImage")
}
