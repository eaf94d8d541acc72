//! Empties the annotations that are not known to be harmless.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::node::{Node, storable};
use crate::redact::clear_values;

static HARMLESS: LazyLock<BTreeSet<String>> =
    LazyLock::new(|| serde_saphyr::from_str(include_str!("annotations.yaml")).expect("annotations.yaml is valid"));

/// Whether an annotation keeps its value in a redacted object.
pub fn is_harmless_annotation(name: &str) -> bool {
    HARMLESS.contains(name)
}

/// Empties all annotations that are not on the allowlist, also in embedded templates. Returns whether there were any.
pub(crate) fn redact(node: &mut Node<'_>) -> bool {
    let mut found = match node.get_mut("metadata").and_then(|metadata| metadata.get_mut("annotations")) {
        None | Some(Node::Null) => false,
        Some(Node::Object(annotations)) => {
            let annotations_to_redact =
                annotations.iter_mut().filter(|(name, _)| !storable(name).is_some_and(is_harmless_annotation));
            annotations_to_redact.fold(false, |found, (_, value)| found | clear_values(value))
        }
        Some(malformed) => clear_values(malformed),
    };
    match node {
        Node::List(items) => items.iter_mut().for_each(|item| found |= redact(item)),
        Node::Object(members) => members.iter_mut().for_each(|(_, value)| found |= redact(value)),
        _ => {}
    }
    found
}
