//! The names, labels and limits of distribution.

use std::collections::BTreeMap;

use super::model::{Feed, Reference};
use crate::names::{fingerprint, is_dns_label, is_label};

/// The API group of all distribution kinds.
pub const GROUP: &str = "apps.clusternet.io";
/// The API version of all distribution kinds.
pub const API_VERSION: &str = "apps.clusternet.io/v1alpha1";
/// The default namespace of Manifests.
pub const RESERVED_NAMESPACE: &str = "clusternet-reserved";
/// The finalizer of a Subscription.
pub const FINALIZER: &str = "apps.clusternet.io/finalizer";

/// The label with the API group of a Manifest's object.
pub const CONFIG_GROUP_LABEL: &str = "apps.clusternet.io/config.group";
/// The label with the version of a Manifest's object.
pub const CONFIG_VERSION_LABEL: &str = "apps.clusternet.io/config.version";
/// The label with the kind of a Manifest's object.
pub const CONFIG_KIND_LABEL: &str = "apps.clusternet.io/config.kind";
/// The label with the namespace of a Manifest's object.
pub const CONFIG_NAMESPACE_LABEL: &str = "apps.clusternet.io/config.namespace";
/// The label with the [`label_value`] of the name of a Manifest's object.
pub const CONFIG_NAME_LABEL: &str = "apps.clusternet.io/config.name";
/// The label with the namespace of the Subscription that produced an object.
pub const SUBSCRIPTION_NAMESPACE_LABEL: &str = "apps.clusternet.io/subs.namespace";
/// The label with the [`label_value`] of that Subscription's name.
pub const SUBSCRIPTION_NAME_LABEL: &str = "apps.clusternet.io/subs.name";

/// The annotation that turns off the shadow API's dry run.
pub const SKIP_VALIDATING_ANNOTATION: &str = "apps.clusternet.io/skip-validating";
/// The annotation that names the Description of a deployed object.
pub const OWNED_BY_ANNOTATION: &str = "apps.clusternet.io/owned-by-description";
/// The annotation that identifies the Subscription and the ManagedCluster for which an object was produced.
pub const ORIGIN_ANNOTATION: &str = "fleet.etcd-sync.io/origin";
/// The annotation with the hashes of a Description's inputs.
pub const INPUTS_ANNOTATION: &str = "fleet.etcd-sync.io/inputs";
/// Set this annotation to `true` to uninstall when a Subscription with an owner reference is deleted.
pub const UNINSTALL_ANNOTATION: &str = "fleet.etcd-sync.io/uninstall-on-delete";
/// The annotation with which a user lets a Subscription uninstall from many deselected clusters. The status names the value.
pub const APPROVE_UNINSTALL_ANNOTATION: &str = "fleet.etcd-sync.io/approve-uninstall";
/// The annotation with which a user confirms the labels of a restored ManagedCluster. Its value must be the current
/// UID, which changes on a restore, so a confirmation from a backup is not valid.
pub const CONFIRM_LABELS_ANNOTATION: &str = "fleet.etcd-sync.io/confirm-labels";
/// The annotation with the labels of the ManagedCluster for which a Base was written.
pub const CLUSTER_LABELS_ANNOTATION: &str = "fleet.etcd-sync.io/cluster-labels";
/// The annotation with the taints and the sub-group size for which a Base was written.
pub const PLACEMENT_ANNOTATION: &str = "fleet.etcd-sync.io/placement";
/// Set this annotation to `true` to pause a Subscription's rollout. A field of the spec would apply `ApplyLater` overrides.
pub const PAUSE_ANNOTATION: &str = "fleet.etcd-sync.io/rollout-paused";
/// The annotation that gives the failed clusters of a stopped rollout more time. Its value is the status's `resumeToken`.
pub const RETRY_ANNOTATION: &str = "fleet.etcd-sync.io/rollout-retry";
/// The annotation that continues a rollout without its failed, silent or blocked clusters. Its value is the status's `resumeToken`.
pub const SKIP_ANNOTATION: &str = "fleet.etcd-sync.io/rollout-skip";
/// The annotation that asks for a new status of a Subscription, or a new observation of a Description or a HelmRelease. The
/// answer repeats its value in `observedRefresh`.
pub const REFRESH_ANNOTATION: &str = "fleet.etcd-sync.io/refresh";
/// The annotation with the UID of the Subscription that a [`record`] or a deployed object belongs to. On a Helm revision, it is
/// a label.
pub const SUBSCRIPTION_UID: &str = "fleet.etcd-sync.io/subscription-uid";
/// The annotation with which a user lets children apply a state that is older than theirs. Its value is the present Unix time in
/// seconds, so it does not cover a later loss.
pub const CONFIRM_OLDER_ANNOTATION: &str = "fleet.etcd-sync.io/confirm-older-state";

/// The header with the original API version of a request to the shadow API, whose paths have no group.
pub const SHADOW_VERSION_HEADER: &str = "x-shadow-api-version";

/// The maximum number of feeds in a Subscription.
pub const MAX_FEEDS: usize = 500;
/// The maximum number of clusters that a Subscription may select.
pub const MAX_CLUSTERS: usize = 2000;
/// The limit on a Subscription's divided workloads times its clusters, so that the division fits into its [`record`].
pub const MAX_SHARES: usize = 5000;
/// The maximum number of stages in a rollout.
pub const MAX_STAGES: usize = 50;
/// The size limit of a Manifest's object, as JSON.
pub const MAX_MANIFEST_BYTES: usize = 1 << 20;
/// The limit on the total size of a Description's rendered objects, as JSON.
pub const MAX_DESCRIPTION_BYTES: usize = 1 << 20;
/// The size limit of an override's value.
pub const MAX_OVERRIDE_BYTES: usize = 256 << 10;
/// The limit on the total size of the override copies stored in a Base.
pub const MAX_COPIED_BYTES: usize = 512 << 10;
/// The size limit of an annotation that stores claims or labels.
pub const MAX_ANNOTATION_BYTES: usize = 64 << 10;
/// The maximum number of overrides for one object in one cluster.
pub const MAX_OVERRIDES: usize = 100;

/// The name of an object's Manifest, such as `deployments.apps.foo.my-nginx`. The group and the namespace may be empty.
pub fn manifest(plural: &str, group: &str, namespace: &str, name: &str) -> String {
    let parts = [plural, group, namespace, name];
    let joined = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(".");
    let is_unambiguous = is_dns_label(name) && !group.contains('.');
    if is_unambiguous && joined.len() <= 253 { joined } else { with_hash(&joined, &parts.join("/"), 253) }
}

/// The labels of an object's Manifest. Feeds find a Manifest only through them.
pub fn manifest_labels(object: &Feed) -> BTreeMap<String, String> {
    let labels = [
        (CONFIG_GROUP_LABEL, object.group()),
        (CONFIG_VERSION_LABEL, object.version()),
        (CONFIG_KIND_LABEL, &object.kind),
        (CONFIG_NAMESPACE_LABEL, &object.namespace),
        (CONFIG_NAME_LABEL, &object.name),
    ];
    labels.into_iter().map(|(key, value)| (key.to_owned(), label_value(value))).collect()
}

/// The labels of the objects that a Subscription produces.
pub fn subscription_labels(subscription: &Reference) -> [(String, String); 2] {
    [(SUBSCRIPTION_NAMESPACE_LABEL, &subscription.namespace), (SUBSCRIPTION_NAME_LABEL, &subscription.name)]
        .map(|(key, value)| (key.to_owned(), label_value(value)))
}

/// The `observedRefresh` that answers an object's [`REFRESH_ANNOTATION`]. It is empty if there is no request.
pub fn requested_refresh(annotations: &BTreeMap<String, String>) -> String {
    annotations.get(REFRESH_ANNOTATION).map(|value| label_value(value)).unwrap_or_default()
}

/// The Secret in which the hub keeps the state of a Subscription.
pub fn record(Reference { namespace, name }: &Reference) -> Reference {
    Reference { namespace: namespace.clone(), name: format!("subscription-{}", hash(name)) }
}

/// The text itself if it is a valid label value, or else a valid form that ends in a hash.
pub fn label_value(text: &str) -> String {
    if is_label("key", text) { text.to_owned() } else { with_hash(text, text, 63) }
}

/// Joins names with dashes. A result that is too long for an object is shortened and ends in a hash.
pub fn joined(parts: &[&str]) -> String {
    let name = parts.join("-");
    if name.len() <= 253 { name } else { with_hash(&name, &name, 253) }
}

/// A hash of 16 hexadecimal digits.
pub fn hash(bytes: impl AsRef<[u8]>) -> String {
    fingerprint(bytes.as_ref())[..16].to_owned()
}

fn with_hash(text: &str, seed: &str, limit: usize) -> String {
    let safe = text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' });
    format!("{}-{}", safe.take(limit - 17).collect::<String>(), hash(seed)).trim_start_matches('-').to_owned()
}
