//! Finds a field of a protobuf object by its JSON names.

use crate::schema::{Field, MessageId, SCHEMA, Shape, Type};

/// The number of the field `metadata` in every kind.
const METADATA: u32 = 1;
/// The number of the value in the entry of a map.
const MAP_ENTRY_VALUE: u32 = 2;

/// One step from a protobuf message to a part of it. Each step has the number of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<'a> {
    /// The whole field.
    Field(u32),
    /// Each item of a list or map, or only the item at this position.
    Items(u32, Option<usize>),
    /// The entry of a map that has this key.
    Entry(u32, &'a str),
}

impl Step<'_> {
    /// The number of the field.
    pub fn number(self) -> u32 {
        match self {
            Step::Field(number) | Step::Items(number, _) | Step::Entry(number, _) => number,
        }
    }
}

/// The `apiVersion`s in which a kind is built in.
pub fn api_versions(kind: &str) -> Vec<&'static str> {
    SCHEMA.kinds().filter(|(_, known)| *known == kind).map(|(api_version, _)| api_version).collect()
}

/// Translates the names of a JSON pointer, in which `*` is each item of a list or map. Returns `None` if the kind has no
/// such field. Of a kind that is not built in, only the metadata is known.
pub fn protobuf_path<'a>(api_version: &str, kind: &str, names: &'a [String]) -> Option<Vec<Step<'a>>> {
    if let Some(message) = SCHEMA.kind(api_version, kind) {
        return path_in_message(message, names);
    }
    let (first, rest) = names.split_first()?;
    if first != "metadata" {
        return None;
    }
    let mut steps = vec![Step::Field(METADATA)];
    if !rest.is_empty() {
        steps.extend(path_in_message(SCHEMA.metadata, rest)?);
    }
    Some(steps)
}

fn path_in_message(message: MessageId, names: &[String]) -> Option<Vec<Step<'_>>> {
    let (first, rest) = names.split_first()?;
    SCHEMA.fields(message).iter().find_map(|field| match (field.name, field.value) {
        (Some(name), _) if name == first.as_str() => path_in_field(field, rest),
        (None, Type::Message(inline)) => {
            Some([vec![Step::Field(field.number)], path_in_message(inline, names)?].concat())
        }
        _ => None,
    })
}

fn path_in_field<'a>(field: &Field, names: &'a [String]) -> Option<Vec<Step<'a>>> {
    let number = field.number;
    let (step, rest) = match (field.shape, names) {
        (Shape::List | Shape::Map, [first, rest @ ..]) if first == "*" => (Step::Items(number, None), rest),
        (Shape::List, [position, rest @ ..]) => (Step::Items(number, Some(position.parse().ok()?)), rest),
        // Kubernetes allows no `*` in the keys of its maps.
        (Shape::Map, [key, ..]) if key.contains('*') => return None,
        (Shape::Map, [key, rest @ ..]) => (Step::Entry(number, key.as_str()), rest),
        _ => (Step::Field(number), names),
    };
    let mut steps = vec![step];
    if !rest.is_empty() {
        let Type::Message(message) = field.value else { return None };
        if field.shape == Shape::Map {
            steps.push(Step::Field(MAP_ENTRY_VALUE));
        }
        steps.extend(path_in_message(message, rest)?);
    }
    Some(steps)
}

#[cfg(test)]
mod tests {
    use super::Step::{Entry, Items};
    use super::*;

    fn names(path: &str) -> Vec<String> {
        path.split(' ').map(String::from).collect()
    }

    #[test]
    fn names_lead_through_messages_lists_maps_and_inline_fields() {
        let field = Step::Field;
        for (kind, path, expected) in [
            ("Service", "spec clusterIP", vec![field(2), field(3)]),
            ("Service", "spec ports * nodePort", vec![field(2), Items(1, None), field(5)]),
            ("Service", "spec ports 1", vec![field(2), Items(1, Some(1))]),
            ("ConfigMap", "data ca.crt", vec![Entry(2, "ca.crt")]),
            ("ConfigMap", "data *", vec![Items(2, None)]),
            ("PersistentVolume", "spec nfs server", vec![field(2), field(2), field(5), field(1)]),
            ("Unknown", "metadata labels site", vec![field(1), Entry(11, "site")]),
        ] {
            let names = names(path);
            assert_eq!(protobuf_path("v1", kind, &names), Some(expected), "{kind}: {path}");
        }
    }

    #[test]
    fn missing_field_has_no_path() {
        for (kind, path) in [
            ("Service", "spec clusterIp"),
            ("Service", "spec ports nodePort"),
            ("Service", "spec clusterIP more"),
            ("Service", "metadata annotations example.com name"),
            ("Service", "metadata annotations example*"),
            ("Unknown", "spec"),
        ] {
            let names = names(path);
            assert_eq!(protobuf_path("v1", kind, &names), None, "{kind}: {path}");
        }
    }
}
