//! Lets the garbage collector delete the credentials that etcd-sync created, after an uninstallation.
//!
//! Helm does not know these objects. Their owners are set only by the uninstall hook, so an uninstallation without it
//! keeps them. They last as long as a Deployment needs them: after a failed uninstallation, or for the catalog.

use std::time::Duration;

use anyhow::{Context, Result};
use common_kube::{Cluster, Error};
use etcd_sync_config::Config;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

use super::credentials::cert_manager;
use super::manifests::ISSUER;
use super::secrets::is_managed;
use crate::kubernetes::list::list_all;
use crate::output::print;

/// The time limit for all requests. An uninstallation may be a failover, and an upgrade may be urgent.
const TIMEOUT: Duration = Duration::from_secs(20);

const COMPONENT: &str = "app.kubernetes.io/component";

/// The synchronizer's Deployment, which stands for the release.
const SYNCHRONIZER: &str = "etcd-sync";

/// A Secret, an Issuer or a Certificate that etcd-sync created.
struct Credential {
    resource: ApiResource,
    metadata: ObjectMeta,
    /// The Secret that this object is, reads or fills.
    secret: String,
    /// The Certificate that would fill this Secret again, and so must go first.
    certificate: Option<OwnerReference>,
}

/// Makes the Deployments that need a credential its owners. Deletes it if there are none.
pub async fn assign(config: &Config, namespace: &str) -> Result<()> {
    with_cluster(config, async |cluster| {
        let api = Api::<Deployment>::namespaced(cluster.client(), namespace);
        let request = async |page: ListParams| cluster.request("list the Deployments", api.list(&page)).await;
        let deployments = list_all(request, Some).await?;
        for credential in find(cluster, namespace).await? {
            let users = deployments.iter().filter(|deployment| needs(deployment, &credential.secret));
            let users = users.filter_map(|deployment| deployment.owner_ref(&()));
            let mut owners = credential.owners_except_deployments();
            owners.extend(credential.certificate.clone().filter(|new| owners.iter().all(|old| old.uid != new.uid)));
            owners.extend(users);
            let label = credential.label(namespace);
            if owners.is_empty() {
                let (api, params) = (credential.api(cluster, namespace), DeleteParams::default());
                cluster.request(&format!("delete the {label}"), api.delete(credential.name(), &params)).await?;
                print(&format!("{label}: deleted\n"));
            } else {
                credential.set_owners(cluster, namespace, &owners).await?;
                let owners = Vec::from_iter(owners.iter().map(|owner| format!("{} {}", owner.kind, owner.name)));
                print(&format!("{label}: will be deleted after {}\n", owners.join(", ")));
            }
        }
        Ok(())
    })
    .await
}

/// Reverts [`assign`] for a new installation, whose credentials must not go with the catalog.
pub async fn clear(config: &Config, namespace: &str) -> Result<()> {
    with_cluster(config, async |cluster| {
        for credential in find(cluster, namespace).await? {
            let owners = credential.owners_except_deployments();
            if owners.len() < credential.metadata.owner_references.as_ref().map_or(0, Vec::len) {
                credential.set_owners(cluster, namespace, &owners).await?;
            }
        }
        Ok(())
    })
    .await
}

async fn with_cluster(config: &Config, work: impl AsyncFnOnce(&Cluster) -> Result<(), Error>) -> Result<()> {
    let cluster = super::own_cluster(config).await?;
    Ok(tokio::time::timeout(TIMEOUT, work(&cluster)).await.context("this cluster's API server is too slow")??)
}

/// Lists the Secrets first, because changing the others needs cert-manager's webhook.
async fn find(cluster: &Cluster, namespace: &str) -> Result<Vec<Credential>, Error> {
    let mut issuers = cert_manager::list(cluster, namespace, "Issuer").await?;
    issuers.retain(|issuer| issuer.name_any() == ISSUER);
    let mut certificates = cert_manager::list(cluster, namespace, "Certificate").await?;
    certificates
        .retain(|one| one.data["spec"]["issuerRef"]["name"] == ISSUER || has_component(&one.metadata, SYNCHRONIZER));

    let api = Api::<Secret>::namespaced(cluster.client(), namespace);
    let request = async |page: ListParams| cluster.request("list the Secrets", api.list_metadata(&page)).await;
    let mut found = list_all(request, |secret| {
        let name = secret.metadata.name.clone()?;
        let certificate = certificates.iter().find(|one| one.data["spec"]["secretName"] == name);
        let certificate = certificate.and_then(|one| one.owner_ref(&cert_manager::resource("Certificate")));
        let metadata = secret.metadata;
        // The Secrets with the chart value `active_cluster_token` are Helm hooks.
        let is_ours = is_managed(&metadata) || has_component(&metadata, "etcd-sync-bootstrap") || certificate.is_some();
        is_ours.then(|| Credential { resource: ApiResource::erase::<Secret>(&()), metadata, secret: name, certificate })
    })
    .await?;
    for (kind, objects, field) in
        [("Certificate", certificates, "/spec/secretName"), ("Issuer", issuers, "/spec/ca/secretName")]
    {
        found.extend(objects.into_iter().map(|object| Credential {
            resource: cert_manager::resource(kind),
            secret: object.data.pointer(field).and_then(Value::as_str).unwrap_or_default().to_owned(),
            metadata: object.metadata,
            certificate: None,
        }));
    }
    Ok(found)
}

fn has_component(metadata: &ObjectMeta, component: &str) -> bool {
    metadata.labels.as_ref().and_then(|labels| labels.get(COMPONENT)).is_some_and(|found| found == component)
}

/// Whether this is the synchronizer's Deployment, or one that mounts the Secret.
fn needs(deployment: &Deployment, secret: &str) -> bool {
    let pod = deployment.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let mut volumes = pod.iter().flat_map(|pod| pod.volumes.iter().flatten());
    deployment.name_any() == SYNCHRONIZER
        || volumes.any(|volume| {
            let sources = volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten());
            sources.filter_map(|source| source.secret.as_ref()).any(|source| source.name == secret)
                || volume.secret.as_ref().is_some_and(|source| source.secret_name.as_deref() == Some(secret))
        })
}

impl Credential {
    fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    fn label(&self, namespace: &str) -> String {
        format!("{} {namespace}/{}", self.resource.kind, self.name())
    }

    fn api(&self, cluster: &Cluster, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(cluster.client(), namespace, &self.resource)
    }

    fn owners_except_deployments(&self) -> Vec<OwnerReference> {
        self.metadata.owner_references.iter().flatten().filter(|owner| owner.kind != "Deployment").cloned().collect()
    }

    async fn set_owners(&self, cluster: &Cluster, namespace: &str, owners: &[OwnerReference]) -> Result<(), Error> {
        let patch = Patch::Merge(json!({"metadata": {"ownerReferences": owners}}));
        let what = format!("set the owners of the {}", self.label(namespace));
        let api = self.api(cluster, namespace);
        cluster.request(&what, api.patch_metadata(self.name(), &PatchParams::default(), &patch)).await.map(drop)
    }
}
