use super::Autoscaler::{Absent, Present, Unknown};
use super::*;
use crate::distribution::deploy::managers::entry;
use crate::names::FIELD_MANAGER;

/// The object with one entry for each manager. `NAME/scale` writes to that subresource.
fn with_managers(object: &Value, managers: &[&str], fields: &Value) -> Value {
    let entries = managers.iter().map(|manager| {
        let (name, subresource) = manager.split_once('/').map_or((*manager, None), |(name, it)| (name, Some(it)));
        let mut entry = entry(name, "Update", fields.clone());
        entry["subresource"] = json!(subresource);
        entry
    });
    let mut live = object.clone();
    live["metadata"]["managedFields"] = entries.collect();
    live
}

fn deployment(spec: Value) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": spec})
}

#[test]
fn replicas_are_omitted_only_once_an_autoscaler_owns_them() {
    let listed = deployment(json!({"replicas": 2}));
    let fields = json!({"f:spec": {"f:replicas": {}}});
    for (managers, omitted_if) in [
        (&[][..], &[][..]),
        (&[FIELD_MANAGER], &[]),
        (&[FIELD_MANAGER, "helm"], &[]),
        (&["kube-controller-manager/scale"], &[Present, Unknown]),
        (&["keda/scale"], &[Present, Absent, Unknown]),
        (&["kubectl/scale"], &[Present]),
        (&["kubectl-edit"], &[Present]),
    ] {
        let live = with_managers(&deployment(json!({"replicas": 30})), managers, &fields);
        for autoscaler in [Present, Absent, Unknown] {
            let expected = if omitted_if.contains(&autoscaler) { json!({}) } else { json!({"replicas": 2}) };
            assert_eq!(desired(&listed, &live, autoscaler)["spec"], expected, "{managers:?} {autoscaler:?}");
        }
    }
}

#[test]
fn live_replica_count_is_kept_if_unspecified_and_an_autoscaler_exists() {
    let listed = deployment(json!({}));
    let running = deployment(json!({"replicas": 5}));
    let live = with_managers(&running, &[FIELD_MANAGER], &json!({"f:spec": {"f:replicas": {}}}));
    assert!(depends_on_autoscaler(&listed, &live) && !depends_on_autoscaler(&running, &live));
    assert_eq!([Present, Absent].map(|autoscaler| desired(&listed, &live, autoscaler)), [running, listed]);
}

#[test]
fn autoscaled_workload_at_zero_replicas_is_not_scaled_up() {
    let listed = deployment(json!({"replicas": 2}));
    let idle = deployment(json!({"replicas": 0}));
    assert!(depends_on_autoscaler(&listed, &idle));
    assert_eq!([Present, Absent].map(|it| desired(&listed, &idle, it)), [deployment(json!({})), listed]);
}

#[test]
fn autoscaled_field_of_custom_resource_is_omitted_from_apply() {
    let listed = json!({"apiVersion": "example.com/v1", "kind": "Pool", "spec": {"size": {"wanted": 2, "max": 9}}});
    let live =
        with_managers(&listed, &["kube-controller-manager/scale"], &json!({"f:spec": {"f:size": {"f:wanted": {}}}}));
    assert_eq!(desired(&listed, &live, Present)["spec"], json!({"size": {"max": 9}}));
}

#[test]
fn cluster_role_rules_are_omitted_only_with_an_aggregation_rule() {
    let mut role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "rules": []});
    let live = with_managers(&role, &["clusterrole-aggregation-controller"], &json!({"f:rules": {}}));
    assert_eq!(desired(&role, &live, Unknown), role);
    role["aggregationRule"] = json!({});
    assert_eq!(desired(&role, &live, Unknown).get("rules"), None);
}

#[test]
fn explicit_ca_bundle_is_applied_unless_injection_is_requested() {
    let certificate = BASE64_STANDARD.encode("-----BEGIN CERTIFICATE-----");
    let fields = json!({"f:webhooks": {r#"k:{"name":"b"}"#: {"f:clientConfig": {"f:caBundle": {}}}}});
    for (bundle, annotation, is_omitted) in
        [("", "a", true), ("Cg==", "a", true), (&certificate, "a", false), (&certificate, INJECTIONS[0], true)]
    {
        let listed = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
            "metadata": {"annotations": {annotation: "x"}},
            "webhooks": (["a", "b"].map(|name| json!({"name": name, "clientConfig": {"caBundle": bundle}}))),
        });
        let result = desired(&listed, &with_managers(&listed, &["injector"], &fields), Unknown);
        assert_eq!(result["webhooks"][0], listed["webhooks"][0]);
        assert_eq!(result["webhooks"][1]["clientConfig"] == json!({}), is_omitted, "{bundle} {annotation}");
    }
}

#[test]
fn placeholder_fields_keep_controller_values_but_revert_manual_edits() {
    let listed = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"empty": "", "set": "a"}});
    let fields = json!({"f:data": {"f:empty": {}, "f:set": {}}});
    assert_eq!(desired(&listed, &with_managers(&listed, &["injector"], &fields), Unknown)["data"], json!({"set": "a"}));
    assert_eq!(desired(&listed, &with_managers(&listed, &["kubectl-edit"], &fields), Unknown), listed);

    let volume = |claim| json!({"apiVersion": "v1", "kind": "PersistentVolume", "spec": {"claimRef": claim}});
    let live =
        with_managers(&volume(json!({"name": "a", "uid": "1"})), &["binder"], &json!({"f:spec": {"f:claimRef": {}}}));
    assert_eq!(desired(&volume(json!({"name": "a"})), &live, Unknown)["spec"], json!({}));
    assert_eq!(desired(&volume(json!({"name": "b"})), &live, Unknown), volume(json!({"name": "b"})));
}

#[test]
fn string_data_overrides_data_unless_it_is_malformed() {
    let secret = |data, texts| json!({"apiVersion": "v1", "kind": "Secret", "data": data, "stringData": texts});
    assert_eq!(
        desired(&secret(json!({"a": "eA==", "b": "eA=="}), json!({"b": "y", "c": null})), &Value::Null, Unknown),
        json!({"apiVersion": "v1", "kind": "Secret", "data": {"a": "eA==", "b": "eQ=="}})
    );
    for malformed in [secret(json!({}), json!({"a": 1})), secret(json!([]), json!({"a": "x"}))] {
        assert_eq!(desired(&malformed, &Value::Null, Unknown), malformed);
    }
}
