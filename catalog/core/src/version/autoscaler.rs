//! Converts HorizontalPodAutoscalers between `autoscaling/v1` and `v2`. The fields that `v1` lacks are JSON in annotations.
//!
//! Source: `pkg/apis/autoscaling/v1/conversion.go` in Kubernetes 1.36.

use serde_json::{Map, Value, json};

use super::annotation::{behavior_from_v1, behavior_to_v1, write};
use super::metric::{self, Part};
use crate::kind::GroupResource;

/// The common start of the names of the annotations.
pub const ANNOTATION_PREFIX: &str = "autoscaling.alpha.kubernetes.io/";

const ANNOTATIONS: [&str; 6] =
    ["metrics", "current-metrics", "behavior", "conditions", "scale-up-tolerance", "scale-down-tolerance"];

/// The target of an autoscaler without metrics, in percent.
const DEFAULT_UTILIZATION: u8 = 80;

pub(super) fn is_resource(resource: &GroupResource) -> bool {
    resource.group == "autoscaling" && resource.resource == "horizontalpodautoscalers"
}

/// Converts an object of `v2`, except for its `apiVersion`.
pub(super) fn to_v1(object: &mut Value) {
    let spec = section(object, "spec");
    let metrics = take_list(spec, "metrics");
    let behavior = spec.remove("behavior").filter(Value::is_object);
    if let Some(target) = metrics.iter().find_map(|metric| cpu_utilization(metric, "target")) {
        spec.insert("targetCPUUtilizationPercentage".to_owned(), target.clone());
    }
    let status = section(object, "status");
    let current = take_list(status, "currentMetrics");
    let conditions = take_list(status, "conditions");
    if let Some(utilization) = current.iter().rev().find_map(|metric| cpu_utilization(metric, "current")) {
        status.insert("currentCPUUtilizationPercentage".to_owned(), utilization.clone());
    }
    status.entry("currentReplicas").or_insert(0.into());

    let annotation_metrics = metrics.iter().filter(|metric| cpu_utilization(metric, "target").is_none());
    let values = [
        ("metrics", annotation_metrics.map(|one| metric::to_v1(one, Part::Spec)).collect()),
        ("current-metrics", current.iter().map(|one| metric::to_v1(one, Part::Status)).collect()),
        ("behavior", behavior.as_ref().map_or_else(|| json!([]), behavior_to_v1)),
        ("conditions", Value::Array(conditions)),
    ];
    take_annotations(object);
    if let Some(metadata) = object.get_mut("metadata") {
        for (name, value) in values.into_iter().filter(|(_, value)| *value != json!([])) {
            section(metadata, "annotations").insert(format!("{ANNOTATION_PREFIX}{name}"), write(&value).into());
        }
    }
}

/// Converts an object of `v1`, except for its `apiVersion`. A malformed annotation is dropped, as in Kubernetes.
pub(super) fn to_v2(object: &mut Value) {
    let annotations = take_annotations(object);
    let list = |name: &str| annotations.get(name)?.as_array().filter(|items| items.iter().all(Value::is_object));
    let convert_metrics =
        |name, part| list(name).map(|all| Vec::from_iter(all.iter().map(|one| metric::to_v2(one, part))));
    let cpu = |member: &str, value: Value| json!({"type": "Resource", "resource": {"name": "cpu", member: value}});

    let spec = section(object, "spec");
    let mut metrics = convert_metrics("metrics", Part::Spec).unwrap_or_default();
    let target = spec.remove("targetCPUUtilizationPercentage");
    if let Some(target) = target.or_else(|| metrics.is_empty().then(|| DEFAULT_UTILIZATION.into())) {
        metrics.push(cpu("target", json!({"type": "Utilization", "averageUtilization": target})));
    }
    spec.insert("metrics".to_owned(), metrics.into());
    let behavior = annotations.get("behavior").map(behavior_from_v1);
    let behavior = behavior.filter(|behavior| behavior["scaleUp"].is_object() || behavior["scaleDown"].is_object());
    spec.extend(behavior.map(|behavior| ("behavior".to_owned(), behavior)));

    let status = section(object, "status");
    let utilization = status.remove("currentCPUUtilizationPercentage");
    let only_cpu = utilization.map(|utilization| vec![cpu("current", json!({"averageUtilization": utilization}))]);
    status.insert("currentMetrics".to_owned(), convert_metrics("current-metrics", Part::Status).or(only_cpu).into());
    let conditions = list("conditions").filter(|conditions| !conditions.is_empty());
    status.extend(conditions.map(|conditions| ("conditions".to_owned(), conditions.clone().into())));
    status.retain(|name, value| name != "currentReplicas" || *value != 0);
}

/// The percentage in the `target` or in the `current` value of a CPU metric.
fn cpu_utilization<'a>(metric: &'a Value, member: &str) -> Option<&'a Value> {
    let is_cpu = metric["type"] == "Resource" && metric["resource"]["name"] == "cpu";
    Some(&metric["resource"][member]["averageUtilization"]).filter(|value| is_cpu && !value.is_null())
}

/// Removes the annotations, and returns the valid ones by their short names.
fn take_annotations(object: &mut Value) -> Map<String, Value> {
    let Some(Value::Object(all)) = object.pointer_mut("/metadata/annotations") else { return Map::new() };
    let take = |name: &str| {
        let text = all.remove(&format!("{ANNOTATION_PREFIX}{name}"))?;
        Some((name.to_owned(), serde_json::from_str(text.as_str()?).ok()?))
    };
    ANNOTATIONS.into_iter().filter_map(take).collect()
}

fn take_list(members: &mut Map<String, Value>, name: &str) -> Vec<Value> {
    if let Some(Value::Array(items)) = members.remove(name) { items } else { Vec::new() }
}

/// Returns the JSON object at `parent[name]`. If the parent or child is not an object, it is replaced with an empty
/// one.
fn section<'a>(parent: &'a mut Value, name: &str) -> &'a mut Map<String, Value> {
    if !parent.is_object() {
        *parent = json!({});
    }
    if !parent[name].is_object() {
        parent[name] = json!({});
    }
    parent[name].as_object_mut().expect("the child is an object")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hpa_conversion_drops_malformed_annotations_and_uses_default_cpu_target() {
        let annotations = ["metrics", "conditions", "behavior"].into_iter().zip(["[1]", "", "{}"]);
        let annotations: Value = annotations.map(|(name, text)| (format!("{ANNOTATION_PREFIX}{name}"), text)).collect();
        let mut object = json!({"metadata": {"annotations": annotations}, "status": {"currentReplicas": 0}});
        to_v2(&mut object);
        let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}});
        let spec = json!({"metrics": [{"type": "Resource", "resource": cpu}]});
        assert_eq!(object, json!({"metadata": {"annotations": {}}, "spec": spec, "status": {"currentMetrics": null}}));
    }

    #[test]
    fn values_of_the_wrong_type_cause_no_panic() {
        let odd = [json!(null), json!(1), json!("a"), json!([1, [], {"object": 1, "pods": []}]), json!({"scaleUp": 1})];
        for value in odd {
            let parts = json!({"metrics": value, "behavior": value, "currentMetrics": value, "conditions": value});
            for mut object in [value.clone(), json!({"metadata": value, "spec": parts, "status": parts})] {
                to_v1(&mut object);
                to_v2(&mut object);
                assert!(object["spec"]["metrics"].is_array());
            }
        }
    }
}
