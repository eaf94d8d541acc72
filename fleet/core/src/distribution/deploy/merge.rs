//! Merges an object into the live one, for edits that `kubectl apply` accepts and server-side apply refuses.
//!
//! Server-side apply refuses duplicate keys in a list. It also keeps defaults and others' fields that the new fields exclude,
//! such as `rollingUpdate` beside `Recreate`. Here, `managedFields` supplies both the last applied fields and the keys of lists.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Map, Value};

use super::managers::{children, entries, intersection, is_deployer_entry, union};

/// Fields in which keys absent from the desired object are removed. Kubernetes marks all but the last two with
/// `retainKeys`.
const RETAIN_KEYS: [&str; 5] = ["strategy", "volumes", "resourceClaims", "valueFrom", "defaultBackend"];
/// Pairs of a field and its discriminator key. When the discriminator changes, keys absent from the desired object are
/// removed.
const DISCRIMINATORS: [(&str, &str); 4] =
    [("updateStrategy", "type"), ("seccompProfile", "type"), ("appArmorProfile", "type"), ("conversion", "strategy")];
/// Field names, each with a set of mutually exclusive keys.
const ALTERNATIVES: [(&[&str], &[&str]); 4] = [
    (
        &["livenessProbe", "readinessProbe", "startupProbe", "postStart", "preStop"],
        &["exec", "grpc", "httpGet", "sleep", "tcpSocket"],
    ),
    (&["env"], &["value", "valueFrom"]),
    (&["spec"], &["minAvailable", "maxUnavailable"]),
    (&["clientConfig"], &["service", "url"]),
];
/// Fields whose entries are independent of each other.
const SHARED_MAPS: [&str; 5] = ["annotations", "binaryData", "data", "labels", "metadata"];

type Object = Map<String, Value>;

/// How much of a field to remove when the desired object no longer has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Remove only the subfields that the deployer set.
    OwnParts,
    /// Remove the whole field, as kubectl does. Other managers' subfields can be invalid alone, such as a probe's
    /// timeout without its handler.
    Whole,
}

/// The body of an update: `desired`, and the fields of `live` that the deployer did not set and that `desired` does not exclude.
pub fn merge(desired: &Value, live: &Value, removal: Removal) -> Value {
    let deployer_fields = union(entries(live).filter(|entry| is_deployer_entry(entry)));
    let others = union(entries(live).filter(|entry| !is_deployer_entry(entry)));
    merge_value("", desired, live, Owners { ours: &deployer_fields, others: &others, removal })
}

/// Whether `desired` drops a field that existed before the deployer adopted the object. Server-side apply would keep
/// that field, because its original manager still co-owns it.
pub fn removes_adopted_field(desired: &Value, live: &Value) -> bool {
    let others = union(entries(live).filter(|entry| !is_deployer_entry(entry) && entry["operation"] == "Update"));
    intersection(&union(entries(live).filter(|entry| is_deployer_entry(entry))), &others).is_some_and(|adopted| {
        let merged =
            |ours| merge_value("", desired, live, Owners { ours, others: &others, removal: Removal::OwnParts });
        merged(&adopted) != merged(&Value::Null)
    })
}

/// The field ownership (`fieldsV1` nodes) at one path of the object. Null means unowned.
#[derive(Clone, Copy)]
struct Owners<'a> {
    ours: &'a Value,
    others: &'a Value,
    removal: Removal,
}

impl Owners<'_> {
    fn field(self, name: &str) -> Self {
        let key = format!("f:{name}");
        Owners { ours: &self.ours[&key], others: &self.others[&key], ..self }
    }

    /// Whether the value is owned only as a whole, as a selector is.
    fn is_atomic(self) -> bool {
        (self.ours.is_object() || self.others.is_object())
            && children(self.ours).chain(children(self.others)).next().is_none()
    }
}

/// Merges a desired value into the live one. `field` is the name of the containing field or list.
fn merge_value(field: &str, desired: &Value, live: &Value, owners: Owners) -> Value {
    match (desired, live) {
        (Value::Object(desired), Value::Object(live))
            if desired.is_empty() || matches!(field, "" | "metadata") || !owners.is_atomic() =>
        {
            merge_map(field, desired, live, owners).into()
        }
        (Value::Array(desired), Value::Array(live)) => merge_list(field, desired, live, owners).into(),
        _ => desired.clone(),
    }
}

fn merge_map(field: &str, desired: &Object, live: &Object, owners: Owners) -> Object {
    let live_only_fields =
        live.iter().filter(|(key, _)| !desired.contains_key(*key) && !is_excluded(field, key, desired, live));
    let kept_fields =
        live_only_fields.filter_map(|(key, value)| Some((key.clone(), retained_part(key, value, owners.field(key))?)));
    let desired_fields = desired.iter().filter(|(_, value)| !value.is_null()).map(|(key, value)| {
        (key.clone(), merge_value(key, value, live.get(key).unwrap_or(&Value::Null), owners.field(key)))
    });
    kept_fields.chain(desired_fields).collect()
}

/// Returns the part of a live field to keep when the desired object does not have the field.
fn retained_part(field: &str, live: &Value, owners: Owners) -> Option<Value> {
    let is_own_struct = !SHARED_MAPS.contains(&field) && children(owners.ours).next().is_some();
    match live {
        _ if owners.ours.is_null() => Some(live.clone()),
        _ if children(owners.others).next().is_none() => None,
        Value::Object(_) if owners.removal == Removal::Whole && is_own_struct => None,
        Value::Object(live) => {
            Some(merge_map(field, &Map::new(), live, owners)).filter(|it| !it.is_empty()).map(Value::from)
        }
        Value::Array(live) => Some(merge_list(field, &[], live, owners)).filter(|it| !it.is_empty()).map(Value::from),
        _ => None,
    }
}

fn is_excluded(field: &str, key: &str, desired: &Object, live: &Object) -> bool {
    let is_set = |key: &str| desired.get(key).is_some_and(|value| !value.is_null());
    (RETAIN_KEYS.contains(&field) && !desired.is_empty())
        || DISCRIMINATORS.iter().any(|&(name, key)| name == field && is_set(key) && desired.get(key) != live.get(key))
        || ALTERNATIVES
            .iter()
            .any(|(names, keys)| names.contains(&field) && keys.contains(&key) && keys.iter().any(|key| is_set(key)))
}

fn merge_list(field: &str, desired: &[Value], live: &[Value], owners: Owners) -> Vec<Value> {
    let ours = owned_items(owners.ours);
    let others = owned_items(owners.others);
    if ours.is_empty() && others.is_empty() {
        return desired.to_vec();
    }
    let keys = ours.iter().chain(&others).filter_map(|(item, _)| item.as_object()).flat_map(Map::keys);
    let keys = BTreeSet::from_iter(keys.cloned());
    let [ours, others] = [ours, others].map(|items| {
        HashMap::<_, _>::from_iter(items.into_iter().map(|(item, node)| (merge_key_values(&keys, &item), node)))
    });
    let [desired_by_key, live_by_key] = [desired, live].map(|items| {
        let mut groups: HashMap<Value, Vec<&Value>> = HashMap::new();
        items.iter().for_each(|item| groups.entry(merge_key_values(&keys, item)).or_default().push(item));
        groups
    });
    let mut merged = Vec::from_iter(desired.iter().map(|item| {
        let id = merge_key_values(&keys, item);
        let [ours, others] = [&ours, &others].map(|nodes| nodes.get(&id).copied().unwrap_or(&Value::Null));
        match (desired_by_key[&id].len(), live_by_key.get(&id).map(Vec::as_slice)) {
            (1, Some([live])) => merge_value(field, item, live, Owners { ours, others, ..owners }),
            _ => item.clone(),
        }
    }));
    // Ports are merged by number, but their names must be unique too. So a live port is dropped if a desired port has
    // its name. This includes an unnamed Service port, because a Service has at most one.
    let is_renumbered = |port: &Value| {
        field == "ports"
            && (port["name"].is_string() || keys.contains("port"))
            && desired.iter().any(|listed| listed["name"] == port["name"])
    };
    for (index, item) in live.iter().enumerate() {
        let id = merge_key_values(&keys, item);
        if !desired_by_key.contains_key(&id) && !ours.contains_key(&id) && !is_renumbered(item) {
            merged.insert(index.min(merged.len()), item.clone());
        }
    }
    merged
}

/// Parses the `fieldsV1` node of a list. Returns the merge keys (or the value, in a set) and the node of each owned
/// item.
fn owned_items(list: &Value) -> Vec<(Value, &Value)> {
    let parse = |key: &str| serde_json::from_str(key.strip_prefix("k:").or(key.strip_prefix("v:"))?).ok();
    children(list).filter_map(|(key, node)| Some((parse(key)?, node))).collect()
}

/// The values of an item's keys after defaulting, or the item itself in a set.
fn merge_key_values(keys: &BTreeSet<String>, item: &Value) -> Value {
    let value = |key: &String| match &item[key] {
        Value::Null => Value::from(if key == "protocol" { "TCP" } else { "" }),
        value => value.clone(),
    };
    if keys.is_empty() { item.clone() } else { keys.iter().map(value).collect() }
}

#[cfg(test)]
mod tests;
