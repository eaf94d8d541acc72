use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use serde_json::{Value, json};

use super::on_primary::{ReadyTimes, UnreadyOnPrimary};
use super::*;

fn stored(kind: &str, name: &str, owner: Option<(&str, &str)>, mut object: Value) -> KeyValue {
    let reference =
        |(kind, uid)| json!({"apiVersion": "apps/v1", "kind": kind, "name": uid, "uid": uid, "controller": true});
    let owners = Vec::from_iter(owner.map(reference));
    object["kind"] = json!(kind);
    let deleted_at = object["metadata"]["deletionTimestamp"].take();
    object["metadata"] = json!({"name": name, "namespace": "shop", "uid": name, "ownerReferences": owners});
    if !deleted_at.is_null() {
        object["metadata"]["deletionTimestamp"] = deleted_at;
    }
    let key = format!("/registry/{}s/shop/{name}", kind.to_lowercase());
    KeyValue { key: key.into(), value: object.to_string().into(), create_revision: 1, mod_revision: 1, lease: 0 }
}

fn workload(kind: &str, name: &str, deployment: Option<&str>, replicas: u64, status: Value) -> Workload {
    let object = json!({"spec": {"replicas": replicas}, "status": status});
    Workload::decode(&Keyring::none(), &stored(kind, name, deployment.map(|uid| ("Deployment", uid)), object)).unwrap()
}

fn pod(controller: &str, node: &str, status: Value) -> Pod {
    let object = json!({"spec": {"nodeName": node}, "status": status});
    Pod::decode(&Keyring::none(), &stored("Pod", "pod", Some(("ReplicaSet", controller)), object)).unwrap()
}

fn ready() -> Value {
    json!({"conditions": [{"type": "Ready", "status": "True"}]})
}

fn waiting(reason: &str) -> Value {
    json!({"containerStatuses": [{"image": "shop/web:2", "state": {"waiting": {"reason": reason}}}]})
}

fn report(workloads: &Workloads, on_primary: &UnreadyOnPrimary) -> WorkloadReport {
    WorkloadReport::new(workloads.wanted().count(), workloads.problems(), on_primary)
}

#[test]
fn each_state_of_a_pod_gives_its_cause() {
    let unscheduled =
        |message| json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": message}]});
    for (node, status, cause, message) in [
        (
            "",
            unscheduled("0/1 nodes: Insufficient cpu. preemption: no"),
            Cause::Unschedulable,
            "0/1 nodes: Insufficient cpu.",
        ),
        ("", unscheduled("unbound PersistentVolumeClaims"), Cause::Volume, "unbound PersistentVolumeClaims"),
        ("a", waiting("ImagePullBackOff"), Cause::Image, "cannot pull shop/web:2"),
        ("a", waiting("ErrImagePull"), Cause::Image, "cannot pull shop/web:2"),
        ("a", waiting("CrashLoopBackOff"), Cause::Crashing, ""),
        ("a", waiting("ContainerCreating"), Cause::Starting, ""),
        ("a", json!({"phase": "Failed"}), Cause::NoPod, ""),
    ] {
        // The status is the primary's.
        let copied = workload("ReplicaSet", "web", None, 1, json!({"readyReplicas": 1}));
        let problems = Workloads::new(vec![copied], [pod("web", node, status)]).problems();
        assert_eq!((problems[0].cause, problems[0].message.as_str()), (cause, message));
    }
}

#[test]
fn pod_that_is_stopping_keeps_the_wait_open_and_delays_only_some_replacements() {
    let object = json!({"metadata": {"deletionTimestamp": "2027-01-01T00:00:00Z"}, "status": ready()});
    for (kind, cause) in
        [("StatefulSet", Cause::Starting), ("DaemonSet", Cause::Starting), ("ReplicaSet", Cause::NoPod)]
    {
        let stopping = Pod::decode(&Keyring::none(), &stored("Pod", "pod", Some((kind, "web")), object.clone()));
        let controller = workload(kind, "web", None, 1, json!({"desiredNumberScheduled": 1}));
        let workloads = Workloads::new(vec![controller], stopping);
        assert_eq!(workloads.problems()[0].cause, cause, "{kind}");
        assert_eq!(workloads.lacking_pods().is_empty(), cause == Cause::Starting, "{kind}");
        assert!(!workloads.is_stuck([cause], false), "{kind}");
    }
}

#[test]
fn autoscaler_may_still_help_only_a_pod_without_a_node() {
    let workloads = Workloads::default();
    assert!(workloads.is_stuck([Cause::Unschedulable, Cause::Image], false));
    assert!(!workloads.is_stuck([Cause::Unschedulable, Cause::Image], true));
    assert!(workloads.is_stuck([Cause::Refused, Cause::Image, Cause::NoPod], true));
}

#[test]
fn one_refusal_is_printed_once_and_that_of_the_block_never() {
    let refused = |name: &str, reason: &str| {
        let message = format!("pods \"{name}-\" is forbidden: {reason}");
        workload("ReplicaSet", name, None, 1, json!({"conditions": [{"type": "ReplicaFailure", "message": message}]}))
    };
    let all = vec![refused("a", "no\u{1b}quota"), refused("b", "no\u{1b}quota"), refused("c", "etcd-sync-pod-block")];
    assert_eq!(
        report(&Workloads::new(all, []), &UnreadyOnPrimary::default()).causes_text(),
        "NOT READY\n  refused: ReplicaSet shop/a, ReplicaSet shop/b (no quota)\n  no-pod: ReplicaSet shop/c\n"
    );
}

#[test]
fn deployment_with_a_halted_rollout_is_ready_through_its_older_pods() {
    let all = vec![
        workload("Deployment", "web", None, 2, json!({})),
        workload("ReplicaSet", "old", Some("web"), 2, json!({})),
        workload("ReplicaSet", "new", Some("web"), 1, json!({})),
    ];
    let pods = [pod("new", "a", waiting("ErrImagePull")), pod("old", "a", ready()), pod("old", "a", ready())];
    let on_primary = UnreadyOnPrimary::default();
    assert_eq!(report(&Workloads::new(all.clone(), pods.clone()), &on_primary).summary(), "1 of 1 workload ready");
    let partial = Workloads::new(all, pods.into_iter().take(2));
    assert_eq!(report(&partial, &on_primary).ready, 0);
    assert_eq!(Vec::from_iter(partial.lacking_pods().into_keys()), ["old"]);
}

#[test]
fn workload_that_fails_shortly_before_the_primary_must_still_become_ready() {
    let with_ready = |name, ready: u64| workload("StatefulSet", name, None, 1, json!({"readyReplicas": ready}));
    let before = [with_ready("broken", 0), with_ready("victim", 1)];
    let after = [with_ready("broken", 0), with_ready("victim", 0)];
    let mut times = ReadyTimes::default();
    times.update(before.iter(), UnixMs(0));
    let record = times.update(after.iter(), UnixMs(600_000));
    let found = report(&Workloads::new(after.to_vec(), []), &record);
    assert_eq!((found.wanted, found.ready), (1, 0));
    assert_eq!(found.not_ready_on_primary[0].workloads, ["StatefulSet shop/broken"]);
    assert_eq!(ReadyTimes::after(&record, after.iter(), UnixMs(1)).update(after.iter(), UnixMs(1)), record);
    assert!(times.update(after.iter(), UnixMs(3_600_000)).had_at_most("victim", 0));
}

#[test]
fn workload_that_was_partly_ready_on_the_primary_must_get_as_many_ready_pods() {
    let partly = workload("StatefulSet", "web", None, 3, json!({"readyReplicas": 2}));
    let record = ReadyTimes::default().update([&partly].into_iter(), UnixMs(0));
    for (pods, is_ready) in [(1, false), (2, true)] {
        let workloads = Workloads::new(vec![partly.clone()], vec![pod("web", "a", ready()); pods]);
        assert_eq!(report(&workloads, &record).is_ready(), is_ready);
    }
}
