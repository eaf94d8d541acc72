//! The kinds in `apps.clusternet.io`.

pub use etcd_sync_fleet_core::distribution::model::*;
use etcd_sync_fleet_core::distribution::names;
use kube::api::ObjectMeta;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use crate::cluster::{ManagedCluster, SyncMode};
use crate::resource::{api_type, resource};

resource! {
    /// A request to deploy feeds to a set of clusters.
    Subscription(SubscriptionSpec, SubscriptionStatus),
    "apps.clusternet.io", "v1alpha1", "subscriptions", NamespaceResourceScope
}

resource! {
    /// The feeds of a Subscription for one cluster, stored in that cluster's dedicated namespace.
    Base(BaseSpec, BaseStatus),
    "apps.clusternet.io", "v1alpha1", "bases", NamespaceResourceScope
}

resource! {
    /// The rendered feeds of one Base for one deployer.
    Description(DescriptionSpec, DescriptionStatus),
    "apps.clusternet.io", "v1alpha1", "descriptions", NamespaceResourceScope
}

resource! {
    /// A chart that a Subscription can list as a feed.
    HelmChart(HelmChartSpec, HelmChartStatus),
    "apps.clusternet.io", "v1alpha1", "helmcharts", NamespaceResourceScope
}

resource! {
    /// The installation of one Helm chart in one child cluster.
    HelmRelease(HelmReleaseSpec, HelmReleaseStatus),
    "apps.clusternet.io", "v1alpha1", "helmreleases", NamespaceResourceScope
}

resource! {
    /// Overrides for the cluster of one dedicated namespace.
    Localization(OverrideSpec, ()),
    "apps.clusternet.io", "v1alpha1", "localizations", NamespaceResourceScope
}

resource! {
    /// Overrides for a set of clusters.
    Globalization(OverrideSpec, ()),
    "apps.clusternet.io", "v1alpha1", "globalizations", ClusterResourceScope
}

/// One object of the shadow API, in the reserved namespace.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Manifest {
    /// The metadata, without managed fields.
    #[serde(deserialize_with = "crate::tolerant::metadata")]
    pub metadata: ObjectMeta,
    /// The Kubernetes object that this Manifest stores.
    pub template: Value,
}

/// Whether the hub deploys to a cluster, rather than its agent. `None` means that the agent has not reported yet.
pub fn hub_deploys(cluster: &ManagedCluster) -> Option<bool> {
    match cluster.spec.sync_mode {
        SyncMode::Pull => Some(false),
        SyncMode::Push | SyncMode::Dual => cluster.status.as_ref()?.app_pusher,
    }
}

impl Manifest {
    /// The Manifest of an object of the resource `plural`, with its name and labels.
    pub fn new(reserved_namespace: &str, plural: &str, template: Value) -> Manifest {
        let object = Feed::of(&template);
        let metadata = ObjectMeta {
            namespace: Some(reserved_namespace.to_owned()),
            name: Some(names::manifest(plural, object.group(), &object.namespace, &object.name)),
            labels: Some(names::manifest_labels(&object)),
            ..ObjectMeta::default()
        };
        Manifest { metadata, template }
    }
}

api_type!(Manifest, "Manifest", "apps.clusternet.io", "v1alpha1", "manifests", NamespaceResourceScope);

impl Serialize for Manifest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Manifest { metadata, template } = self;
        json!({"apiVersion": names::API_VERSION, "kind": "Manifest", "metadata": metadata, "template": template})
            .serialize(serializer)
    }
}
