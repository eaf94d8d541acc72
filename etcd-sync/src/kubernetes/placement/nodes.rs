//! Decides which pods cannot fit on a cluster's nodes. It ignores every rule that could go either way.
//!
//! Source: `nodeaffinity` in k8s.io/component-helpers/scheduling/corev1, and `ToleratesTaint` in k8s.io/api/core/v1.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;

/// The suffixes of a quantity, with those of two letters first.
const UNITS: [(&str, f64); 11] = [
    ("Ki", (1_u64 << 10) as f64),
    ("Mi", (1_u64 << 20) as f64),
    ("Gi", (1_u64 << 30) as f64),
    ("Ti", (1_u64 << 40) as f64),
    ("n", 1e-9),
    ("u", 1e-6),
    ("m", 1e-3),
    ("k", 1e3),
    ("M", 1e6),
    ("G", 1e9),
    ("T", 1e12),
];

/// Whether the pod may be placed on the node, and fits if that is empty.
pub fn accepts(node: &Node, pod: &PodSpec) -> bool {
    let affinity = pod.affinity.as_ref().and_then(|all| all.node_affinity.as_ref());
    let terms = affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
    let is_tolerated = |taint: &Taint| {
        // Kubernetes' own taints show a passing condition, or a cordon, which another check reports.
        let is_soft = taint.effect == "PreferNoSchedule" || taint.key.starts_with("node.kubernetes.io/");
        is_soft || pod.tolerations.iter().flatten().any(|toleration| tolerates(toleration, taint))
    };
    let is_placed = match pod.node_name.as_ref().filter(|name| !name.is_empty()) {
        Some(name) => *name == node.name_any(),
        None => node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).all(is_tolerated),
    };
    is_placed
        && pod.node_selector.iter().flatten().all(|(key, value)| node.labels().get(key) == Some(value))
        && terms.is_none_or(|terms| terms.node_selector_terms.iter().any(|term| matches_term(node, term)))
        && requests(pod).iter().all(|(resource, amount)| *amount <= allocatable(node, resource))
}

/// The sum of the requests of a pod's containers, by resource. A limit without a request is the request.
pub fn requests(pod: &PodSpec) -> BTreeMap<&str, f64> {
    let mut sums = BTreeMap::new();
    for resources in pod.containers.iter().filter_map(|container| container.resources.as_ref()) {
        let requested = BTreeMap::from_iter(resources.limits.iter().chain(&resources.requests).flatten());
        for (resource, quantity) in requested {
            *sums.entry(resource.as_str()).or_default() += amount(quantity).unwrap_or(0.0);
        }
    }
    sums
}

/// The amount of a resource that a node has for pods. It is infinite if that is unknown.
pub fn allocatable(node: &Node, resource: &str) -> f64 {
    let found = node.status.as_ref().and_then(|status| status.allocatable.as_ref()?.get(resource));
    // The plugin of a device may be among the blocked pods.
    found.and_then(amount).filter(|_| !resource.contains('/')).unwrap_or(f64::INFINITY)
}

fn amount(Quantity(text): &Quantity) -> Option<f64> {
    let with_unit = UNITS.iter().find_map(|(suffix, factor)| Some((text.strip_suffix(suffix)?, *factor)));
    let (number, factor) = with_unit.unwrap_or((text, 1.0));
    Some(number.parse::<f64>().ok()? * factor)
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let is_empty_or =
        |field: &Option<String>, wanted: &str| field.as_deref().is_none_or(|one| one.is_empty() || one == wanted);
    let has_value = || toleration.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default();
    is_empty_or(&toleration.effect, &taint.effect)
        && is_empty_or(&toleration.key, &taint.key)
        && (!is_empty_or(&toleration.operator, "Equal") || has_value())
}

fn matches_term(node: &Node, term: &NodeSelectorTerm) -> bool {
    let matches = |requirement: &NodeSelectorRequirement, value: Option<&String>| {
        let is_listed = value.is_some_and(|value| requirement.values.iter().flatten().any(|one| one == value));
        match requirement.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "DoesNotExist" => value.is_none(),
            _ => value.is_some(),
        }
    };
    term.match_expressions.iter().flatten().all(|one| matches(one, node.labels().get(&one.key)))
        && term.match_fields.iter().flatten().all(|one| matches(one, node.metadata.name.as_ref()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn node_refuses_only_what_can_never_run_there() {
        let taint = |key, effect| json!({"key": key, "value": "a", "effect": effect});
        let node: Node = from_value(json!({
            "metadata": {"name": "one", "labels": {"zone": "b"}},
            "spec": {"taints": [taint("team", "NoSchedule"), taint("node.kubernetes.io/unschedulable", "NoSchedule")]},
            "status": {"allocatable": {"cpu": "2", "memory": "1Gi"}},
        }))
        .unwrap();
        let in_zones = |operator: &str| {
            let term = json!({"matchExpressions": [{"key": "zone", "operator": operator, "values": ["a"]}]});
            let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}});
            json!({"affinity": {"nodeAffinity": required}})
        };
        let needs = |resources: Value| json!({"containers": [{"name": "main", "resources": resources}]});
        for (mut spec, expected) in [
            (json!({"nodeSelector": {"zone": "b"}}), true),
            (json!({"nodeSelector": {"zone": "a"}}), false),
            (in_zones("NotIn"), true),
            (in_zones("In"), false),
            (json!({"tolerations": [{"key": "team", "value": "b"}]}), false),
            (json!({"tolerations": [{"operator": "Exists"}]}), true),
            (json!({"nodeName": "two"}), false),
            (needs(json!({"requests": {"cpu": "2000m", "memory": "1e9"}, "limits": {"cpu": "8"}})), true),
            (needs(json!({"limits": {"memory": "1025Mi"}})), false),
            (needs(json!({"limits": {"example.com/gpu": "1"}})), true),
        ] {
            let fields = spec.as_object_mut().unwrap();
            fields.entry("containers").or_insert(json!([]));
            fields.entry("tolerations").or_insert(json!([{"key": "team", "value": "a"}]));
            assert_eq!(accepts(&node, &from_value(spec.clone()).unwrap()), expected, "{spec}");
        }
    }
}
