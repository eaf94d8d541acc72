//! Objects are uninstalled only at a user's request, even if the hub is interrupted.

use etcd_sync_fleet_core::distribution::names::FINALIZER;
use serde_json::{Value, json};

use super::objects::{change, config_map, feeds, layer, manifest, subscription, with};
use super::simulation::{
    BASE, CHART, CLUSTER, DELAY_MS, GENERIC, MANIFEST, RELEASE, SUBSCRIPTION, Simulation, cluster, record, web,
};

type Edit = fn(&mut Simulation) -> &mut Simulation;

/// Deliberate user edits, each with the objects that it must uninstall.
const REQUESTS: [(Edit, &str); 7] = [
    // In a foreground deletion, the garbage collector deletes the dependents first.
    (
        |s| {
            if s.get(["Secret", "default", &record("app")]).is_null() {
                s.delete(SUBSCRIPTION)
            } else {
                s.remove_without_finalizers(["Secret", "default", &record("app")]).delete(SUBSCRIPTION)
            }
        },
        "a/one a/two a/web b/one b/two b/web",
    ),
    (|s| s.delete(SUBSCRIPTION), "a/one a/two a/web b/one b/two b/web"),
    (
        |s| {
            let core = json!({"tier": "core"});
            s.patch_cluster("b", json!({"metadata": {"labels": core}}))
                .patch(SUBSCRIPTION, affinity(json!({"matchLabels": core})))
        },
        "a/one a/two a/web",
    ),
    (|s| s.patch(CLUSTER, unlabelled()), "a/one a/two a/web"),
    (|s| s.patch(SUBSCRIPTION, feeds(&[&config_map("one"), &web()])), "a/two b/two"),
    (|s| s.patch(SUBSCRIPTION, feeds(&[&config_map("one"), &config_map("two")])), "a/web b/web"),
    (|s| s.patch(SUBSCRIPTION, feeds(&[&web()])), "a/one a/two b/one b/two"),
];

/// Accidental changes, each with the text expected in the Base's `status.reason`.
const ACCIDENTS: [(Edit, &str); 29] = [
    (|s| s.orphan(SUBSCRIPTION), "Subscription is missing"),
    (|s| s.patch(SUBSCRIPTION, finalizers(&[FINALIZER, "orphan"])).delete(SUBSCRIPTION), "Subscription is missing"),
    (|s| s.patch(SUBSCRIPTION, finalizers(&[FINALIZER, "a.io/b"])).orphan(SUBSCRIPTION), "Subscription is missing"),
    (|s| s.remove_without_finalizers(SUBSCRIPTION), "Subscription is missing"),
    (|s| s.create(subscription("default", &[&web()])), "another copy"),
    (|s| s.create(with(&subscription("default", &[]), json!({"spec": {"subscribers": []}}))), "another copy"),
    (|s| s.create(subscription("default", &[&web()])).settle().delete(SUBSCRIPTION), "Subscription is missing"),
    (|s| s.patch(SUBSCRIPTION, feeds(&[])).patch(SUBSCRIPTION, json!({"metadata": {"generation": 0}})), "another copy"),
    (|s| s.patch(SUBSCRIPTION, owned()).delete(SUBSCRIPTION), "garbage collector"),
    (|s| s.patch(SUBSCRIPTION, json!({"spec": {"feeds": null}})), "malformed"),
    (|s| s.patch(SUBSCRIPTION, json!({"spec": {"subscribers": [{}]}})), "malformed"),
    (|s| s.patch(SUBSCRIPTION, affinity(json!({"matchExpressions": [{"key": "tier", "operator": "In"}]}))), "invalid"),
    (|s| s.patch(SUBSCRIPTION, affinity(json!({"matchLabels": {"tier": "${TIER}"}}))), "invalid"),
    (|s| s.patch(SUBSCRIPTION, affinity(json!({"matchLabels": {"tier": "egde"}}))), "waits for an approval"),
    (|s| s.patch(SUBSCRIPTION, json!({"spec": {"rollout": {"maxConcurrent": "all"}}})), "malformed"),
    (|s| s.patch(SUBSCRIPTION, feeds(&[&config_map("oen")])), "ConfigMap shop/oen was not found"),
    (|s| s.remove_without_finalizers(MANIFEST), "ConfigMap shop/one was not found"),
    (
        |s| {
            s.remove_without_finalizers(MANIFEST)
                .create(manifest(&with(&config_map("one"), json!({"apiVersion": "other.io/v1"}))))
        },
        "not found",
    ),
    (|s| s.patch(SUBSCRIPTION, feeds(&[&with(&web(), json!({"kind": "ServiceImport"}))])), "without the plugin"),
    (|s| s.remove_without_finalizers(CHART), "HelmChart default/web was not found"),
    (|s| s.patch(CHART, json!({"spec": {"targetNamespace": "other"}})), "targetNamespace"),
    (|s| s.patch(CHART, json!({"spec": {"wait": "yes"}})), "malformed"),
    (|s| s.patch(CLUSTER, json!({"spec": {"syncMode": "Unknown"}})), "ManagedCluster is malformed"),
    (|s| s.remove_without_finalizers(CLUSTER), "ManagedCluster is missing"),
    (|s| s.create(with(&cluster("a"), unlabelled())), "registered again"),
    (|s| s.create(with(&layer("a", "x", &web(), &[]), json!({"spec": {"priority": "high"}}))), "malformed"),
    (
        |s| s.create(layer("a", "x", &config_map("one"), &[change("MergePatch", "metadata: {name: x}")])),
        "cannot be overridden",
    ),
    (|s| s.delete(BASE), ""),
    (|s| s.delete(GENERIC).delete(RELEASE), ""),
];

#[test]
fn accidental_parent_changes_are_reported_and_leave_children_unchanged() {
    let before = Simulation::deployed();
    for (index, (accident, expected)) in ACCIDENTS.into_iter().enumerate() {
        let mut after = before.clone();
        let reason = accident(&mut after).settle().reason(BASE);
        assert!(reason.contains(expected) && reason.is_empty() == expected.is_empty(), "accident {index}: {reason}");
        assert!(after.removed.is_empty() && after.children == before.children, "accident {index}");
        assert!([BASE, GENERIC, RELEASE].iter().all(|&key| after.get(key).is_object()), "accident {index}");
    }
}

#[test]
fn uninstall_removes_the_same_objects_if_hub_is_interrupted_after_any_write() {
    let state = |s: &Simulation| {
        // Ignore condition timestamps, which depend on when the edit was made.
        let mut subscription = s.get(SUBSCRIPTION).clone();
        let conditions = subscription.pointer_mut("/status/conditions").and_then(Value::as_array_mut);
        conditions.into_iter().flatten().for_each(|condition| condition["lastTransitionTime"] = Value::Null);
        (Vec::from_iter(s.objects.keys().cloned()), s.children.clone(), subscription)
    };
    for (request, removed) in REQUESTS {
        let mut start = Simulation::deployed();
        let mut expected = request(&mut start).clone();
        for writes in 0..=expected.run(200) {
            let mut resumed = start.clone();
            resumed.run(writes);
            resumed.settle().removed.sort();
            assert_eq!(resumed.removed.join(" "), removed, "after {writes} writes");
            assert_eq!(state(&resumed), state(&expected), "after {writes} writes");
        }
        // The request can also arrive in the middle of the installation.
        for writes in 0..=Simulation::new().run(200) {
            let mut resumed = Simulation::new();
            resumed.run(writes);
            assert_eq!(state(request(&mut resumed).settle()), state(&expected), "after {writes} writes");
        }
    }
}

#[test]
fn recreated_subscription_and_cluster_adopt_deployed_objects_and_can_uninstall() {
    let mut s = Simulation::deployed();
    s.create(Simulation::new().get(SUBSCRIPTION).clone()).create(cluster("a")).settle();
    assert!(s.removed.is_empty() && s.get(SUBSCRIPTION)["status"]["completedReleases"] == 2);
    assert_eq!(s.patch(CLUSTER, unlabelled()).settle().removed, ["a/web", "a/one", "a/two"]);

    assert_eq!(s.patch(SUBSCRIPTION, owned()).delete(SUBSCRIPTION).settle().children.len(), 3);
    s.patch(SUBSCRIPTION, json!({"metadata": {"annotations": {"fleet.etcd-sync.io/uninstall-on-delete": "true"}}}))
        .settle();
    assert!(s.children.is_empty() && s.get(SUBSCRIPTION).is_null());
}

#[test]
fn uninstall_is_cancelled_if_cluster_is_reselected_before_deployer_runs() {
    let mut s = Simulation::deployed();
    s.patch(CLUSTER, unlabelled()).run_hub();
    assert_eq!(s.reason(SUBSCRIPTION), "a: uninstalling");
    s.patch(CLUSTER, cluster("a")).step(100);
    assert!(s.settle().removed.is_empty());
}

#[test]
fn uninstall_is_requested_at_once_and_awaited_if_the_deployer_has_not_reported_yet() {
    let mut never_reported = Simulation::new();
    assert!(never_reported.run_hub().get(RELEASE)["status"].is_null());
    let never_observed = Simulation::deployed();
    assert!(never_observed.get(RELEASE)["status"]["observation"].is_null());

    for (mut s, installed) in [(never_reported, 0), (never_observed, 6)] {
        s.delete(SUBSCRIPTION).run_hub();
        for key in [RELEASE, GENERIC] {
            assert_eq!(s.get(key)["spec"]["uninstall"], true, "{key:?}");
        }
        assert!(s.get(SUBSCRIPTION).is_object() && s.children.len() == installed);

        s.settle();
        assert_eq!(s.removed.len(), installed);
        assert!(
            s.children.is_empty() && [SUBSCRIPTION, BASE, GENERIC, RELEASE].iter().all(|&key| s.get(key).is_null())
        );
    }
}

#[test]
fn helm_release_uninstall_is_requested_before_plain_objects_are_updated() {
    let mut s = Simulation::deployed();
    let before = s.get(GENERIC)["spec"].clone();
    s.patch(SUBSCRIPTION, feeds(&[&config_map("one")])).step(100);
    s.now_ms += DELAY_MS;
    while s.get(GENERIC)["spec"] == before {
        assert_eq!(s.step(1), 1);
    }
    assert_eq!(s.get(RELEASE)["spec"]["uninstall"], true);
}

#[test]
fn a_chart_that_moves_to_another_namespace_of_the_parent_keeps_its_release() {
    let (mut s, moved) = (Simulation::deployed(), with(&web(), json!({"metadata": {"namespace": "apps"}})));
    s.create(moved.clone()).patch(SUBSCRIPTION, feeds(&[&web(), &moved])).settle();
    assert!(s.reason(BASE).contains("would share a release"));
    s.patch(SUBSCRIPTION, feeds(&[&config_map("one"), &config_map("two"), &moved])).settle();
    assert!(s.removed.is_empty() && s.get(RELEASE).is_null() && s.reason(BASE).is_empty());
}

#[test]
fn release_failure_is_escaped_and_truncated_in_subscription_status() {
    let mut s = Simulation::deployed();
    s.patch(RELEASE, json!({"status": {"phase": "failed", "description": "\u{1b}é".repeat(5000)}})).step(100);
    assert_eq!(s.get(SUBSCRIPTION)["status"]["completedReleases"], 1);
    assert_eq!(s.get(["Description", "a", "app-helm"])["status"]["phase"], "Failure");
    let reason = s.reason(SUBSCRIPTION);
    assert!(reason.starts_with(r"a: the HelmRelease app-helm-default-web failed: \u{1b}é") && reason.len() <= 1024);
}

fn affinity(selector: Value) -> Value {
    json!({"spec": {"subscribers": [{"clusterAffinity": selector}]}})
}

fn unlabelled() -> Value {
    json!({"metadata": {"labels": null}})
}

fn finalizers(names: &[&str]) -> Value {
    json!({"metadata": {"finalizers": names}})
}

fn owned() -> Value {
    json!({"metadata": {"ownerReferences": [{"kind": "Tenant", "name": "shop"}]}})
}
