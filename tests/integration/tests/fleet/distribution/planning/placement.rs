//! The choice of clusters by taints and sub-groups.

use etcd_sync_fleet_core::distribution::names::PLACEMENT_ANNOTATION;
use serde_json::{Value, json};

use super::objects::{deployment, subscription, with};
use super::observers::named;
use super::simulation::{SUBSCRIPTION, Simulation};

const ALL: [&str; 4] = ["a", "b", "c", "d"];

fn installed(s: &Simulation) -> Vec<&'static str> {
    ALL.into_iter().filter(|name| s.children.contains_key(&format!("{name}/web"))).collect()
}

pub fn sub_group(size: u32) -> Value {
    json!({"schedulingBySubGroup": true, "subscribers": [with(&named(&ALL), json!({"subGroupStrategy": {"minClusters": size}}))]})
}

/// Removes the records that a hub of release 082be663 did not write.
fn forget_placement(s: &mut Simulation) -> &mut Simulation {
    for name in ALL {
        s.patch(["Base", name, "app"], json!({"metadata": {"annotations": {PLACEMENT_ANNOTATION: null}}}));
    }
    s
}

#[test]
fn taints_exclude_new_clusters_unless_a_toleration_matches() {
    for (toleration, is_tolerated) in [
        (json!({"key": "maintenance"}), true),
        (json!({"key": "maintenance", "operator": "Exists", "effect": "NoSchedule"}), true),
        (json!({"operator": "Exists"}), true),
        (json!({"key": "maintenance", "value": "other"}), false),
        (json!({"key": "maintenance", "operator": "Exists", "effect": "NoExecute"}), false),
        (json!({"key": "maintenance", "operator": "exists"}), false),
    ] {
        let mut s = Simulation::with_workload(&["a", "b"], 1, json!({"clusterTolerations": [toleration]}));
        s.taint("a", Some("NoSchedule")).taint("b", Some("PreferNoSchedule")).settle();
        assert_eq!(installed(&s), if is_tolerated { &ALL[..2] } else { &ALL[1..2] }, "{toleration}");
        assert_eq!(s.placement("a"), if is_tolerated { ("Selected", true) } else { ("Tainted", false) });
    }
}

#[test]
fn no_schedule_keeps_an_installation_and_no_execute_removes_it() {
    let mut s = Simulation::with_workload(&ALL, 1, json!({}));
    s.settle().taint("a", Some("NoSchedule")).taint("b", Some("NoExecute")).scale(2).settle();
    assert_eq!((s.replicas(ALL), &s.removed[..]), ([2, 0, 2, 2], &["b/web".to_owned()][..]));
    assert_eq!([s.placement("a"), s.placement("b")], [("Tainted", true), ("Tainted", false)]);
    assert!(s.get(SUBSCRIPTION)["status"]["placement"].to_string().contains("the taint maintenance:NoExecute"));
    assert_eq!(installed(s.taint("b", None).settle()), ALL);
}

#[test]
fn toleration_seconds_delay_an_eviction_and_a_new_leader_does_not_reinstall() {
    let tolerations = json!([{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 60}]);
    let mut s = Simulation::with_workload(&ALL, 1, json!({"clusterTolerations": tolerations}));
    assert_eq!(installed(s.settle().taint("a", Some("NoExecute")).advance_time(59_000)), ALL);
    assert_eq!(installed(s.advance_time(10_000)), ALL[1..]);
    assert_eq!(installed(s.restart().advance_time(1000)), ALL[1..]);
}

#[test]
fn tainting_all_clusters_needs_an_approval() {
    let mut s = Simulation::with_workload(&ALL, 1, json!({}));
    s.settle();
    ALL.iter().for_each(|name| _ = s.taint(name, Some("NoExecute")));
    assert_eq!(installed(s.settle()), ALL);
    let approval = s.suggested_patch(SUBSCRIPTION);
    assert!(installed(s.patch(SUBSCRIPTION, approval).settle()).is_empty());
}

#[test]
fn taints_and_sub_groups_that_an_older_hub_ignored_uninstall_nothing() {
    let mut s = Simulation::with_workload(&ALL, 1, json!({}));
    forget_placement(s.settle()).taint("a", Some("NoExecute")).patch_spec(sub_group(1)).settle();
    assert_eq!(s.restart().scale(2).settle().replicas(ALL), [2; 4]);
    assert!(s.removed.is_empty() && s.placement("a") == ("Tainted", true));
    // The same taint evicts once it is set again.
    assert_eq!(installed(s.taint("a", None).settle().taint("a", Some("NoExecute")).settle()), ALL[1..]);
}

#[test]
fn sub_group_keeps_its_clusters_until_min_clusters_is_lowered() {
    let mut s = Simulation::with_workload(&ALL[..3], 1, sub_group(2));
    s.taint("a", Some("PreferNoSchedule")).settle();
    assert_eq!((installed(&s), s.placement("a")), (vec!["b", "c"], ("SubGroupFull", false)));
    assert_eq!(installed(s.taint("a", None).add_cluster("d").settle()), ["b", "c"]);
    assert_eq!(installed(s.patch_spec(sub_group(9)).settle()), ALL);
    assert_eq!(installed(s.patch_spec(sub_group(1)).settle()).len(), 1);
    assert_eq!(s.removed.len(), 3);
}

#[test]
fn cluster_in_two_sub_groups_counts_for_both() {
    let group = |names| with(&named(names), json!({"subGroupStrategy": {"minClusters": 1}}));
    let spec = json!({"schedulingBySubGroup": true, "subscribers": [group(&["a"]), group(&["a", "b"]), named(&["c"])]});
    let mut s = Simulation::with_workload(&ALL, 1, spec);
    assert_eq!(installed(s.settle()), ["a", "c"]);
    assert_eq!(s.placement("d"), ("NotSelected", false));
}

#[test]
fn silent_member_of_a_sub_group_is_replaced_but_never_uninstalled() {
    let mut s =
        Simulation::with_workload(&ALL, 1, with(&sub_group(1), json!({"silentClusters": {"tolerationSeconds": 60}})));
    let first = installed(s.settle())[0];
    assert_eq!(installed(s.set_silent(first, true).advance_time(59_000)), [first]);
    assert_eq!(installed(s.advance_time(2000)).len(), 2);
    assert_eq!(installed(s.set_silent(first, false).settle()).len(), 2);
}

#[test]
fn subscription_that_a_taint_excludes_does_not_keep_the_objects_of_another() {
    let mut s = Simulation::with_workload(&["a", "b"], 1, json!({}));
    s.settle().taint("a", Some("NoSchedule"));
    s.create(with(&subscription("default", &[&deployment(1)]), json!({"metadata": {"name": "other"}}))).settle();
    assert_eq!(installed(s.delete(SUBSCRIPTION).settle()), ["b"]);
}

#[test]
fn fields_without_an_effect_are_reported() {
    let dividing = json!({"type": "Dynamic", "dynamicDividing": {"maxClusters": 1}});
    let spec = json!({"schedulingStrategy": "Dividing", "dividingScheduling": dividing, "preemptionPolicy": "Never"});
    let mut s = Simulation::with_workload(&["a"], 1, spec);
    let message = s.settle().condition("FieldsSupported");
    assert!(
        message.ends_with(": spec.dividingScheduling.dynamicDividing.maxClusters, spec.preemptionPolicy"),
        "{message}"
    );
}

#[test]
fn eviction_waits_only_if_there_is_a_replacement_and_says_so() {
    let mut s = Simulation::with_workload(&ALL[..2], 1, with(&sub_group(1), json!({"rollout": {}})));
    s.taint("b", Some("PreferNoSchedule")).settle().set_paused(true).taint("a", Some("NoExecute")).settle();
    assert_eq!(installed(&s), ["a"]);
    assert_eq!(s.reason(SUBSCRIPTION), "a: the eviction waits until its replacement b/child is healthy");
    assert!(installed(s.clone().taint("b", Some("NoSchedule")).settle()).is_empty());
    assert_eq!(installed(s.set_paused(false).settle()), ["b"]);
}

#[test]
fn standby_does_not_count_for_its_sub_group() {
    let mut s = Simulation::with_workload(&ALL[..2], 1, sub_group(1));
    assert_eq!(installed(s.set_standbys(&["a"]).taint("b", Some("PreferNoSchedule")).settle()), ["a", "b"]);
}

#[test]
fn standby_does_not_replace_an_evicted_cluster_before_its_promotion() {
    let mut s = Simulation::with_workload(&ALL[..2], 1, sub_group(1));
    s.set_standbys(&["b"]).taint("b", Some("PreferNoSchedule")).settle();
    assert_eq!(installed(s.taint("a", Some("NoExecute")).settle()), ["a", "b"]);
    assert_eq!(installed(s.set_standbys(&[]).settle()), ["b"]);
}

#[test]
fn lowering_min_clusters_keeps_the_healthy_cluster() {
    for (broken, healthy) in [("a", "b"), ("b", "a")] {
        let mut s = Simulation::with_workload(&ALL[..2], 1, sub_group(2));
        assert_eq!(installed(s.set_available(broken, false).settle().patch_spec(sub_group(1)).settle()), [healthy]);
    }
}
