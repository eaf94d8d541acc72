//! The custom resources PediaCluster and ClusterSyncResources. Specs hold credentials, so they lack `Debug`.

use std::sync::Arc;

pub use etcd_sync_catalog_policy::pedia_clusters;
use k8s_openapi::ByteString;
use kube::api::{ApiResource, DynamicObject};
use serde::Deserialize;
use serde_json::Value;

use crate::feed::GroupSelection;

/// A PediaCluster with the ClusterSyncResources that it names. Equality ignores the status.
#[derive(Clone)]
pub struct DesiredCluster {
    cluster: Arc<DynamicObject>,
    list: List,
}

/// The ClusterSyncResources of a PediaCluster.
#[derive(Clone)]
enum List {
    NotNamed,
    /// The ClusterSyncResources have not been listed yet.
    Unknown,
    Missing,
    Found(Arc<DynamicObject>),
}

/// The spec of a PediaCluster.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    pub kubeconfig: Option<ByteString>,
    pub apiserver: Option<String>,
    pub ca_data: Option<ByteString>,
    pub token_data: Option<ByteString>,
    pub cert_data: Option<ByteString>,
    pub key_data: Option<ByteString>,
    pub authentication_from: Option<SecretKeys>,
    pub sync_resources: Vec<GroupSelection>,
    pub sync_all_custom_resources: bool,
}

/// The field `authenticationFrom`.
#[derive(Deserialize)]
pub struct SecretKeys {
    pub kubeconfig: Option<SecretKey>,
    pub ca: Option<SecretKey>,
    pub token: Option<SecretKey>,
    pub cert: Option<SecretKey>,
    pub key: Option<SecretKey>,
}

/// A key of a Secret in the program's namespace.
#[derive(Deserialize)]
pub struct SecretKey {
    pub name: String,
    pub key: String,
}

/// The resource `clustersyncresources`.
pub fn cluster_sync_resources() -> ApiResource {
    ApiResource { kind: "ClusterSyncResources".into(), plural: "clustersyncresources".into(), ..pedia_clusters() }
}

/// The reason why the ClusterSyncResources of a PediaCluster cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    #[error("the ClusterSyncResources {name:?} does not exist. Create it, or remove spec.syncResourcesRefName")]
    Missing { name: String },
    #[error("the ClusterSyncResources {name:?} does not match the schema of its CRD")]
    SchemaMismatch { name: String },
}

impl DesiredCluster {
    /// Builds the desired state of a PediaCluster. `find` looks up a ClusterSyncResources object; its outer `None`
    /// means that they are not listed yet.
    pub fn new(
        cluster: Arc<DynamicObject>,
        find: impl FnOnce(&str) -> Option<Option<Arc<DynamicObject>>>,
    ) -> DesiredCluster {
        let list = match list_name(&cluster).map(find) {
            None => List::NotNamed,
            Some(None) => List::Unknown,
            Some(Some(None)) => List::Missing,
            Some(Some(Some(list))) => List::Found(list),
        };
        DesiredCluster { cluster, list }
    }

    /// Whether the ClusterSyncResources, if the spec references one, have been listed, so that validation can run.
    pub fn is_complete(&self) -> bool {
        !matches!(self.list, List::Unknown)
    }

    /// Whether both are versions of one object, rather than two objects with one name.
    pub fn is_same_object(&self, other: &DesiredCluster) -> bool {
        self.cluster.metadata.uid == other.cluster.metadata.uid
    }

    /// The generation of the spec.
    pub fn generation(&self) -> Option<i64> {
        self.cluster.metadata.generation
    }

    /// The status at the time of the last change of the spec.
    pub fn status(&self) -> &Value {
        &self.cluster.data["status"]
    }

    /// The spec; `None` if it does not follow the schema. The parser's error is dropped, because it could quote a credential.
    pub fn spec(&self) -> Option<Spec> {
        Option::<Spec>::deserialize(&self.cluster.data["spec"]).ok().map(Option::unwrap_or_default)
    }

    /// The entries of the ClusterSyncResources. A missing object is an error, so that its rows are not deleted by accident.
    pub fn listed_resources(&self) -> Result<Vec<GroupSelection>, ListError> {
        let name = list_name(&self.cluster).unwrap_or_default();
        match &self.list {
            List::NotNamed => Ok(Vec::new()),
            List::Unknown | List::Missing => Err(ListError::Missing { name: name.to_owned() }),
            List::Found(list) => Option::deserialize(&list.data["spec"]["syncResources"])
                .map(Option::unwrap_or_default)
                .map_err(|_| ListError::SchemaMismatch { name: name.to_owned() }),
        }
    }
}

impl PartialEq for DesiredCluster {
    fn eq(&self, other: &DesiredCluster) -> bool {
        let has_same_spec =
            |a: &DynamicObject, b: &DynamicObject| std::ptr::eq(a, b) || a.data["spec"] == b.data["spec"];
        let same_list = match (&self.list, &other.list) {
            (List::Found(a), List::Found(b)) => has_same_spec(a, b),
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
        };
        self.is_same_object(other)
            && self.generation() == other.generation()
            && has_same_spec(&self.cluster, &other.cluster)
            && same_list
    }
}

fn list_name(cluster: &DynamicObject) -> Option<&str> {
    cluster.data["spec"]["syncResourcesRefName"].as_str().filter(|name| !name.is_empty())
}
