//! Scenarios for the brake: when it engages, when it does not, and how replication resumes.

use etcd_sync_session::BrakeLimits;

use crate::pair::{Pair, delete, put};

/// The defaults, with a tenth of the key limit.
const LIMITS: BrakeLimits = BrakeLimits { keys: 100, ..BrakeLimits::DEFAULT };

const WIDGETS_CRD: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

fn objects(resource: &str, namespace: &str, count: usize) -> Vec<String> {
    (0..count).map(|i| format!("/registry/{resource}/{namespace}/{i:04}")).collect()
}

/// Background objects in many namespaces, so that a test's objects are a small share of all keys.
fn background_objects() -> Vec<String> {
    (0..40)
        .flat_map(|i| {
            [objects("configmaps", &format!("ns-{i}"), 20), objects("secrets", &format!("ns-{i}"), 20)].concat()
        })
        .collect()
}

fn pair_with(more: &[Vec<String>]) -> Pair {
    Pair::with(LIMITS, [&[background_objects()], more].concat().concat())
}

#[test]
fn deleting_a_whole_resource_in_one_revision_engages_the_brake() {
    let mut pair = pair_with(&[objects("deployments", "a", 18), objects("deployments", "b", 12)]);
    pair.delete_below("/registry/deployments/");
    pair.put("/registry/configmaps/a/later", false);
    pair.run();
    let (evidence, losses) = pair.expect_brake();
    assert_eq!(evidence, "all 30 deployments were deleted or marked for deletion on the primary within 60 s");
    assert_eq!(
        losses.summary(),
        "18 deployments in a, 12 deployments in b; first keys: /registry/deployments/a/0000, /registry/deployments/a/0001, /registry/deployments/a/0002, /registry/deployments/a/0003, /registry/deployments/a/0004"
    );
    assert_eq!(pair.count("/registry/deployments/"), 30);

    // The brake stays engaged in the next session, under another leader, and after a compaction past the checkpoint.
    pair.restart_session();
    let same = pair.expect_brake();
    pair.take_over();
    assert_eq!(pair.expect_brake(), same);
    pair.primary.compact(pair.primary.revision);
    pair.take_over();
    assert_eq!(pair.expect_brake(), same);
    assert_eq!(pair.count("/registry/deployments/"), 30);
}

#[test]
fn new_object_does_not_hide_the_deletion_of_its_whole_resource() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    pair.put("/registry/deployments/a/new", false);
    pair.run();
    pair.delete_below("/registry/deployments/");
    pair.run();
    assert_eq!(pair.expect_brake().1.deletions, 30);
}

#[test]
fn fragmented_revision_is_not_applied_until_complete() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    pair.events_per_message_max = 7;
    pair.delete_below("/registry/deployments/");
    pair.run();
    assert_eq!(pair.expect_brake().1.deletions, 30);
    assert_eq!(pair.count("/registry/deployments/"), 30);
    pair.approve();
    pair.restart_session();
    pair.assert_equal();
}

#[test]
fn approval_releases_the_brake_once() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    pair.delete_below("/registry/deployments/");
    pair.run();
    pair.expect_brake();
    pair.approve();
    pair.restart_session();
    pair.assert_equal();
    assert!(pair.has_approval());
    pair.wait(61_000);
    assert!(!pair.has_approval(), "the answer is used up");

    // The next mass deletion needs a new approval.
    for key in objects("deployments", "a", 25) {
        pair.put(&key, false);
    }
    pair.wait(61_000);
    pair.delete_below("/registry/deployments/");
    pair.run();
    assert_eq!(pair.expect_brake().1.deletions, 25);
}

#[test]
fn approval_expires_after_an_hour() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    pair.delete_below("/registry/deployments/");
    pair.run();
    pair.approve();
    pair.now_ms += 3_600_000;
    pair.restart_session();
    pair.expect_brake();
}

#[test]
fn approval_survives_a_leader_change_and_covers_later_batches() {
    let mut pair = pair_with(&[vec!["/registry/namespaces/big".into()], objects("configmaps", "big", 150)]);
    pair.put("/registry/namespaces/big", true);
    pair.run();
    let (_, losses) = pair.expect_brake();
    assert_eq!((losses.deletions, losses.groups.len()), (151, 2));
    pair.approve();
    pair.restart_session();
    for key in objects("configmaps", "big", 75) {
        pair.delete(&key);
    }
    pair.wait(50_000);
    pair.take_over();
    pair.delete_below("/registry/configmaps/big/");
    pair.run();
    pair.assert_equal();
    pair.delete("/registry/namespaces/big");
    pair.wait(61_000);
    pair.assert_equal();
    assert!(!pair.has_approval());
}

#[test]
fn approval_stays_valid_during_a_resync() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    pair.delete_below("/registry/deployments/");
    pair.run();
    pair.expect_brake();
    pair.primary.compact(pair.primary.revision);
    pair.approve();
    pair.restart_session();
    pair.assert_equal();
    pair.wait(61_000);
    assert!(!pair.has_approval());
}

#[test]
fn all_objects_of_a_terminating_namespace_count_toward_the_deletion_limit() {
    let mut pair = pair_with(&[
        vec!["/registry/namespaces/big".into()],
        objects("configmaps", "big", 60),
        objects("example.com/widgets", "big", 60),
    ]);
    let mark = put("/registry/namespaces/big", true);
    pair.put("/registry/namespaces/big", true);
    pair.run();
    let (evidence, losses) = pair.expect_brake();
    assert!(
        evidence.starts_with("121 keys of this standby were deleted or marked for deletion on the primary within 60 s"),
        "{evidence}"
    );
    assert!(
        losses.summary().starts_with("60 configmaps in big, 60 widgets.example.com in big, 1 namespaces"),
        "{}",
        losses.summary()
    );
    let standby_value = pair.standby.get(b"/registry/namespaces/big").expect("it stays").value.clone();
    assert!(
        !format!("{mark:?}").is_empty() && !String::from_utf8_lossy(&standby_value).contains("2026"),
        "the mark was written"
    );
}

#[test]
fn small_namespace_is_deleted_without_delay() {
    let namespace_objects = [objects("configmaps", "small", 30), objects("secrets", "small", 20)].concat();
    let mut pair = pair_with(&[vec!["/registry/namespaces/small".into()], namespace_objects.clone()]);
    pair.put("/registry/namespaces/small", true);
    let before = pair.now_ms;
    pair.run();
    assert!(pair.now_ms < before + 5_000);
    // The contents were counted with the namespace's mark, so the total is 51 and not 102.
    for key in namespace_objects {
        pair.put(&key, true);
        pair.delete(&key);
    }
    pair.delete("/registry/namespaces/small");
    pair.run();
    pair.assert_equal();
    // Changes of objects that are already marked do not count, even for a leader that did not see the mark.
    pair.take_over();
    pair.assert_equal();
}

#[test]
fn long_terminating_namespace_is_not_counted_twice() {
    let mut pair = pair_with(&[vec!["/registry/namespaces/stuck".into()], objects("configmaps", "stuck", 90)]);
    pair.put("/registry/namespaces/stuck", true);
    pair.wait(61_000);
    pair.take_over();
    for _ in 0..5 {
        pair.put("/registry/namespaces/stuck", true);
        pair.run();
    }
    pair.assert_equal();
}

#[test]
fn marking_or_deleting_a_crd_with_objects_engages_the_brake() {
    for marked in [true, false] {
        let mut pair = pair_with(&[
            vec![WIDGETS_CRD.into()],
            objects("example.com/widgets", "a", 2),
            objects("example.com/widgets", "b", 1),
        ]);
        if marked {
            pair.put(WIDGETS_CRD, true)
        } else {
            pair.delete(WIDGETS_CRD)
        }
        pair.run();
        let (evidence, losses) = pair.expect_brake();
        assert_eq!(
            evidence,
            "the CRD widgets.example.com was deleted or marked for deletion on the primary, and this standby has 3 objects of that kind"
        );
        assert_eq!(losses.groups.len(), 3);
        pair.approve();
        pair.restart_session();
        pair.delete_below("/registry/example.com/widgets/");
        pair.run();
        if marked {
            pair.delete(WIDGETS_CRD)
        }
        pair.run();
        pair.assert_equal();
    }
}

#[test]
fn crd_can_be_deleted_right_after_its_last_object() {
    let mut pair = pair_with(&[vec![WIDGETS_CRD.into()], objects("example.com/widgets", "a", 3)]);
    pair.delete_below("/registry/example.com/widgets/");
    pair.put(WIDGETS_CRD, true);
    pair.delete(WIDGETS_CRD);
    pair.run();
    pair.assert_equal();
}

#[test]
fn brake_stops_one_by_one_deletions_at_the_limit_despite_restarts() {
    let mut pair = pair_with(&[]);
    let keys: Vec<String> = (0..10).flat_map(|i| objects("configmaps", &format!("ns-{i}"), 20)).collect();
    for key in &keys {
        pair.delete(key);
    }
    pair.run();
    assert!(pair.expect_brake().0.contains("101 keys"), "{}", pair.expect_brake().0);
    let left = pair.count("/registry/configmaps/");
    assert!(left >= 700, "{left} of 800 are left");
    // Neither a new session nor a new leader deletes another hundred keys.
    for _ in 0..3 {
        pair.restart_session();
        pair.expect_brake();
        pair.take_over();
        pair.expect_brake();
    }
    assert_eq!(pair.count("/registry/configmaps/"), left);
}

#[test]
fn watch_failure_does_not_reset_the_count_of_recent_deletions() {
    let mut pair = pair_with(&[]);
    for (i, key) in (0..8).flat_map(|i| objects("configmaps", &format!("ns-{i}"), 20)).enumerate() {
        pair.delete(&key);
        if i % 30 == 29 {
            pair.run();
            pair.daemon.drop_session();
        }
        if pair.daemon.refused.is_some() {
            break;
        }
    }
    pair.run();
    pair.expect_brake();
    assert!(pair.count("/registry/configmaps/") >= 700);
}

#[test]
fn brake_engages_before_one_by_one_deletions_empty_a_resource() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    for key in objects("deployments", "a", 30) {
        pair.delete(&key);
        if pair.daemon.refused.is_none() {
            pair.run();
        }
    }
    let (evidence, losses) = pair.expect_brake();
    assert!(evidence.ends_with("; the standby has already lost 29 of them"), "{evidence}");
    assert_eq!((losses.deletions, pair.count("/registry/deployments/")), (1, 1));
}

#[test]
fn terminating_and_then_deleted_object_counts_as_one_deletion() {
    let mut pair = pair_with(&[]);
    let keys: Vec<String> = (0..4).flat_map(|i| objects("configmaps", &format!("ns-{i}"), 20)).collect();
    for key in &keys {
        pair.put(key, true);
    }
    pair.run();
    for key in &keys {
        pair.put(key, true);
        pair.delete(key);
    }
    pair.run();
    pair.assert_equal();
}

#[test]
fn deletion_is_not_counted_again_if_object_was_terminating_for_over_a_minute() {
    let mut pair = pair_with(&[]);
    let keys: Vec<String> = (0..8).flat_map(|i| objects("configmaps", &format!("ns-{i}"), 20)).collect();
    for key in &keys[..80] {
        pair.put(key, true);
    }
    pair.wait(61_000);
    for key in &keys[..80] {
        pair.delete(key);
    }
    for key in &keys[80..] {
        pair.put(key, true);
    }
    pair.run();
    pair.assert_equal();
}

#[test]
fn approval_does_not_cover_another_resource() {
    let mut pair = pair_with(&[objects("deployments", "a", 30), objects("statefulsets", "b", 25)]);
    pair.delete_below("/registry/deployments/");
    pair.run();
    pair.approve();
    pair.restart_session();
    pair.assert_equal();
    pair.delete_below("/registry/statefulsets/");
    pair.run();
    assert!(pair.has_approval(), "the first answer is still in use");
    for _ in 0..2 {
        assert!(pair.expect_brake().0.starts_with("all 25 statefulsets"));
        pair.restart_session();
        pair.expect_brake();
        pair.take_over();
    }
    pair.approve();
    pair.restart_session();
    pair.assert_equal();
}

#[test]
fn recreated_and_short_lived_objects_are_not_counted() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    for key in objects("deployments", "a", 30) {
        pair.delete(&key);
        pair.put(&key, false);
    }
    // Short-lived objects do not count either.
    for round in 0..10 {
        for key in objects("statefulsets", "a", 30) {
            pair.put(&format!("{key}-{round}"), false);
            pair.delete(&format!("{key}-{round}"));
        }
    }
    pair.run();
    pair.assert_equal();
}

#[test]
fn new_objects_do_not_hide_the_deletion_of_all_old_ones() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    for key in objects("deployments", "new", 30) {
        pair.put(&key, false);
    }
    pair.delete_below("/registry/deployments/a/");
    pair.run();
    assert!(pair.expect_brake().0.starts_with("all 30 deployments"));
}

#[test]
fn deleting_all_jobs_or_task_runs_does_not_engage_the_brake() {
    let mut pair = pair_with(&[objects("jobs", "a", 30), objects("tekton.dev/taskruns", "a", 30)]);
    pair.delete_below("/registry/jobs/");
    pair.delete_below("/registry/tekton.dev/taskruns/");
    pair.run();
    pair.assert_equal();
}

#[test]
fn brake_ignores_local_objects() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    for key in objects("deployments", "here", 40) {
        pair.standby.write(vec![put(&key, false)]);
    }
    pair.run();
    pair.primary.write(objects("deployments", "a", 30).iter().map(|key| delete(key)).collect());
    pair.run();
    assert!(pair.expect_brake().0.starts_with("all 30 deployments"), "{:?}", pair.expect_brake());
    assert_eq!(pair.count("/registry/deployments/"), 70);
}

#[test]
fn limit_grows_with_the_number_of_keys() {
    let all: Vec<String> = (0..150).flat_map(|i| objects("configmaps", &format!("ns-{i}"), 20)).collect();
    let mut pair = Pair::with(LIMITS, all.clone());
    for key in &all[..150] {
        pair.delete(key);
    }
    pair.run();
    pair.assert_equal();
    for key in &all[150..152] {
        pair.delete(key);
    }
    pair.run();
    assert!(pair.expect_brake().0.contains("the limit is 150"), "{}", pair.expect_brake().0);
}

#[test]
fn each_limit_can_be_disabled() {
    let stops = |limits: BrakeLimits| {
        let widgets = objects("example.com/widgets", "a", 3);
        let mut pair = Pair::with(
            limits,
            [background_objects(), objects("deployments", "a", 30), vec![WIDGETS_CRD.into()], widgets].concat(),
        );
        pair.delete_below("/registry/configmaps/");
        pair.run();
        let keys = pair.daemon.refused.take().is_some();
        let mut pair = Pair::with(limits, [background_objects(), objects("deployments", "a", 30)].concat());
        pair.delete_below("/registry/deployments/");
        pair.run();
        let resource = pair.daemon.refused.take().is_some();
        let mut pair = Pair::with(limits, [vec![WIDGETS_CRD.into()], objects("example.com/widgets", "a", 3)].concat());
        pair.put(WIDGETS_CRD, true);
        pair.run();
        (keys, resource, pair.daemon.refused.is_some())
    };
    assert_eq!(stops(LIMITS), (true, true, true));
    assert_eq!(stops(BrakeLimits { keys: 0, resource_keys: 0, ..LIMITS }), (false, false, true));
    assert_eq!(stops(BrakeLimits { keys: 0, crd: false, ..LIMITS }), (true, true, false));
    assert_eq!(stops(BrakeLimits { resource_keys: 0, crd: false, ..LIMITS }), (true, false, false));
    assert_eq!(stops(BrakeLimits::OFF), (false, false, false));
}

#[test]
fn disabling_an_engaged_brake_resumes_replication() {
    let mut pair = pair_with(&[objects("deployments", "a", 30)]);
    pair.delete_below("/registry/deployments/");
    pair.run();
    pair.expect_brake();
    pair.daemon.brake = BrakeLimits::OFF;
    pair.restart_session();
    pair.assert_equal();
}
