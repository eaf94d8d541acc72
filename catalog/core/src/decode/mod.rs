//! Turns stored values and API responses into redacted rows.

use crate::kind::{GroupResource, Kind};
use crate::row::{Flag, NewRow, Row};

/// The treatment of Secrets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Secrets {
    /// Stores their keys without values.
    #[default]
    Keys,
    /// Stores no rows.
    Omit,
    /// Stores their values, except those of service account tokens.
    Whole,
}

/// The user's choices of what is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The treatment of Secrets.
    pub secrets: Secrets,
    /// More paths to redact, each as `GROUP/RESOURCE:PATH`.
    pub redact: Vec<String>,
    /// Resources whose data is redacted; only `configmaps` is known.
    pub exclude_data: Vec<String>,
    /// Resources without rows, each as `GROUP/RESOURCE`.
    pub exclude_resources: Vec<String>,
    /// Whether `metadata.managedFields` is kept.
    pub keep_managed_fields: bool,
}

/// An invalid entry of [`Options`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct OptionsError(String);

/// The origin of a value.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The row's key.
    pub key: &'a str,
    /// The object's key below the Kubernetes prefix, such as `pods/shop/web`.
    pub relative_key: &'a str,
    /// The key's `mod_revision`.
    pub revision: i64,
    /// The key's `create_revision`.
    pub create_revision: i64,
}

/// A decoded object.
#[derive(Debug)]
pub struct Decoded {
    /// Its row. `waiting`, `in_scope` and `scope_rule` are left to the feed.
    pub row: NewRow,
    /// The number of protobuf fields that the field table lacks.
    pub unknown_fields: u64,
    /// The resource that the object defines, if it is a CRD.
    pub defines: Option<Kind>,
}

/// Decodes and redacts objects.
#[derive(Debug)]
pub struct Decoder {}

#[allow(unused_variables)]
impl Decoder {
    /// Validates the options.
    pub fn new(options: &Options) -> Result<Decoder, OptionsError> {
        todo!()
    }

    /// Decodes a decrypted etcd value, or records why it was not decrypted. `None`: the key is no object, or is excluded.
    pub fn etcd_value(&self, origin: Origin<'_>, value: Result<&[u8], &str>) -> Option<Decoded> {
        todo!()
    }

    /// Decodes an object from an API server, which omits the type in lists. `None`: the resource is excluded.
    pub fn api_object(&self, cluster: &str, kind: &Kind, version: &str, json: &[u8]) -> Option<Decoded> {
        todo!()
    }

    /// Whether objects of this resource get no rows.
    pub fn excludes(&self, resource: &GroupResource) -> bool {
        todo!()
    }

    /// A digest of the treatment of each resource that has a special one. The entry `*` covers all resources.
    pub fn fingerprints(&self) -> std::collections::BTreeMap<String, String> {
        todo!()
    }
}

/// The key of an object from an API server.
pub fn api_key(resource: &GroupResource, namespace: &str, name: &str) -> String {
    format!("{}/{}/{namespace}/{name}", resource.group, resource.resource)
}

/// The discovery data of a row's resource: that of a built-in resource, or else as much as the row shows.
#[allow(unused_variables)]
pub fn kind_of(row: &Row) -> Kind {
    todo!()
}

/// The discovery data of all built-in resources that are stored in etcd.
pub fn built_in_kinds() -> &'static [Kind] {
    todo!()
}

/// Replaces a row's object with storable metadata and the reason.
#[allow(unused_variables)]
pub fn flagged(cluster: &str, row: &Row, flag: Flag, reason: &str) -> NewRow {
    todo!()
}
