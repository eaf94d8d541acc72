//! The tables of the kinds that size, limit and schedule pods.

use serde_json::Value;

use super::column::{AGE, Column, NAME, Object};
use super::text::{NONE, UNKNOWN, UNSET, count, entries, items, join_truncated, or, scalar, text};

/// HorizontalPodAutoscaler columns. They expect an `autoscaling/v2` object.
pub(super) const AUTOSCALER: &[Column] = &[
    NAME,
    Column::new("Reference", "The scaled object.", |o| {
        let target = &o.spec["scaleTargetRef"];
        format!("{}/{}", text(&target["kind"]), text(&target["name"])).into()
    }),
    Column::new("Targets", "The current and the wanted values of the metrics.", |o| {
        let metrics = items(&o.spec["metrics"]).iter().enumerate();
        let metrics = metrics.map(|(index, spec)| metric(spec, &o.status["currentMetrics"][index]));
        or(&join_truncated(metrics, 2, ", "), NONE).into()
    }),
    Column::new("MinPods", "The fewest pods.", |o| scalar(&o.spec["minReplicas"], UNSET).into()),
    Column::new("MaxPods", "The most pods.", |o| count(&o.spec["maxReplicas"]).into()),
    Column::new("Replicas", "Existing pods.", |o| count(&o.status["currentReplicas"]).into()),
    AGE,
];

pub(super) const DISRUPTION_BUDGET: &[Column] = &[
    NAME,
    Column::new("Min Available", "Pods that must stay.", |o| scalar(&o.spec["minAvailable"], "N/A").into()),
    Column::new("Max Unavailable", "Pods that may be missing.", |o| scalar(&o.spec["maxUnavailable"], "N/A").into()),
    Column::new("Allowed Disruptions", "Pods that may be evicted now.", |o| {
        count(&o.status["disruptionsAllowed"]).into()
    })
    .typed("integer"),
    AGE,
];

pub(super) const QUOTA: &[Column] = &[
    NAME,
    Column::new("Request", "The use of the quotas for requests and objects.", |o| quotas(o, false)),
    Column::new("Limit", "The use of the quotas for limits.", |o| quotas(o, true)),
    AGE,
];

pub(super) const PRIORITY_CLASS: &[Column] = &[
    NAME,
    Column::new("Value", "The priority.", |o| count(&o.root["value"]).into()).typed("integer"),
    Column::new("Global-Default", "Whether it applies to pods without a class.", |o| {
        (o.root["globalDefault"] == true).into()
    })
    .typed("boolean"),
    AGE,
    Column::new("PreemptionPolicy", "Whether other pods are evicted.", |o| text(&o.root["preemptionPolicy"]).into()),
];

pub(super) const RUNTIME_CLASS: &[Column] =
    &[NAME, Column::new("Handler", "The runtime's configuration.", |o| text(&o.root["handler"]).into()), AGE];

pub(super) const POD_GROUP: &[Column] = &[
    NAME,
    Column::new("Policy", "Basic or Gang.", |o| {
        if o.spec["schedulingPolicy"]["gang"].is_null() { "Basic" } else { "Gang" }.into()
    }),
    Column::new("Workload", "The Workload with the template.", |o| {
        o.spec["podGroupTemplateRef"]["workload"]["workloadName"].as_str().unwrap_or(NONE).into()
    }),
    Column::new("Status", "The state of the scheduling.", |o| {
        match (o.condition("DisruptionTarget"), o.condition("PodGroupScheduled")) {
            (Value::Null, Value::Null) => "Pending",
            (Value::Null, scheduled) if scheduled["status"] == "True" => "Scheduled",
            (Value::Null, _) => "Unschedulable",
            (disruption, _) => text(&disruption["reason"]),
        }
        .into()
    }),
    AGE,
];

/// Formats a metric as `current/target`.
fn metric(spec: &Value, status: &Value) -> String {
    let source = match text(&spec["type"]) {
        "External" => "external",
        "Object" => "object",
        "Pods" => "pods",
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        _ => return "<unknown type>".to_owned(),
    };
    let target = &spec[source]["target"];
    let current = &status[source]["current"];
    let pair = |field: &str| format!("{}/{}", scalar(&current[field], UNKNOWN), scalar(&target[field], UNKNOWN));
    let percent =
        |parent: &Value, absent: &str| parent["averageUtilization"].as_i64().map_or(absent.into(), |n| format!("{n}%"));
    let resource = text(&spec[source]["name"]);
    match (source, target["averageValue"].is_null()) {
        ("pods", _) => pair("averageValue"),
        ("external" | "object", true) => pair("value"),
        ("external" | "object", false) => format!("{} (avg)", pair("averageValue")),
        (_, true) => format!("{resource}: {}/{}", percent(current, UNKNOWN), percent(target, "<auto>")),
        (_, false) => format!("{resource}: {}", pair("averageValue")),
    }
}

fn quotas(quota: &Object<'_>, of_limits: bool) -> Value {
    let hard = entries(&quota.status["hard"]).filter(|(name, _)| name.starts_with("limits.") == of_limits);
    let mut hard = Vec::from_iter(hard);
    hard.sort_unstable();
    let usage = |(name, hard): (&str, &str)| format!("{name}: {}/{hard}", or(text(&quota.status["used"][name]), "0"));
    Vec::from_iter(hard.into_iter().map(usage)).join(", ").into()
}
