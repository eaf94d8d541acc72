//! The marks of objects that a deployer manages on a standby, and of those that it leaves to the synchronizer.

use serde_json::Value;

use crate::distribution::model::Feed;
use crate::names::CLUSTER_LOCAL_LABEL;

/// The status of a Description or a HelmRelease that has synchronized objects on a standby.
pub const LEFT_TO_SYNCHRONIZER: &str =
    "this cluster is a standby, so synchronized objects are left to the synchronizer until its promotion";

/// The name of etcd-sync's chart, and the value of its label `app.kubernetes.io/name`.
pub const OWN_NAME: &str = "etcd-sync";

/// Whether an object's labels keep it from being synchronized.
pub fn has_local_labels(id: &Feed, object: &Value) -> bool {
    let labels = &object["metadata"]["labels"];
    let is_cluster_role = matches!(id.kind.as_str(), "ClusterRole" | "ClusterRoleBinding");
    labels[CLUSTER_LOCAL_LABEL] == "true" || (is_cluster_role && labels["app.kubernetes.io/name"] == OWN_NAME)
}
