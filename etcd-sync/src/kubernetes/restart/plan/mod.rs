//! Plans which pods a restart deletes, and decides when their owners are ready again.
//!
//! The plan is stored, so that an interrupted restart can continue. It names pods by UID, so no replacement pod is
//! deleted.

mod report;
mod stateful_set;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use report::{ClusterReport, FailedPod, OwnerReport, RestartReport};

/// The label selector for Elasticsearch, which is restarted before a switchover and at the end of every switch.
pub const ELASTICSEARCH: &str = "service_name=cpaas-elasticsearch";

/// The services with stale state on the promoted cluster (step 8 of the runbook). The platform's knowledge base adds
/// `apollo`, which caches the clusters and runs Dex. Its label is inferred from those of the other services.
pub const SERVICES: [&str; 4] = [
    ELASTICSEARCH,
    "service_name in (alertmanager,vmselect,vminsert)",
    "service_name=cluster-transformer",
    "service_name=apollo",
];

/// [`SERVICES`] as one selector, for manual instructions.
pub const COMBINED_SELECTOR: &str =
    "service_name in (cpaas-elasticsearch,alertmanager,vmselect,vminsert,cluster-transformer,apollo)";

/// The services with stale state in workload clusters (step 8 of the runbook).
pub const WORKLOAD_SERVICES: [&str; 1] = ["service_name=warlock"];

/// Selects pods in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Selection {
    /// A label selector as kubectl's `-l` takes it.
    pub selector: String,
    /// `None` selects all namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// The fields of a pod that a restart needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// The pod's controller. A ReplicaSet is resolved to its Deployment.
    pub owner: Option<Owner>,
    pub ready: bool,
    pub deleting: bool,
    /// The phase is `Succeeded` or `Failed`.
    pub ended: bool,
    /// The pod is the mirror pod of a static pod.
    pub mirror: bool,
    /// The reason why the pod is not ready, from its status.
    pub unready_reason: Option<String>,
    /// The pod's node has stopped reporting, so a deletion would not complete.
    pub node_lost: bool,
    /// The pod's StatefulSet is known to create pods without waiting for those with lower ordinals.
    pub is_parallel: bool,
}

/// The controller of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    /// Such as `apps/v1`.
    pub api_version: String,
    /// Such as `StatefulSet`.
    pub kind: String,
    pub name: String,
    pub uid: String,
}

/// Which pods are to be deleted, in every cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPlan {
    pub clusters: Vec<ClusterPlan>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterPlan {
    /// The cluster's name, unique in the plan.
    pub cluster: String,
    /// The error, if the cluster could not be queried. No pods are planned then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    pub services: Vec<ServicePlan>,
}

/// The pods of one selection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePlan {
    #[serde(flatten)]
    pub selection: Selection,
    /// The pods to delete.
    pub pods: Vec<PlannedPod>,
    /// The matching pods that are not deleted.
    pub left: Vec<SkippedPod>,
}

/// A pod to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedPod {
    pub namespace: String,
    pub name: String,
    /// The pod's UID, checked so that a replacement with the same name is not deleted.
    pub uid: String,
    pub owner: Owner,
    /// Whether the pod was ready when the plan was made.
    pub ready: bool,
}

/// A matching pod that is not deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedPod {
    pub namespace: String,
    pub name: String,
    pub reason: SkipReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SkipReason {
    /// No controller would recreate the pod.
    NoOwner,
    /// A static pod, which cannot be restarted through the API server.
    Static,
    /// The pod's Job would count the deletion as a failure.
    Job,
    /// The pod has terminated.
    Ended,
    Deleting,
    /// An earlier selector already includes the pod.
    PlannedAbove,
    /// The pod's StatefulSet would not create it again, because it waits for a pod that does not go away.
    Blocked,
}

impl SkipReason {
    /// Whether the operator must restart the pod by hand.
    pub fn needs_manual_restart(self) -> bool {
        matches!(self, SkipReason::NoOwner | SkipReason::Static | SkipReason::Job | SkipReason::Blocked)
    }
}

/// The condition under which an owner counts as restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartCondition {
    pub selection: Selection,
    pub namespace: String,
    pub owner: Owner,
    /// The pods to delete. They never count as replacements.
    pub uids: BTreeSet<String>,
    /// The number of those pods that were ready. As many replacements must become ready.
    pub ready: u64,
}

/// An owner's desired number of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DesiredReplicas {
    /// The owner's kind has no known replica count.
    Unknown,
    Pods(u64),
    /// The owner was deleted or recreated.
    Gone,
}

/// The progress of one owner's restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Progress {
    /// Enough replacement pods exist and are ready.
    Restarted {
        /// New ready pods.
        ready: u64,
        /// New pods.
        pods: u64,
    },
    Waiting {
        /// New ready pods.
        ready: u64,
        /// Ready pods needed.
        needed: u64,
        /// The number of replacements that do not exist yet.
        missing: u64,
        /// The names of the replacements that are not ready, each with the reason from its status.
        unready: Vec<(String, Option<String>)>,
        /// Pods of the plan that are still there.
        deleting: Vec<String>,
    },
    /// The owner was deleted after the plan was made.
    Gone,
}

impl ClusterPlan {
    pub fn new(cluster: impl Into<String>) -> ClusterPlan {
        ClusterPlan { cluster: cluster.into(), ..ClusterPlan::default() }
    }

    /// The plan for a cluster that could not be queried.
    pub fn failed(cluster: impl Into<String>, error: impl Into<String>) -> ClusterPlan {
        ClusterPlan { error: Some(error.into()), ..ClusterPlan::new(cluster) }
    }

    /// Adds the pods that match a selector.
    pub fn add(&mut self, selection: Selection, mut found: Vec<Pod>) {
        found.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
        let planned_uids: BTreeSet<&str> = self.pods().map(|pod| pod.uid.as_str()).collect();
        let mut pods = Vec::new();
        let mut left = Vec::new();
        for pod in &found {
            let Pod { namespace, name, uid, ready, .. } = pod.clone();
            match restartable_owner(pod, &planned_uids) {
                Ok(_) if stateful_set::is_blocked(pod, &found) => {
                    left.push(SkippedPod { namespace, name, reason: SkipReason::Blocked });
                }
                Ok(owner) => pods.push(PlannedPod { namespace, name, uid, owner, ready }),
                Err(reason) => left.push(SkippedPod { namespace, name, reason }),
            }
        }
        self.services.push(ServicePlan { selection, pods, left });
    }

    /// The pods to delete.
    pub fn pods(&self) -> impl Iterator<Item = &PlannedPod> {
        self.services.iter().flat_map(|service| &service.pods)
    }

    /// The matching pods that the operator must restart by hand.
    pub fn manual_pods(&self) -> impl Iterator<Item = &SkippedPod> {
        self.services.iter().flat_map(|service| &service.left).filter(|pod| pod.reason.needs_manual_restart())
    }

    /// The conditions to wait for: one for each owner, in plan order.
    pub fn restart_conditions(&self) -> Vec<RestartCondition> {
        let mut waits: Vec<RestartCondition> = Vec::new();
        for ServicePlan { selection, pods, .. } in &self.services {
            for PlannedPod { namespace, uid, owner, ready, .. } in pods.iter().cloned() {
                let is_same = |wait: &&mut RestartCondition| wait.selection == *selection && wait.owner == owner;
                let ready = u64::from(ready);
                if let Some(wait) = waits.iter_mut().find(is_same) {
                    wait.uids.insert(uid);
                    wait.ready += ready;
                } else {
                    let selection = selection.clone();
                    waits.push(RestartCondition { selection, namespace, owner, uids: [uid].into(), ready });
                }
            }
        }
        waits
    }
}

/// Returns the controller that will recreate the pod, or the reason to skip the pod.
fn restartable_owner(pod: &Pod, planned_uids: &BTreeSet<&str>) -> Result<Owner, SkipReason> {
    if planned_uids.contains(pod.uid.as_str()) {
        return Err(SkipReason::PlannedAbove);
    }
    if pod.deleting {
        return Err(SkipReason::Deleting);
    }
    if pod.ended {
        return Err(SkipReason::Ended);
    }
    match &pod.owner {
        _ if pod.mirror => Err(SkipReason::Static),
        None => Err(SkipReason::NoOwner),
        Some(owner) if owner.kind == "Job" => Err(SkipReason::Job),
        Some(owner) => Ok(owner.clone()),
    }
}

impl RestartPlan {
    /// Every pod to delete.
    pub fn pods(&self) -> impl Iterator<Item = &PlannedPod> {
        self.clusters.iter().flat_map(ClusterPlan::pods)
    }

    /// How many pods are to be deleted.
    pub fn count(&self) -> u64 {
        self.pods().count() as u64
    }

    /// Whether all clusters were queried and no pod matched.
    pub fn finds_nothing(&self) -> bool {
        let nothing = |service: &ServicePlan| service.pods.is_empty() && service.left.is_empty();
        self.clusters.iter().all(|cluster| cluster.error.is_none() && cluster.services.iter().all(nothing))
    }

    /// Whether the operator must restart any matching pod by hand.
    pub fn needs_manual_restart(&self) -> bool {
        self.clusters.iter().any(|cluster| cluster.manual_pods().next().is_some())
    }

    /// The names of the clusters that could not be queried.
    pub fn unreachable_clusters(&self) -> Vec<&str> {
        let failed = self.clusters.iter().filter(|cluster| cluster.error.is_some());
        failed.map(|cluster| cluster.cluster.as_str()).collect()
    }

    /// Whether a cluster was queried successfully. It must not be queried again after the restart has begun, because
    /// that would select the replacement pods.
    pub fn covers(&self, cluster: &str) -> bool {
        self.clusters.iter().any(|part| part.cluster == cluster && part.error.is_none())
    }

    /// Adds the clusters of `found` that this plan does not cover yet.
    pub fn merge(&mut self, found: RestartPlan) {
        let new = found.clusters.into_iter().filter(|part| !self.covers(&part.cluster)).collect::<Vec<_>>();
        self.clusters.retain(|part| new.iter().all(|new| new.cluster != part.cluster));
        self.clusters.extend(new);
    }
}

impl RestartCondition {
    /// Evaluates the pods that match now, and ignores those of other owners.
    ///
    /// Every deleted pod needs a replacement, and as many must be ready as before. Both numbers are capped by the
    /// owner's desired replicas, which a scale-down or rollout may have reduced.
    pub fn progress(&self, now: &[Pod], wanted: DesiredReplicas) -> Progress {
        let max_replicas = match wanted {
            DesiredReplicas::Gone => return Progress::Gone,
            DesiredReplicas::Pods(pods) => pods,
            DesiredReplicas::Unknown => u64::MAX,
        };
        let deleted = |pod: &&Pod| pod.namespace == self.namespace && self.uids.contains(&pod.uid);
        let owned = |pod: &&Pod| pod.owner.as_ref().is_some_and(|owner| owner.uid == self.owner.uid);
        let others: Vec<&Pod> =
            now.iter().filter(owned).filter(|pod| !deleted(pod) && !pod.deleting && !pod.ended).collect();
        let pods = others.len() as u64;
        let ready = others.iter().filter(|pod| pod.ready).count() as u64;
        let needed = self.ready.min(max_replicas);
        let missing = (self.uids.len() as u64).min(max_replicas).saturating_sub(pods);
        if ready >= needed && missing == 0 {
            return Progress::Restarted { ready, pods };
        }
        let unready =
            others.iter().filter(|pod| !pod.ready).map(|pod| (pod.name.clone(), pod.unready_reason.clone())).collect();
        let deleting = now.iter().filter(deleted).map(|pod| pod.name.clone()).collect();
        Progress::Waiting { ready, needed, missing, unready, deleting }
    }
}

impl Progress {
    /// Whether there is nothing more to wait for.
    pub fn is_finished(&self) -> bool {
        !matches!(self, Progress::Waiting { .. })
    }
}
