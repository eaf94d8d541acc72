//! The facts about objects in a child that decide their deletion.

use serde_json::Value;

use crate::distribution::deploy::objects::{is_core, is_custom, items, owner};
use crate::distribution::deploy::standby::has_local_labels;
use crate::distribution::model::{Feed, Reference};
use crate::distribution::names::SUBSCRIPTION_UID;

/// The ConfigMaps that Kubernetes, OpenShift and Istio publish in every namespace.
const PUBLISHED_CONFIG_MAPS: [&str; 3] = ["kube-root-ca.crt", "openshift-service-ca.crt", "istio-ca-root-cert"];

/// An object in the child, without its contents.
#[derive(Clone, Debug, Default)]
pub struct LiveObject {
    /// The kind and the name.
    pub id: Feed,
    pub uid: String,
    /// The creation time, in a form that sorts as text.
    pub created: String,
    /// The time at which its deletion began.
    pub deleted: Option<String>,
    pub finalizers: Vec<String>,
    /// The owner references, with their UIDs. The namespace is that of this object.
    pub owners: Vec<(Feed, String)>,
    /// The value of the annotation `owned-by-description`.
    pub description: Option<String>,
    /// The UID of that Description's Subscription.
    pub subscription: Option<String>,
    /// Whether its labels keep it from being synchronized.
    pub has_local_labels: bool,
    /// The release that Helm's annotations name.
    pub release: Option<Reference>,
    /// If this object is a Secret in which Helm stores a revision: the release that the revision belongs to.
    pub revision_of: Option<Reference>,
    /// Whether it has `helm.sh/resource-policy: keep`.
    pub has_keep_policy: bool,
    /// Whether it is a by-product that holds no user's data, such as the default ServiceAccount.
    pub is_disposable: bool,
    /// The kind that this CRD defines.
    pub defined_kind: String,
}

/// An object that would be deleted with a deletion candidate, or would break without it.
#[derive(Clone, Debug, Default)]
pub struct Dependent {
    pub object: LiveObject,
    /// The name that its CRD has, if it is a custom resource.
    pub crd: String,
    /// The top-level owner, or the object itself if it has no owner. `None` if the owners are gone, so that the garbage
    /// collector will delete the object.
    pub root: Option<LiveObject>,
}

impl LiveObject {
    /// Reads an object. Except for a CRD, the metadata is enough.
    pub fn of(id: Feed, object: &Value) -> LiveObject {
        let metadata = &object["metadata"];
        let optional = |value: &Value| value.as_str().map(str::to_owned);
        let text = |value: &Value| optional(value).unwrap_or_default();
        let annotation = |key: &str| optional(&metadata["annotations"][key]);
        let owners = items(&metadata["ownerReferences"]).map(|owner| {
            let api_version = text(&owner["apiVersion"]);
            let kind = text(&owner["kind"]);
            let name = text(&owner["name"]);
            (Feed { api_version, kind, namespace: id.namespace.clone(), name }, text(&owner["uid"]))
        });
        let release = annotation("meta.helm.sh/release-namespace").zip(annotation("meta.helm.sh/release-name"));
        let is_revision = is_core(&id, "Secret") && metadata["labels"]["owner"] == "helm";
        let is_disposable = match (id.group(), id.kind.as_str()) {
            ("", "Endpoints") | ("coordination.k8s.io", "Lease") => true,
            ("", "ServiceAccount") if id.name == "default" => true,
            ("", "ConfigMap") if PUBLISHED_CONFIG_MAPS.contains(&id.name.as_str()) => true,
            ("", "Secret") if annotation("kubernetes.io/service-account.uid").is_some() => true,
            ("", "PersistentVolumeClaim") => false,
            // Helm never uninstalls hook objects, so they are leftovers that must not block a deletion.
            _ => annotation("helm.sh/hook").is_some() && !is_custom(&id),
        };
        LiveObject {
            uid: text(&metadata["uid"]),
            created: text(&metadata["creationTimestamp"]),
            deleted: optional(&metadata["deletionTimestamp"]),
            finalizers: Vec::from_iter(items(&metadata["finalizers"]).map(text)),
            owners: Vec::from_iter(owners),
            description: owner(object).map(str::to_owned),
            subscription: annotation(SUBSCRIPTION_UID),
            has_local_labels: has_local_labels(&id, object),
            release: release.map(|(namespace, name)| Reference { namespace, name }),
            revision_of: is_revision
                .then(|| Reference { namespace: id.namespace.clone(), name: text(&metadata["labels"]["name"]) }),
            has_keep_policy: annotation("helm.sh/resource-policy")
                .is_some_and(|policy| policy.trim().eq_ignore_ascii_case("keep")),
            is_disposable,
            defined_kind: text(&object["spec"]["names"]["kind"]),
            id,
        }
    }

    /// Whether this object was created by a Description in this dedicated namespace.
    pub fn is_created_by(&self, namespace: &str) -> bool {
        self.description.as_ref().and_then(|owner| owner.split_once('.')).is_some_and(|(owner, _)| owner == namespace)
    }

    /// Whether this is the Namespace or the CRD of `object`, so that its deletion would also delete `object`.
    pub(super) fn contains(&self, object: &Feed) -> bool {
        if is_core(&self.id, "Namespace") {
            return self.id.name == object.namespace;
        }
        let is_group = |(_, group): (&str, &str)| object.api_version.is_empty() || group == object.group();
        !self.defined_kind.is_empty()
            && self.defined_kind == object.kind
            && self.id.name.split_once('.').is_some_and(is_group)
    }
}
