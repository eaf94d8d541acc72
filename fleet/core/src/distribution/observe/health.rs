//! The health of an object, by the conventions of kstatus (kubernetes-sigs/cli-utils).
//!
//! This module is stricter in four cases: a failed Pod is `Failed`, a Job must succeed, a StatefulSet with the strategy
//! `OnDelete` needs ready pods, and a `Ready` condition counts only for the generation that it names. A claim that waits
//! for its first pod is current. Reasons are constants, because text from the child can contain secret values.

use jiff::Timestamp;
use serde_json::Value;

use crate::distribution::deploy::objects::{condition, is_condition_true, items};
use crate::distribution::model::{Feed, Health, ReplicaStatus};

type Outcome = (Health, &'static str);

const CURRENT: Outcome = (Health::Current, "");

/// The time for which a new Pod may be unschedulable.
const SCHEDULING_SECONDS: i64 = 15;

/// The facts outside an object that its health depends on.
#[derive(Clone, Debug, Default)]
pub struct HealthContext {
    pub now: Timestamp,
    /// The StorageClass that [`class_of_unused_claim`] names, or null.
    pub storage_class: Value,
}

/// The class of a pending claim for which the scheduler has chosen no node.
pub fn class_of_unused_claim(live: &Value) -> Option<&str> {
    let is_unused = live["kind"] == "PersistentVolumeClaim"
        && live["status"]["phase"] == "Pending"
        && live["spec"]["volumeName"].is_null()
        && live["metadata"]["annotations"]["volume.kubernetes.io/selected-node"].is_null();
    live["spec"]["storageClassName"].as_str().filter(|_| is_unused)
}

/// The health of an object that exists, and the reason unless it is current.
pub fn of(id: &Feed, live: &Value, context: &HealthContext) -> Outcome {
    let spec = &live["spec"];
    let status = &live["status"];
    if live["metadata"]["deletionTimestamp"].is_string() {
        return (Health::Terminating, "");
    }
    if is_outdated(status, live) {
        return (Health::InProgress, "GenerationNotObserved");
    }
    if is_condition_true(live, "Stalled") {
        return (Health::Failed, "Stalled");
    }
    if is_condition_true(live, "Reconciling") {
        return (Health::InProgress, "Reconciling");
    }
    match (id.group(), id.kind.as_str()) {
        ("apps", "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet") => workload(id, live),
        ("batch", "Job") if is_condition_true(live, "Failed") => (Health::Failed, "JobFailed"),
        ("batch", "Job") if is_condition_true(live, "Complete") || spec["suspend"] == true => CURRENT,
        ("batch", "Job") if status["startTime"].is_string() => (Health::InProgress, "JobNotComplete"),
        ("batch", "Job") => (Health::InProgress, "JobNotStarted"),
        ("", "Pod") => pod(live, context.now),
        ("", "PersistentVolumeClaim") if context.storage_class["volumeBindingMode"] == "WaitForFirstConsumer" => {
            CURRENT
        }
        ("", "PersistentVolumeClaim") => first_pending([(status["phase"] != "Bound", "NotBound")]),
        ("apiextensions.k8s.io", _) if condition(live, "NamesAccepted")["status"] == "False" => {
            (Health::Failed, "NamesNotAccepted")
        }
        ("apiextensions.k8s.io", _) => first_pending([(!is_condition_true(live, "Established"), "NotEstablished")]),
        _ => {
            let ready = condition(live, "Ready");
            first_pending([(!ready.is_null() && (ready["status"] != "True" || is_outdated(ready, live)), "NotReady")])
        }
    }
}

/// Returns the replica counts of a workload, or `None` for other kinds.
pub fn replicas(id: &Feed, live: &Value) -> Option<ReplicaStatus> {
    let count = |field: &str| number(&live["status"][field]).unwrap_or(0);
    let mut counts = ReplicaStatus::default();
    match (id.group(), id.kind.as_str()) {
        ("apps", "Deployment" | "ReplicaSet" | "StatefulSet") => {
            counts.desired_replicas = number(&live["spec"]["replicas"]).unwrap_or(1);
            counts.replicas = count("replicas");
            counts.current_replicas = count("currentReplicas");
            counts.updated_replicas = count("updatedReplicas");
            counts.ready_replicas = count("readyReplicas");
            counts.available_replicas = count("availableReplicas");
        }
        ("apps", "DaemonSet") => {
            counts.desired_replicas = count("desiredNumberScheduled");
            counts.replicas = count("currentNumberScheduled");
            counts.updated_replicas = count("updatedNumberScheduled");
            counts.ready_replicas = count("numberReady");
            counts.available_replicas = count("numberAvailable");
        }
        ("batch", "Job") => {
            counts.active = count("active");
            counts.succeeded = count("succeeded");
            counts.failed = count("failed");
        }
        _ => return None,
    }
    counts.unavailable_replicas = (counts.desired_replicas - counts.available_replicas).max(0);
    Some(counts)
}

fn workload(id: &Feed, live: &Value) -> Outcome {
    if condition(live, "Progressing")["reason"] == "ProgressDeadlineExceeded" {
        return (Health::Failed, "ProgressDeadlineExceeded");
    }
    let pods = replicas(id, live).unwrap_or_default();
    let strategy = &live["spec"]["updateStrategy"];
    let to_update = if id.kind == "ReplicaSet" || strategy["type"] == "OnDelete" {
        0
    } else {
        pods.desired_replicas - number(&strategy["rollingUpdate"]["partition"]).unwrap_or(0)
    };
    first_pending([
        (live["status"]["observedGeneration"].is_null(), "GenerationNotObserved"),
        (is_condition_true(live, "ReplicaFailure"), "ReplicaFailure"),
        (pods.available_replicas.min(pods.ready_replicas) < pods.desired_replicas, "PodsUnavailable"),
        (pods.updated_replicas < to_update, "PodsNotUpdated"),
        (pods.replicas > pods.desired_replicas, "ExtraPods"),
    ])
}

fn pod(live: &Value, now: Timestamp) -> Outcome {
    let mut containers = items(&live["status"]["containerStatuses"]);
    match live["status"]["phase"].as_str() {
        Some("Succeeded") => CURRENT,
        Some("Failed") => (Health::Failed, "PodFailed"),
        _ if is_condition_true(live, "Ready") => CURRENT,
        _ if containers.any(|container| container["state"]["waiting"]["reason"] == "CrashLoopBackOff") => {
            (Health::Failed, "CrashLoopBackOff")
        }
        _ if condition(live, "PodScheduled")["reason"] == "Unschedulable" => {
            let created =
                live["metadata"]["creationTimestamp"].as_str().and_then(|text| text.parse::<Timestamp>().ok());
            let is_overdue = created.is_some_and(|created| now.as_second() - created.as_second() > SCHEDULING_SECONDS);
            (if is_overdue { Health::Failed } else { Health::InProgress }, "Unschedulable")
        }
        _ => (Health::InProgress, "NotReady"),
    }
}

fn first_pending<const N: usize>(checks: [(bool, &'static str); N]) -> Outcome {
    checks.into_iter().find(|(is_pending, _)| *is_pending).map_or(CURRENT, |(_, reason)| (Health::InProgress, reason))
}

/// Whether a status or a condition describes an earlier generation.
fn is_outdated(part: &Value, live: &Value) -> bool {
    let generations = part["observedGeneration"].as_i64().zip(live["metadata"]["generation"].as_i64());
    generations.is_some_and(|(observed, current)| observed < current)
}

fn number(value: &Value) -> Option<i32> {
    value.as_i64().map(|number| i32::try_from(number.max(0)).unwrap_or(i32::MAX))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Health::{Current, Failed, InProgress};
    use super::*;

    fn health(kind: &str, spec: Value, status: Value) -> Outcome {
        let (api_version, kind) = kind.rsplit_once('/').unwrap();
        let live = json!({"apiVersion": api_version, "kind": kind, "metadata": {"generation": 2}, "spec": spec, "status": status});
        of(&Feed::of(&live), &live, &HealthContext::default())
    }

    fn pods(all: i32, updated: i32, available: i32) -> Value {
        json!({
            "observedGeneration": 2, "replicas": all, "updatedReplicas": updated,
            "readyReplicas": available, "availableReplicas": available,
        })
    }

    fn conditions(name: &str, status: &str, reason: &str) -> Value {
        json!({"conditions": [{"type": name, "status": status, "reason": reason}]})
    }

    #[test]
    fn deployment_is_healthy_only_with_all_pods_updated_and_available() {
        let deployment = |replicas: i32, status| health("apps/v1/Deployment", json!({"replicas": replicas}), status);
        assert_eq!(deployment(2, pods(2, 2, 2)), CURRENT);
        assert_eq!(deployment(0, pods(0, 0, 0)), CURRENT);
        assert_eq!(deployment(0, json!({})), (InProgress, "GenerationNotObserved"));
        assert_eq!(deployment(1, json!({"observedGeneration": 1})), (InProgress, "GenerationNotObserved"));
        assert_eq!(deployment(1, pods(1, 1, 0)), (InProgress, "PodsUnavailable"));
        assert_eq!(deployment(2, pods(3, 1, 2)), (InProgress, "PodsNotUpdated"));
        assert_eq!(deployment(1, pods(2, 1, 1)), (InProgress, "ExtraPods"));
        assert_eq!(deployment(1, conditions("Progressing", "False", "ProgressDeadlineExceeded")).0, Failed);
    }

    #[test]
    fn stateful_set_health_respects_on_delete_strategy_and_partition() {
        let set = |strategy, status| {
            health("apps/v1/StatefulSet", json!({"replicas": 3, "updateStrategy": strategy}), status).0
        };
        assert_eq!(set(json!({"type": "OnDelete"}), pods(3, 0, 3)), Current);
        assert_eq!(set(json!({"type": "OnDelete"}), pods(3, 0, 2)), InProgress);
        assert_eq!(set(json!({"rollingUpdate": {"partition": 2}}), pods(3, 1, 3)), Current);
        assert_eq!(set(json!({"rollingUpdate": {"partition": 1}}), pods(3, 1, 3)), InProgress);
    }

    #[test]
    fn unschedulable_pod_fails_only_after_15_seconds() {
        let metadata = json!({"creationTimestamp": "1970-01-01T00:00:00Z"});
        let live = json!({"metadata": metadata, "status": conditions("PodScheduled", "False", "Unschedulable")});
        assert_eq!([15, 16].map(|second| pod(&live, Timestamp::from_second(second).unwrap()).0), [InProgress, Failed]);
    }

    #[test]
    fn health_of_pods_jobs_pvcs_and_custom_resources_is_derived_from_status() {
        let outdated = json!({"conditions": [{"type": "Ready", "status": "True", "observedGeneration": 1}]});
        for (kind, status, expected) in [
            ("v1/ConfigMap", Value::Null, Current),
            ("v1/PersistentVolumeClaim", json!({"phase": "Pending"}), InProgress),
            ("v1/Pod", json!({"phase": "Failed"}), Failed),
            ("apps/v1/DaemonSet", json!({"observedGeneration": 2, "desiredNumberScheduled": 1}), InProgress),
            ("batch/v1/Job", json!({"startTime": "2026-01-01T00:00:00Z", "failed": 3}), InProgress),
            ("batch/v1/Job", conditions("Complete", "True", ""), Current),
            ("batch/v1/Job", conditions("Failed", "True", ""), Failed),
            ("apiextensions.k8s.io/v1/CustomResourceDefinition", conditions("Established", "True", ""), Current),
            ("example.com/v1/Deployment", json!({"observedGeneration": "a hash"}), Current),
            ("example.com/v1/Gear", conditions("Ready", "Unknown", ""), InProgress),
            ("example.com/v1/Gear", outdated, InProgress),
            ("example.com/v1/Gear", conditions("Stalled", "True", ""), Failed),
        ] {
            assert_eq!(health(kind, json!({}), status.clone()).0, expected, "{kind} {status}");
        }
    }
}
