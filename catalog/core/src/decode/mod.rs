//! Turns stored values and API responses into redacted rows.
//!
//! [`common_decode`] reads the object. It is then converted, pruned and redacted, and written as JSON. An object that
//! fails at any step becomes a flagged row.

mod rows;
mod stored;

use std::collections::BTreeMap;

pub(crate) use common_decode::convert::EVENT_FIELDS;
pub use common_decode::kinds::{built_in, built_in_kinds, stored_resource};
pub use common_decode::mark::{DO_NOT_APPLY, OLD_UID, REDACTED_ANNOTATION, has_mark, mark_old_uids, remove_marks};
use common_decode::node::{DecodeError, Node};
pub use common_decode::node::{MAX_OBJECT_BYTES, MAX_OBJECT_DEPTH};
use common_decode::policy::Policy;
pub use common_decode::policy::{Options, OptionsError, Secrets};
use common_decode::{Parsed, convert, json, mark, policy};
pub use common_decode::{UNKNOWN_FIELD_PREFIX, is_harmless_annotation, protobuf_to_value};
use common_object::object_key::ObjectKey;
use serde_json::Value;

pub use self::rows::flagged;
pub use self::stored::{REDACTION_REVISION, is_redacted};
use crate::kind::{GroupResource, Kind, api_version};
use crate::row::{CLUSTER_ANNOTATION, Flag, Json, NewRow, Row};

/// The cluster, key and revisions of an etcd value.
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
    /// Whether etcd stores the value encrypted.
    pub is_encrypted: bool,
}

/// A decoded object.
#[derive(Debug)]
pub struct Decoded {
    /// The row. `waiting`, `in_scope` and `scope_rule` are left to the feed.
    pub row: NewRow,
    /// The number of protobuf fields that the field table lacks.
    pub unknown_fields: u64,
    /// The resource that the object defines, if it is a CRD.
    pub defines: Option<Kind>,
}

/// The resource that a CRD from an API server defines.
#[derive(Debug)]
pub struct Definition {
    pub kind: Kind,
    pub storage_version: Option<String>,
    /// Whether the API server serves the resource.
    pub is_established: bool,
}

impl Definition {
    /// Reads the JSON of a `v1` CRD.
    pub fn parse(json: &[u8]) -> Option<Definition> {
        let crd = json::parse(json, 1).ok()?;
        let storage = crd.get("spec").get("versions").items().iter().find(|version| version.get("storage").is_true());
        let conditions = crd.get("status").get("conditions").items();
        let established = conditions.iter().find(|condition| condition.get("type").str() == "Established");
        Some(Definition {
            kind: convert::defined_kind(&crd)?,
            storage_version: storage.map(|version| version.get("name").str().to_owned()),
            is_established: established.is_some_and(|condition| condition.get("status").str() == "True"),
        })
    }
}

/// Decodes and redacts objects.
#[derive(Debug)]
pub struct Decoder {
    policy: Policy,
    keep_managed_fields: bool,
}

impl Decoder {
    /// Validates the options.
    pub fn new(options: &Options) -> Result<Decoder, OptionsError> {
        Ok(Decoder { policy: Policy::new(options)?, keep_managed_fields: options.keep_managed_fields })
    }

    /// Decodes a decrypted etcd value, or builds a flagged row from a decryption error. Returns `None` if the key is
    /// not an object key or its resource is excluded.
    pub fn etcd_value(&self, origin: Origin<'_>, value: Result<&[u8], &str>) -> Option<Decoded> {
        let key = ObjectKey::parse(origin.relative_key.as_bytes())?;
        let plaintext = value.unwrap_or_default();
        // Drop unknown fields if the resource has redaction rules, because such a field could contain a credential.
        let keeps_unknown_fields =
            |resource: &GroupResource| self.policy.rules_for_object(resource, origin.is_encrypted).next().is_none();
        let parsed = Parsed::from_etcd(&key, plaintext, keeps_unknown_fields, self.keep_managed_fields);
        let (resource, namespace) = parsed.locate(&key);
        if self.excludes(&resource) {
            return None;
        }
        let row = Row {
            key: origin.key.to_owned(),
            resource,
            namespace: namespace.to_owned(),
            name: key.name.to_owned(),
            revision: origin.revision,
            create_revision: origin.create_revision,
            ..Row::default()
        };
        Some(match value {
            Ok(_) => self.finish(origin.cluster, row, parsed, origin.is_encrypted, 2 * plaintext.len()),
            Err(reason) => {
                let row = rows::build_flagged_row(origin.cluster, row, &Node::Null, Flag::CannotBeDecrypted, reason);
                Decoded { row, unknown_fields: 0, defines: None }
            }
        })
    }

    /// Decodes an object from an API server, which omits the type in lists. `None`: the resource is excluded.
    ///
    /// The row's key is the [`api_key`] of its [`stored_resource`]. Its name is empty if the object has no readable one.
    pub fn api_object(&self, cluster: &str, kind: &Kind, version: &str, json: &[u8]) -> Option<Decoded> {
        let resource = stored_resource(&kind.resource.group, &kind.resource.resource);
        if self.excludes(&resource) {
            return None;
        }
        let mut parsed = match json::parse(json, 1) {
            Ok(object) => Parsed::from(object),
            Err(problem) => Parsed { object: rows::identity(json), problem: Some(problem), unknown_fields: 0 },
        };
        let api_version = api_version(&kind.resource.group, version);
        for (key, value) in [("apiVersion", Node::owned(api_version)), ("kind", Node::text(&kind.kind))] {
            parsed.object.take(key);
            parsed.object.insert(0, key, value);
        }
        if resource != kind.resource {
            convert::event_to_core(&mut parsed.object);
        }
        let metadata = parsed.object.get("metadata");
        let namespace = metadata.get("namespace").str();
        let name = metadata.get("name").str();
        let row = Row {
            key: api_key(&resource, namespace, name),
            resource,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            revision: metadata.get("resourceVersion").str().parse().unwrap_or(0),
            ..Row::default()
        };
        Some(self.finish(cluster, row, parsed, false, json.len() + 128))
    }

    /// Whether objects of this resource get no rows.
    pub fn excludes(&self, resource: &GroupResource) -> bool {
        let resource_rules = match resource.group.as_str() {
            "events.k8s.io" => self.policy.rules_for(&stored_resource(&resource.group, &resource.resource)),
            _ => self.policy.rules_for(resource),
        };
        resource_rules.is_some_and(|resource_rules| resource_rules.excluded)
    }

    /// Digests of the redaction and exclusion rules, by resource name such as `deployments.apps`. The entry `*` covers
    /// the rules for all resources.
    pub fn fingerprints(&self) -> BTreeMap<String, String> {
        let mut fingerprints = self.policy.fingerprints();
        fingerprints
            .insert("*".to_owned(), policy::fingerprint(&format!("managedFields={}", self.keep_managed_fields)));
        fingerprints
    }

    /// Converts, prunes and redacts an object, and completes its row.
    fn finish<'a>(
        &self,
        cluster: &'a str,
        row: Row,
        mut parsed: Parsed<'a>,
        is_encrypted: bool,
        size_hint: usize,
    ) -> Decoded {
        parsed.normalize(self.keep_managed_fields);
        parsed.remove_last_applied();
        let Parsed { mut object, mut problem, unknown_fields } = parsed;
        if [&row.resource.group, &row.resource.resource, &row.namespace, &row.name]
            .iter()
            .any(|text| text.contains('\0'))
        {
            problem.get_or_insert(DecodeError::Nul);
        }
        let is_definition =
            row.resource.resource == "customresourcedefinitions" && row.resource.group == "apiextensions.k8s.io";
        let defines = is_definition.then(|| convert::defined_kind(&object)).flatten();
        if self.redact(&row.resource, is_encrypted, &mut object) {
            mark::add_marks(&mut object, &row.resource);
        }
        let row = match problem {
            None => rows::complete(cluster, row, object, size_hint),
            Some(problem) => {
                rows::build_flagged_row(cluster, row, &object, rows::flag_of(problem), &problem.to_string())
            }
        };
        Decoded { row, unknown_fields, defines }
    }

    /// Redacts an object in place, and returns whether a rule matched. This is idempotent.
    fn redact(&self, resource: &GroupResource, is_encrypted: bool, object: &mut Node<'_>) -> bool {
        let mut all_rules = self.policy.rules_for_object(resource, is_encrypted).peekable();
        if all_rules.peek().is_none() {
            return false;
        }
        // Remove the cluster annotation so that it is not redacted. It is added again when the row is built.
        if let Some(annotations) = object.get_mut("metadata").and_then(|metadata| metadata.get_mut("annotations")) {
            annotations.take(CLUSTER_ANNOTATION);
        }
        all_rules.fold(false, |found, rules| found | rules.redact(object))
    }
}

/// Returns the discovery data of a row's resource. For a custom resource, it is inferred from the row.
///
/// The kind and the versions are empty for a custom resource that could not be read.
pub fn kind_of(row: &Row) -> Kind {
    let mut kind = built_in(&row.resource).cloned().unwrap_or_else(|| Kind {
        resource: row.resource.clone(),
        kind: row.kind.clone(),
        singular: row.kind.to_lowercase(),
        namespaced: !row.namespace.is_empty(),
        ..Kind::default()
    });
    if !row.version.is_empty() && !kind.versions.contains(&row.version) {
        kind.versions.push(row.version.clone());
    }
    kind
}

/// The key of an object from an API server.
pub fn api_key(resource: &GroupResource, namespace: &str, name: &str) -> String {
    format!("{}/{}/{namespace}/{name}", resource.group, resource.resource)
}

/// Parses a row's object. Unlike `serde_json::from_str`, it reads all [`MAX_OBJECT_DEPTH`] levels.
pub fn to_value(object: &Json) -> Option<Value> {
    serde_json::from_str(&object.0).ok().or_else(|| json::parse(object.0.as_bytes(), 1).ok()?.to_value())
}

#[cfg(test)]
mod tests;
