//! Reads and rewrites `metadata.managedFields`, which says who set each field of an object in the child.
//!
//! An entry's `fieldsV1` is a tree. Its keys are `f:NAME` for a field, `k:KEYS` or `v:VALUE` for an item of a list, and `.`
//! for the node itself.

use serde_json::{Map, Value, json};

use super::objects::owner;
use crate::names::FIELD_MANAGER;

/// The managers of interactive clients. An API server takes the name from the user agent, so browsers are `Mozilla`.
const INTERACTIVE: [&str; 3] = ["kubectl", "k9s", "Mozilla"];

/// Rewrites `managedFields` so that server-side apply can remove every field that the deployer wrote. Returns `None` if
/// no change is needed.
///
/// Otherwise, server-side apply would keep the fields written by an update, and Secret keys sent as `stringData`.
pub fn repaired_managed_fields(live: &Value) -> Option<Value> {
    let (deployer_entries, others): (Vec<_>, Vec<_>) = entries(live).partition(|entry| is_deployer_entry(entry));
    let mut fields = union(deployer_entries.iter().copied());
    let had_string_data = is_secret(live) && convert_string_data(&mut fields, live, &union(others.iter().copied()));
    if !had_string_data && deployer_entries.iter().all(|entry| entry["operation"] == "Apply") {
        return None;
    }
    let mut entry = (*deployer_entries.last()?).clone();
    entry["operation"] = "Apply".into();
    entry["fieldsV1"] = fields;
    Some(std::iter::once(entry).chain(others.into_iter().cloned()).collect())
}

pub(crate) fn entries(live: &Value) -> impl Iterator<Item = &Value> {
    live["metadata"]["managedFields"].as_array().into_iter().flatten()
}

pub(super) fn is_deployer_entry(entry: &Value) -> bool {
    entry["manager"] == FIELD_MANAGER && entry["subresource"].is_null()
}

pub(super) fn is_interactive_client(entry: &Value) -> bool {
    entry["manager"].as_str().is_some_and(|manager| INTERACTIVE.iter().any(|client| manager.starts_with(client)))
}

pub(super) fn is_secret(object: &Value) -> bool {
    object["apiVersion"] == "v1" && object["kind"] == "Secret"
}

/// The fields of all these entries, or null if there are none.
pub(super) fn union<'a>(entries: impl Iterator<Item = &'a Value>) -> Value {
    let mut all = Value::Null;
    entries.for_each(|entry| add(&mut all, &entry["fieldsV1"]));
    all
}

/// The fields that both nodes have, if there are any.
pub(super) fn intersection(a: &Value, b: &Value) -> Option<Value> {
    let a = a.as_object()?;
    let b = b.as_object()?;
    let common =
        Map::from_iter(a.iter().filter_map(|(key, node)| Some((key.clone(), intersection(node, b.get(key)?)?))));
    (!common.is_empty() || a.is_empty() && b.is_empty()).then(|| common.into())
}

/// The nodes below a node of `fieldsV1`.
pub(super) fn children(node: &Value) -> impl Iterator<Item = (&String, &Value)> {
    node.as_object().into_iter().flatten().filter(|(key, _)| *key != ".")
}

fn add(all: &mut Value, node: &Value) {
    match (all, node) {
        (Value::Object(all), Value::Object(node)) => {
            // In `fieldsV1`, `{}` is shorthand for `{".": {}}`.
            if all.is_empty() != node.is_empty() {
                all.insert(".".into(), json!({}));
            }
            node.iter().for_each(|(key, child)| add(all.entry(key).or_insert(Value::Null), child));
        }
        (all, Value::Object(_)) => *all = node.clone(),
        _ => {}
    }
}

/// Replaces the ownership of `stringData` in `fields` with ownership of the matching keys of `data`. Returns whether
/// `fields` contained `stringData`.
fn convert_string_data(fields: &mut Value, live: &Value, others: &Value) -> bool {
    let Some(string_data_fields) = fields.as_object_mut().and_then(|fields| fields.remove("f:stringData")) else {
        return false;
    };
    let keys = live["data"].as_object().into_iter().flatten().map(|(key, _)| format!("f:{key}"));
    // In a Secret that the deployer created, a key without a manager was removed from `stringData` earlier.
    let is_left_over = |key: &str| owner(live).is_some() && others["f:stringData"][key].is_null();
    let claimed_keys = keys
        .filter(|key| others["f:data"][key].is_null() && (string_data_fields[key].is_object() || is_left_over(key)));
    let claimed_keys = Map::from_iter(claimed_keys.map(|key| (key, json!({}))));
    if !claimed_keys.is_empty() {
        add(&mut fields["f:data"], &claimed_keys.into());
    }
    true
}

#[cfg(test)]
pub(super) fn entry(manager: &str, operation: &str, fields: Value) -> Value {
    json!({"manager": manager, "operation": operation, "fieldsV1": fields})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::distribution::names::OWNED_BY_ANNOTATION;

    #[test]
    fn own_update_entry_is_merged_into_apply_entry_of_managed_fields() {
        let applied = entry(FIELD_MANAGER, "Apply", json!({"f:spec": {"f:a": {}}}));
        let updated = entry(FIELD_MANAGER, "Update", json!({"f:spec": {"f:a": {"f:b": {}}, "f:c": {}}}));
        let other = entry("other", "Update", json!({"f:spec": {"f:d": {}}}));
        let live = |entries: &[&Value]| json!({"metadata": {"managedFields": entries}});
        let joined = entry(FIELD_MANAGER, "Apply", json!({"f:spec": {"f:a": {".": {}, "f:b": {}}, "f:c": {}}}));
        assert_eq!(repaired_managed_fields(&live(&[&applied, &other, &updated])), Some(json!([joined, other])));
        assert_eq!(repaired_managed_fields(&live(&[&joined, &other])), None);
        assert_eq!(repaired_managed_fields(&Value::Null), None);
    }

    #[test]
    fn deployer_takes_ownership_of_string_data_keys_without_another_manager() {
        let entries = [
            entry(FIELD_MANAGER, "Apply", json!({"f:stringData": {"f:sent": {}}})),
            entry("other", "Apply", json!({"f:data": {"f:theirs": {}}, "f:stringData": {"f:text": {}}})),
        ];
        let data = json!({"sent": "", "theirs": "", "text": "", "unowned": ""});
        let mut live =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"managedFields": entries}, "data": data});
        assert_eq!(repaired_managed_fields(&live).unwrap()[0]["fieldsV1"], json!({"f:data": {"f:sent": {}}}));
        live["metadata"]["annotations"] = json!({OWNED_BY_ANNOTATION: "a.b"});
        assert_eq!(
            repaired_managed_fields(&live).unwrap()[0]["fieldsV1"],
            json!({"f:data": {"f:sent": {}, "f:unowned": {}}})
        );
    }
}
