//! Requests to the management cluster.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use common_kube::Cluster;
use common_kube::paging::page_params;
use etcd_sync_fleet_api::{Collection, MetadataOf, Tolerant};
use etcd_sync_fleet_core::distribution::planner::Stored;
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, TypeMeta};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::settings::Settings;

const CLUSTER_GROUP: &str = "cluster.x-k8s.io";
const SECRET_NAMESPACE: &str = "capi-system";
const SECRET_NAME: &str = "clusternet-cluster-api";

/// A client of the management cluster.
pub struct Management(Cluster);

impl Management {
    /// Reads the kubeconfig. Nothing is sent yet.
    pub async fn connect(file: &Path) -> Result<Management> {
        Ok(Management(Cluster::from_kubeconfig_with_timeout("management cluster".into(), file).await?))
    }

    /// The version in which to use an API group.
    pub async fn preferred_version(&self, name: &str) -> Result<String> {
        let list = self.0.request("list its API groups", self.0.client().list_api_groups()).await?;
        let group = list.groups.into_iter().find(|group| group.name == name);
        group.and_then(|group| Some(group.preferred_version?.version)).with_context(|| {
            format!(
                "the management cluster does not serve {name}; install Cluster API, or check --cluster-api-kubeconfig"
            )
        })
    }

    /// The namespaces that have a Cluster in the phase Provisioned.
    pub async fn provisioned_namespaces(&self) -> Result<BTreeSet<String>> {
        let kind = GroupVersionKind::gvk(CLUSTER_GROUP, &self.preferred_version(CLUSTER_GROUP).await?, "Cluster");
        let clusters = Collection::new("management cluster", self.0.client(), ApiResource::from_gvk(&kind));
        let mut namespaces = BTreeSet::new();
        let add = |cluster: Stored<IgnoredAny, ClusterStatus>| {
            namespaces.extend((cluster.status.phase == "Provisioned").then_some(cluster.metadata.namespace));
        };
        clusters.for_each(None, page_params(None), add).await?;
        Ok(namespaces)
    }

    /// Reads the settings for new agents.
    pub async fn settings(&self) -> Result<Settings> {
        let name = format!("the Secret {SECRET_NAMESPACE}/{SECRET_NAME}");
        let api = Api::<Tolerant<Secret>>::namespaced(self.0.client(), SECRET_NAMESPACE);
        let secret = self.0.request(&format!("read {name}"), api.get_opt(SECRET_NAME)).await?;
        let secret = secret.and_then(|secret| secret.object).with_context(|| {
            format!(
                "the management cluster lacks {name}; create it from deploy/templates/clusternet_clusterapi_secret.yaml"
            )
        })?;
        Settings::parse(&secret).map_err(|error| anyhow!("correct {name} in the management cluster: {error}"))
    }

    /// Applies objects in order, and stops at the first failure.
    pub async fn apply(&self, namespace: &str, objects: &[Value]) -> Result<()> {
        let params = PatchParams::apply(FIELD_MANAGER).force();
        for object in objects {
            let resource = ApiResource::from_gvk(&TypeMeta::deserialize(object)?.try_into()?);
            let name = object["metadata"]["name"].as_str().context("an object has no name")?;
            let api = Api::<MetadataOf<DynamicObject>>::namespaced_with(self.0.client(), namespace, &resource);
            let what = format!("apply the {} {namespace}/{name}", resource.kind);
            self.0.request(&what, api.patch(name, &params, &Patch::Apply(object))).await?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
struct ClusterStatus {
    #[serde(default)]
    phase: String,
}
