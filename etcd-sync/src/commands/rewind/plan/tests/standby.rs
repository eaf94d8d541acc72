use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::rewind::{RewindInput, RewindPlan, Stored};
use etcd_sync_undo_log::{EarlierValue, Moment, Version};

use super::*;
use crate::switch::plan::rewind_text;

/// A key that the primary has changed from `earlier` to `now`.
fn changed(earlier: Option<KeyValue>, now: Option<KeyValue>) -> (Bytes, EarlierValue, Stored) {
    let key = earlier.as_ref().or(now.as_ref()).unwrap().key.clone();
    let version = earlier.map(|kv| Version { value: kv.value, is_waiting: false });
    (key, EarlierValue { version, is_displaced: false, is_uncertain: false }, Stored { live: now, ..Stored::default() })
}

fn plan(keys: Vec<(Bytes, EarlierValue, Stored)>, destroyed_max: u64) -> RewindPlan {
    RewindPlan::new(RewindInput { scope: &scope(), keyring: &Keyring::none(), keys, destroyed_max })
}

fn names(keys: &[Bytes]) -> Vec<&str> {
    keys.iter().map(relative).collect()
}

fn service(name: &str, kind: &str) -> KeyValue {
    object(&format!("services/specs/shop/{name}"), json!({"kind": "Service", "spec": {"type": kind}}))
}

#[test]
fn newer_real_objects_stay_with_their_owners_and_namespaces_unless_approved() {
    let created = || {
        let objects = [
            plain("namespaces/shop"),
            plain("deployments/shop/web"),
            owned("persistentvolumeclaims/shop/data", "deployments/shop/web"),
            plain("cluster.x-k8s.io/machines/shop/worker"),
            service("public", "LoadBalancer"),
            service("internal", "ClusterIP"),
            plain("jobs/shop/once"),
        ];
        objects.map(|kv| changed(None, Some(kv))).to_vec()
    };
    for destroyed_max in [0, 2] {
        let plan = plan(created(), destroyed_max);
        let deleted: Vec<&str> = plan.changes.iter().map(|change| relative(&change.key)).collect();
        assert_eq!((plan.real.len(), plan.kept.len()), (3, 5));
        assert_eq!(deleted, ["services/specs/shop/internal", "jobs/shop/once"]);
    }
    let approved = plan(created(), 3);
    assert_eq!((approved.kept.len(), approved.changes.len()), (0, 7));
}

#[test]
fn reverting_an_edit_counts_as_destruction_if_it_removes_a_load_balancer_or_a_binding() {
    let claim =
        |spec| object("persistentvolumeclaims/shop/data", json!({"kind": "PersistentVolumeClaim", "spec": spec}));
    let keys = vec![
        changed(Some(service("public", "ClusterIP")), Some(service("public", "LoadBalancer"))),
        changed(Some(claim(json!({}))), Some(claim(json!({"volumeName": "data"})))),
    ];
    assert_eq!(names(&plan(keys, 0).kept), ["services/specs/shop/public", "persistentvolumeclaims/shop/data"]);
}

#[test]
fn rewind_plan_lists_a_deleted_machine_that_it_would_restore() {
    let plan = plan(vec![changed(Some(plain("cluster.x-k8s.io/machines/shop/worker")), None)], 0);
    assert_eq!(names(&plan.revived), ["cluster.x-k8s.io/machines/shop/worker"]);
}

#[test]
fn local_object_is_not_deleted_with_a_newer_waiting_value() {
    let (key, earlier, mut stored) = changed(None, Some(plain("configmaps/shop/a")));
    stored.waiting = stored.live.clone();
    stored.is_local = true;
    let keys = StateKeys::new("default");
    let ops: Vec<Op> = plan(vec![(key.clone(), earlier, stored)], 0).changes[0].ops(&keys).collect();
    assert_eq!(ops, [Op::Delete { key: keys.waiting_entry(&key) }]);
}

#[test]
fn copy_that_only_the_standbys_controllers_deleted_returns() {
    let (key, earlier, stored) = changed(Some(owned("replicasets/shop/web-1", "deployments/shop/web")), None);
    let plan = plan(vec![(key, EarlierValue { is_displaced: true, ..earlier }, stored)], 0);
    assert!(plan.changes[0].wanted.is_some());
}

#[test]
fn undecryptable_machine_is_kept_and_reported() {
    let machine =
        |value: &'static str| KeyValue { value: value.into(), ..plain("cluster.x-k8s.io/machines/shop/worker") };
    let plan = plan(vec![changed(Some(machine("k8s:enc:aescbc:v1:a:1")), Some(machine("k8s:enc:aescbc:v1:a:2")))], 0);
    assert!(plan.changes.is_empty() && plan.undecryptable.is_some());
}

#[test]
fn local_object_under_an_earlier_key_is_named_and_saved_and_stays_if_it_is_real() {
    let replacing = |key: &str| {
        let (key, earlier, stored) = changed(Some(plain(key)), Some(object(key, json!({"uid": "local"}))));
        (key, earlier, Stored { is_local: true, ..stored })
    };
    let plan = plan(vec![replacing("configmaps/shop/a"), replacing("persistentvolumeclaims/shop/data")], 0);
    assert_eq!(names(&plan.kept), ["persistentvolumeclaims/shop/data"]);
    assert_eq!(plan.removed(&scope(), &Keyring::none()).count(), 1);
    assert!(
        rewind_text::text(&plan, Moment::default())
            .contains("1  of these replace objects that were created on the standby")
    );
}

#[test]
fn local_object_beside_a_newer_waiting_value_is_named_as_not_saved() {
    let name = "configmaps/shop/a";
    let (key, earlier, mut stored) = changed(Some(plain(name)), Some(object(name, json!({"uid": "local"}))));
    stored.waiting = Some(object(name, json!({"spec": "newer"})));
    stored.is_local = true;
    let plan = plan(vec![(key.clone(), earlier, stored)], 0);
    let first = plan.changes[0].ops(&StateKeys::new("default")).next();
    assert_eq!(first, Some(Op::Put { key, value: plain(name).value, lease: 0 }));
    let text = Vec::from_iter(rewind_text::text(&plan, Moment::default()).split_whitespace()).join(" ");
    assert!(text.contains("1 of these replace objects that were created on the standby. Those are NOT saved"));
}

#[test]
fn only_changes_that_can_start_a_cascade_involve_the_controllers() {
    let involves =
        |earlier, now| plan(vec![changed(earlier, now)], 0).changes[0].involves_controllers(&scope(), &Keyring::none());
    let key = "replicasets/shop/web-1";
    let owner = "deployments/shop/web";
    let scaled = |replicas: u32| Some(object(owner, json!({"spec": {"replicas": replicas}})));
    assert!(!involves(scaled(1), scaled(2)));
    assert!(!involves(Some(plain("configmaps/shop/a")), None));
    assert!(involves(scaled(1), None) && involves(None, scaled(1)));
    assert!(involves(Some(owned(key, owner)), Some(plain(key))));
}
