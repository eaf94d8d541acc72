//! Objects that differ between versions, and CRDs with many forms of printer columns.

use etcd_sync_harness::kube::objects::{self, GROUP};
use etcd_sync_harness::tools::KubernetesVersion;
use serde_json::{Value, json};

use crate::controller::site::NAMESPACE;

/// The types and paths of the columns of a Gadget in `v1`.
const COLUMNS: [(&str, &str); 40] = [
    ("string", r#".status.conditions[?(@.type=="Ready")].status"#),
    ("string", ".status.conditions[?(@.type == 'Synced')].message"),
    ("string", r#".status.conditions[?(@.type!="Ready")].type"#),
    ("string", r#".status.conditions[?(@.message=="a (b)")].type"#),
    ("string", ".status.conditions[?(@.message)].type"),
    ("string", ".status.conditions[?(@.count>=2)].type"),
    ("string", ".status.conditions[?(@.count<1.5)].type"),
    ("string", ".status.conditions[?(@.final==true)].type"),
    ("string", ".status.conditions[-1].type"),
    ("string", ".status.conditions[-1:].type"),
    ("string", ".status.conditions[1:2].type"),
    ("string", ".status.conditions[:5].type"),
    ("string", ".status.conditions[7].type"),
    ("string", ".status.conditions[*].type"),
    ("string", ".status.conditions[].type"),
    ("string", ".status.conditions[1,0].type"),
    ("string", ".status..message"),
    ("string", ".status.conditions"),
    ("string", r".metadata.labels.app\.kubernetes\.io/part-of"),
    ("string", r".metadata.labels['app\.kubernetes\.io/part-of']"),
    ("string", ".metadata.labels['app.kubernetes.io/part-of']"),
    ("string", ".spec['absent','size']"),
    ("string", ".spec.only.*"),
    ("string", ".spec.size"),
    ("string", ".spec.large"),
    ("string", ".spec.ratio"),
    ("string", ".spec.on"),
    ("string", ".spec.nothing"),
    ("string", ".spec.size[0]"),
    ("integer", ".spec.size"),
    ("integer", ".spec.ratio"),
    ("integer", ".spec.when"),
    ("number", ".spec.size"),
    ("number", ".spec.ratio"),
    ("boolean", ".spec.on"),
    ("boolean", ".spec.size"),
    ("date", ".spec.when"),
    ("date", ".spec.only.key"),
    ("date", ".spec.empty"),
    ("date", ".spec.absent"),
];

/// A CRD with the storage version `v1` and the preferred version `v2`.
pub fn crd(kind: &str, columns: [Value; 2], conversion: &Value) -> Value {
    let mut crd = objects::crd(kind, "Namespaced");
    let template = crd["spec"]["versions"][0].take();
    let version = |(name, columns): (&str, Value)| {
        let schema = &template["schema"];
        json!({"name": name, "served": true, "storage": name == "v1", "schema": schema, "additionalPrinterColumns": columns})
    };
    crd["spec"]["versions"] = ["v1", "v2"].into_iter().zip(columns).map(version).collect();
    crd["spec"]["conversion"] = conversion.clone();
    crd
}

/// A CRD whose objects the [`super::webhook::Webhook`] converts.
pub fn converted_crd(kind: &str, conversion: &Value) -> Value {
    let size = |path: &str| json!({"name": "Size", "type": "integer", "jsonPath": path});
    let described =
        json!({"name": "Capacity", "type": "string", "jsonPath": ".spec.capacity", "description": "In litres."});
    crd(kind, [json!([size(".spec.size")]), json!([size(".spec.capacity"), described])], conversion)
}

/// A CRD without conversion. Its `v2` has the default columns, and its `v1` has an invalid one before the last.
pub fn gadget_crd() -> Value {
    let columns = COLUMNS.into_iter().chain([("string", ".spec.size, .spec.on"), ("string", ".spec.size")]);
    let columns = columns.enumerate().map(|(index, (kind, path))| {
        let format = if kind == "integer" { "int32" } else { "" };
        json!({"name": format!("C{index}"), "type": kind, "format": format, "priority": index % 3, "jsonPath": path})
    });
    crd("Gadget", [columns.collect(), Value::Null], &Value::Null)
}

pub fn gadget() -> Value {
    let mut gadget = objects::custom("Gadget", NAMESPACE, "full", &[]);
    gadget["metadata"]["labels"] = json!({"app.kubernetes.io/part-of": "shop"});
    gadget["spec"] = json!({
        "size": 3, "ratio": 2.75, "large": 1_500_000.5, "on": false, "nothing": null, "empty": "", "only": {"key": "value"},
        "when": "2001-02-03T04:05:06.7+01:00",
    });
    gadget["status"] = json!({"conditions": [
        {"type": "Ready", "status": "True", "count": 1, "final": false},
        {"type": "Synced", "status": "False", "count": 2, "message": "<late> & \"lost\""},
        {"type": "Done", "status": "True", "final": true, "message": "a (b)"},
    ]});
    gadget
}

pub fn custom_path(version: &str, plural: &str) -> String {
    format!("/apis/{GROUP}/{version}/namespaces/{NAMESPACE}/{plural}")
}

/// Autoscalers in `v2`: one with every kind of metric, and one with only defaults.
pub fn autoscalers() -> [Value; 2] {
    let metric = json!({"name": "hits", "selector": {
        "matchLabels": {"type": "a", "kind": "b", "name": "c"},
        "matchExpressions": [{"key": "verb", "operator": "In", "values": ["GET"]}],
    }});
    let service = json!({"apiVersion": "v1", "kind": "Service", "name": "web"});
    let sources = [
        ("Resource", json!({"name": "memory"}), json!({"averageValue": "1Gi"})),
        ("ContainerResource", json!({"name": "cpu", "container": "main"}), json!({"averageUtilization": 30})),
        ("Pods", json!({"metric": metric}), json!({"averageValue": "1500m"})),
        ("Object", json!({"metric": metric, "describedObject": service}), json!({"value": "2k"})),
        ("Object", json!({"metric": {"name": "b"}, "describedObject": service}), json!({"averageValue": "3"})),
        ("External", json!({"metric": metric}), json!({"value": "4"})),
        ("External", json!({"metric": {"name": "c"}}), json!({"averageValue": "5"})),
        ("Resource", json!({"name": "cpu"}), json!({"averageUtilization": 60})),
    ];
    let (mut metrics, mut current) = (Vec::new(), Vec::new());
    for (kind, source, value) in sources {
        let (member, mut spec, mut status) = (kind[..1].to_lowercase() + &kind[1..], source.clone(), source);
        let is_value = value["value"].is_string();
        let target = if is_value {
            "Value"
        } else if value["averageValue"].is_string() {
            "AverageValue"
        } else {
            "Utilization"
        };
        (spec["target"], status["current"]) = (value.clone(), value);
        spec["target"]["type"] = target.into();
        // Set this quantity, because the conversion to `autoscaling/v1` turns an absent one into zero.
        let required = if matches!(kind, "Object" | "External") { "value" } else { "averageValue" };
        status["current"][required] = "7".into();
        metrics.push(json!({"type": kind, &member: spec}));
        current.push(json!({"type": kind, &member: status}));
    }
    let autoscaler = |name: &str| {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        json!({
            "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {"scaleTargetRef": target, "maxReplicas": 9}, "status": {},
        })
    };
    let mut full = autoscaler("full");
    full["spec"]["metrics"] = metrics.into();
    full["spec"]["behavior"] = json!({"scaleDown": {"selectPolicy": "Min", "tolerance": "50m"}});
    let condition = json!({"type": "AbleToScale", "status": "True", "reason": "Ready", "message": "1 < 2 & \"é\"",
        "lastTransitionTime": "2026-01-02T03:04:05Z"});
    full["status"] =
        json!({"currentReplicas": 2, "desiredReplicas": 3, "currentMetrics": current, "conditions": [condition]});
    [full, autoscaler("plain")]
}

/// An Event of each group, and a built-in object that the API server stores as beta.
pub fn others() -> [Value; 3] {
    let metadata = |name: &str| json!({"name": name, "namespace": NAMESPACE});
    let pod = |name: &str| json!({"apiVersion": "v1", "kind": "Pod", "namespace": NAMESPACE, "name": name});
    [
        json!({
            "apiVersion": "v1", "kind": "Event", "metadata": metadata("old"), "involvedObject": pod("a"), "type": "Normal",
            "reason": "Pulled", "message": "done", "count": 2, "source": {"component": "kubelet", "host": "n1"},
            "firstTimestamp": "2001-01-02T03:04:05Z", "lastTimestamp": "2001-01-02T03:04:06Z",
        }),
        json!({
            "apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": metadata("new"), "regarding": pod("b"),
            "related": pod("a"), "type": "Warning", "reason": "Failed", "note": "no node", "action": "Bind",
            "eventTime": "2001-01-02T03:04:05.000006Z", "reportingController": "scheduler", "reportingInstance": "s1",
        }),
        stored_as_beta().2,
    ]
}

/// A resource that has just reached v1, and is still stored as beta: its group, its name and an object.
pub fn stored_as_beta() -> (&'static str, &'static str, Value) {
    if KubernetesVersion::default() == KubernetesVersion::V1_34 {
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass", "metadata": {"name": "fast"},
            "driverName": "csi.example.com", "parameters": {"iops": "500"},
        });
        return ("storage.k8s.io", "volumeattributesclasses", class);
    }
    let mutation =
        json!({"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/a'}]"}});
    let rule =
        json!({"apiGroups": ["example.org"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["none"]});
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingAdmissionPolicy", "metadata": {"name": "unbound"},
        "spec": {"matchConstraints": {"resourceRules": [rule]}, "mutations": [mutation], "reinvocationPolicy": "Never"},
    });
    ("admissionregistration.k8s.io", "mutatingadmissionpolicies", policy)
}
