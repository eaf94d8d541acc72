//! Creates a cluster's dedicated namespace and its ManagedCluster. Every step can be repeated.

use anyhow::{Result, ensure};
use common_kube::Cluster;
use etcd_sync_fleet_api::cluster::ManagedClusterSpec;
use etcd_sync_fleet_api::key::PublicKey;
use etcd_sync_fleet_api::{ClusterRegistrationRequest, ManagedCluster, MetadataOf};
use etcd_sync_fleet_core::names;
use etcd_sync_fleet_core::registration::{Denial, hub};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

/// Creates the namespace and ManagedCluster for an admitted registration request.
pub struct Provision<'a> {
    pub parent: &'a Cluster,
    pub request: &'a ClusterRegistrationRequest,
    pub key: PublicKey,
    pub is_peer: bool,
}

impl Provision<'_> {
    /// Finds or creates the dedicated namespace. The error is a [`Denial`] if all candidates belong to others.
    pub async fn namespace(&self, cluster: Option<&ManagedCluster>) -> Result<Namespace> {
        let api = Api::<MetadataOf<Namespace>>::all(self.parent.client());
        let summary = self.request.summary();
        let assigned_namespace =
            cluster.and_then(ResourceExt::namespace).or_else(|| self.request.status.clone()?.dedicated_namespace);
        let candidates =
            assigned_namespace.map_or_else(|| hub::namespace_candidates(&summary, self.is_peer), |name| vec![name]);
        for name in &candidates {
            let Some(found) = self.parent.request("read a namespace", api.get_opt(name)).await? else {
                // Unlike an apply, this fails if someone else has just created the namespace.
                let new = Namespace { metadata: self.metadata(name), ..Namespace::default() };
                let api = Api::all(self.parent.client());
                return Ok(self.parent.request("create a namespace", api.create(&PostParams::default(), &new)).await?);
            };
            let id = found.labels().get(names::CLUSTER_ID_LABEL).map(String::as_str);
            let key = PublicKey::of(&found).map(|key| key.fingerprint());
            if cluster.is_some() || hub::owns_namespace(&summary, id, key.as_deref()) {
                ensure!(found.metadata.deletion_timestamp.is_none(), "the namespace {name} is being deleted");
                if let Some(patch) = self.metadata_patch(&found) {
                    self.parent.request("update a namespace", api.patch(name, &PatchParams::default(), &patch)).await?;
                }
                return Ok(Namespace { metadata: found.metadata, ..Namespace::default() });
            }
        }
        Err(Denial::ForeignNamespace(candidates[0].clone()).into())
    }

    /// Creates the ManagedCluster, or records the key in it. A request never changes the spec or the labels of an existing one.
    pub async fn cluster(&self, namespace: &str, existing: Option<&ManagedCluster>) -> Result<ManagedCluster> {
        let api = Api::namespaced(self.parent.client(), namespace);
        if let Some(existing) = existing {
            let Some(patch) = self.metadata_patch(existing) else { return Ok(existing.clone()) };
            let name = existing.name_any();
            let params = PatchParams::default();
            return Ok(self.parent.request("update a ManagedCluster", api.patch(&name, &params, &patch)).await?);
        }
        let requested_spec = self.request.spec.clone();
        let assigned_name = self.request.status.as_ref().and_then(|status| status.managed_cluster_name.clone());
        let generate_name = || names::generated(names::CLUSTER_NAME_PREFIX, &requested_spec.cluster_id);
        let name = assigned_name.or(requested_spec.profile().name).unwrap_or_else(generate_name);
        let spec = ManagedClusterSpec {
            cluster_id: requested_spec.cluster_id,
            cluster_type: requested_spec.cluster_type,
            sync_mode: requested_spec.sync_mode,
            ..ManagedClusterSpec::default()
        };
        let mut new = ManagedCluster { metadata: self.metadata(&name), spec, ..ManagedCluster::default() };
        new.labels_mut().extend(requested_spec.cluster_labels);
        new.labels_mut().insert(names::CLUSTER_NAME_LABEL.to_owned(), name);
        Ok(self.parent.request("create a ManagedCluster", api.create(&PostParams::default(), &new)).await?)
    }

    fn metadata(&self, name: &str) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some(names::labels(&self.request.spec.cluster_id, self.is_peer)),
            annotations: Some([self.key.annotation()].into()),
            ..ObjectMeta::default()
        }
    }

    /// The patch that gives an object the current key and the hub's labels, if it lacks them.
    fn metadata_patch(&self, object: &impl ResourceExt) -> Option<Patch<Value>> {
        let id = &self.request.spec.cluster_id;
        let (annotation, key) = self.key.annotation();
        let is_correct = object.annotations().get(&annotation) == Some(&key)
            && object.labels().get(names::CLUSTER_ID_LABEL) == Some(id)
            && object.labels().contains_key(names::CLUSTER_LOCAL_LABEL) == self.is_peer;
        let metadata = json!({
            "resourceVersion": object.resource_version(),
            "labels": {names::CLUSTER_ID_LABEL: id, names::CLUSTER_LOCAL_LABEL: self.is_peer.then_some("true")},
            "annotations": {annotation: key},
        });
        (!is_correct).then(|| Patch::Merge(json!({"metadata": metadata})))
    }
}
