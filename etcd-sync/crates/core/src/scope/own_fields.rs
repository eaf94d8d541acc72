//! Own fields: the parts of a synchronized object that each cluster writes for itself, and that comparisons omit.

use std::collections::BTreeMap;

use common_decode::path::{Step, api_versions, protobuf_path};
use serde_json::Value;

use crate::object::wire::{Field, fields};
use crate::scope::directory::keys_omit_group;

/// Kinds that OpenShift's API servers store in protobuf. The names of their fields are unknown here.
/// Source: the files `generated.proto` in github.com/openshift/api.
const OPENSHIFT_KINDS: [(&str, &str); 5] = [
    ("Build", "build.openshift.io"),
    ("BuildConfig", "build.openshift.io"),
    ("DeploymentConfig", "apps.openshift.io"),
    ("ImageStream", "image.openshift.io"),
    ("Route", "route.openshift.io"),
];

const MAP_ENTRY_KEY: u32 = 1;

/// A kind as a profile names it: `Kind` in any group, or `Kind.group`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KindName<'a> {
    kind: &'a str,
    group: Option<&'a str>,
}

impl<'a> KindName<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        match text.split_once('.') {
            Some((kind, group)) => KindName { kind, group: Some(group) },
            None => KindName { kind: text, group: None },
        }
    }

    pub(crate) fn matches(self, api_version: &str, kind: &str) -> bool {
        self.kind == kind && self.is_in(api_version.split_once('/').map_or("", |(group, _)| group))
    }

    /// Whether an object can have this kind. Only built-in groups have no dot.
    pub(crate) fn is_possible(self) -> bool {
        self.kind.starts_with(|first: char| first.is_ascii_uppercase())
            && (self.group.is_none_or(|group| group.contains('.')) || !self.built_in_versions().is_empty())
    }

    /// Whether a comparison can omit the field at `pointer`. A custom resource may have any field outside its metadata.
    pub(crate) fn can_omit(self, pointer: &str) -> bool {
        let names = pointer_names(pointer);
        // Another UID means another object, whatever its fields are.
        if names == ["metadata", "uid"] || names.iter().any(String::is_empty) {
            return false;
        }
        let is_known = |api_version: &str| protobuf_path(api_version, self.kind, &names).is_some();
        let versions = self.built_in_versions();
        if !versions.is_empty() {
            return versions.into_iter().any(is_known);
        }
        let is_protobuf = self.group.is_some_and(keys_omit_group)
            || OPENSHIFT_KINDS.iter().any(|(kind, group)| *kind == self.kind && self.is_in(group));
        let is_metadata = names.first().is_some_and(|name| name == "metadata");
        if is_protobuf || is_metadata { is_known("") } else { true }
    }

    fn is_in(self, group: &str) -> bool {
        self.group.is_none_or(|own| own == group)
    }

    fn built_in_versions(self) -> Vec<&'static str> {
        api_versions(self.kind).into_iter().filter(|version| self.matches(version, self.kind)).collect()
    }
}

/// The unescaped names in a JSON pointer.
pub(crate) fn pointer_names(pointer: &str) -> Vec<String> {
    pointer.split('/').skip(1).map(|name| name.replace("~1", "/").replace("~0", "~")).collect()
}

/// Removes the field at `names` and any parent that becomes empty, because one cluster may not have written the parent
/// yet.
pub(crate) fn remove_from_json(value: &mut Value, names: &[String]) {
    let Some((first, rest)) = names.split_first() else { return };
    match value {
        Value::Array(items) => {
            let mut positions = 0_usize..;
            items.retain_mut(|item| {
                if first != "*" && first.parse().ok() != positions.next() {
                    return true;
                }
                remove_from_json(item, rest);
                !rest.is_empty()
            });
        }
        Value::Object(members) => members.retain(|name, member| {
            if first != "*" && first != name {
                return true;
            }
            remove_from_json(member, rest);
            let is_empty = member.as_object().is_some_and(serde_json::Map::is_empty)
                || member.as_array().is_some_and(Vec::is_empty);
            !rest.is_empty() && !is_empty
        }),
        _ => {}
    }
}

/// Like [`remove_from_json`] for a protobuf message. Returns the number and the content of each remaining field, or
/// `None` if the message is malformed. The contents are only for comparison, and are not valid protobuf.
pub(crate) fn remaining_fields(message: &[u8], paths: &[&[Step<'_>]]) -> Option<Vec<(u32, Vec<u8>)>> {
    let mut remaining = Vec::new();
    let mut counts = BTreeMap::<u32, usize>::new();
    for field in fields(message) {
        let (tag, field) = field.ok()?;
        let position = *counts.entry(tag).and_modify(|count| *count += 1).or_default();
        let is_selected = |step: Step<'_>| match step {
            _ if step.number() != tag => false,
            Step::Field(_) => true,
            Step::Items(_, wanted) => wanted.is_none_or(|wanted| wanted == position),
            Step::Entry(_, key) => {
                field.bytes().is_ok_and(|entry| bytes_field(entry, MAP_ENTRY_KEY) == Some(key.as_bytes()))
            }
        };
        let (steps, inner_paths): (Vec<Step<'_>>, Vec<&[Step<'_>]>) = paths
            .iter()
            .filter_map(|path| path.split_first())
            .map(|(step, rest)| (*step, rest))
            .filter(|(step, _)| is_selected(*step))
            .unzip();
        let content = match field {
            _ if inner_paths.iter().any(|rest| rest.is_empty()) => continue,
            Field::Bytes(inner) if !inner_paths.is_empty() => {
                let left = remaining_fields(inner, &inner_paths)?;
                if left.is_empty() && steps.contains(&Step::Field(tag)) {
                    continue;
                }
                join(left)
            }
            Field::Bytes(bytes) => bytes.to_vec(),
            Field::Number(number) => number.to_le_bytes().to_vec(),
            Field::Fixed => Vec::new(),
        };
        remaining.push((tag, content));
    }
    Some(remaining)
}

/// The content of the first length-delimited field with this number.
pub(crate) fn bytes_field(message: &[u8], number: u32) -> Option<&[u8]> {
    fields(message).filter_map(Result::ok).find(|(tag, _)| *tag == number).and_then(|(_, field)| field.bytes().ok())
}

fn join(fields: Vec<(u32, Vec<u8>)>) -> Vec<u8> {
    let mut joined = Vec::new();
    for (tag, content) in fields {
        joined.extend(tag.to_le_bytes());
        joined.extend(content.len().to_le_bytes());
        joined.extend(content);
    }
    joined
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_fields_that_a_kind_can_have_are_accepted() {
        for (kind, pointer, expected) in [
            ("Service", "/spec/ports/*/nodePort", true),
            ("Service", "/spec/replicas", false),
            ("Service.serving.knative.dev", "/spec/replicas", true),
            ("Deployment.apps", "/spec/replicas", true),
            ("Deployment.apps", "/spec/replica", false),
            ("Route.route.openshift.io", "/metadata/annotations/a", true),
            ("Route", "/spec/host", false),
            ("Future.networking.k8s.io", "/spec/host", false),
            ("Widget", "/metadata/annotations/example.com~1site", true),
            ("Widget", "/metadata/annotations/example.com/site", false),
            ("Widget", "/metadata/uid", false),
            ("Widget", "/spec/", false),
        ] {
            assert_eq!(KindName::new(kind).can_omit(pointer), expected, "{kind}: {pointer}");
        }
    }

    #[test]
    fn pointer_removes_members_and_items_with_their_empty_parents() {
        for (pointer, expected) in [
            ("/map/a~1b", json!({"list": [{"a": 1}, {"a": 2}], "map": {"c": 2}})),
            ("/map/*", json!({"list": [{"a": 1}, {"a": 2}]})),
            ("/list/*", json!({"map": {"a/b": 1, "c": 2}})),
            ("/list/1", json!({"list": [{"a": 1}], "map": {"a/b": 1, "c": 2}})),
            ("/list/0/a", json!({"list": [{}, {"a": 2}], "map": {"a/b": 1, "c": 2}})),
        ] {
            let mut object = json!({"list": [{"a": 1}, {"a": 2}], "map": {"a/b": 1, "c": 2}});
            remove_from_json(&mut object, &pointer_names(pointer));
            assert_eq!(object, expected, "{pointer}");
        }
    }
}
