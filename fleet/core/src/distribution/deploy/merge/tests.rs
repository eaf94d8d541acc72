use serde_json::json;

use super::*;
use crate::distribution::deploy::managers::entry;
use crate::names::FIELD_MANAGER;

fn merged(desired: Value, live: Value, ours: Value, others: Value) -> Value {
    let entries =
        [(FIELD_MANAGER, ours), ("other", others)].map(|(name, it)| entry(name, "Apply", json!({"f:spec": it})));
    merge(&json!({"spec": desired}), &json!({"metadata": {"managedFields": entries}, "spec": live}), Removal::OwnParts)
        ["spec"]
        .take()
}

#[test]
fn merge_removes_only_previously_applied_conflicting_and_null_fields() {
    let desired =
        json!({"strategy": {"type": "Recreate"}, "preStop": {"exec": {}}, "selector": {"b": 1}, "null": null});
    let live = json!({
        "strategy": {"rollingUpdate": {}}, "preStop": {"httpGet": {}, "other": 1}, "selector": {"a": 1}, "null": 1,
        "own": {"default": 1}, "shared": {"own": 1, "theirs": 1}, "theirs": 1, "default": 1,
    });
    let ours = json!({"f:selector": {}, "f:own": {}, "f:shared": {"f:own": {}}});
    assert_eq!(
        merged(desired, live, ours, json!({"f:shared": {"f:theirs": {}}, "f:theirs": {}})),
        json!({
            "strategy": {"type": "Recreate"}, "preStop": {"exec": {}, "other": 1}, "selector": {"b": 1},
            "shared": {"theirs": 1}, "theirs": 1, "default": 1,
        })
    );
}

#[test]
fn list_merge_keeps_duplicates_and_items_of_other_managers() {
    let [a1, a2, old, theirs] =
        [("A", 1), ("A", 2), ("OLD", 1), ("THEIRS", 1)].map(|(name, value)| json!({"name": name, "value": value}));
    let ours = json!({
        "f:env": {r#"k:{"name":"A"}"#: {}, r#"k:{"name":"OLD"}"#: {}}, "f:args": {}, "f:set": {r#"v:"old""#: {}},
        "f:ports": {r#"k:{"port":1,"protocol":"TCP"}"#: {"f:port": {}}},
    });
    let ports = json!([{"port": 1, "protocol": "TCP", "name": "a", "nodePort": 7}, {"port": 9, "name": "b"}]);
    let live = json!({"env": [theirs, a1, old], "args": ["old"], "set": ["old", "theirs"], "ports": ports});
    let listed = json!([{"port": 1, "name": "a"}, {"port": 2, "name": "b"}]);
    let desired = json!({"env": [a1, a2], "args": ["new"], "set": ["new"], "ports": listed});
    assert_eq!(
        merged(desired, live, ours, json!({})),
        json!({"env": [theirs, a1, a2], "args": ["new"], "set": ["new", "theirs"], "ports": [ports[0], listed[1]]})
    );
}

#[test]
fn dropped_field_of_adopted_object_is_removed_unless_another_manager_applies_it() {
    let fields = json!({"f:spec": {"f:kept": {}, "f:probe": {"f:port": {}}}});
    let live = |operation| {
        let theirs =
            entry("other", operation, json!({"f:spec": {"f:kept": {}, "f:probe": {"f:port": {}, "f:timeout": {}}}}));
        let entries = [entry(FIELD_MANAGER, "Apply", fields.clone()), theirs];
        json!({"metadata": {"managedFields": entries}, "spec": {"kept": 1, "probe": {"port": 1, "timeout": 1}}})
    };
    let unchanged = json!({"spec": {"kept": 1, "probe": {"port": 2}}});
    let shorter = json!({"spec": {"kept": 1}});
    assert!(removes_adopted_field(&shorter, &live("Update")));
    assert!(!removes_adopted_field(&shorter, &live("Apply")) && !removes_adopted_field(&unchanged, &live("Update")));
    assert_eq!(
        merge(&shorter, &live("Update"), Removal::OwnParts)["spec"],
        json!({"kept": 1, "probe": {"timeout": 1}})
    );
    assert_eq!(merge(&shorter, &live("Update"), Removal::Whole)["spec"], shorter["spec"]);
}
