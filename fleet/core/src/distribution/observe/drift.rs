//! Finds the fields that someone changed in the child.
//!
//! The API server and its webhooks rewrite values, such as `1000m` to `1`, so a difference alone is no drift. But a client that
//! changes or removes a field takes it from its manager. A field has therefore drifted if it differs and the deployer has lost it.
//! Fields that others add are no drift.

use serde_json::{Map, Value};

use crate::distribution::deploy::managers::entries;
use crate::names::FIELD_MANAGER;

const MAX_PATHS: usize = 5;
const MAX_PATH_BYTES: usize = 200;

/// Maps in which an added key counts as drift, because it changes what they select.
const ATOMIC_MAPS: [&str; 2] = ["selector", "nodeSelector"];
/// Lists in which added items are not drift. They are named here because an empty list has no field manager, and would
/// be mistaken for an atomic list that another manager replaced.
const KEYED_LISTS: [&str; 7] =
    ["env", "imagePullSecrets", "initContainers", "ports", "secrets", "volumeMounts", "volumes"];

/// The first few paths in `wanted` that have drifted in `live`.
pub fn paths(wanted: &Value, live: &Value) -> Vec<String> {
    let deployer_entries =
        entries(live).filter(|entry| entry["manager"] == FIELD_MANAGER || entry["manager"] == "helm");
    let owned = OwnedFields(deployer_entries.map(|entry| &entry["fieldsV1"]).collect());
    let mut found = Vec::new();
    for (key, value) in wanted.as_object().into_iter().flatten() {
        match key.as_str() {
            "apiVersion" | "kind" | "status" => {}
            "metadata" => {
                for part in ["annotations", "labels"] {
                    let owned = owned.field(key).field(part);
                    compare(&format!("{key}.{part}"), &value[part], &live[key][part], &owned, &mut found);
                }
            }
            _ => compare(key, value, &live[key], &owned.field(key), &mut found),
        }
    }
    found
}

/// The deployer's parts of `managedFields` at one path.
struct OwnedFields<'a>(Vec<&'a Value>);

impl<'a> OwnedFields<'a> {
    fn field(&self, name: &str) -> OwnedFields<'a> {
        OwnedFields(self.0.iter().filter_map(|set| set.get(format!("f:{name}"))).collect())
    }

    /// The keys of a list's items, each with the item's fields.
    fn items(&self) -> Vec<(Map<String, Value>, &'a Value)> {
        let entries = self.0.iter().filter_map(|set| set.as_object()).flatten();
        entries.filter_map(|(key, set)| Some((serde_json::from_str(key.strip_prefix("k:")?).ok()?, set))).collect()
    }

    fn is_owned_atomically(&self) -> bool {
        self.0.iter().any(|set| set.as_object().is_some_and(Map::is_empty))
    }
}

fn compare(path: &str, wanted: &Value, live: &Value, owned: &OwnedFields, found: &mut Vec<String>) {
    let has_drifted = match (wanted, live) {
        _ if found.len() >= MAX_PATHS || wanted == live || !wanted.is_object() && owned.is_owned_atomically() => false,
        // The API server replaces null and empty strings with defaults.
        (Value::Null, _) => false,
        (Value::String(text), _) if text.is_empty() && !path.starts_with("data.") => false,
        // The API server normalizes `divisor`, and does not track ownership of this struct's individual fields.
        (Value::Object(_), _) if owned.is_owned_atomically() && path.ends_with(".resourceFieldRef") => false,
        (Value::Object(fields), _) => {
            for (key, value) in fields {
                compare(&format!("{path}.{key}"), value, &live[key], &owned.field(key), found);
            }
            is_any_of(path, &ATOMIC_MAPS)
                && owned.0.is_empty()
                && live.as_object().is_some_and(|it| it.len() > fields.len())
        }
        (Value::Array(items), Value::Array(live)) => {
            compare_items(path, items, live, owned, found);
            // Appending to an atomic list transfers its ownership, so a longer list that the deployer no longer owns
            // has drifted.
            owned.0.is_empty() && live.len() > items.len() && !(items.is_empty() && is_any_of(path, &KEYED_LISTS))
        }
        (_, Value::Null) => !is_zero(wanted),
        _ => wanted.as_f64().is_none() || wanted.as_f64() != live.as_f64(),
    };
    if has_drifted && found.len() < MAX_PATHS {
        found.push(path[..path.floor_char_boundary(MAX_PATH_BYTES)].to_owned());
    }
}

fn compare_items(path: &str, wanted: &[Value], live: &[Value], owned: &OwnedFields, found: &mut Vec<String>) {
    let keys = owned.items();
    for (index, item) in wanted.iter().enumerate().filter(|(_, item)| !live.contains(item)) {
        // An item may omit a merge key field that has a default, such as a port's protocol.
        let has_key = |item: &Value, key: &Map<String, Value>| {
            key.iter().all(|(name, value)| item[name].is_null() || item[name] == *value)
        };
        let matching_keys = Vec::from_iter(keys.iter().filter(|(key, _)| has_key(item, key)));
        let is_same = |other: &&Value| match matching_keys.first() {
            Some((key, _)) => has_key(other, key),
            None => other["name"] == item["name"],
        };
        let owned = OwnedFields(matching_keys.iter().map(|(_, set)| *set).collect());
        let differences = |other: &Value| {
            let mut found = Vec::new();
            compare(&format!("{path}[{index}]"), item, other, &owned, &mut found);
            found
        };
        // Names can be duplicated or missing, so compare with the closest matching item.
        let closest = live.iter().filter(is_same).map(differences).min_by_key(Vec::len);
        found.extend(closest.unwrap_or_else(|| differences(&Value::Null)));
        if found.len() >= MAX_PATHS {
            return found.truncate(MAX_PATHS);
        }
    }
}

fn is_any_of(path: &str, names: &[&str]) -> bool {
    path.rsplit('.').next().is_some_and(|name| names.contains(&name))
}

fn is_zero(value: &Value) -> bool {
    *value == false || *value == "" || value.as_f64() == Some(0.0) || value.as_array().is_some_and(Vec::is_empty)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn drift(wanted: Value, live: Value, owned: Value) -> Vec<String> {
        let entries = json!([{"manager": FIELD_MANAGER, "fieldsV1": {"f:spec": owned}}]);
        paths(&json!({"spec": wanted}), &json!({"metadata": {"managedFields": entries}, "spec": live}))
    }

    #[test]
    fn normalized_values_defaults_and_added_fields_are_not_drift() {
        let wanted = json!({"cpu": "1000m", "paused": false, "ip": "", "ports": [{"port": 80, "size": "1024Mi"}]});
        let ports = json!([{"port": 9, "protocol": "TCP"}, {"port": 80, "protocol": "TCP", "size": "1Gi"}]);
        let live = json!({"cpu": "1", "ip": "10.0.0.1", "added": 1, "ports": ports});
        let owned = json!({"f:cpu": {}, "f:ports": {r#"k:{"port":80,"protocol":"TCP"}"#: {".": {}, "f:size": {}}}});
        assert_eq!(drift(wanted, live, owned), [""; 0]);
    }

    #[test]
    fn drift_lists_paths_of_changed_and_removed_fields_without_values() {
        let container = |image: &str, args: Value| json!({"name": "secret", "image": image, "args": args});
        let wanted = json!({"containers": [container("a", json!(["x"]))], "removed": {"key": 1}, "replicas": 0});
        let live = json!({"containers": [{"name": "sidecar"}, container("b", json!(["x", "y"]))], "replicas": 3});
        let owned = json!({"f:containers": {r#"k:{"name":"secret"}"#: {".": {}, "f:name": {}}}});
        let mut found = drift(wanted, live, owned);
        found.sort();
        assert_eq!(found, ["spec.containers[0].args", "spec.containers[0].image", "spec.removed.key", "spec.replicas"]);
    }

    #[test]
    fn additions_are_drift_in_a_selector_but_not_in_an_env_list() {
        let wanted = json!({"env": [], "resourceFieldRef": {"divisor": 1}, "selector": {"app": "a"}});
        let live =
            json!({"env": [{"name": "A"}], "resourceFieldRef": {"divisor": "1"}, "selector": {"app": "a", "b": "c"}});
        assert_eq!(drift(wanted, live, json!({"f:resourceFieldRef": {}})), ["spec.selector"]);
    }

    #[test]
    fn reported_drift_paths_are_limited_in_number_and_length() {
        let wanted = Map::from_iter((0..9).map(|index| (format!("{index}{}", "é".repeat(200)), json!(1))));
        let found = drift(wanted.into(), json!({}), json!({"f:other": {}}));
        assert!(found.len() == MAX_PATHS && found.iter().all(|path| path.len() <= MAX_PATH_BYTES));
    }
}
