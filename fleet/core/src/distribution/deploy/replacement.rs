//! Recognizes a workload that replaces another one under a new name or kind.

use serde_json::Value;

use super::objects::{is_condition_true, is_core, is_workload, items, pod_spec, used_by};
use crate::distribution::model::Feed;

/// Whether the object runs pods that are meant to keep running.
pub fn is_long_running(object: &Feed) -> bool {
    is_workload(object) && object.group() != "batch"
}

/// Whether a change that removes the `old` workloads must keep them until `new` is ready. `old` are live objects.
pub fn must_start_first(new: &Value, old: &[Value]) -> bool {
    old.iter().any(has_ready_pods) && old.iter().all(|old| can_run_together(new, old))
}

fn has_ready_pods(live: &Value) -> bool {
    let is_positive = |field: &str| live["status"][field].as_i64() > Some(0);
    is_positive("readyReplicas") || is_positive("numberReady") || is_condition_true(live, "Ready")
}

/// With a shared claim or ports of the node, the new pods may be unable to start until the old ones are gone.
fn can_run_together(new: &Value, old: &Value) -> bool {
    let used_by_old = used_by(old, "");
    let shares_claim =
        used_by(new, "").iter().any(|it| is_core(it, "PersistentVolumeClaim") && used_by_old.contains(it));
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
            assert_eq!(must_start_first(&old.clone(), &[old]), stays, "{pod}");
        }
    }
}
