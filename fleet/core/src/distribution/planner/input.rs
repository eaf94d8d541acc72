//! The state of the parent that concerns one Subscription.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::distribution::capacity::Resources;
use crate::distribution::model::{
    BaseSpec, BaseStatus, Deployer, DescriptionSpec, DescriptionStatus, Feed, HelmReleaseSpec, HelmReleaseStatus,
    OverrideSpec, Raw, Reference, SubscriptionSpec, SubscriptionStatus, Taint,
};
use crate::distribution::names::{MAX_ANNOTATION_BYTES, ORIGIN_ANNOTATION};
use crate::distribution::selector::Selector;
use crate::link::LinkStatus;

/// The input of the planner. It must come from the API server, because a stale cache could undo a user's change.
#[derive(Clone, Debug, Default)]
pub struct Input {
    /// The Subscription, unless it is missing.
    pub subscription: Option<Subscription>,
    /// The registered clusters, by dedicated namespace.
    pub clusters: BTreeMap<String, Cluster>,
    /// The free capacity of the clusters that report it. It is apart from [`Cluster`], because its changes need no new plan.
    pub capacities: BTreeMap<String, Resources>,
    /// The Links, by dedicated namespace. They are read only for a rollout that requires them.
    pub links: BTreeMap<String, LinkStatus>,
    /// The objects that were produced for a Subscription of this name, by dedicated namespace.
    pub installed: BTreeMap<String, Installed>,
    /// The dedicated namespaces that have a Base with the Subscription's name.
    pub name_taken: BTreeSet<String>,
    /// The Manifests, HelmCharts and ServiceImports that the feeds may refer to.
    pub sources: Vec<Source>,
    /// The Globalizations, which have no namespace, and the Localizations.
    pub overrides: Vec<Stored<OverrideSpec>>,
    /// The `data` of the pull Secrets that were read, or `None` for a missing one.
    pub secrets: BTreeMap<Reference, Option<Value>>,
    /// The Secret with the hub's state of this Subscription. It must be read after the Subscription.
    pub record: Option<Stored<Value>>,
    /// All Subscriptions, if they were read.
    pub peers: Option<AllSubscriptions>,
    /// The data for detecting label changes after a cluster is restored. Loaded on demand.
    pub history: Option<History>,
    /// The delayed removals from the previous plan, by dedicated namespace.
    pub waits: BTreeMap<String, DelayedRemoval>,
    /// The timers from the previous plan.
    pub timers: Timers,
    /// The time before the first read, in milliseconds since the epoch.
    pub now_ms: i64,
    /// The hub's settings.
    pub settings: Settings,
}

/// The safeguards against accidental removals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The time for which each removal waits.
    pub delay_ms: i64,
    /// Whether the deselection of most or all clusters requires an approval.
    pub has_brake: bool,
}

/// A removal in one cluster, and the time at which it was first planned.
#[derive(Clone, Debug)]
pub struct DelayedRemoval {
    pub(super) removed: BTreeSet<String>,
    pub(super) since_ms: i64,
}

/// The times that one plan passes to the next, in Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    /// The time of this leader's first plan.
    pub(super) first_plan_ms: Option<i64>,
    /// The start of each toleration time, by dedicated namespace and taint. Silence has no taint.
    pub(super) started_ms: BTreeMap<(String, Option<Taint>), i64>,
}

/// Data about all Subscriptions, loaded only to plan deletions and new clusters.
#[derive(Clone, Debug, Default)]
pub struct AllSubscriptions {
    /// All Subscriptions, including this one.
    pub subscriptions: Vec<Subscription>,
    /// The `targetNamespace` of each HelmChart.
    pub target_namespaces: BTreeMap<Reference, String>,
}

/// The data for checking the labels of a new or restored cluster against its earlier labels.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The Bases of all Subscriptions, by dedicated namespace.
    pub bases: BTreeMap<String, Vec<Metadata>>,
    /// The selectors of all Globalizations.
    pub selectors: Vec<Selector>,
}

/// A stored Subscription.
pub type Subscription = Stored<SubscriptionSpec, SubscriptionStatus>;
/// A stored Description.
pub type Description = Stored<DescriptionSpec, DescriptionStatus>;
/// A stored HelmRelease.
pub type Release = Stored<HelmReleaseSpec, HelmReleaseStatus>;

/// An object in the parent.
#[derive(Clone, Debug, Deserialize)]
#[serde(bound = "S: DeserializeOwned, T: DeserializeOwned + Default")]
pub struct Stored<S, T = ()> {
    pub metadata: Metadata,
    /// The spec, a Secret's data or a Manifest's template. A malformed value is `None`, so that it is never mistaken
    /// for an empty one.
    #[serde(default, alias = "data", alias = "template", deserialize_with = "or_none")]
    pub spec: Option<S>,
    /// The status, or its default if it is malformed.
    #[serde(default, deserialize_with = "or_default")]
    pub status: T,
}

/// The fields of Kubernetes' `ObjectMeta` that the planner uses.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(missing_docs, reason = "Kubernetes documents these fields")]
pub struct Metadata {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    pub generation: i64,
    pub creation_timestamp: Option<String>,
    pub deletion_timestamp: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub finalizers: Vec<String>,
    pub owner_references: Vec<Value>,
    /// The time of the last write of each field manager that owns a part of the spec.
    #[serde(rename = "managedFields", deserialize_with = "spec_write_times", skip_serializing)]
    pub spec_write_times: Vec<String>,
}

/// A ManagedCluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cluster {
    pub name: String,
    /// The UID, which changes when the cluster registers again.
    pub uid: String,
    pub labels: BTreeMap<String, String>,
    /// Whether the agent deploys, and therefore needs copies of pull Secrets.
    pub pulls: bool,
    /// Whether the spec is unreadable, so that `pulls` is unknown.
    pub is_malformed: bool,
    /// Whether a user has confirmed the labels since the ManagedCluster was created.
    pub is_confirmed: bool,
    /// Whether its heartbeats have stopped.
    pub is_silent: bool,
    /// Whether its agent reports the free capacity.
    pub reports_capacity: bool,
    pub taints: Vec<Taint>,
    /// The fields that are set and have no effect.
    pub ignored_fields: Vec<&'static str>,
}

/// The objects of one Subscription in one dedicated namespace.
#[derive(Clone, Debug, Default)]
pub struct Installed {
    pub base: Option<Stored<BaseSpec, BaseStatus>>,
    pub descriptions: Vec<Description>,
    pub releases: Vec<Release>,
    /// The copies of pull Secrets.
    pub secrets: Vec<Stored<Value>>,
}

/// A Manifest, a HelmChart or a ServiceImport.
#[derive(Clone, Debug)]
pub struct Source {
    /// The reference that feeds use.
    pub feed: Feed,
    /// The objects to deploy.
    pub objects: Vec<Value>,
}

/// The Subscription and the ManagedCluster for which an object was produced. Only changes to these two can uninstall it.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    pub subscription: Reference,
    /// The Subscription's UID.
    pub uid: String,
    /// The Subscription's generation.
    pub generation: i64,
    /// The ManagedCluster's UID.
    pub cluster_uid: String,
    /// The name of the Base.
    pub base: String,
    /// The Subscription's last edit. Earlier releases recorded none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) edit: Option<SpecEdit>,
}

/// The last change of an object's spec. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct SpecEdit {
    pub(super) uid: String,
    /// The hash of the spec.
    pub(super) spec: String,
    pub(super) time: i64,
    /// The time at which a user has confirmed the Subscription's older state, or 0.
    pub(super) confirmed: i64,
}

impl Input {
    /// The time from which this leader has watched the clusters.
    pub(super) fn first_plan_ms(&self) -> i64 {
        self.timers.first_plan_ms.map_or(self.now_ms, |time| time.min(self.now_ms))
    }

    /// The Subscription's objects in a dedicated namespace, which may be none.
    pub(super) fn installed_in(&self, namespace: &str) -> &Installed {
        static NOTHING: Installed =
            Installed { base: None, descriptions: Vec::new(), releases: Vec::new(), secrets: Vec::new() };
        self.installed.get(namespace).unwrap_or(&NOTHING)
    }

    /// The ManagedCluster of a dedicated namespace as `namespace/name`.
    pub(super) fn cluster_name(&self, namespace: &str) -> String {
        self.clusters.get(namespace).map_or(namespace.to_owned(), |cluster| format!("{namespace}/{}", cluster.name))
    }
}

impl Metadata {
    /// Stores a value as JSON in an annotation, or removes the annotation if the value does not fit.
    pub(super) fn annotate_if_fits(&mut self, key: &str, value: &impl Serialize) {
        match Some(json!(value).to_string()).filter(|text| text.len() <= MAX_ANNOTATION_BYTES) {
            Some(text) => self.annotations.insert(key.to_owned(), text),
            None => self.annotations.remove(key),
        };
    }

    /// The namespace and the name.
    pub fn reference(&self) -> Reference {
        Reference { namespace: self.namespace.clone(), name: self.name.clone() }
    }
}

impl Origin {
    /// The time of the Subscription's last edit, in Unix milliseconds.
    pub fn edited_ms(&self) -> Option<i64> {
        self.edit.as_ref().map(|edit| edit.time.saturating_mul(1000))
    }

    /// Reads the origin from an object's annotations.
    pub fn of(annotations: &BTreeMap<String, String>) -> Option<Origin> {
        serde_json::from_str(annotations.get(ORIGIN_ANNOTATION)?).ok()
    }
}

impl Installed {
    /// The Description of the objects that are not in a chart.
    pub(super) fn generic(&self) -> Option<&Description> {
        self.descriptions
            .iter()
            .find(|it| it.spec.as_ref().is_some_and(|spec| spec.deployer == Some(Deployer::Generic)))
    }

    /// The objects of the generic Description, unless they are being uninstalled.
    pub(super) fn objects(&self) -> impl Iterator<Item = Value> {
        let spec = self.generic().and_then(|it| it.spec.as_ref()).filter(|spec| !spec.uninstall);
        spec.into_iter().flat_map(|spec| &spec.raw).filter_map(Raw::parse)
    }

    /// The origin of the Base, or of another object if the Base was deleted.
    pub(super) fn origin(&self) -> Option<Origin> {
        (self.base.iter().map(|base| &base.metadata))
            .chain(self.descriptions.iter().map(|description| &description.metadata))
            .chain(self.releases.iter().map(|release| &release.metadata))
            .chain(self.secrets.iter().map(|secret| &secret.metadata))
            .find_map(|metadata| Origin::of(&metadata.annotations))
    }
}

/// Reads `managedFields` without keeping the field sets, which are large and can be nested deeply.
fn spec_write_times<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Manager {
        time: Option<String>,
        fields_v1: Option<BTreeMap<String, IgnoredAny>>,
    }
    let managers = Option::<Vec<Manager>>::deserialize(input)?.into_iter().flatten();
    Ok(managers.filter_map(|it| it.time.filter(|_| it.fields_v1.is_some_and(|it| it.contains_key("f:spec")))).collect())
}

fn or_default<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(input: D) -> Result<T, D::Error> {
    or_none(input).map(Option::unwrap_or_default)
}

/// Deserializes a malformed value as `None`. [`RawValue`] has no nesting limit, so one object cannot fail a whole list.
fn or_none<'de, D: Deserializer<'de>, T: DeserializeOwned>(input: D) -> Result<Option<T>, D::Error> {
    Ok(serde_json::from_str(Box::<RawValue>::deserialize(input)?.get()).ok().flatten())
}
