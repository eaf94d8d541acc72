//! Checks whether the workload clusters are reachable from this site.

use std::path::PathBuf;

use axum::http::Request;
use common_kube::Cluster;
use futures_util::future::join_all;
use tokio::time::timeout;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;
use tracing::warn;

use super::plan::WorkloadReachability;
use crate::checks::liveness::PRIMARY_TIMEOUT;

/// Probes all clusters concurrently. Errors are only counted, because they must not stop a failover.
pub async fn probe_workloads(kubeconfigs: &[PathBuf]) -> WorkloadReachability {
    let mut reachability = WorkloadReachability::default();
    let mut clusters = Vec::new();
    for (name, cluster) in crate::kubernetes::workloads(kubeconfigs).await {
        match cluster {
            Ok(cluster) => clusters.push(cluster),
            Err(error) => {
                warn!(%error, "workload cluster {name} is not checked");
                reachability.unusable += 1;
            }
        }
    }
    for answers in join_all(clusters.iter().map(is_reachable)).await {
        *(if answers { &mut reachability.reachable } else { &mut reachability.unreachable }) += 1;
    }
    reachability
}

/// Whether the API server sends any HTTP response, even an error.
async fn is_reachable(cluster: &Cluster) -> bool {
    let request = Request::get("/readyz").body(Vec::new()).expect("the path is valid");
    // A failed request is an expected result, so it is not logged.
    let client = cluster.client();
    let asked = client.request_text(request).with_subscriber(NoSubscriber::new());
    matches!(timeout(PRIMARY_TIMEOUT, asked).await, Ok(Ok(_) | Err(kube::Error::Api(_))))
}
