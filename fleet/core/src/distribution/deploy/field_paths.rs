//! Finds field paths such as `spec.containers[0].env` in an error message, so that redaction preserves them even if a
//! secret value contains the same words.

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

use serde_json::Value;

/// The names of the fields in `k8s.io/api`. A test generates the file from the catalog's field table.
const FIELD_NAMES: &str = include_str!("field_names.txt");
/// Maps whose keys are not a part of the schema. A chart can build such keys from secret values, so they are not
/// treated as field names.
const FREE_FORM: [&str; 8] =
    ["annotations", "binaryData", "data", "labels", "matchLabels", "nodeSelector", "parameters", "stringData"];
/// Top-level fields that are recognized as a path even if the next segment is unknown.
const ROOTS: [&str; 5] = ["binaryData", "data", "metadata", "spec", "stringData"];
/// The texts that follow the path in a validation error of an API server.
const ERROR_TYPES: [&str; 6] =
    [": Duplicate value", ": Forbidden", ": Invalid value", ": Required value", ": Too long", ": Unsupported value"];
const MAX_INDEX_DIGITS: usize = 3;

/// Returns the byte offsets of field path segments in `message`. Recognizes Kubernetes field names and the keys of
/// `values`, and skips paths that satisfy `is_value`.
pub(super) fn find(message: &str, values: &Value, is_value: impl Fn(&str) -> bool) -> BTreeSet<usize> {
    let mut fields = HashSet::from_iter(FIELD_NAMES.lines());
    collect_keys(values, &mut fields);
    let mut offsets = BTreeSet::new();
    let mut start = 0;
    while start < message.len() {
        let words = path_at(message, start, &fields);
        let end = words.last().map_or_else(|| word_at(message, start).end, |word| word.end);
        let path = &message[start..end];
        let rest = &message[end..];
        let is_path = match words.len() {
            0 => false,
            1 if ROOTS.contains(&path) && rest.starts_with(['.', '[']) => {
                !is_value(&message[start..word_at(message, end + 1).end])
            }
            1 => ERROR_TYPES.iter().any(|text| rest.starts_with(text) && !is_value(&format!("{path}{text}"))),
            _ => !is_value(path),
        };
        offsets.extend(words.iter().filter(|_| is_path).map(|word| word.start));
        let has_key = words.last().is_some_and(|word| FREE_FORM.contains(&&message[word.clone()]));
        start = end + 1 + if has_key { rest.find(' ').unwrap_or(rest.len()) } else { 0 };
    }
    offsets
}

/// Returns the byte range of each segment of the longest field path at `start`.
fn path_at(message: &str, mut start: usize, fields: &HashSet<&str>) -> Vec<Range<usize>> {
    let mut words = Vec::new();
    loop {
        let word = word_at(message, start);
        let name = &message[word.clone()];
        let mut end = word.end;
        if name.is_empty() || !fields.contains(name) {
            return words;
        }
        words.push(word);
        if FREE_FORM.contains(&name) {
            return words;
        }
        if let Some((item, _)) = message[end..].strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            if (1..=MAX_INDEX_DIGITS).contains(&item.len()) && item.bytes().all(|byte| byte.is_ascii_digit()) {
                words.push(word_at(message, end + 1));
            }
            end += item.len() + 2;
        }
        if !message[end..].starts_with('.') {
            return words;
        }
        start = end + 1;
    }
}

fn word_at(message: &str, start: usize) -> Range<usize> {
    start..message[start..].find(is_separator).map_or(message.len(), |length| start + length)
}

fn collect_keys<'a>(value: &'a Value, keys: &mut HashSet<&'a str>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| collect_keys(item, keys)),
        Value::Object(fields) => {
            for (key, field) in fields.iter().filter(|(key, _)| !FREE_FORM.contains(&key.as_str())) {
                keys.insert(key);
                collect_keys(field, keys);
            }
        }
        _ => {}
    }
}

pub(super) fn is_separator(c: char) -> bool {
    c.is_ascii() && !c.is_ascii_alphanumeric()
}
