//! Decides what a deployer manages on a standby: only what is not synchronized. Everything else comes from the primary, and
//! some of it waits where the deployer cannot see it.

use serde_json::Value;

use super::objects::is_core;
use crate::distribution::model::{Feed, HelmReleaseSpec};
use crate::names::CLUSTER_LOCAL_LABEL;

/// The status of a Description or a HelmRelease that has synchronized objects on a standby.
pub const LEFT_TO_SYNCHRONIZER: &str =
    "this cluster is a standby, so synchronized objects are left to the synchronizer until its promotion";

/// The name of etcd-sync's chart, and the value of its label `app.kubernetes.io/name`.
const OWN_NAME: &str = "etcd-sync";

/// The namespaces that count as not synchronized if the gate lists none.
const DEFAULT_LOCAL_NAMESPACES: [&str; 3] = ["kube-system", "cpaas-system", "clusternet-system*"];

/// The API group of Cluster API. Those of its providers are one level below it.
const CLUSTER_API_GROUP: &str = "cluster.x-k8s.io";

/// A child that has the gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// Names, or their beginnings followed by `*`.
    local_namespaces: Vec<String>,
}

impl Standby {
    /// Takes the gate's list of the namespaces that are not synchronized.
    pub fn new(local_namespaces: Option<Vec<String>>) -> Standby {
        Standby {
            local_namespaces: local_namespaces.unwrap_or_else(|| DEFAULT_LOCAL_NAMESPACES.map(String::from).into()),
        }
    }

    /// Whether the deployer manages an object. `has_local_labels` is the result of [`has_local_labels`].
    pub fn manages(&self, object: &Feed, has_local_labels: bool) -> bool {
        let namespace = if is_core(object, "Namespace") { &object.name } else { &object.namespace };
        has_local_labels || (self.is_local(namespace) && !is_cluster_api(object))
    }

    /// Whether the deployer manages a release.
    pub fn manages_release(&self, release: &HelmReleaseSpec) -> bool {
        self.is_local(&release.options.target_namespace) || release.options.chart == OWN_NAME
    }

    fn is_local(&self, namespace: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(start) => namespace.starts_with(start),
            None => namespace == pattern,
        };
        !namespace.is_empty() && self.local_namespaces.iter().any(matches)
    }
}

/// Whether an object belongs to Cluster API. `--workload-clusters` copies these from an excluded namespace, and without that
/// setting, two clusters would manage the same machines.
fn is_cluster_api(object: &Feed) -> bool {
    object.group() == CLUSTER_API_GROUP
        || object.group().split_once('.').is_some_and(|(_, rest)| rest == CLUSTER_API_GROUP)
}

/// Whether an object's labels keep it from being synchronized.
pub fn has_local_labels(id: &Feed, object: &Value) -> bool {
    let labels = &object["metadata"]["labels"];
    let is_cluster_role = matches!(id.kind.as_str(), "ClusterRole" | "ClusterRoleBinding");
    labels[CLUSTER_LOCAL_LABEL] == "true" || (is_cluster_role && labels["app.kubernetes.io/name"] == OWN_NAME)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_objects_that_are_not_synchronized_are_managed() {
        let standby = Standby::new(Some(vec!["ops".into(), "local-*".into(), String::new()]));
        for (kind, namespace, name, labels, is_managed) in [
            ("ConfigMap", "ops", "a", json!({}), true),
            ("ConfigMap", "local-1", "a", json!({}), true),
            ("ConfigMap", "ops-2", "ops", json!({}), false),
            ("ConfigMap", "shop", "a", json!({CLUSTER_LOCAL_LABEL: "true"}), true),
            ("ConfigMap", "shop", "a", json!({"app.kubernetes.io/name": "etcd-sync"}), false),
            ("Namespace", "", "ops", json!({}), true),
            ("PersistentVolume", "", "ops", json!({}), false),
        ] {
            let metadata = json!({"namespace": namespace, "name": name, "labels": labels});
            let object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata});
            let id = Feed::of(&object);
            assert_eq!(standby.manages(&id, has_local_labels(&id, &object)), is_managed, "{object}");
        }
    }

    #[test]
    fn cluster_api_objects_in_an_excluded_namespace_are_managed_only_with_the_label() {
        let standby = Standby::new(None);
        for (group, is_managed) in
            [("cluster.x-k8s.io", false), ("infrastructure.cluster.x-k8s.io", false), ("multicluster.x-k8s.io", true)]
        {
            let metadata = json!({"namespace": "cpaas-system", "name": "shop"});
            let id = Feed::of(&json!({"apiVersion": format!("{group}/v1"), "kind": "Cluster", "metadata": metadata}));
            assert_eq!((standby.manages(&id, false), standby.manages(&id, true)), (is_managed, true), "{group}");
        }
    }
}
