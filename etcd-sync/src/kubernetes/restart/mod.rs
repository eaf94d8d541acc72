//! Restarts pods: selects them by label, deletes them by UID, and waits until their owners are ready again.

pub mod plan;
pub mod pods;

use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;
use std::time::Duration;

use common_kube::{Cluster, Error};
use common_runtime::countdown::Countdown;
use common_runtime::retry::{self, Retryable};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::Pod as ApiPod;
use kube::Api;
use kube::api::{DeleteParams, Preconditions};
use tokio::time::{Instant, sleep};
use tracing::info;

use self::plan::{
    ClusterPlan, ClusterReport, DesiredReplicas, FailedPod, OwnerReport, PlannedPod, Pod, RestartCondition,
    RestartPlan, RestartReport, Selection,
};
use self::pods::{desired_pods, mark_parallel, pods};
use super::workloads::workloads;

/// How often the readiness of pods is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum attempts at a deletion while the API server is busy or unreachable.
const TRIES: usize = 5;

/// The conventional namespace and label of CoreDNS.
const DNS_NAMESPACE: &str = "kube-system";
const DNS_SELECTOR: &str = "k8s-app=kube-dns";

/// The plan names a cluster that is not configured.
#[derive(Debug, thiserror::Error)]
#[error(
    "the plan includes the cluster {0}, which is not configured now; pass the same kubeconfigs as when the plan was \
     made"
)]
pub struct UnknownCluster(String);

/// The clusters and label selectors in which to search for pods.
#[derive(Debug)]
pub struct Search {
    namespace: Option<String>,
    /// Each cluster with its label selectors.
    clusters: Vec<(Cluster, Vec<String>)>,
    /// The name and error of each cluster whose kubeconfig is unusable.
    unusable: Vec<(String, String)>,
}

impl Search {
    /// Searches one namespace, or all with `None`.
    pub fn new(namespace: Option<&str>) -> Search {
        Search { namespace: namespace.map(str::to_owned), clusters: Vec::new(), unusable: Vec::new() }
    }

    /// Adds a cluster and its label selectors to the search.
    pub fn add(&mut self, cluster: &Cluster, labels: &[String]) {
        self.clusters.push((cluster.clone(), labels.to_vec()));
    }

    /// Adds the clusters of these kubeconfigs. An unusable file affects only its own cluster.
    pub async fn add_workloads(&mut self, kubeconfigs: &[PathBuf], labels: &[String]) {
        for (name, cluster) in workloads(kubeconfigs).await {
            match cluster {
                Ok(cluster) => self.clusters.push((cluster, labels.to_vec())),
                Err(error) => self.unusable.push((name, error.to_string())),
            }
        }
    }

    /// The clusters that have a client.
    pub fn clusters(&self) -> Vec<&Cluster> {
        self.clusters.iter().map(|(cluster, _)| cluster).collect()
    }

    /// Finds the pods. A cluster that does not answer is in the plan with its error.
    pub async fn plan(&self) -> RestartPlan {
        self.plan_remaining_clusters(&RestartPlan::default()).await
    }

    /// Like [`Search::plan`], but skips the clusters that `known` covers.
    pub async fn plan_remaining_clusters(&self, known: &RestartPlan) -> RestartPlan {
        let new = self.clusters.iter().filter(|(cluster, _)| !known.covers(cluster.name()));
        let parts = new.map(|(cluster, labels)| async move {
            let selection =
                |selector: &String| Selection { selector: selector.clone(), namespace: self.namespace.clone() };
            plan_cluster(cluster, labels.iter().map(selection).collect()).await
        });
        let unusable = self.unusable.iter().map(|(name, error)| ClusterPlan::failed(name, error));
        RestartPlan { clusters: join_all(parts).await.into_iter().chain(unusable).collect() }
    }
}

/// Deletes the plan's pods by UID, and waits until their owners have enough ready pods again. A second call with the
/// same plan does not delete the replacement pods. Failures within a cluster are part of the report.
pub async fn execute(
    clusters: &[&Cluster],
    plan: &RestartPlan,
    limit: Duration,
) -> Result<RestartReport, UnknownCluster> {
    let start = Instant::now();
    let _countdown = Countdown::start("waiting for the pods, at most", limit);
    let client_of = |part: &ClusterPlan| clusters.iter().find(|cluster| cluster.name() == part.cluster);
    if let Some(part) = plan.clusters.iter().find(|part| client_of(part).is_none() && part.pods().next().is_some()) {
        return Err(UnknownCluster(part.cluster.clone()));
    }
    let done = plan.clusters.iter().map(async |part| match client_of(part) {
        Some(cluster) => restart(cluster, part, limit).await,
        None => ClusterReport { cluster: part.cluster.clone(), ..ClusterReport::default() },
    });
    let clusters = join_all(done).await;
    Ok(RestartReport { clusters, limit_ms: limit.as_millis() as u64, took_ms: start.elapsed().as_millis() as u64 })
}

/// Deletes CoreDNS's pods. Returns whether there were any, and new ones are ready within `limit`.
pub async fn restart_coredns(cluster: &Cluster, limit: Duration) -> bool {
    let selection = Selection { selector: DNS_SELECTOR.to_owned(), namespace: Some(DNS_NAMESPACE.to_owned()) };
    let plan = plan_cluster(cluster, vec![selection]).await;
    plan.pods().next().is_some() && restart(cluster, &plan, limit).await.is_complete()
}

async fn plan_cluster(cluster: &Cluster, selections: Vec<Selection>) -> ClusterPlan {
    let mut plan = ClusterPlan::new(cluster.name());
    for selection in selections {
        let found = async {
            let mut found = pods(cluster, &selection).await?;
            mark_parallel(cluster, &mut found).await.map(|()| found)
        };
        match found.await {
            Ok(found) => plan.add(selection, found),
            Err(error) => return ClusterPlan::failed(cluster.name(), error.to_string()),
        }
    }
    plan
}

async fn restart(cluster: &Cluster, part: &ClusterPlan, limit: Duration) -> ClusterReport {
    let mut report = ClusterReport { cluster: part.cluster.clone(), ..ClusterReport::default() };
    let mut undeleted = HashSet::new();
    for pod in part.pods() {
        let PlannedPod { namespace, name, uid, .. } = pod.clone();
        match delete(cluster, pod).await {
            Ok(true) => {
                info!("{}: deleted pod {namespace}/{name}", cluster.name());
                report.deleted += 1;
            }
            Ok(false) => report.gone += 1,
            Err(error) => {
                undeleted.insert(uid);
                report.failed.push(FailedPod { namespace, name, why: error.to_string() });
            }
        }
    }
    // Do not wait for the replacement of a pod that was not deleted.
    let mut waits = part.restart_conditions();
    waits.retain(|wait| !wait.uids.iter().any(|uid| undeleted.contains(uid)));
    let (owners, error) = await_owners(cluster, &waits, limit).await;
    ClusterReport { owners, error, ..report }
}

/// Deletes the pod if it has the planned UID and is not terminating. Returns whether it did.
async fn delete(cluster: &Cluster, pod: &PlannedPod) -> Result<bool, Error> {
    let api: Api<ApiPod> = Api::namespaced(cluster.client(), &pod.namespace);
    let error_context = format!("delete the pod {}/{}", pod.namespace, pod.name);
    let uid = Preconditions { uid: Some(pod.uid.clone()), resource_version: None };
    let params = DeleteParams::default().preconditions(uid);
    let attempt = || async {
        // Read first, because deleting a terminating pod also succeeds.
        let found = cluster.request(&error_context, api.get_opt(&pod.name)).await?;
        let is_planned_and_live = |found: &ApiPod| {
            found.metadata.uid.as_ref() == Some(&pod.uid) && found.metadata.deletion_timestamp.is_none()
        };
        if !found.as_ref().is_some_and(is_planned_and_live) {
            return Ok(false);
        }
        cluster.request(&error_context, api.delete(&pod.name, &params)).await.map(|_| true)
    };
    match attempt.retry(retry::constant(POLL_INTERVAL).with_max_times(TRIES - 1)).when(Error::is_transient).await {
        // The pod was deleted or replaced meanwhile.
        Err(error) if matches!(error.status(), Some(404 | 409)) => Ok(false),
        outcome => outcome,
    }
}

/// Waits for all owners, up to `limit`. Also returns the error of the last poll, if it failed.
async fn await_owners(
    cluster: &Cluster,
    waits: &[RestartCondition],
    limit: Duration,
) -> (Vec<OwnerReport>, Option<String>) {
    let deadline = Instant::now() + limit;
    let before_first_poll = |wait| OwnerReport::new(wait, wait.progress(&[], DesiredReplicas::Unknown));
    let mut owners: Vec<OwnerReport> = waits.iter().map(before_first_poll).collect();
    loop {
        let error = update_progress(cluster, waits, &mut owners).await.err();
        // Keep polling after a transient error, because the API server may be restarting or busy.
        let is_final = error.as_ref().is_some_and(|error| !error.is_transient()) || Instant::now() >= deadline;
        if is_final || owners.iter().all(|owner| owner.progress.is_finished()) {
            return (owners, error.map(|error| error.to_string()));
        }
        sleep(POLL_INTERVAL.min(deadline - Instant::now())).await;
    }
}

/// Reads the progress of each unfinished owner.
async fn update_progress(
    cluster: &Cluster,
    waits: &[RestartCondition],
    owners: &mut [OwnerReport],
) -> Result<(), Error> {
    let mut lists: BTreeMap<&Selection, Vec<Pod>> = BTreeMap::new();
    for (wait, owner) in waits.iter().zip(owners).filter(|(_, owner)| !owner.progress.is_finished()) {
        if !lists.contains_key(&wait.selection) {
            lists.insert(&wait.selection, pods(cluster, &wait.selection).await?);
        }
        let now = wait.progress(&lists[&wait.selection], desired_pods(cluster, wait).await?);
        if owner.progress != now {
            owner.progress = now;
            info!("{}: {}: {}", cluster.name(), owner.title(), owner.waiting().as_deref().unwrap_or("restarted"));
        }
    }
    Ok(())
}
