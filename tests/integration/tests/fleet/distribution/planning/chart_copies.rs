//! A HelmChart or a Subscription in a namespace that is not synchronized, so that each cluster of the parent has its own.

use etcd_sync_fleet_core::distribution::names::CONFIRM_OLDER_ANNOTATION;
use serde_json::{Value, json};

use super::objects::{config_map, feeds, subscription, with};
use super::simulation::{BASE, CHART, CLUSTER, RELEASE, SUBSCRIPTION, Simulation, web};

fn time(second: i64) -> String {
    format!("1970-01-01T00:{:02}:{:02}Z", second / 60, second % 60)
}

/// The chart `web` as it was created at this Unix time.
fn chart(version: &str, second: i64) -> Value {
    with(&web(), json!({"metadata": {"creationTimestamp": time(second)}, "spec": {"version": version}}))
}

/// The patch with which the API server records a write of `field`.
fn written(field: &str, second: i64) -> Value {
    json!({"metadata": {"managedFields": [{"time": time(second), "fieldsV1": {field: {}}}]}})
}

fn confirmation(second: i64) -> Value {
    json!({"metadata": {"annotations": {CONFIRM_OLDER_ANNOTATION: second.to_string()}}})
}

fn version(s: &mut Simulation) -> Value {
    s.settle().get(RELEASE)["spec"]["version"].clone()
}

fn deployed(chart: Value) -> Simulation {
    let mut s = Simulation::new();
    s.now_ms = 1_000_000;
    s.create(chart).settle();
    s
}

#[test]
fn older_chart_is_not_deployed_after_a_switch_back_until_it_is_edited_or_confirmed() {
    let mut s = deployed(chart("1.0.0", 100));
    assert_eq!(version(s.create(chart("2.0.0", 200))), "2.0.0");
    assert_eq!(version(s.create(chart("1.0.0", 100)).restart()), "2.0.0");
    assert!(s.reason(BASE).contains("older than the deployed one"), "{}", s.reason(BASE));
    assert!(s.removed.is_empty());

    assert_eq!(version(s.patch(CHART, written("f:status", 300))), "2.0.0");
    for second in [150, 1_000_000] {
        assert_eq!(version(s.patch(SUBSCRIPTION, confirmation(second))), "2.0.0");
    }
    let edit = with(&written("f:spec", 300), json!({"spec": {"version": "1.1.0"}}));
    assert_eq!(version(s.clone().patch(CHART, edit)), "1.1.0");
    assert_eq!(version(s.patch(SUBSCRIPTION, confirmation(300))), "1.0.0");
    // The confirmation is synchronized, but does not apply to the other cluster's chart.
    assert_eq!(version(s.create(chart("2.0.0", 200))), "1.0.0");
}

#[test]
fn chart_that_was_created_in_both_clusters_does_not_undo_a_later_edit() {
    let mut s = deployed(chart("1.0.0", 100));
    assert_eq!(s.clone().create(chart("1.0.0", 50)).settle().reason(BASE), "");
    let edit = with(&written("f:spec", 300), json!({"spec": {"version": "2.0.0"}}));
    assert_eq!(version(s.patch(CHART, edit)), "2.0.0");
    assert_eq!(version(s.clone().create(chart("1.0.0", 200))), "2.0.0");
    // A rewind restores the same object with its earlier times.
    let earlier = with(&written("f:spec", 100), json!({"spec": {"version": "1.0.0"}}));
    assert_eq!(version(s.patch(CHART, earlier)), "1.0.0");
}

#[test]
fn older_subscription_installs_nothing_after_a_switch_until_it_is_edited_or_confirmed() {
    let (one, two) = (config_map("one"), config_map("two"));
    let created = json!({"metadata": {"creationTimestamp": time(100)}});
    let older = with(&subscription("default", &[&one, &two, &web()]), created);
    let installed = |s: &mut Simulation| Vec::from_iter(s.settle().children.keys().cloned()).join(" ");
    let mut s = deployed(older.clone());
    // The edit removes two feeds and the cluster `b`.
    let subscribers = json!({"spec": {"subscribers": [{"clusterAffinity": {"matchLabels": {"site": "a"}}}]}});
    s.patch(CLUSTER, json!({"metadata": {"labels": {"site": "a"}}})).settle();
    s.patch(SUBSCRIPTION, with(&with(&feeds(&[&one]), subscribers), written("f:spec", 200)));
    assert_eq!(installed(&mut s), "a/one");

    assert_eq!(installed(s.create(older.clone()).restart()), "a/one");
    assert!(s.reason(SUBSCRIPTION).contains("older than the deployed one"), "{}", s.reason(SUBSCRIPTION));
    assert_eq!(installed(s.patch(SUBSCRIPTION, written("f:status", 300))), "a/one");
    assert_eq!(installed(s.clone().delete(SUBSCRIPTION)), "a/one");

    let edit = with(&feeds(&[&one]), written("f:spec", 300));
    assert_eq!(installed(s.clone().patch(SUBSCRIPTION, edit)), "a/one b/one");
    let recreated = with(&older, json!({"metadata": {"creationTimestamp": time(300)}}));
    let all = "a/one a/two a/web b/one b/two b/web";
    assert_eq!(installed(s.clone().create(recreated)), all);
    assert_eq!(installed(s.patch(SUBSCRIPTION, confirmation(300))), all);
}
