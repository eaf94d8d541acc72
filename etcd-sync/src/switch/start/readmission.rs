//! Restarts the pods that were created before the webhooks served, if admission would now change them. A dry run of
//! creating each pod again shows that.

use std::collections::{BTreeSet, HashMap, HashSet};

use common_kube::{Cluster, Error};
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::pods::OWN_PROGRAMS;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_pair::cluster::read::Scan;
use futures_util::stream::{self, StreamExt};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{EvictParams, ObjectMeta, PostParams};
use kube::{Api, ResourceExt};
use serde::Serialize;

use super::PromotedPair;
use super::backends::Backend;
use crate::kubernetes::list::list_all;

/// Keys in one page.
const PAGE: i64 = 5_000;
const DRY_RUNS_AT_ONCE: usize = 16;

#[derive(Default)]
pub struct Readmission<'a> {
    api_server: Option<&'a Cluster>,
    backends: Vec<Backend>,
    /// The pods that are not checked yet, as `NAMESPACE/NAME`.
    unchecked: HashSet<String>,
    /// The pods that must be evicted.
    changed: Vec<Pod>,
    /// The number of ready pods that each controller had before the first eviction, by its UID.
    ready_before: HashMap<String, usize>,
    /// The check must be repeated when the workloads are ready.
    is_first_check: bool,
    report: Restarts,
}

/// The result of a [`Readmission`]. Pods are named as `NAMESPACE/NAME`.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restarts {
    pub restarted: Vec<String>,
    /// The pods that admission would change or refuse, and that the operator must restart.
    pub left: Vec<String>,
    /// The first reason why a pod could not be checked.
    pub unchecked_because: Option<String>,
}

impl<'a> Readmission<'a> {
    /// Notes the pods that exist now, if any webhook changes pods.
    pub async fn of_current_pods(
        pair: &PromotedPair<'_>,
        api_server: Option<&'a Cluster>,
        backends: Vec<Backend>,
    ) -> Result<Self, common_etcd::Error> {
        if !backends.iter().any(|backend| backend.webhook.changes_pods()) {
            return Ok(Readmission::default());
        }
        let unchecked = pod_names(pair).await?;
        Ok(Readmission { api_server, backends, unchecked, is_first_check: true, ..Readmission::default() })
    }

    /// Notes all pods once more, and returns whether it has. A ready endpoint does not prove that the API server has reached
    /// it, because kube-proxy may be late, and a webhook that fails open hides that.
    pub async fn repeat_once(&mut self, pair: &PromotedPair<'_>) -> Result<bool, common_etcd::Error> {
        if !std::mem::take(&mut self.is_first_check) {
            return Ok(false);
        }
        self.unchecked = pod_names(pair).await?;
        self.unchecked.retain(|name| !self.report.left.contains(name));
        Ok(true)
    }

    /// Notes some pods that are not ready. They serve nothing, so those of backends are restarted too.
    pub fn of_unready_pods(api_server: Option<&'a Cluster>, unchecked: HashSet<String>) -> Self {
        Readmission { api_server, unchecked, ..Readmission::default() }
    }

    pub fn is_pending(&self) -> bool {
        !self.unchecked.is_empty() || !self.changed.is_empty()
    }

    /// Whether another attempt would find nothing to do.
    pub fn is_complete(&self) -> bool {
        !self.is_pending() && self.report.unchecked_because.is_none()
    }

    /// Checks the pods, and evicts those whose turn it is, as far as their disruption budgets allow. Returns whether it has evicted any.
    pub async fn restart_pods(&mut self) -> bool {
        let unchecked = std::mem::take(&mut self.unchecked);
        let Some(cluster) = self.api_server else {
            if !unchecked.is_empty() {
                self.report.unchecked_because = Some("this command has no access to the API server".to_owned());
            }
            return false;
        };
        if !unchecked.is_empty()
            && let Err(error) = self.check(cluster, &unchecked).await
        {
            self.report.unchecked_because = Some(error.to_string());
        }
        let before = self.report.restarted.len();
        // After a failed read, no pod is due until the next call.
        for pod in self.take_due_pods(cluster).await.unwrap_or_default() {
            let api: Api<Pod> = Api::namespaced(cluster.client(), &pod.namespace().unwrap_or_default());
            match cluster.request("evict a pod", api.evict(&pod.name_any(), &EvictParams::default())).await {
                Ok(_) => self.report.restarted.push(title(&pod)),
                Err(error) if error.status() == Some(404) => {}
                Err(error) if error.status() == Some(429) || error.is_transient() => self.changed.push(pod),
                Err(_) => self.report.left.push(title(&pod)),
            }
        }
        self.report.restarted.len() > before
    }

    pub fn into_report(mut self) -> Restarts {
        self.report.left.extend(self.changed.iter().map(title));
        if !self.unchecked.is_empty() {
            self.report.unchecked_because = Some("the start ended before the check".to_owned());
        }
        self.report
    }

    /// Takes the pods that are not ready, and so many others that a quarter of each controller's pods is away, or one.
    async fn take_due_pods(&mut self, cluster: &Cluster) -> Result<Vec<Pod>, Error> {
        let mut ready: HashMap<String, usize> = HashMap::new();
        for namespace in BTreeSet::from_iter(self.changed.iter().filter_map(Pod::namespace)) {
            let api: &Api<Pod> = &Api::namespaced(cluster.client(), &namespace);
            let list = |params| async move { cluster.request("list the pods", api.list(&params)).await };
            for owner in list_all(list, |pod: Pod| controller(&pod).filter(|_| is_ready(&pod)).cloned()).await? {
                *ready.entry(owner.uid).or_default() += 1;
            }
        }
        let is_due = |pod: &mut Pod| {
            let Some(owner) = controller(pod).filter(|_| is_ready(pod)) else { return true };
            let now = ready.entry(owner.uid.clone()).or_default();
            let before = *self.ready_before.entry(owner.uid.clone()).or_insert(*now);
            let is_due = *now + (before / 4).max(1) > before;
            *now = now.saturating_sub(is_due.into());
            is_due
        };
        Ok(self.changed.extract_if(.., is_due).collect())
    }

    async fn check(&mut self, cluster: &Cluster, names: &HashSet<String>) -> Result<(), Error> {
        let api: &Api<Pod> = &Api::all(cluster.client());
        let list = |params| async move { cluster.request("list the pods", api.list(&params)).await };
        let is_due = |pod: &Pod| names.contains(&title(pod)) && is_subject_to_admission(pod);
        let pods = list_all(list, |pod| Some(pod).filter(is_due)).await?;
        let dry_runs = stream::iter(pods).map(async |pod| (would_change(cluster, &pod).await, pod));
        for (result, pod) in dry_runs.buffered(DRY_RUNS_AT_ONCE).collect::<Vec<_>>().await {
            match result {
                Ok(false) => {}
                Ok(true) if self.may_restart(&pod) => self.changed.push(pod),
                Ok(true) => self.report.left.push(title(&pod)),
                // A pod that was created after the webhooks is no suspect only because its quota is full.
                Err(error) if is_refused_by_admission(&error) => {
                    self.report.left.extend(self.is_first_check.then(|| title(&pod)));
                }
                Err(error) => drop(self.report.unchecked_because.get_or_insert(error.to_string())),
            }
        }
        Ok(())
    }

    /// Whether a controller replaces the pod without harm. A Job would count a failure, two backends could refuse each
    /// other's replacements, and all other pods need those of kube-system.
    fn may_restart(&self, pod: &Pod) -> bool {
        let namespace = pod.namespace().unwrap_or_default();
        let has_label = |(key, value): &(String, String)| pod.labels().get(key) == Some(value);
        let admits_pods = |backend: &Backend| backend.webhook.admits_pods && backend.selects(&namespace, has_label);
        controller(pod).is_some_and(|owner| owner.kind != "Job")
            && namespace != "kube-system"
            && !self.backends.iter().any(admits_pods)
    }
}

async fn pod_names(pair: &PromotedPair<'_>) -> Result<HashSet<String>, common_etcd::Error> {
    Scan::keys(pair.etcd, pair.scope.ranges_below(PODS), PAGE).map(|pod| namespaced_name(&pod.key)).await
}

fn controller(pod: &Pod) -> Option<&OwnerReference> {
    pod.owner_references().iter().find(|owner| owner.controller == Some(true))
}

fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none() && conditions.any(|one| one.type_ == "Ready" && one.status == "True")
}

/// Whether a dry run has failed because of the pod, as under a full quota, and not for the lack of a permission.
fn is_refused_by_admission(error: &Error) -> bool {
    match error {
        Error::Forbidden { message, .. } => {
            message.contains("forbidden") && !message.contains("cannot create resource")
        }
        _ => matches!(error.status(), Some(400 | 422)),
    }
}

/// Whether a pod runs, and is neither a static pod nor one of ours, which may be running this command.
fn is_subject_to_admission(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    let (label, name) = OWN_PROGRAMS;
    pod.metadata.deletion_timestamp.is_none()
        && !matches!(phase, Some("Succeeded" | "Failed"))
        && pod.owner_references().iter().all(|owner| owner.kind != "Node")
        && pod.labels().get(label).is_none_or(|value| value != name)
}

async fn would_change(cluster: &Cluster, pod: &Pod) -> Result<bool, Error> {
    // No new pod may have ephemeral containers, and the API server expands `matchLabelKeys` in the other two again.
    let comparable = |pod: &Pod| PodSpec {
        ephemeral_containers: None,
        affinity: None,
        topology_spread_constraints: None,
        ..pod.spec.clone().unwrap_or_default()
    };
    let metadata = ObjectMeta {
        generate_name: Some("etcd-sync-dry-run-".to_owned()),
        labels: pod.metadata.labels.clone(),
        annotations: pod.metadata.annotations.clone(),
        owner_references: pod.metadata.owner_references.clone(),
        ..ObjectMeta::default()
    };
    let again = Pod { metadata, spec: Some(comparable(pod)), status: None };
    let api: Api<Pod> = Api::namespaced(cluster.client(), &pod.namespace().unwrap_or_default());
    let dry_run = PostParams { dry_run: true, field_manager: None };
    let admitted = cluster.request(&format!("check the pod {}", title(pod)), api.create(&dry_run, &again)).await?;
    Ok(comparable(&admitted) != comparable(pod))
}

fn title(pod: &Pod) -> String {
    format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any())
}
