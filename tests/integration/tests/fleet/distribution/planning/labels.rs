//! Labels and selectors that are lost or changed by mistake uninstall nothing.

use anyhow::Result;
use etcd_sync_harness::fleet::shipped;
use serde_json::{Value, json};

use super::objects::{change, config_map, feeds, layer, subscription, with};
use super::simulation::{BASE, CLUSTER, DELAY_MS, SUBSCRIPTION, Simulation, cluster, web};
use crate::distribution::support::helm;

#[test]
fn recreated_cluster_keeps_deployments_until_labels_are_restored_or_confirmed() {
    let (mut s, labels) = (Simulation::new(), json!({"metadata": {"labels": {"disk": "ssd", "note": "unused"}}}));
    let selector = |selector: Value| json!({"clusterAffinity": selector});
    let storage = layer("", "storage", &web(), &[change("Helm", "claim: true")]);
    s.create(with(&storage, json!({"spec": selector(json!({"matchLabels": {"disk": "ssd"}}))})));
    let without_disk = selector(json!({"matchExpressions": [{"key": "disk", "operator": "DoesNotExist"}]}));
    let other = json!({"metadata": {"name": "other"}, "spec": {"subscribers": [without_disk]}});
    s.patch(CLUSTER, labels).settle().create(with(&subscription("default", &[&config_map("two")]), other));
    let before = s.settle().children.clone();

    s.create(cluster("a")).settle();
    assert!(s.reason(BASE).contains("restore its labels (disk)"), "{}", s.reason(BASE));
    assert!(s.children == before && s.get(["Base", "a", "other"]).is_null());

    let mut restored = s.clone();
    restored.patch(CLUSTER, json!({"metadata": {"labels": {"disk": "ssd"}}})).settle();
    assert!(restored.children == before && restored.reason(SUBSCRIPTION).is_empty());

    // A Base of an earlier release does not record the labels.
    let mut earlier = s.clone();
    earlier.patch(BASE, json!({"metadata": {"annotations": {"fleet.etcd-sync.io/cluster-labels": null}}}));
    assert_eq!(earlier.settle().children["a/web"], before["a/web"]);

    let confirmation = s.suggested_patch(BASE);
    let mut backup = s.clone();
    assert_eq!(backup.create(with(&cluster("a"), confirmation.clone())).settle().children, before);
    assert_eq!(s.patch(CLUSTER, confirmation).settle().children["a/web"], json!({}));
    assert!(s.get(["Base", "a", "other"]).is_object());
}

#[test]
fn uninstall_from_most_or_all_clusters_needs_approval_whatever_deselects_them() {
    for (total, count, is_held) in
        [(2, 2, true), (4, 3, false), (4, 4, true), (7, 4, true), (8, 4, false), (9, 5, true)]
    {
        for cause in ["labels", "taints", "selector"] {
            let mut s = fleet(total);
            for index in 0..count {
                match cause {
                    "labels" => label(&mut s, index, None),
                    "taints" => s.taint(&format!("c{index}"), Some("NoExecute")),
                    _ => {
                        let names = Vec::from_iter((0..=index).map(|index| format!("c{index}")));
                        let others =
                            json!({"matchExpressions": [{"key": "name", "operator": "NotIn", "values": names}]});
                        s.patch_spec(json!({"subscribers": [{"clusterAffinity": others}]}))
                    }
                };
                // Each change arrives before the delay of the previous one ends.
                s.advance_time(DELAY_MS - 1);
            }
            assert_eq!(s.settle().removed.len(), if is_held { 0 } else { count }, "{cause}: {count} of {total}");
            assert_eq!(s.reason(SUBSCRIPTION).contains("waits for an approval"), is_held);
        }
    }
}

#[test]
fn selector_that_matches_nothing_uninstalls_only_after_an_approval() {
    let tier = |tier: &str| json!({"subscribers": [{"clusterAffinity": {"matchLabels": {"tier": tier}}}]});
    for size in [1, 3, 5] {
        for mistake in [tier("egde"), json!({"subscribers": []})] {
            let mut s = fleet(size);
            assert!(s.patch_spec(mistake).settle().restart().advance_time(3_600_000).removed.is_empty());
            let mut corrected = s.clone();
            corrected.patch_spec(tier("edge")).settle();
            assert!(corrected.removed.is_empty() && corrected.reason(SUBSCRIPTION).is_empty());
            let approval = s.suggested_patch(SUBSCRIPTION);
            assert_eq!(s.patch(SUBSCRIPTION, approval).settle().removed.len(), size);
        }
    }
}

#[test]
fn selector_that_matches_only_another_cluster_needs_approval_unless_it_moves_one_installation() {
    for (size, removed) in [(1, 1), (2, 0), (3, 0)] {
        let mut s = fleet(size);
        s.add_cluster("test").patch_cluster("test", json!({"metadata": {"labels": {"tier": "test"}}}));
        s.patch_spec(json!({"subscribers": [{"clusterAffinity": {"matchLabels": {"tier": "test"}}}]}));
        assert_eq!(s.settle().removed.len(), removed, "{size}");
    }
}

#[test]
fn uninstalls_count_toward_approval_threshold_for_60_seconds_across_restarts() {
    for (pause, removed) in [(55_000, 3), (61_000, 4)] {
        let mut s = fleet(6);
        (0..3).for_each(|index| _ = label(&mut s, index, None));
        s.settle().restart().advance_time(pause);
        assert_eq!(label(&mut s, 3, None).settle().removed.len(), removed);
    }
}

#[test]
fn newly_selected_clusters_do_not_raise_the_mass_uninstall_threshold() {
    let mut s = fleet(4);
    for index in 0..4 {
        label(&mut s, index, None).create(cluster(&format!("new{index}"))).advance_time(100);
    }
    assert!(s.settle().removed.is_empty());
}

#[test]
fn mass_uninstall_stays_blocked_until_approval_matches_the_deselected_clusters() {
    let mut s = fleet(6);
    (0..5).for_each(|index| _ = label(&mut s, index, None));
    let outdated = s.settle().suggested_patch(SUBSCRIPTION);
    label(&mut s, 5, None).settle().patch(SUBSCRIPTION, outdated).restart().advance_time(3_600_000);
    s.patch(SUBSCRIPTION, feeds(&[&config_map("one"), &config_map("two")])).settle();
    (0..4).for_each(|index| _ = label(&mut s, index, Some("edge")).settle());
    assert!(s.removed.is_empty());

    let mut without_brake = s.clone();
    without_brake.settings.has_brake = false;
    assert_eq!(without_brake.settle().removed, ["c4/one", "c5/one"]);
    let approval = s.suggested_patch(SUBSCRIPTION);
    assert_eq!(s.patch(SUBSCRIPTION, approval).settle().removed, ["c4/one", "c5/one"]);

    (4..6).for_each(|index| _ = label(&mut s, index, Some("edge")).settle());
    (0..6).for_each(|index| _ = label(&mut s, index, None));
    assert_eq!(s.settle().removed.len(), 2);
}

#[test]
fn relabelling_the_only_cluster_or_deleting_the_subscription_needs_no_approval() {
    assert_eq!(label(&mut fleet(1), 0, None).settle().removed.len(), 1);
    let mut s = fleet(5);
    (0..5).for_each(|index| _ = label(&mut s, index, None));
    assert_eq!(s.settle().delete(SUBSCRIPTION).settle().removed.len(), 5);
}

#[tokio::test]
async fn hub_chart_disables_uninstall_brake_only_if_explicitly_set_to_false() -> Result<()> {
    let chart = shipped("../charts/etcd-sync-fleet").display().to_string();
    for (value, is_off) in [("true", false), ("null", false), ("false", true)] {
        let values = format!("--set=hub.enabled=true,hub.tls.selfSigned=true,hub.uninstallBrake={value}");
        let text = helm(&["template", &chart, "--namespace=clusternet-system", &values]).await?;
        assert_eq!(text.contains("--uninstall-brake=false"), is_off, "{value}");
    }
    Ok(())
}

/// A simulation with the ConfigMap `one` deployed to `size` clusters, named `c0`, `c1` and so on.
fn fleet(size: usize) -> Simulation {
    let mut s = Simulation::new();
    s.remove_without_finalizers(CLUSTER)
        .remove_without_finalizers([CLUSTER[0], "b", CLUSTER[2]])
        .patch(SUBSCRIPTION, feeds(&[&config_map("one")]));
    (0..size).for_each(|index| _ = s.add_cluster(&format!("c{index}")));
    assert_eq!(s.settle().children.len(), size);
    s
}

fn label<'a>(s: &'a mut Simulation, index: usize, tier: Option<&str>) -> &'a mut Simulation {
    s.patch([CLUSTER[0], &format!("c{index}"), CLUSTER[2]], json!({"metadata": {"labels": {"tier": tier}}}))
}
