//! A pod that runs once: its log is what it is for.

use std::time::{Duration, Instant};

use common_kube::{Cluster, Error};
use k8s_openapi::api::core::v1::{ContainerState, Pod};
use kube::Api;
use kube::api::{DeleteParams, LogParams, PostParams};
use serde_json::Value;

use crate::pods::trouble;

/// Between two looks at it.
const PAUSE: Duration = Duration::from_millis(500);

/// How a pod ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// With exit code 0, and this log.
    Well(String),
    /// Otherwise; its log.
    Failed(String),
    /// Its image cannot be had: the reason.
    NoImage(String),
    /// It did not end in time; why, where that is known.
    Late(String),
}

/// Runs `pod` to its end. It is gone afterwards, and so is what a process that was killed has left.
///
/// # Errors
/// The API server refuses, or does not answer.
pub async fn run_once(cluster: &Cluster, pod: &Value, patience: Duration) -> Result<Ended, Error> {
    let part = |name: &str| pod["metadata"][name].as_str().unwrap_or_default();
    let (namespace, name) = (part("namespace"), part("name"));
    let pod: Pod = serde_json::from_value(pod.clone()).expect("it is a pod");
    let api: Api<Pod> = Api::namespaced(cluster.client(), namespace);
    let what = format!("delete the pod {namespace}/{name}");
    let delete = async || match api.delete(name, &DeleteParams::default().grace_period(0)).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        deleted => deleted.map(drop),
    };
    cluster.request(&what, delete()).await?;
    cluster.request(&format!("create the pod {namespace}/{name}"), api.create(&PostParams::default(), &pod)).await?;
    let ended = end_of(cluster, &api, namespace, name, patience).await;
    cluster.request(&what, delete()).await?;
    ended
}

async fn end_of(
    cluster: &Cluster,
    api: &Api<Pod>,
    namespace: &str,
    name: &str,
    patience: Duration,
) -> Result<Ended, Error> {
    let until = Instant::now() + patience;
    loop {
        let pod = cluster.request(&format!("read the pod {namespace}/{name}"), api.get(name)).await?;
        let status = pod.status.unwrap_or_default();
        let phase = status.phase.as_deref().unwrap_or_default();
        if matches!(phase, "Succeeded" | "Failed") {
            let what = format!("read the log of the pod {namespace}/{name}");
            let log = cluster.request(&what, api.logs(name, &LogParams::default())).await?;
            return Ok(if phase == "Succeeded" { Ended::Well(log) } else { Ended::Failed(log) });
        }
        let states = status.container_statuses.iter().flatten().filter_map(|container| container.state.as_ref());
        if let Some(why) = states.filter_map(no_image).next() {
            return Ok(Ended::NoImage(why));
        }
        if Instant::now() >= until {
            return Ok(Ended::Late(trouble(&status).unwrap_or_else(|| "no node has started it".to_owned())));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The reasons of kubelet for a container without an image.
fn no_image(state: &ContainerState) -> Option<String> {
    let waiting = state.waiting.as_ref()?;
    let reason = waiting.reason.as_deref()?;
    let of_image = ["ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"].contains(&reason);
    of_image.then(|| waiting.message.clone().unwrap_or_else(|| reason.to_owned()))
}
