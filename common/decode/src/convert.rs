//! Converts CRDs and Events to the API version in which the catalog stores them.

use crate::kind::{GroupResource, Kind, sort_versions};
use crate::node::{DecodeError, MAX_OBJECT_BYTES, Node};
use crate::write::to_json;

/// The fields of an Event of `events.k8s.io` that have another name in the core group.
pub const EVENT_FIELDS: [(&str, &str); 7] = [
    ("regarding", "involvedObject"),
    ("note", "message"),
    ("reportingController", "reportingComponent"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
];

/// Converts a CRD from `v1beta1`, in which API servers store it, to `v1`, the only version that they serve.
///
/// Source: `conversion.go` of both versions in k8s.io/apiextensions-apiserver/pkg/apis/apiextensions.
pub fn definition_to_v1(crd: &mut Node<'_>) -> Result<(), DecodeError> {
    crd.set("apiVersion", Node::text("apiextensions.k8s.io/v1"));
    let Some(spec) = crd.get_mut("spec") else { return Ok(()) };
    if let Some(name) = spec.take("version").filter(|_| spec.get("versions").items().is_empty()) {
        let version = Node::object([("name", name), ("served", Node::Bool(true)), ("storage", Node::Bool(true))]);
        spec.set("versions", Node::List(vec![version]));
    }
    let mut copied_bytes = 0usize;
    for (shared, own) in SHARED_BY_VERSIONS {
        let Some(value) = spec.take(shared) else { continue };
        let Some(Node::List(versions)) = spec.get_mut("versions") else { continue };
        copied_bytes = copied_bytes.saturating_add(to_json(&value, 0)?.len().saturating_mul(versions.len()));
        if copied_bytes > MAX_OBJECT_BYTES {
            return Err(DecodeError::TooLarge(copied_bytes));
        }
        versions.iter_mut().for_each(|version| version.set(own, value.clone()));
    }
    for version in items_mut(spec, "versions") {
        for column in items_mut(version, "additionalPrinterColumns") {
            rename(column, "JSONPath", "jsonPath");
        }
    }
    if let Some(conversion) = spec.get_mut("conversion") {
        let client = conversion.take("webhookClientConfig").map(|client| ("clientConfig", client));
        let versions = conversion.take("conversionReviewVersions");
        if client.is_some() || versions.is_some() {
            let versions = ("conversionReviewVersions", versions.unwrap_or_default());
            conversion.set("webhook", Node::object(client.into_iter().chain([versions])));
        }
    }
    // The default is true in `v1beta1`, and false in `v1`.
    if spec.take("preserveUnknownFields").is_none_or(|preserve| preserve.is_true()) {
        spec.set("preserveUnknownFields", Node::Bool(true));
    }
    Ok(())
}

/// The resource that a `v1` CRD defines.
pub fn defined_kind(crd: &Node<'_>) -> Option<Kind> {
    let spec = crd.get("spec");
    let names = spec.get("names");
    let list = |key| names.get(key).items().iter().filter_map(Node::as_str).map(str::to_owned).collect();
    let served_versions = spec.get("versions").items().iter().filter(|version| version.get("served").is_true());
    let mut versions: Vec<String> =
        served_versions.filter_map(|version| version.get("name").as_str()).map(str::to_owned).collect();
    sort_versions(&mut versions);
    let kind = names.get("kind").as_str()?;
    Some(Kind {
        resource: GroupResource::new(spec.get("group").as_str()?, names.get("plural").as_str()?),
        kind: kind.to_owned(),
        singular: names.get("singular").as_str().map_or_else(|| kind.to_lowercase(), str::to_owned),
        namespaced: spec.get("scope").str() != "Cluster",
        versions,
        same_in_all_versions: spec.get("conversion").get("strategy").str() != "Webhook",
        short_names: list("shortNames"),
        categories: list("categories"),
        ..Kind::default()
    })
}

/// Converts an Event of `events.k8s.io` to the core group, in which API servers store it.
///
/// Source: `pkg/apis/events/v1/conversion.go` in Kubernetes.
pub fn event_to_core(event: &mut Node<'_>) {
    event.set("apiVersion", Node::text("v1"));
    for (from, to) in EVENT_FIELDS {
        rename(event, from, to);
    }
    for always_written in ["reportingComponent", "reportingInstance"] {
        if event.get_mut(always_written).is_none() {
            event.set(always_written, Node::text(""));
        }
    }
}

/// Fields of a `v1beta1` spec that apply to all versions, and their names in a version of `v1`.
const SHARED_BY_VERSIONS: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

fn items_mut<'n, 'a>(node: &'n mut Node<'a>, key: &str) -> &'n mut [Node<'a>] {
    if let Some(Node::List(items)) = node.get_mut(key) { items } else { &mut [] }
}

fn rename<'a>(node: &mut Node<'a>, from: &str, to: &'a str) {
    if let Some(value) = node.get_mut(from).map(std::mem::take) {
        node.take(from);
        node.set(to, value);
    }
}
