//! Runs a pod to completion and returns its log.

use std::time::{Duration, Instant};

use common_kube::{Cluster, Error};
use k8s_openapi::api::core::v1::{ContainerState, Pod};
use kube::Api;
use kube::api::{DeleteParams, LogParams, PostParams};
use serde_json::Value;

use crate::kubernetes::restart::pods::unready_reason;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodOutcome {
    /// Exit code 0, with the log.
    Succeeded(String),
    /// Another exit code, with the log.
    Failed(String),
    /// The image cannot be pulled, with the reason.
    NoImage(String),
    /// The pod did not finish in time, with the likely reason.
    TimedOut(String),
}

/// Runs `pod` to completion and deletes it. A leftover from an interrupted run is deleted first.
pub async fn run_once(cluster: &Cluster, pod: &Value, timeout: Duration) -> Result<PodOutcome, Error> {
    let metadata_field = |name: &str| pod["metadata"][name].as_str().unwrap_or_default();
    let namespace = metadata_field("namespace");
    let name = metadata_field("name");
    let pod: Pod = serde_json::from_value(pod.clone()).expect("it is a pod");
    let api: Api<Pod> = Api::namespaced(cluster.client(), namespace);
    let error_context = format!("delete the pod {namespace}/{name}");
    let delete = async || match api.delete(name, &DeleteParams::default().grace_period(0)).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        deleted => deleted.map(drop),
    };
    cluster.request(&error_context, delete()).await?;
    cluster.request(&format!("create the pod {namespace}/{name}"), api.create(&PostParams::default(), &pod)).await?;
    let ended = wait_for_completion(cluster, &api, namespace, name, timeout).await;
    cluster.request(&error_context, delete()).await?;
    ended
}

async fn wait_for_completion(
    cluster: &Cluster,
    api: &Api<Pod>,
    namespace: &str,
    name: &str,
    timeout: Duration,
) -> Result<PodOutcome, Error> {
    let until = Instant::now() + timeout;
    loop {
        let pod = cluster.request(&format!("read the pod {namespace}/{name}"), api.get(name)).await?;
        let status = pod.status.unwrap_or_default();
        let phase = status.phase.as_deref().unwrap_or_default();
        if matches!(phase, "Succeeded" | "Failed") {
            let error_context = format!("read the log of the pod {namespace}/{name}");
            let log = cluster.request(&error_context, api.logs(name, &LogParams::default())).await?;
            return Ok(if phase == "Succeeded" { PodOutcome::Succeeded(log) } else { PodOutcome::Failed(log) });
        }
        let states = status.container_statuses.iter().flatten().filter_map(|container| container.state.as_ref());
        if let Some(reason) = states.filter_map(image_pull_error).next() {
            return Ok(PodOutcome::NoImage(reason));
        }
        if Instant::now() >= until {
            return Ok(PodOutcome::TimedOut(
                unready_reason(&status).unwrap_or_else(|| "no node has started it".to_owned()),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The kubelet's message, if the container's image cannot be pulled.
fn image_pull_error(state: &ContainerState) -> Option<String> {
    let waiting = state.waiting.as_ref()?;
    let reason = waiting.reason.as_deref()?;
    let is_pull_error = ["ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"].contains(&reason);
    is_pull_error.then(|| waiting.message.clone().unwrap_or_else(|| reason.to_owned()))
}
