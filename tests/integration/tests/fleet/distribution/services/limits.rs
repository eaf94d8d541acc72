//! The limit of exported endpoints, in the agent's plan and in the hub's.

use etcd_sync_fleet_core::services::import::{self, Derived, Sources};
use etcd_sync_fleet_core::services::model::{Declaration, Endpoints, Object, Readiness, changes};
use etcd_sync_fleet_core::services::{NAME_LABEL, NAMESPACE_LABEL, export};
use serde_json::{Value, from_value, json};

#[test]
fn only_the_service_export_that_exceeds_the_endpoint_limit_is_refused() {
    let exports = |counts: [usize; 2]| [0, 1].map(|n| (declaration(["a", "b"][n]), vec![slice("shop", counts[n])]));
    let (at_limit, above) = (exports([1, 19_999]), exports([2, 19_999]));
    let first = export::plan(&at_limit, &[], "one", &[].into());
    assert_eq!(reasons(&first.conditions), ["Ready", "Ready"]);
    let second = export::plan(&above, &first.slices, "one", &[].into());
    assert_eq!(reasons(&second.conditions), ["TooManyEndpoints", "Ready"]);
    assert!(changes(&first.slices, &second.slices).is_empty());
}

#[test]
fn service_import_stops_updating_only_the_child_that_exceeds_the_endpoint_limit() {
    let imports = [declaration("a"), declaration("b")];
    let plan = |one, two, stored: &Derived| {
        let mut sources = Sources::new(["one", "two"].map(String::from));
        [slice("one", one), slice("two", two), slice("unregistered", 1)]
            .into_iter()
            .for_each(|slice| sources.add(slice));
        import::plan(&imports, &sources, stored)
    };
    let (first, conditions) = plan(20_000, 1, &Derived::default());
    assert_eq!(reasons(&conditions), ["Ready", "Conflict"]);
    let (second, conditions) = plan(20_001, 2, &first);
    assert_eq!(reasons(&conditions), ["TooManyEndpoints", "Conflict"]);
    assert!(second.slices.into_iter().map(|slice| slice.body).eq([slice("", 20_000).body, slice("", 2).body]));
}

fn reasons<T>(conditions: &[(T, Readiness)]) -> Vec<&'static str> {
    conditions
        .iter()
        .map(|(_, readiness)| readiness.as_ref().map_or_else(|problem| problem.reason, |_| "Ready"))
        .collect()
}

fn declaration(name: &str) -> Object<Declaration> {
    from_value(json!({"metadata": metadata("shop", name), "spec": {"type": "ClusterSetIP", "ports": [{"port": 80}]}}))
        .unwrap()
}

fn slice(namespace: &str, count: usize) -> Object<Endpoints> {
    let (endpoints, ports) =
        (vec![json!({"addresses": ["192.0.2.1"]}); count], json!([{"port": 80, "protocol": "TCP"}]));
    from_value(
        json!({"metadata": metadata(namespace, "x"), "addressType": "IPv4", "endpoints": endpoints, "ports": ports}),
    )
    .unwrap()
}

fn metadata(namespace: &str, name: &str) -> Value {
    json!({"namespace": namespace, "name": name, "uid": name, "labels": {NAMESPACE_LABEL: "shop", NAME_LABEL: "web"}})
}
