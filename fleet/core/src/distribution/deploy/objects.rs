//! The order and the ownership of a generic Description's objects.

use serde_json::Value;

use crate::distribution::model::Feed;
use crate::distribution::names::OWNED_BY_ANNOTATION;

/// The most objects that a Description tracks, including those that wait for their deletion.
pub const MAX_TRACKED: usize = 5000;

/// Objects are applied by ascending stage, and deleted by descending stage.
pub fn stage(object: &Feed) -> u8 {
    match (object.group(), object.kind.as_str()) {
        ("", "Namespace") | ("apiextensions.k8s.io", _) => 0,
        ("", "ServiceAccount" | "Secret" | "ConfigMap") | (_, "Role" | "ClusterRole" | "PriorityClass") => 1,
        // A webhook without its server would refuse the other objects.
        ("admissionregistration.k8s.io" | "apiregistration.k8s.io", _) => 3,
        _ => 2,
    }
}

/// The owner annotation of an object in the child: `<dedicated namespace>.<Description>`.
pub fn owner(live: &Value) -> Option<&str> {
    live["metadata"]["annotations"][OWNED_BY_ANNOTATION].as_str()
}

/// The name of the Description that owns an object, if it is in this dedicated namespace.
pub fn owner_in<'a>(namespace: &str, live: &'a Value) -> Option<&'a str> {
    owner(live)?.strip_prefix(namespace)?.strip_prefix('.')
}

/// Whether `container` is the Namespace or the CRD of `object`, so that deleting it would delete that too.
pub fn contains(container: &Value, object: &Feed) -> bool {
    let reference = Feed::of(container);
    match (reference.group(), reference.kind.as_str()) {
        ("", "Namespace") => reference.name == object.namespace,
        _ => defines(container, object),
    }
}

/// Whether `crd` is the CRD of `object`.
pub fn defines(crd: &Value, object: &Feed) -> bool {
    crd["kind"] == "CustomResourceDefinition"
        && crd["spec"]["group"] == object.group()
        && crd["spec"]["names"]["kind"] == object.kind
}
