//! Creates, lists and deletes cert-manager objects.

use common_kube::{Cluster, Error};
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, ListParams, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::Value;

const GROUP: &str = "cert-manager.io";
const VERSION: &str = "v1";

/// Whether the cluster serves cert-manager's API.
pub async fn is_served(cluster: &Cluster) -> Result<bool, Error> {
    let client = cluster.client();
    let groups = cluster.request("list its API groups", client.list_api_groups()).await?;
    Ok(groups.groups.iter().any(|group| group.name == GROUP))
}

/// Creates an Issuer or a Certificate. Returns false if it already exists.
pub async fn create(cluster: &Cluster, object: &Value) -> Result<bool, Error> {
    let (api, object, named) = resolve(cluster, object);
    match cluster.request(&format!("create the {named}"), api.create(&PostParams::default(), &object)).await {
        Err(error) if error.status() == Some(409) => Ok(false),
        created => created.map(|_| true),
    }
}

/// Deletes an object that [`create`] created.
pub async fn delete(cluster: &Cluster, object: &Value) -> Result<(), Error> {
    let (api, object, named) = resolve(cluster, object);
    let name = object.metadata.name.unwrap_or_default();
    cluster.request(&format!("delete the {named}"), api.delete(&name, &DeleteParams::default())).await.map(drop)
}

/// Lists the Issuers or Certificates that have the label of etcd-sync. A cluster without cert-manager has none.
pub async fn list(cluster: &Cluster, namespace: &str, kind: &str) -> Result<Vec<DynamicObject>, Error> {
    let api = Api::<DynamicObject>::namespaced_with(cluster.client(), namespace, &resource(kind));
    let params = ListParams::default().labels("app.kubernetes.io/name=etcd-sync");
    match cluster.request(&format!("list the {kind}s"), api.list(&params)).await {
        Err(error) if error.status() == Some(404) => Ok(Vec::new()),
        listed => listed.map(|list| list.items),
    }
}

pub fn resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, VERSION, kind))
}

/// Returns the object's API client, the parsed object and its display name.
fn resolve(cluster: &Cluster, object: &Value) -> (Api<DynamicObject>, DynamicObject, String) {
    let object: DynamicObject = serde_json::from_value(object.clone()).expect("it is an object");
    let kind = object.types.as_ref().map(|types| types.kind.clone()).unwrap_or_default();
    let (namespace, name) =
        [&object.metadata.namespace, &object.metadata.name].map(|text| text.clone().unwrap_or_default()).into();
    let resource = resource(&kind);
    let api = Api::namespaced_with(cluster.client(), &namespace, &resource);
    (api, object, format!("{kind} {namespace}/{name}"))
}
