//! Scenarios in which the standby's controllers create or delete objects.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::side::Side;
use etcd_sync_session::BrakeLimits;

use crate::pair::{Pair, delete};

const JOB: &str = "/registry/jobs/apps/nightly";

fn pair() -> Pair {
    Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()])
}

fn object(key: &str, uid: &str, finalizers: &[&str]) -> Op {
    put(key, "Job", serde_json::json!({ "name": "any", "uid": uid, "finalizers": finalizers }))
}

fn put(key: &str, kind: &str, metadata: serde_json::Value) -> Op {
    let value = serde_json::json!({ "apiVersion": "batch/v1", "kind": kind, "metadata": metadata }).to_string();
    Op::Put { key: key.to_owned().into(), value: value.into(), lease: 0 }
}

/// The events that the standby's watchers saw for a key: the UID of each put, or "deleted".
fn watched_uids_and_deletions(pair: &Pair, key: &str) -> Vec<String> {
    let describe = |event: &Event| match event {
        Event::Put(kv) => {
            let value: serde_json::Value = serde_json::from_slice(&kv.value).expect("it is JSON");
            value["metadata"]["uid"].as_str().expect("it has a UID").to_owned()
        }
        Event::Delete { .. } => "deleted".to_owned(),
    };
    pair.standby.history().filter(|event| event.key() == key).map(describe).collect()
}

/// Asserts that the first session is still running.
fn assert_session_not_restarted(pair: &Pair) {
    let session = pair.daemon.session.as_ref().expect("the session is running");
    assert!(session.stats().copied.1 > 0, "this session has made the first copy");
}

#[test]
fn conflicting_local_object_is_deleted_right_before_the_copy_is_created() {
    let mut pair = pair();
    pair.standby.write(vec![object(JOB, "here", &[])]);
    pair.run();
    pair.primary.write(vec![object(JOB, "primary", &[])]);
    pair.run();
    assert_eq!(watched_uids_and_deletions(&pair, JOB), ["here", "deleted", "primary"]);
    let revisions: Vec<_> = pair.standby.history().filter(|event| event.key() == JOB).map(Event::revision).collect();
    assert_eq!(revisions[2] - revisions[1], 1, "nothing comes between");
    pair.assert_equal();
    assert_eq!(pair.count(&String::from_utf8_lossy(&pair.keys().local_prefix)), 0, "it is on record no more");
}

#[test]
fn recreated_key_no_longer_counts_as_standby_local_after_repair() {
    let mut pair = pair();
    pair.primary.write(vec![object(JOB, "primary", &[])]);
    pair.run();
    pair.standby.write(vec![delete(JOB)]);
    pair.standby.write(vec![object(JOB, "here", &[])]);
    while pair.watch(Side::Standby) || pair.commit() {}
    let local = String::from_utf8_lossy(&pair.keys().local_prefix).into_owned();
    assert_eq!(pair.count(&local), 1);
    pair.wait(10_000);
    pair.assert_equal();
    assert_eq!(pair.count(&local), 0, "the next session would keep it when the primary deletes it");
}

#[test]
fn unexpected_name_conflict_does_not_restart_the_session() {
    let mut pair = pair();
    pair.primary.write(vec![object(JOB, "primary", &[])]);
    while pair.daemon.commits.is_empty() {
        assert!(pair.watch(Side::Primary), "the change is delivered");
    }
    pair.standby.write(vec![object(JOB, "here", &[])]);
    pair.run();
    assert_eq!(watched_uids_and_deletions(&pair, JOB), ["here", "deleted", "primary"]);
    pair.assert_equal();
    assert_session_not_restarted(&pair);
}

#[test]
fn repeatedly_recreated_object_is_overwritten() {
    let mut pair = pair();
    pair.standby.write(vec![object(JOB, "here", &[])]);
    pair.run();
    pair.primary.write(vec![object(JOB, "primary", &[])]);
    for _ in 0..100 {
        pair.watch(Side::Primary);
        if let Some(read) = pair.daemon.reads.pop() {
            pair.answer(read);
        }
        pair.commit();
        if pair.standby.get(JOB.as_bytes()).is_none() {
            pair.standby.write(vec![object(JOB, "here", &[])]);
        }
    }
    pair.run();
    assert_eq!(watched_uids_and_deletions(&pair, JOB), ["here", "deleted", "here", "deleted", "here", "primary"]);
    pair.assert_equal();
    assert_session_not_restarted(&pair);
}

#[test]
fn name_conflict_never_deletes_containers_or_objects_with_finalizers() {
    let namespace = "/registry/namespaces/apps";
    for (key, finalizers) in [(JOB, &["acme.io/hold"][..]), (namespace, &[]), ("/registry/acme.io/jobs/apps/a", &[])] {
        let mut pair = pair();
        pair.standby.write(vec![object(key, "here", finalizers)]);
        pair.run();
        pair.primary.write(vec![object(key, "primary", &[])]);
        pair.run();
        assert_eq!(watched_uids_and_deletions(&pair, key), ["here", "primary"]);
        pair.assert_equal();
    }
}

#[test]
fn recreation_on_the_primary_is_applied_as_delete_and_create() {
    let mut pair = pair();
    pair.primary.write(vec![object(JOB, "first", &[])]);
    pair.run();
    pair.primary.write(vec![Op::Delete { key: Bytes::from_static(JOB.as_bytes()) }]);
    pair.primary.write(vec![object(JOB, "second", &[])]);
    pair.run();
    assert_eq!(watched_uids_and_deletions(&pair, JOB), ["first", "deleted", "second"]);
    assert_eq!(pair.standby.state(&KeyRange::prefix(b"/registry/jobs/"), i64::MAX).len(), 1);
}

const CLUSTER: &str = "/registry/acme.io/clusters/apps/blue";
const MACHINE: &str = "/registry/acme.io/machines/apps/blue-1";

/// Simulates a controller on the standby that removes the finalizer, which deletes the object.
fn finalize(pair: &mut Pair, key: &str) {
    pair.standby.write(vec![delete(key)]);
    pair.wait(10_000);
}

#[test]
fn terminating_object_is_repaired_only_once() {
    let mut pair = pair();
    let marked = serde_json::json!({ "name": "blue", "uid": "u-blue", "deletionTimestamp": "2026-01-01T00:00:00Z" });
    pair.primary.write(vec![put(CLUSTER, "Cluster", marked)]);
    pair.run();
    finalize(&mut pair, CLUSTER);
    pair.assert_equal();
    finalize(&mut pair, CLUSTER);
    pair.wait(300_000);
    assert_eq!(watched_uids_and_deletions(&pair, CLUSTER), ["u-blue", "deleted", "u-blue", "deleted"]);
    assert_eq!(pair.daemon.session.as_ref().expect("the session is running").stats().lost, 0);
}

#[test]
fn terminating_owner_is_recreated_again_when_a_dependent_needs_it() {
    let mut pair = pair();
    let marked = serde_json::json!({ "name": "blue", "uid": "u-blue", "deletionTimestamp": "2026-01-01T00:00:00Z" });
    let owner = serde_json::json!({ "apiVersion": "acme.io/v1", "kind": "Cluster", "name": "blue", "uid": "u-blue" });
    let owned = serde_json::json!({ "name": "blue-1", "uid": "u-blue-1", "ownerReferences": [owner] });
    pair.primary.write(vec![put(CLUSTER, "Cluster", marked)]);
    pair.primary.write(vec![put(MACHINE, "Machine", owned)]);
    pair.run();
    for _ in 0..2 {
        finalize(&mut pair, CLUSTER);
    }
    assert_eq!(pair.count(CLUSTER), 0);
    // Simulate the garbage collector, which deletes the machine because its owner is absent.
    finalize(&mut pair, MACHINE);
    pair.wait(60_000);
    pair.assert_equal();
}

const DEPLOYMENT: &str = "/registry/deployments/apps/web";
const PRIMARY_REPLICA_SET: &str = "/registry/replicasets/apps/web-5c9f";
const LOCAL_REPLICA_SET: &str = "/registry/replicasets/apps/web-77d4";

fn replicas(key: &str, uid: &str, owner: &str, replicas: u32) -> Op {
    let owner = serde_json::json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": owner, "controller": true });
    let metadata = serde_json::json!({ "name": "any", "uid": uid, "ownerReferences": [owner] });
    let spec = serde_json::json!({ "replicas": replicas });
    let value =
        serde_json::json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": spec });
    Op::Put { key: key.to_owned().into(), value: value.to_string().into(), lease: 0 }
}

/// A synchronized Deployment for which the standby's controller created a ReplicaSet before the primary's arrived.
fn pair_with_local_dependent() -> Pair {
    let mut pair = pair();
    pair.primary.write(vec![put(DEPLOYMENT, "Deployment", serde_json::json!({ "name": "web", "uid": "u-web" }))]);
    pair.run();
    pair.standby.write(vec![replicas(LOCAL_REPLICA_SET, "here", "u-web", 3)]);
    pair
}

#[test]
fn local_dependent_is_deleted_once_the_synchronized_one_arrives() {
    let mut pair = pair_with_local_dependent();
    pair.wait(20_000);
    assert_eq!(pair.count(LOCAL_REPLICA_SET), 1, "nothing replaces it yet");
    pair.primary.write(vec![replicas(PRIMARY_REPLICA_SET, "primary", "u-web", 3)]);
    pair.run();
    // The controller uses its own ReplicaSet, and scales the synchronized one down.
    pair.standby.write(vec![replicas(PRIMARY_REPLICA_SET, "primary", "u-web", 0)]);
    pair.wait(60_000);
    pair.assert_equal();
    // A surplus dependent that predates the leader is deleted too.
    pair.standby.write(vec![replicas(LOCAL_REPLICA_SET, "again", "u-web", 3)]);
    pair.run();
    pair.take_over();
    pair.wait(5_000);
    pair.assert_equal();
}

#[test]
fn dependent_that_standby_keeps_recreating_is_left_alone_after_three_deletions() {
    let mut pair = pair_with_local_dependent();
    pair.primary.write(vec![replicas(PRIMARY_REPLICA_SET, "primary", "u-web", 3)]);
    for _ in 0..1_000 {
        pair.wait(500);
        if pair.count(LOCAL_REPLICA_SET) == 0 {
            pair.standby.write(vec![replicas(LOCAL_REPLICA_SET, "here", "u-web", 3)]);
        }
    }
    let removed = watched_uids_and_deletions(&pair, LOCAL_REPLICA_SET).iter().filter(|seen| *seen == "deleted").count();
    assert_eq!((removed, pair.count(LOCAL_REPLICA_SET)), (3, 1));
}

/// Deletions are counted by ReplicaSet name, and each rollout uses new names.
#[test]
fn consecutive_rollouts_do_not_reach_the_deletion_limit() {
    let mut pair = pair_with_local_dependent();
    for round in 0..8 {
        pair.primary.write(vec![replicas(
            &format!("{PRIMARY_REPLICA_SET}{round}"),
            &format!("primary-{round}"),
            "u-web",
            3,
        )]);
        pair.run();
        pair.standby.write(vec![replicas(
            &format!("{LOCAL_REPLICA_SET}{round}"),
            &format!("here-{round}"),
            "u-web",
            3,
        )]);
        pair.wait(5_000);
        pair.assert_equal();
    }
}

#[test]
fn dependent_of_a_local_owner_is_kept() {
    let mut pair = pair();
    pair.standby.write(vec![put(DEPLOYMENT, "Deployment", serde_json::json!({ "name": "web", "uid": "mine" }))]);
    pair.standby.write(vec![replicas(LOCAL_REPLICA_SET, "here", "mine", 3)]);
    // An unrelated ReplicaSet of the primary with the same name prefix.
    let other = "/registry/replicasets/apps/web-api-1";
    pair.primary.write(vec![replicas(other, "other", "u-web-api", 3)]);
    pair.wait(120_000);
    assert_eq!((pair.count(LOCAL_REPLICA_SET), pair.count(other)), (1, 1));
}

fn job(uid: &str, ended: bool, active: u32) -> Op {
    let metadata = serde_json::json!({ "name": "nightly", "uid": uid });
    let conditions = if ended { vec![serde_json::json!({ "type": "Complete", "status": "True" })] } else { vec![] };
    let status = serde_json::json!({ "active": active, "conditions": conditions });
    let value = serde_json::json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "status": status });
    Op::Put { key: JOB.into(), value: value.to_string().into(), lease: 0 }
}

#[test]
fn job_finished_and_removed_on_the_standby_is_not_recreated() {
    let mut pair = pair();
    pair.primary.write(vec![job("first", false, 0)]);
    pair.run();
    pair.standby.write(vec![job("first", true, 0)]);
    pair.standby.write(vec![delete(JOB)]);
    pair.wait(60_000);
    // The Job still runs on the primary, and a new leader audits all keys.
    pair.primary.write(vec![job("first", false, 1)]);
    pair.wait(60_000);
    pair.take_over();
    pair.wait(60_000);
    // A resync does not recreate the Job either.
    pair.daemon.force_copy = true;
    pair.take_over();
    pair.wait(60_000);
    assert_eq!(watched_uids_and_deletions(&pair, JOB), ["first", "first", "deleted"]);
    // A new Job with the same name must run.
    pair.delete(JOB);
    pair.primary.write(vec![job("second", false, 0)]);
    pair.run();
    pair.assert_equal();
    // An unfinished Job is repaired after its deletion.
    pair.standby.write(vec![delete(JOB)]);
    pair.wait(10_000);
    pair.assert_equal();
}
