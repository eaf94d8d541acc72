//! Reads the facts that tie one object to a cluster.

use bytes::Bytes;
use serde_json::Value;

use super::table::TABLE;
use super::{GLOBAL, Membership, NAMESPACE, platform_key};
use crate::etcd::kv::{KeyValue, Revision};
use crate::object::encryption::Keyring;
use crate::object::{self, Header};
use crate::scope::Scope;

const CLUSTER_GROUP: &str = "cluster.x-k8s.io";

/// The fields of custom resources that name their cluster.
const CLUSTER_FIELDS: [&str; 3] =
    ["/spec/clusterName", "/spec/clusterRef/name", "/metadata/annotations/baremetal.alauda.io~1owner-cluster"];

/// The fields that name other objects, apart from those whose names end in `Ref` or `Refs`.
const REFERENCE_FIELDS: [&str; 2] = ["machineInventories", "resources"];
/// The lower-case endings of the fields that name a Secret.
const SECRET_FIELDS: [&str; 3] = ["secret", "secretname", "secretref"];

/// A Cluster API object, provider object, ConfigMap or Secret in the platform's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlatformObject {
    pub key: Bytes,
    pub name: String,
    /// The object is neither a ConfigMap nor a Secret.
    pub is_custom: bool,
    pub is_secret: bool,
    pub is_cluster: bool,
    /// `None` if the value cannot be decrypted or decoded.
    pub header: Option<Header>,
    /// The membership that the object itself states.
    pub(super) declared: Option<Membership>,
    pub(super) references: Vec<Reference>,
    pub(super) revision: Revision,
}

/// The name of another object in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    pub name: String,
    /// `None` if the field does not tell.
    pub kind: Option<String>,
}

impl PlatformObject {
    /// Returns `None` unless the key can belong to a cluster.
    pub fn read(scope: &Scope, keyring: &Keyring, stored: &KeyValue) -> Option<PlatformObject> {
        let key = platform_key(scope.split(&stored.key)?.1)?;
        let is_custom = key.group.is_some();
        let is_cluster = key.group == Some(CLUSTER_GROUP) && key.resource == "clusters";
        let plain = keyring.decrypt(&stored.key, &stored.value).unwrap_or_default();
        let header = object::header(&plain).ok();
        // An object that is stored as CBOR is judged by its header alone.
        let fields: Value = if is_custom { serde_json::from_slice(&plain).unwrap_or_default() } else { Value::Null };
        let in_fields = CLUSTER_FIELDS.into_iter().filter_map(|pointer| fields.pointer(pointer)?.as_str());
        let in_header = header.iter().flat_map(|header| TABLE.clusters_in(header));
        let clusters = in_header.chain(in_fields).chain(is_cluster.then_some(key.name));
        let declared = declared_by(clusters);
        let mut references = Vec::new();
        for part in ["spec", "status"] {
            add_references(&fields[part], &mut references);
        }
        Some(PlatformObject {
            key: Bytes::copy_from_slice(&stored.key),
            name: key.name.to_owned(),
            is_custom,
            is_secret: !is_custom && key.resource == "secrets",
            is_cluster,
            header,
            declared,
            references,
            revision: stored.mod_revision,
        })
    }

    pub(super) fn is_target_of(&self, reference: &Reference) -> bool {
        match reference.kind.as_deref() {
            None => true,
            Some("Secret") => self.is_secret,
            kind => self.header.as_ref().map(|header| header.kind.as_str()) == kind,
        }
    }
}

/// The membership that an object's name and labels state.
pub(super) fn declared_in(header: &Header) -> Option<Membership> {
    declared_by(TABLE.clusters_in(header))
}

/// `global` prevails if an object names several clusters. A name may have the form `NAMESPACE/NAME`.
fn declared_by<'a>(clusters: impl Iterator<Item = &'a str>) -> Option<Membership> {
    let names: Vec<&str> =
        clusters.filter_map(|name| name.rsplit('/').next()).filter(|name| !name.is_empty()).collect();
    if names.contains(&GLOBAL) { Some(Membership::Global) } else { names.first().map(|_| Membership::Workload) }
}

/// Collects the references at any depth. Every provider has its own fields, but all follow these naming conventions.
fn add_references(value: &Value, found: &mut Vec<Reference>) {
    match value {
        Value::Array(elements) => elements.iter().for_each(|element| add_references(element, found)),
        Value::Object(fields) => {
            for (field, value) in fields {
                let lower_case = field.to_ascii_lowercase();
                let names_secret = SECRET_FIELDS.into_iter().any(|ending| lower_case.ends_with(ending));
                let is_reference = field.ends_with("Ref") || field.ends_with("Refs");
                if names_secret || is_reference || REFERENCE_FIELDS.contains(&field.as_str()) {
                    let targets = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
                    found.extend(targets.iter().filter_map(|target| reference(target, names_secret)));
                }
                add_references(value, found);
            }
        }
        _ => {}
    }
}

/// Reads a reference, which is a name or an object with a name.
fn reference(target: &Value, names_secret: bool) -> Option<Reference> {
    let text = |field: &str| target[field].as_str().filter(|text| !text.is_empty());
    let name = target.as_str().or(text("name"))?;
    let kind = text("kind").or(names_secret.then_some("Secret"));
    let is_here = text("namespace").is_none_or(|namespace| namespace == NAMESPACE);
    is_here.then(|| Reference { name: name.to_owned(), kind: kind.map(str::to_owned) })
}
