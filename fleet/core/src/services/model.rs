//! The fields of Kubernetes objects that service discovery reads and writes. All others are ignored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{MANAGED_BY, NAME_LABEL, NAMESPACE_LABEL, hash};

/// An object with the fields of `T`.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Object<T> {
    /// The name and the labels.
    pub metadata: Metadata,
    /// The other fields.
    #[serde(flatten)]
    pub body: T,
}

/// The identity and the labels of an object.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    pub namespace: String,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The UID of a stored object.
    #[serde(skip_serializing)]
    pub uid: String,
    #[serde(skip_serializing)]
    pub(super) creation_timestamp: String,
}

/// The content of an EndpointSlice, without the pods, nodes and zones, which mean nothing in another cluster.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Endpoints {
    pub(super) address_type: String,
    endpoints: Option<Vec<Endpoint>>,
    pub(super) ports: Option<Vec<Port>>,
}

/// The content of a Service without a selector and a cluster IP.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Service {
    pub(super) spec: ServiceSpec,
}

/// The content of a ServiceImport, or of a ServiceExport, which has no spec.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Declaration {
    pub(super) spec: ServiceSpec,
    /// The stored status.
    pub status: serde_json::Value,
}

/// The message of the condition `Ready`, or the problem that makes it false.
pub type Readiness = Result<String, NotReady>;

/// A problem of a ServiceExport or a ServiceImport.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct NotReady {
    /// The condition's `reason`, in upper camel case.
    pub reason: &'static str,
    /// The condition's `message`, which says what to do.
    pub message: String,
}

impl NotReady {
    /// A problem with its reason and its message.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        NotReady { reason, message: message.into() }
    }
}

/// A write that brings stored objects closer to the wanted ones.
#[derive(Debug)]
pub enum Change<'a, T> {
    /// Create an object.
    Create(&'a Object<T>),
    /// Merge these fields into an object.
    Update(&'a Object<T>),
    /// Delete an object.
    Delete(&'a Object<T>),
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ServiceSpec {
    pub r#type: String,
    pub ports: Vec<Port>,
    pub session_affinity: Option<String>,
    pub session_affinity_config: Option<serde_json::Value>,
    /// The Service's IP families. Read-only, because each cluster chooses its own.
    #[serde(skip_serializing)]
    pub ip_families: Vec<String>,
    /// The addresses that a ServiceImport asks for, which have no effect.
    #[serde(skip_serializing)]
    pub ips: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Port {
    pub name: String,
    pub protocol: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    port: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    app_protocol: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
struct Endpoint {
    addresses: Vec<String>,
    conditions: Conditions,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
struct Conditions {
    #[serde(skip_serializing_if = "Option::is_none")]
    ready: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    serving: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    terminating: Option<bool>,
}

/// The writes from `stored` to `wanted`. Deletions come last, so that a Service keeps endpoints meanwhile.
pub fn changes<'a, T: PartialEq>(stored: &'a [Object<T>], wanted: &'a [Object<T>]) -> Vec<Change<'a, T>> {
    let mut stored: BTreeMap<_, _> = stored.iter().map(|object| (object.metadata.key(), object)).collect();
    let mut changes = Vec::new();
    for object in wanted {
        let has_labels = |old: &Metadata| object.metadata.labels.iter().all(|(key, value)| old.label(key) == value);
        match stored.remove(&object.metadata.key()) {
            Some(old) if old.body == object.body && has_labels(&old.metadata) => {}
            Some(_) => changes.push(Change::Update(object)),
            None => changes.push(Change::Create(object)),
        }
    }
    changes.extend(stored.into_values().map(Change::Delete));
    changes
}

impl Metadata {
    /// The value of a label; empty if it is absent.
    pub fn label(&self, key: &str) -> &str {
        self.labels.get(key).map_or("", String::as_str)
    }

    /// The namespace and the name.
    pub fn key(&self) -> (&str, &str) {
        (&self.namespace, &self.name)
    }

    /// The namespace and the name of the exported Service that the labels refer to.
    pub fn exported_service(&self) -> (&str, &str) {
        (self.label(NAMESPACE_LABEL), self.label(NAME_LABEL))
    }

    pub(super) fn new(namespace: &str, name: String, labels: &[(&str, &str)]) -> Metadata {
        let labels = labels.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        Metadata { namespace: namespace.to_owned(), name, labels, ..Metadata::default() }
    }
}

impl Object<Endpoints> {
    /// The number of addresses.
    pub(super) fn count(&self) -> usize {
        self.body.endpoints.iter().flatten().map(|endpoint| endpoint.addresses.len()).sum()
    }

    /// The number of addresses that can get traffic.
    pub(super) fn count_ready(&self) -> usize {
        let ready = self.body.endpoints.iter().flatten().filter(|endpoint| endpoint.conditions.ready != Some(false));
        ready.map(|endpoint| endpoint.addresses.len()).sum()
    }

    /// The amount that this slice counts toward [`super::ENDPOINTS_MAX`]. Ports and empty slices count too, because
    /// they use memory.
    pub(super) fn weight(&self) -> usize {
        self.count().max(self.body.ports.as_ref().map_or(0, Vec::len)).max(1)
    }

    /// Returns a copy in another namespace. The address type is immutable, so the copy's name depends on it, and a new
    /// type creates a new object.
    pub(super) fn copy(&self, namespace: &str, prefix: &str, labels: &[(&str, &str)]) -> Self {
        let origin = format!("{}/{}/{}", self.metadata.namespace, self.metadata.name, self.body.address_type);
        let name = format!("{prefix}-{}", hash(&origin, 20));
        Object { metadata: Metadata::new(namespace, name, &[labels, &[MANAGED_BY]].concat()), body: self.body.clone() }
    }
}
