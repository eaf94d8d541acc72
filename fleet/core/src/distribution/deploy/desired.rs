//! The object that the deployer applies: the listed one, without the fields that the child's controllers own.
//!
//! A field is omitted only after another manager has taken it, because server-side apply resets a field that loses its last one.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::managers::{children, entries, is_deployer_entry, is_interactive_client, is_secret};
use crate::distribution::model::Feed;

/// Whether a HorizontalPodAutoscaler targets an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Autoscaler {
    Present,
    Absent,
    /// The autoscalers were not listed.
    #[default]
    Unknown,
}

/// The object to apply. `live` is the whole object in the child, or null.
pub fn desired(listed: &Value, live: &Value, autoscaler: Autoscaler) -> Value {
    let mut object = listed.clone();
    let feed = Feed::of(listed);
    if is_secret(listed) {
        convert_string_data(&mut object);
    }
    let owners = Vec::from_iter(entries(live).map(|entry| Owner { entry, fields: &entry["fieldsV1"] }));
    for (_, _, path, rule) in CONTROLLER_OWNED_FIELDS.iter().filter(|row| row.0 == feed.group() && row.1 == feed.kind) {
        omit_fields_owned_by_others(&mut object, live, &owners, path, &|field, now, entry| {
            rule.is_satisfied(listed, field, now, entry)
        });
    }
    // A custom resource can keep its replicas in any field.
    let scaled_paths = owners.iter().filter(|owner| is_scale(owner.entry)).map(|owner| first_path(owner.fields));
    for path in scaled_paths.chain([vec!["spec", "replicas"]]) {
        omit_fields_owned_by_others(&mut object, live, &owners, &path, &|_, _, entry| {
            autoscaler.cedes_replicas_to(entry)
        });
    }
    // Scaling to zero leaves the field without a manager. Omit it in that case too, so that the apply does not scale
    // the workload up again.
    let is_unowned = !owners.iter().any(|it| it.fields["f:spec"]["f:replicas"].is_object());
    if autoscaler == Autoscaler::Present && is_unowned && live["spec"]["replicas"] == 0 {
        object.get_mut("spec").and_then(Value::as_object_mut).and_then(|spec| spec.remove("replicas"));
    }
    let deployer_owns_replicas =
        owners.iter().any(|it| is_deployer_entry(it.entry) && it.fields["f:spec"]["f:replicas"].is_object());
    if autoscaler == Autoscaler::Present && deployer_owns_replicas && listed["spec"]["replicas"].is_null() {
        object.get_mut("spec").and_then(Value::as_object_mut).into_iter().for_each(|spec| {
            spec.insert("replicas".into(), live["spec"]["replicas"].clone());
        });
    }
    object
}

/// Whether [`desired`] depends on its argument `autoscaler`.
pub fn depends_on_autoscaler(listed: &Value, live: &Value) -> bool {
    (live["spec"]["replicas"].is_number() || entries(live).any(is_scale))
        && desired(listed, live, Autoscaler::Present) != desired(listed, live, Autoscaler::Absent)
}

/// Whether a HorizontalPodAutoscaler targets an object.
pub fn autoscaler_targets(autoscaler: &Value, object: &Feed) -> bool {
    let target = &autoscaler["spec"]["scaleTargetRef"];
    autoscaler["metadata"]["namespace"] == object.namespace
        && target["kind"] == object.kind
        && target["name"] == object.name
}

/// The condition under which the deployer omits a field that another field manager owns.
enum OmitRule {
    Always,
    /// The listed object has a value at this JSON pointer.
    With(&'static str),
    /// The listed value is empty, or has only some of the fields of the live one. Changes by people are reverted.
    Placeholder,
    /// The listed value is not a certificate, or an annotation requests CA injection.
    CaBundle,
}

const ADMISSION: &str = "admissionregistration.k8s.io";
const WEBHOOK_CA: &[&str] = &["webhooks", "*", "clientConfig", "caBundle"];
const FAILURE_POLICY: &[&str] = &["webhooks", "*", "failurePolicy"];
const CONVERSION_CA: &[&str] = &["spec", "conversion", "webhook", "clientConfig", "caBundle"];

/// The group, the kind and the path of fields that controllers write. `*` is each key of a map, or each named item of a list.
/// The controllers are those of Kubernetes, Kueue, Istio, and the injectors of certificates and pull secrets.
const CONTROLLER_OWNED_FIELDS: &[(&str, &str, &[&str], OmitRule)] = &[
    ("rbac.authorization.k8s.io", "ClusterRole", &["rules"], OmitRule::With("/aggregationRule")),
    (ADMISSION, "MutatingWebhookConfiguration", WEBHOOK_CA, OmitRule::CaBundle),
    (ADMISSION, "ValidatingWebhookConfiguration", WEBHOOK_CA, OmitRule::CaBundle),
    (ADMISSION, "ValidatingWebhookConfiguration", FAILURE_POLICY, OmitRule::With("/metadata/labels/istio.io~1rev")),
    ("apiextensions.k8s.io", "CustomResourceDefinition", CONVERSION_CA, OmitRule::CaBundle),
    ("apiregistration.k8s.io", "APIService", &["spec", "caBundle"], OmitRule::CaBundle),
    ("apps", "Deployment", &["metadata", "annotations", "deployment.kubernetes.io/revision"], OmitRule::Always),
    ("batch", "Job", &["spec", "suspend"], OmitRule::With("/metadata/labels/kueue.x-k8s.io~1queue-name")),
    ("", "ConfigMap", &["data", "*"], OmitRule::Placeholder),
    ("", "Secret", &["data", "*"], OmitRule::Placeholder),
    ("", "Endpoints", &["subsets"], OmitRule::Placeholder),
    ("", "PersistentVolume", &["spec", "claimRef"], OmitRule::Placeholder),
    ("", "PersistentVolumeClaim", &["spec", "storageClassName"], OmitRule::Placeholder),
    ("", "PersistentVolumeClaim", &["spec", "volumeName"], OmitRule::Placeholder),
    ("", "ServiceAccount", &["imagePullSecrets"], OmitRule::Placeholder),
];

/// The annotations of cert-manager's and OpenShift's injectors.
const INJECTIONS: [&str; 4] = [
    "cert-manager.io/inject-ca-from",
    "cert-manager.io/inject-ca-from-secret",
    "cert-manager.io/inject-apiserver-ca",
    "service.beta.openshift.io/inject-cabundle",
];

/// The field manager names that the HorizontalPodAutoscaler controller uses.
const HPA_MANAGERS: [&str; 2] = ["kube-controller-manager", "k3s"];

impl OmitRule {
    fn is_satisfied(&self, listed: &Value, field: &Value, live: &Value, entry: &Value) -> bool {
        match self {
            OmitRule::Always => true,
            OmitRule::With(pointer) => listed.pointer(pointer).is_some_and(|value| !value.is_null()),
            OmitRule::Placeholder => is_placeholder(field, live) && !is_interactive_client(entry),
            OmitRule::CaBundle => {
                let bundle = BASE64_STANDARD.decode(field.as_str().unwrap_or_default()).unwrap_or_default();
                !String::from_utf8_lossy(&bundle).contains("-----BEGIN")
                    || INJECTIONS.iter().any(|key| listed["metadata"]["annotations"][key].is_string())
            }
        }
    }
}

impl Autoscaler {
    /// Whether the deployer leaves the replica count to the manager of this `managedFields` entry. The entry alone is
    /// not enough, because it remains after its autoscaler is deleted.
    fn cedes_replicas_to(self, entry: &Value) -> bool {
        let is_controller = is_scale(entry) && !is_interactive_client(entry);
        match self {
            Autoscaler::Present => true,
            Autoscaler::Absent => is_controller && !HPA_MANAGERS.iter().any(|manager| entry["manager"] == *manager),
            Autoscaler::Unknown => is_controller,
        }
    }
}

/// An entry of `managedFields`, and its fields at one place in the object.
struct Owner<'a> {
    entry: &'a Value,
    fields: &'a Value,
}

/// A predicate over a field's desired value, live value and `managedFields` entry.
type FieldPredicate<'a> = &'a dyn Fn(&Value, &Value, &Value) -> bool;

/// Removes the fields at `path` that only other field managers own and that satisfy the predicate.
fn omit_fields_owned_by_others(
    listed: &mut Value,
    live: &Value,
    owners: &[Owner],
    path: &[&str],
    should_omit: FieldPredicate,
) {
    let owners_of_key = |key: String| {
        Vec::from_iter(owners.iter().filter_map(|it| Some(Owner { entry: it.entry, fields: it.fields.get(&key)? })))
    };
    match (listed, path) {
        (Value::Object(fields), [last]) => fields.retain(|name, field| {
            let owners = if *last == "*" || last == name { owners_of_key(format!("f:{name}")) } else { Vec::new() };
            owners.iter().any(|owner| is_deployer_entry(owner.entry))
                || !owners.iter().any(|owner| should_omit(field, &live[name], owner.entry))
        }),
        (Value::Object(fields), [name, rest @ ..]) => {
            if let Some(field) = fields.get_mut(*name) {
                omit_fields_owned_by_others(field, &live[name], &owners_of_key(format!("f:{name}")), rest, should_omit);
            }
        }
        (Value::Array(items), ["*", rest @ ..]) => {
            for item in items {
                let live = live.as_array().into_iter().flatten().find(|live| live["name"] == item["name"]);
                let owners = owners_of_key(format!("k:{}", json!({"name": item["name"]})));
                omit_fields_owned_by_others(item, live.unwrap_or(&Value::Null), &owners, rest, should_omit);
            }
        }
        _ => {}
    }
}

fn is_placeholder(listed: &Value, live: &Value) -> bool {
    match listed {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.iter().all(|(name, field)| live[name] == *field),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn is_scale(entry: &Value) -> bool {
    entry["subresource"] == "scale"
}

fn first_path(fields: &Value) -> Vec<&str> {
    let nodes = std::iter::successors(children(fields).next(), |(_, node)| children(node).next());
    nodes.filter_map(|(key, _)| key.strip_prefix("f:")).collect()
}

/// Moves a Secret's `stringData` into `data`. The API server does not track keys that came from `stringData`, so it
/// would never remove them. Invalid values are left for the API server to reject.
fn convert_string_data(secret: &mut Value) {
    let is_valid = |texts: &&serde_json::Map<_, _>| texts.values().all(|text| text.is_string() || text.is_null());
    let is_convertible = secret["data"].is_null() || secret["data"].is_object();
    let Some(texts) = secret["stringData"].as_object().filter(is_valid).filter(|_| is_convertible).cloned() else {
        return;
    };
    for (key, text) in texts.iter().filter_map(|(key, text)| Some((key, text.as_str()?))) {
        secret["data"][key] = BASE64_STANDARD.encode(text).into();
    }
    secret.as_object_mut().and_then(|fields| fields.remove("stringData"));
}

#[cfg(test)]
mod tests;
