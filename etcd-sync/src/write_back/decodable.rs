//! Whether an API server can decode a value. One that it cannot decode makes the whole resource unreadable.

use common_decode::Parsed;
use common_decode::node::DecodeError;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{self as stored, Encoding};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object;

/// The stored versions that every supported Kubernetes decodes, with their kinds.
const STABLE_TYPES: [(&str, &str); 15] = [
    ("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration ValidatingWebhookConfiguration"),
    ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
    ("apiextensions.k8s.io/v1beta1", "CustomResourceDefinition"),
    ("apps/v1", "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet"),
    ("autoscaling/v1", "HorizontalPodAutoscaler"),
    ("autoscaling/v2", "HorizontalPodAutoscaler"),
    ("batch/v1", "CronJob Job"),
    ("discovery.k8s.io/v1", "EndpointSlice"),
    ("networking.k8s.io/v1", "Ingress IngressClass NetworkPolicy"),
    ("policy/v1", "PodDisruptionBudget"),
    ("rbac.authorization.k8s.io/v1", "ClusterRole ClusterRoleBinding Role RoleBinding"),
    ("scheduling.k8s.io/v1", "PriorityClass"),
    ("storage.k8s.io/v1", "CSIDriver StorageClass"),
    ("v1", "ConfigMap Endpoints LimitRange Namespace PersistentVolume PersistentVolumeClaim PodTemplate"),
    ("v1", "ReplicationController ResourceQuota Secret Service ServiceAccount"),
];

/// The form in which an object is stored.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct StoredType {
    api_version: String,
    kind: String,
    /// Older API servers cannot read CBOR.
    pub is_cbor: bool,
}

impl StoredType {
    pub(super) fn of(keyring: &Keyring, kv: &KeyValue) -> Option<StoredType> {
        let plaintext = keyring.decrypt(&kv.key, &kv.value).ok()?;
        let header = stored::header(&plaintext).ok()?;
        let is_cbor = matches!(Encoding::of(&plaintext), Some(Encoding::Cbor));
        Some(StoredType { api_version: header.api_version, kind: header.kind, is_cbor })
    }

    pub(super) fn is_stable(&self) -> bool {
        STABLE_TYPES
            .iter()
            .any(|(version, kinds)| *version == self.api_version && kinds.split(' ').any(|it| it == self.kind))
    }
}

/// Whether the value of an object's key is malformed. A value that cannot be decrypted stops the whole plan instead.
pub(super) fn is_undecodable(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> bool {
    let Some(key) = object::name(scope, &kv.key) else { return scope.split(&kv.key).is_some() };
    keyring.decrypt(&kv.key, &kv.value).is_ok_and(|plaintext| {
        let problem = Parsed::from_etcd(&key, &plaintext, |_| false, false).problem;
        stored::header(&plaintext).is_err() || matches!(problem, Some(DecodeError::Malformed(_)))
    })
}
