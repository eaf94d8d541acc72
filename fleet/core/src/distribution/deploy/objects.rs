//! The order, the ownership and the references of deployed objects.

use serde_json::Value;

use crate::distribution::model::Feed;
use crate::distribution::names::OWNED_BY_ANNOTATION;

/// The maximum number of objects that a Description tracks, including those pending deletion.
pub const MAX_TRACKED: usize = 5000;
/// The [`stage`] of custom resources.
pub const CUSTOM_STAGE: u8 = 5;

/// The groups under `k8s.io` that the API server itself serves. The others there come from CRDs.
const BUILT_IN_GROUPS: [&str; 14] = [
    "admissionregistration",
    "apiextensions",
    "apiregistration",
    "certificates",
    "coordination",
    "discovery",
    "events",
    "flowcontrol.apiserver",
    "networking",
    "node",
    "rbac.authorization",
    "resource",
    "scheduling",
    "storage",
];

/// The object's rank in the apply order. Deletion uses the reverse order.
pub fn stage(object: &Feed) -> u8 {
    match (object.group(), object.kind.as_str()) {
        ("", "Namespace") | ("apiextensions.k8s.io", _) => 0,
        // These take effect only for the objects that are created after them.
        ("", "LimitRange" | "ResourceQuota") | ("networking.k8s.io", "IngressClass" | "NetworkPolicy") => 1,
        ("node.k8s.io" | "scheduling.k8s.io" | "storage.k8s.io", _) => 1,
        // The token controller deletes a Secret whose ServiceAccount does not exist.
        ("", "ServiceAccount") | ("rbac.authorization.k8s.io", "Role" | "ClusterRole") => 1,
        ("", "Secret" | "ConfigMap" | "PersistentVolume") | ("rbac.authorization.k8s.io", _) => 2,
        // A pod gets environment variables only for the Services that exist when it starts.
        ("", "PersistentVolumeClaim" | "Service") => 3,
        // Webhooks are applied last, because they reject other objects until their backend runs.
        ("admissionregistration.k8s.io" | "apiregistration.k8s.io", _) => CUSTOM_STAGE + 1,
        _ if is_custom(object) => CUSTOM_STAGE,
        _ => 4,
    }
}

/// Whether a CRD or an extension API server provides the kind.
pub fn is_custom(object: &Feed) -> bool {
    let group = object.group();
    group.contains('.') && !group.strip_suffix(".k8s.io").is_some_and(|name| BUILT_IN_GROUPS.contains(&name))
}

/// Whether the object has this kind of the core group.
pub fn is_core(object: &Feed, kind: &str) -> bool {
    object.kind == kind && object.group().is_empty()
}

/// Whether the object is a CRD.
pub fn is_crd(object: &Feed) -> bool {
    object.kind == "CustomResourceDefinition" && object.group() == "apiextensions.k8s.io"
}

/// Whether the object is a pod, or has a template for pods.
pub fn is_workload(object: &Feed) -> bool {
    pod_spec(object).is_some()
}

/// Whether a pod can name the object, so that [`used_by`] may return it.
pub fn can_be_used_by_pods(object: &Feed) -> bool {
    ["PersistentVolumeClaim", "ConfigMap", "Secret", "ServiceAccount"].iter().any(|kind| is_core(object, kind))
}

/// The objects without which the pods of a workload in this namespace cannot start.
pub fn used_by(workload: &Value, namespace: &str) -> Vec<Feed> {
    let Some(spec) = pod_spec(&Feed::of(workload)).and_then(|pointer| workload.pointer(pointer)) else {
        return Vec::new();
    };
    let mut sources = vec![("ServiceAccount", spec, "serviceAccountName")];
    sources.extend(items(&spec["imagePullSecrets"]).map(|secret| ("Secret", secret, "name")));
    for volume in items(&spec["volumes"]) {
        sources.push(("PersistentVolumeClaim", &volume["persistentVolumeClaim"], "claimName"));
        sources.extend([("ConfigMap", &volume["configMap"], "name"), ("Secret", &volume["secret"], "secretName")]);
        for source in items(&volume["projected"]["sources"]) {
            sources.extend([("ConfigMap", &source["configMap"], "name"), ("Secret", &source["secret"], "name")]);
        }
    }
    for container in items(&spec["initContainers"]).chain(items(&spec["containers"])) {
        for source in items(&container["envFrom"]) {
            sources.extend([("ConfigMap", &source["configMapRef"], "name"), ("Secret", &source["secretRef"], "name")]);
        }
        for source in items(&container["env"]).map(|variable| &variable["valueFrom"]) {
            sources.push(("ConfigMap", &source["configMapKeyRef"], "name"));
            sources.push(("Secret", &source["secretKeyRef"], "name"));
        }
    }
    let required = sources.into_iter().filter(|(_, source, _)| source["optional"] != true);
    Vec::from_iter(required.filter_map(|(kind, source, key)| {
        let name = source[key].as_str()?.to_owned();
        Some(Feed { api_version: "v1".into(), kind: kind.into(), namespace: namespace.into(), name })
    }))
}

/// The name of the ServiceAccount that a token Secret belongs to.
pub fn account_of_token(object: &Value) -> Option<&str> {
    let is_token = is_core(&Feed::of(object), "Secret") && object["type"] == "kubernetes.io/service-account-token";
    object["metadata"]["annotations"]["kubernetes.io/service-account.name"].as_str().filter(|_| is_token)
}

/// The owner annotation of an object in the child: `<dedicated namespace>.<Description>`.
pub fn owner(live: &Value) -> Option<&str> {
    live["metadata"]["annotations"][OWNED_BY_ANNOTATION].as_str()
}

/// Whether `crd` is the CRD of `object`.
pub fn defines(crd: &Value, object: &Feed) -> bool {
    crd["kind"] == "CustomResourceDefinition"
        && crd["spec"]["group"] == object.group()
        && crd["spec"]["names"]["kind"] == object.kind
}

/// An object's condition of this type, or null.
pub fn condition<'a>(live: &'a Value, name: &str) -> &'a Value {
    items(&live["status"]["conditions"]).find(|condition| condition["type"] == name).unwrap_or(&Value::Null)
}

/// Whether an object's condition of this type is true.
pub fn is_condition_true(live: &Value, name: &str) -> bool {
    condition(live, name)["status"] == "True"
}

/// The elements of a list. Any other value has none.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The JSON pointer to the spec of a workload's pods.
pub(super) fn pod_spec(object: &Feed) -> Option<&'static str> {
    match (object.group(), object.kind.as_str()) {
        ("", "Pod") => Some("/spec"),
        ("apps", "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet")
        | ("batch", "Job")
        | ("", "ReplicationController") => Some("/spec/template/spec"),
        ("batch", "CronJob") => Some("/spec/jobTemplate/spec/template/spec"),
        _ => None,
    }
}
