//! Recognizes the objects that this project's charts install. They are synchronized if the primary has them. If only
//! the standby has them, they are not surplus, because its installation needs them.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::header;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::Scope;
use serde::Deserialize;

/// The label that the charts set on their objects. Controllers pass it on to ReplicaSets and Jobs.
const LABEL: (&str, &str) = ("app.kubernetes.io/name", "etcd-sync");

/// The annotations that distinguish the charts' CRDs from those of Clusterpedia and Clusternet.
const CRD_MARKERS: [&str; 2] = ["catalog.etcd-sync.io/crd", "fleet.etcd-sync.io/crd"];

/// The start of the names of the charts' Roles and Deployments, and of Helm's records of the releases.
const NAME_PREFIX: &str = "etcd-sync";
const RELEASE_PREFIX: &str = "sh.helm.release.v1.etcd-sync";

/// The default of the namespace that the fleet's chart creates for Manifests.
const RESERVED_NAMESPACE: &str = "clusternet-reserved";

/// The installation on the standby.
#[derive(Debug, Default)]
pub struct OwnObjects {
    /// The namespaces in which a chart has created a Role or a Deployment.
    namespaces: HashSet<String>,
}

impl OwnObjects {
    /// `local_keys` are the keys that were created on the standby.
    pub fn new<'k>(scope: &Scope, local_keys: impl IntoIterator<Item = &'k Bytes>) -> OwnObjects {
        let objects = local_keys.into_iter().filter_map(|key| ObjectKey::parse(scope.split(key)?.1));
        let installed = objects.filter(|object| {
            matches!((object.group, object.resource), (None, "roles" | "deployments"))
                && object.name.starts_with(NAME_PREFIX)
        });
        OwnObjects { namespaces: installed.filter_map(|object| object.namespace.map(str::to_owned)).collect() }
    }

    pub fn contains(&self, scope: &Scope, keyring: &Keyring, key: &[u8], value: &Bytes) -> bool {
        let Some(object) = scope.object_key(key) else { return false };
        if self.is_own_by_key(&object) {
            return true;
        }
        let Ok(plain) = keyring.decrypt(key, value) else { return false };
        header(&plain).is_ok_and(|header| {
            header.label(LABEL.0) == Some(LABEL.1) || (header.kind == "CustomResourceDefinition" && has_marker(&plain))
        })
    }

    /// Recognizes the objects that Helm and Kubernetes create for a release, and that therefore have no label.
    fn is_own_by_key(&self, object: &ObjectKey<'_>) -> bool {
        let is_own_namespace = |name: &str| name == RESERVED_NAMESPACE || self.namespaces.contains(name);
        match (object.group, object.resource, object.namespace) {
            (None, "namespaces", None) => is_own_namespace(object.name),
            (None, "serviceaccounts", Some(namespace)) => object.name == "default" && is_own_namespace(namespace),
            (None, "secrets", Some(_)) => object.name.starts_with(RELEASE_PREFIX),
            _ => false,
        }
    }
}

/// Whether a stored CRD has one of [`CRD_MARKERS`].
fn has_marker(plain: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Definition {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        annotations: HashMap<String, String>,
    }
    serde_json::from_slice::<Definition>(plain)
        .is_ok_and(|crd| CRD_MARKERS.iter().any(|marker| crd.metadata.annotations.contains_key(*marker)))
}
