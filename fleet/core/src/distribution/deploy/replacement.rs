//! Recognizes the workloads that replace a removed workload, or that move to a new claim.

use serde_json::Value;

use super::objects::{is_condition_true, is_core, is_workload, items, pod_spec, used_by};
use crate::distribution::model::Feed;

/// Whether the object runs pods that are meant to keep running.
pub fn is_long_running(object: &Feed) -> bool {
    is_workload(object) && object.group() != "batch"
}

/// One change of a Description or a release.
pub struct Change<'a> {
    /// The long-running workloads that are wanted now.
    pub wanted: &'a [(Feed, Value)],
    /// The objects that were deployed before.
    pub deployed: &'a [Feed],
    pub removed: &'a [Feed],
    /// The replacements that an earlier attempt has found.
    pub known: &'a [Feed],
}

impl Change<'_> {
    /// The workloads that must be ready before anything is deleted. `old` has the live objects of the removed workloads.
    pub fn replacements(&self, old: &[Value]) -> Vec<Feed> {
        let is_new = |id: &Feed| !self.deployed.iter().any(|deployed| deployed.is_same_object(id));
        let removes_claim = self.removed.iter().any(is_claim);
        let is_replacement = |(id, workload): &&(Feed, Value)| {
            let uses_new_claim = || used_by(workload, &id.namespace).iter().any(|used| is_claim(used) && is_new(used));
            self.known.contains(id)
                || (is_new(id) && old.iter().any(has_ready_pods))
                || (removes_claim && uses_new_claim())
        };
        let found = Vec::from_iter(self.wanted.iter().filter(is_replacement));
        // The new workloads may need each other, so one that cannot start would keep all of them waiting.
        let can_start = found.iter().all(|(_, new)| old.iter().all(|old| can_run_together(new, old)));
        if can_start && !self.removed.is_empty() {
            found.into_iter().map(|(id, _)| id.clone()).collect()
        } else {
            Vec::new()
        }
    }
}

fn is_claim(object: &Feed) -> bool {
    is_core(object, "PersistentVolumeClaim")
}

/// Whether a live workload serves.
pub fn has_ready_pods(live: &Value) -> bool {
    let is_positive = |field: &str| live["status"][field].as_i64() > Some(0);
    is_positive("readyReplicas") || is_positive("numberReady") || is_condition_true(live, "Ready")
}

/// With a shared claim or ports of the node, the new pods may be unable to start until the old ones are gone.
fn can_run_together(new: &Value, old: &Value) -> bool {
    let used_by_old = used_by(old, "");
    let shares_claim = used_by(new, "").iter().any(|it| is_claim(it) && used_by_old.contains(it));
    let shares_ports = uses_host_ports(new) && uses_host_ports(old);
    !shares_claim && !shares_ports
}

fn uses_host_ports(workload: &Value) -> bool {
    let Some(spec) = pod_spec(&Feed::of(workload)).and_then(|pointer| workload.pointer(pointer)) else { return false };
    let mut ports = items(&spec["containers"]).flat_map(|container| items(&container["ports"]));
    spec["hostNetwork"] == true || ports.any(|port| port["hostPort"].as_i64() > Some(0))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn old_workload_stays_only_if_it_serves_and_does_not_block_the_new_one() {
        for (pod, ready, stays) in [
            (json!({}), 1, true),
            (json!({}), 0, false),
            (json!({"volumes": [{"configMap": {"name": "settings"}}]}), 1, true),
            (json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}), 1, false),
            (json!({"containers": [{"ports": [{"hostPort": 80}]}]}), 1, false),
        ] {
            let old = json!({
                "apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": {"spec": pod}},
                "status": {"readyReplicas": ready},
            });
            let deployed = [Feed::of(&old)];
            let new = |name: &str, object: Value| (Feed { name: name.into(), ..Feed::of(&old) }, object);
            let wanted = [new("renamed", old.clone()), new("other", Value::Null)];
            let change = Change { wanted: &wanted, deployed: &deployed, removed: &deployed, known: &[] };
            assert_eq!(change.replacements(&[old]).len(), if stays { 2 } else { 0 }, "{pod}");
        }
    }
}
