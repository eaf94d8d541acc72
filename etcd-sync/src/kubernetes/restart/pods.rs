//! Lists pods by label and resolves their owners.

use std::collections::{BTreeSet, HashMap};

use common_kube::{Cluster, Error};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod as ApiPod, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Resource};

use super::plan::{DesiredReplicas, Owner, Pod, RestartCondition, Selection};
use crate::kubernetes::list::list_all;

/// The annotation of a static pod's mirror.
const MIRROR: &str = "kubernetes.io/config.mirror";

/// Lists the selected pods. For a Deployment's pod, the reported owner is the Deployment and not the ReplicaSet,
/// because a rollout may replace the ReplicaSet while a restart waits for new pods.
pub(crate) async fn pods(cluster: &Cluster, selection: &Selection) -> Result<Vec<Pod>, Error> {
    let pods: Vec<Pod> = api_pods(cluster, selection).await?.into_iter().map(summarize).collect();
    let has_replica_set_owner =
        |pod: &Pod| pod.owner.as_ref().is_some_and(|owner| owner.kind == "ReplicaSet" && is_in_apps_group(owner));
    if !pods.iter().any(has_replica_set_owner) {
        return Ok(pods);
    }
    let deployments = deployments(cluster, selection).await?;
    let resolved = pods.into_iter().map(|mut pod| {
        let deployment = pod.owner.as_ref().and_then(|owner| deployments.get(&owner.uid).cloned());
        pod.owner = deployment.or(pod.owner);
        pod
    });
    Ok(resolved.collect())
}

pub(crate) async fn api_pods(cluster: &Cluster, selection: &Selection) -> Result<Vec<ApiPod>, Error> {
    let api: Api<ApiPod> = selected_api(cluster, selection);
    let what = format!("list pods with {}", selection.selector);
    let request = async |page: ListParams| cluster.request(&what, api.list(&page.labels(&selection.selector))).await;
    list_all(request, Some).await
}

fn selected_api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(
    cluster: &Cluster,
    selection: &Selection,
) -> Api<K> {
    match &selection.namespace {
        Some(namespace) => Api::namespaced(cluster.client(), namespace),
        None => Api::all(cluster.client()),
    }
}

/// Reads an object of the group `apps`, such as a Deployment.
pub(crate) async fn workload(
    cluster: &Cluster,
    kind: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<DynamicObject>, Error> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", kind));
    let api: Api<DynamicObject> = Api::namespaced_with(cluster.client(), namespace, &resource);
    cluster.request(&format!("read {kind} {namespace}/{name}"), api.get_opt(name)).await
}

/// Maps each ReplicaSet's UID to its controller. The pod selector also matches the ReplicaSets, because they carry
/// their pods' labels.
async fn deployments(cluster: &Cluster, selection: &Selection) -> Result<HashMap<String, Owner>, Error> {
    let api: Api<ReplicaSet> = selected_api(cluster, selection);
    let what = format!("list replicasets with {}", selection.selector);
    let request =
        async |page: ListParams| cluster.request(&what, api.list_metadata(&page.labels(&selection.selector))).await;
    let owners = list_all(request, |set| Some((set.metadata.uid.clone()?, controller(&set.metadata)?))).await?;
    Ok(owners.into_iter().collect())
}

/// Sets [`Pod::is_parallel`] where it matters, which is in the StatefulSets that have a blocking pod.
pub(crate) async fn mark_parallel(cluster: &Cluster, pods: &mut [Pod]) -> Result<(), Error> {
    let blocking = pods.iter().filter(|pod| pod.blocks_stateful_set());
    let sets: BTreeSet<(String, Owner)> =
        blocking.filter_map(|pod| Some((pod.namespace.clone(), pod.owner.clone()?))).collect();
    for (namespace, owner) in sets.into_iter().filter(|(_, owner)| is_in_apps_group(owner)) {
        let set = workload(cluster, &owner.kind, &namespace, &owner.name).await?;
        let is_parallel = set.is_some_and(|set| set.data["spec"]["podManagementPolicy"] == "Parallel");
        for pod in pods.iter_mut().filter(|pod| pod.owner.as_ref() == Some(&owner)) {
            pod.is_parallel = is_parallel;
        }
    }
    Ok(())
}

/// The owner's desired number of pods.
pub(crate) async fn desired_pods(cluster: &Cluster, wait: &RestartCondition) -> Result<DesiredReplicas, Error> {
    let RestartCondition { owner, namespace, .. } = wait;
    let field = match owner.kind.as_str() {
        "Deployment" | "StatefulSet" | "ReplicaSet" if is_in_apps_group(owner) => "/spec/replicas",
        "DaemonSet" if is_in_apps_group(owner) => "/status/desiredNumberScheduled",
        _ => return Ok(DesiredReplicas::Unknown),
    };
    let found = workload(cluster, &owner.kind, namespace, &owner.name).await?;
    let Some(found) = found.filter(|found| found.metadata.uid.as_ref() == Some(&owner.uid)) else {
        return Ok(DesiredReplicas::Gone);
    };
    let wanted = found.data.pointer(field).and_then(serde_json::Value::as_u64);
    Ok(wanted.map_or(DesiredReplicas::Unknown, DesiredReplicas::Pods))
}

/// Whether a pod is ready and not terminating.
pub(crate) fn is_ready(pod: &ApiPod) -> bool {
    let ready = |status: &PodStatus| condition(status, "Ready").is_some_and(|(is, _)| is == "True");
    pod.metadata.deletion_timestamp.is_none() && pod.status.as_ref().is_some_and(ready)
}

fn is_in_apps_group(owner: &Owner) -> bool {
    owner.api_version.starts_with("apps/")
}

fn summarize(pod: ApiPod) -> Pod {
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref()).unwrap_or_default();
    let deleting = pod.metadata.deletion_timestamp.is_some();
    let ready = is_ready(&pod);
    Pod {
        owner: controller(&pod.metadata),
        ready,
        deleting,
        ended: matches!(phase, "Succeeded" | "Failed"),
        mirror: pod.metadata.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(MIRROR)),
        unready_reason: if ready { None } else { status.and_then(unready_reason) },
        node_lost: is_node_lost(&pod),
        is_parallel: false,
        namespace: pod.metadata.namespace.unwrap_or_default(),
        name: pod.metadata.name.unwrap_or_default(),
        uid: pod.metadata.uid.unwrap_or_default(),
    }
}

/// The node controller marks the pods of a silent node as not ready, and leaves the kubelet's other conditions alone.
fn is_node_lost(pod: &ApiPod) -> bool {
    let has =
        |kind, value| pod.status.as_ref().and_then(|status| condition(status, kind)).is_some_and(|(is, _)| is == value);
    let has_gates =
        pod.spec.as_ref().and_then(|spec| spec.readiness_gates.as_ref()).is_some_and(|gates| !gates.is_empty());
    has("Ready", "False") && has("ContainersReady", "True") && !has_gates
}

fn controller(meta: &ObjectMeta) -> Option<Owner> {
    let references = meta.owner_references.as_deref().unwrap_or_default();
    let reference = references.iter().find(|reference| reference.controller == Some(true))?;
    let OwnerReference { api_version, kind, name, uid, .. } = reference.clone();
    Some(Owner { api_version, kind, name, uid })
}

/// Why a pod is not ready: a container that waits or has ended, else a condition that is not met, else its phase.
pub(crate) fn unready_reason(status: &PodStatus) -> Option<String> {
    let containers = [&status.init_container_statuses, &status.container_statuses];
    let containers = containers.into_iter().flatten().flatten();
    let container = containers.filter(|container| !container.ready).find_map(|container: &ContainerStatus| {
        let state = container.state.as_ref()?;
        let waiting = state.waiting.as_ref().and_then(|waiting| waiting.reason.clone());
        let ended = || state.terminated.as_ref().filter(|ended| ended.exit_code != 0)?.reason.clone();
        Some(format!("container {}: {}", container.name, waiting.or_else(ended)?))
    });
    let unmet = |kind: &str| condition(status, kind).filter(|(is, why)| *is == "False" && !why.is_empty());
    container
        .or_else(|| unmet("PodScheduled").or_else(|| unmet("Ready")).map(|(_, why)| why))
        .or_else(|| status.phase.clone().filter(|phase| phase != "Running"))
}

/// The status of a condition, and its reason.
fn condition<'a>(status: &'a PodStatus, kind: &str) -> Option<(&'a str, String)> {
    let condition = status.conditions.as_ref()?.iter().find(|condition| condition.type_ == kind)?;
    Some((condition.status.as_str(), condition.reason.clone().unwrap_or_default()))
}
