//! Annotates redacted and outdated objects so that API servers reject an attempt to apply them.

use serde_json::Value;

use crate::kind::GroupResource;
use crate::node::Node;

/// The annotation of an object whose values are emptied or missing.
pub const REDACTED_ANNOTATION: &str = "catalog.etcd-sync.io/redacted";

/// An annotation that prevents applying a redacted object. Clients decode it, but an API server rejects its name and
/// quotes it in the error.
pub const DO_NOT_APPLY: &str = "catalog.etcd-sync.io/redacted, do not apply";

/// Like [`DO_NOT_APPLY`], for an earlier version of an object that refers to another object by its UID.
pub const OLD_UID: &str = "catalog.etcd-sync.io/refers to an old UID, do not apply";

/// Makes API servers reject an earlier object that has the UID of an owner or a claim, and returns whether it has one.
/// An object that is created again gets another UID, so a controller would delete this one, with its disk or machine.
pub fn mark_old_uids(object: &mut Value) -> bool {
    let is_bound_volume = object["kind"] == "PersistentVolume" && object.pointer("/spec/claimRef/uid").is_some();
    let has_uid = is_bound_volume || object.pointer("/metadata/ownerReferences/0").is_some();
    let Some(Value::Object(metadata)) = object.get_mut("metadata").filter(|_| has_uid) else { return false };
    let annotations = metadata.entry("annotations").or_insert(Value::Null);
    if !annotations.is_object() {
        *annotations = Value::Null;
    }
    annotations[OLD_UID] = Value::from("true");
    true
}

/// Whether JSON or YAML text contains an object that is annotated as redacted.
pub fn has_mark(text: &str) -> bool {
    text.contains(DO_NOT_APPLY)
}

/// Removes the redaction annotations, and returns whether they were present.
pub fn remove_marks(object: &mut Value) -> bool {
    let annotations = object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut);
    let Some(annotations) = annotations.filter(|annotations| annotations.contains_key(DO_NOT_APPLY)) else {
        return false;
    };
    annotations.retain(|name, _| name != DO_NOT_APPLY && name != REDACTED_ANNOTATION);
    if let Value::Object(members) = object {
        members.retain(|key, value| key != "stringData" || value.get(DO_NOT_APPLY).is_none());
    }
    true
}

/// Adds the redaction annotations if they are missing.
pub fn add_marks(object: &mut Node<'_>, resource: &GroupResource) {
    let Some(metadata) = object.get_mut("metadata") else { return };
    if !matches!(metadata.get("annotations"), Node::Object(_)) {
        metadata.set("annotations", Node::Object(Vec::new()));
    }
    let annotations = metadata.get_mut("annotations").expect("the annotations were just set");
    for name in [REDACTED_ANNOTATION, DO_NOT_APPLY] {
        match annotations.get_mut(name) {
            Some(value) => *value = Node::text("true"),
            None => {
                let position = annotations.members().partition_point(|(key, _)| **key < *name.as_bytes());
                annotations.insert(position, name, Node::text("true"));
            }
        }
    }
    // Put the name into a Secret's `stringData` too, because common ways of copying a Secret drop all annotations. API
    // servers never return `stringData`, but they validate its keys.
    if resource.group.is_empty() && resource.resource == "secrets" && matches!(object.get("stringData"), Node::Null) {
        object.set("stringData", Node::object([(DO_NOT_APPLY, Node::text(""))]));
    }
}
