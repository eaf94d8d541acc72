//! Restarts pods: selects them by label, deletes them by UID, and waits until their owners are ready again.

pub mod plan;
pub mod pods;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::time::Duration;

use common_kube::{Cluster, Error};
use common_runtime::retry::{self, Retryable};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::Pod as ApiPod;
use kube::Api;
use kube::api::{DeleteParams, Preconditions};
use tokio::time::{Instant, sleep};

use self::plan::{
    ClusterPlan, ClusterReport, FailedPod, OwnerReport, PlannedPod, Pod, Progress, RestartCondition, RestartPlan,
    RestartReport, Selection,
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
/// same plan does not delete the replacement pods. `progress` receives a line for each step. Failures within a cluster
/// are part of the report.
pub async fn execute(
    clusters: &[&Cluster],
    plan: &RestartPlan,
    limit: Duration,
    progress: &(dyn Fn(&str) + Sync),
) -> Result<RestartReport, UnknownCluster> {
    let start = Instant::now();
    let mut waits: HashMap<usize, Vec<RestartCondition>> = HashMap::new();
    for wait in plan.restart_conditions() {
        waits.entry(wait.cluster).or_default().push(wait);
    }
    let mut parts = Vec::new();
    for (at, part) in plan.clusters.iter().enumerate() {
        let Some(waits) = waits.remove(&at) else {
            parts.push((None, part, Vec::new()));
            continue;
        };
        let cluster = clusters.iter().find(|cluster| cluster.name() == part.cluster);
        let cluster = cluster.ok_or_else(|| UnknownCluster(part.cluster.clone()))?;
        parts.push((Some(cluster), part, waits));
    }
    let done = parts.into_iter().map(|(cluster, part, waits)| async move {
        match cluster {
            Some(cluster) => restart(cluster, part, waits, limit, progress).await,
            None => ClusterReport { cluster: part.cluster.clone(), ..ClusterReport::default() },
        }
    });
    let clusters = join_all(done).await;
    Ok(RestartReport { clusters, limit_ms: milliseconds(limit), took_ms: milliseconds(start.elapsed()) })
}

/// Deletes CoreDNS's pods and waits until new ones are ready.
pub async fn restart_coredns(
    cluster: &Cluster,
    limit: Duration,
    progress: &(dyn Fn(&str) + Sync),
) -> Result<(RestartPlan, RestartReport), UnknownCluster> {
    let selection = Selection { selector: DNS_SELECTOR.to_owned(), namespace: Some(DNS_NAMESPACE.to_owned()) };
    let plan = RestartPlan { clusters: vec![plan_cluster(cluster, vec![selection]).await] };
    let report = execute(&[cluster], &plan, limit, progress).await?;
    Ok((plan, report))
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

async fn restart(
    cluster: &Cluster,
    part: &ClusterPlan,
    waits: Vec<RestartCondition>,
    limit: Duration,
    progress: &(dyn Fn(&str) + Sync),
) -> ClusterReport {
    let mut report = ClusterReport { cluster: part.cluster.clone(), ..ClusterReport::default() };
    for pod in part.services.iter().flat_map(|service| &service.pods) {
        let pod_name = format!("{}/{}", pod.namespace, pod.name);
        match delete(cluster, pod).await {
            Ok(true) => {
                progress(&format!("{}: deleted pod {pod_name}", cluster.name()));
                report.deleted += 1;
            }
            Ok(false) => report.gone += 1,
            Err(error) => {
                let namespace = pod.namespace.clone();
                let name = pod.name.clone();
                let why = error.to_string();
                report.failed.push(FailedPod { namespace, name, why });
            }
        }
    }
    // Do not wait for the replacement of a pod that was not deleted.
    let failed = |wait: &RestartCondition| {
        report.failed.iter().any(|pod| pod.namespace == wait.namespace && waits_for_pod(part, wait, pod))
    };
    let waits: Vec<RestartCondition> = waits.into_iter().filter(|wait| !failed(wait)).collect();
    let (owners, error) = await_owners(cluster, waits, limit, progress).await;
    ClusterReport { owners, error, ..report }
}

fn waits_for_pod(part: &ClusterPlan, wait: &RestartCondition, failed: &FailedPod) -> bool {
    let mut pods = part.services.iter().flat_map(|service| &service.pods);
    pods.any(|pod| pod.namespace == failed.namespace && pod.name == failed.name && wait.uids.contains(&pod.uid))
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
    waits: Vec<RestartCondition>,
    limit: Duration,
    progress: &(dyn Fn(&str) + Sync),
) -> (Vec<OwnerReport>, Option<String>) {
    let deadline = Instant::now() + limit;
    let mut owners: Vec<OwnerReport> =
        waits.iter().map(|wait| OwnerReport::new(wait, initial_progress(wait))).collect();
    loop {
        let mut failed = None;
        match read_progress(cluster, &waits, &owners).await {
            Ok(now) => {
                for (owner, now) in owners.iter_mut().zip(now) {
                    if owner.progress != now {
                        owner.progress = now;
                        let state = owner.waiting().unwrap_or_else(|| "restarted".to_owned());
                        progress(&format!("{}: {}: {state}", cluster.name(), owner.title()));
                    }
                }
            }
            // Keep polling: the API server may be restarting or busy.
            Err(error) if error.is_transient() => failed = Some(error.to_string()),
            Err(error) => return (owners, Some(error.to_string())),
        }
        if owners.iter().all(|owner| owner.progress.is_finished()) {
            return (owners, None);
        }
        if Instant::now() >= deadline {
            return (owners, failed);
        }
        sleep(POLL_INTERVAL.min(deadline - Instant::now())).await;
    }
}

/// Reads the progress of each unfinished owner.
async fn read_progress(
    cluster: &Cluster,
    waits: &[RestartCondition],
    owners: &[OwnerReport],
) -> Result<Vec<Progress>, Error> {
    let mut lists: BTreeMap<&Selection, Vec<Pod>> = BTreeMap::new();
    let mut now = Vec::new();
    for (wait, owner) in waits.iter().zip(owners) {
        if owner.progress.is_finished() {
            now.push(owner.progress.clone());
            continue;
        }
        if !lists.contains_key(&wait.selection) {
            lists.insert(&wait.selection, pods(cluster, &wait.selection).await?);
        }
        now.push(wait.progress(&lists[&wait.selection], desired_pods(cluster, wait).await?));
    }
    Ok(now)
}

/// The progress before the first poll.
fn initial_progress(wait: &RestartCondition) -> Progress {
    Progress::Waiting { ready: 0, needed: wait.ready, missing: wait.pods(), unready: Vec::new(), deleting: Vec::new() }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
