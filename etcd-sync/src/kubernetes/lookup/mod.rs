//! Looks a name up from inside a cluster, as `kubectl exec … -- nslookup NAME` does.

pub mod plan;

use std::time::Duration;

use common_kube::Cluster;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Status};
use kube::Api;
use kube::api::AttachParams;
use kube::core::Selector;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt};

use self::plan::{Nslookup, PodRef};
use super::restart::plan::Selection;
use super::restart::pods::{api_pods, is_ready, workload};

/// Time limit for nslookup, which tries every server several times.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum bytes to read from each of stdout and stderr.
const OUTPUT_MAX: u64 = 64 << 10;

/// The annotation that names the default container for `kubectl exec`.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    /// A request to the API server failed.
    #[error(transparent)]
    Api(#[from] common_kube::Error),
    /// There is no ready pod to run a command in.
    #[error("{cluster}: {pod} has no ready pod to run nslookup in; choose another one with --lookup-pod")]
    NoPod {
        cluster: String,
        /// The value of `--lookup-pod`.
        pod: String,
    },
    /// A command could not be run in a pod.
    #[error(
        "{cluster}: cannot run nslookup in the pod {pod}: {reason}; use --lookup-pod to choose a pod that has nslookup"
    )]
    Exec { cluster: String, pod: String, reason: String },
}

/// The result of nslookup in a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The pod it ran in, as `namespace/name`.
    pub pod: String,
    pub response: Nslookup,
}

/// Runs `nslookup NAME` in a ready pod.
pub async fn nslookup(cluster: &Cluster, pod: &PodRef, name: &str) -> Result<Lookup, LookupError> {
    let found = find(cluster, pod).await?;
    let namespace = pod.namespace.clone();
    let pod = found.metadata.name.clone().unwrap_or_default();
    let pod_name = format!("{namespace}/{pod}");
    let failed =
        |reason: String| LookupError::Exec { cluster: cluster.name().to_owned(), pod: pod_name.clone(), reason };
    let api: Api<Pod> = Api::namespaced(cluster.client(), &namespace);
    let mut params = AttachParams::default().stdin(false).stdout(true).stderr(true);
    params.container = container(&found);
    let run = async {
        let mut process = cluster.request("run nslookup in a pod", api.exec(&pod, ["nslookup", name], &params)).await?;
        let status = process.take_status();
        let stdout = read_output(process.stdout());
        let stderr = read_output(process.stderr());
        let (out, err) = tokio::try_join!(stdout, stderr).map_err(|error| failed(error.to_string()))?;
        let status = match status {
            Some(status) => status.await,
            None => None,
        };
        Ok::<_, LookupError>((format!("{out}{err}"), status))
    };
    let timed_out = || Err(failed(format!("it did not finish within {}s", TIMEOUT.as_secs())));
    let (output, status) = tokio::time::timeout(TIMEOUT, run).await.unwrap_or_else(|_| timed_out())?;
    let response = plan::parse(&output);
    // Use the exit status only if the output cannot be parsed, because nslookup also fails for an unknown name.
    match status.filter(|_| response == Nslookup::default()).and_then(failure) {
        Some(reason) => Err(failed(format!("{reason} {}", output.trim()).trim().to_owned())),
        None => Ok(Lookup { pod: pod_name, response }),
    }
}

async fn read_output(stream: Option<impl AsyncRead + Unpin>) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        stream.take(OUTPUT_MAX).read_to_end(&mut bytes).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Finds the named pod, or a pod of the named workload. The pod must be ready.
async fn find(cluster: &Cluster, wanted: &PodRef) -> Result<Pod, LookupError> {
    let PodRef { namespace, kind, name } = wanted;
    let none = || LookupError::NoPod { cluster: cluster.name().to_owned(), pod: wanted.to_string() };
    if *kind == "Pod" {
        let api = Api::<Pod>::namespaced(cluster.client(), namespace);
        return cluster.request(&format!("read {wanted}"), api.get_opt(name)).await?.filter(is_ready).ok_or_else(none);
    }
    let found = workload(cluster, kind, namespace, name).await?;
    let selector = found.and_then(|found| LabelSelector::deserialize(&found.data["spec"]["selector"]).ok());
    let selector = selector.and_then(|selector| Selector::try_from(selector).ok()).ok_or_else(none)?;
    let selection = Selection { selector: selector.to_string(), namespace: Some(namespace.clone()) };
    api_pods(cluster, &selection).await?.into_iter().find(is_ready).ok_or_else(none)
}

fn container(pod: &Pod) -> Option<String> {
    let default_container =
        pod.metadata.annotations.as_ref().and_then(|annotations| annotations.get(DEFAULT_CONTAINER).cloned());
    default_container.or_else(|| Some(pod.spec.as_ref()?.containers.first()?.name.clone()))
}

/// Why a command failed; `None` when it did not.
fn failure(status: Status) -> Option<String> {
    let failed = status.status.as_deref() == Some("Failure");
    failed.then(|| status.message.or(status.reason).unwrap_or_else(|| "it failed".to_owned()))
}
