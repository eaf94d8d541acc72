//! Reads the chart's installation: a Deployment's pod template, and the ConfigMaps and Secrets that it mounts.

use common_kube::{Cluster, Error};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Node, PodTemplateSpec, Secret};
use kube::Api;
use kube::api::ListParams;

use super::plan::{Content, Object};

/// The label of the nodes that run etcd. The chart uses it as a node selector if each pod connects to the etcd member
/// on its own node.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// The pod template of a Deployment, or `None` if there is no such Deployment.
pub async fn template(cluster: &Cluster, namespace: &str, name: &str) -> Result<Option<PodTemplateSpec>, Error> {
    let api: Api<Deployment> = Api::namespaced(cluster.client(), namespace);
    let found = cluster.request(&format!("read the Deployment {namespace}/{name}"), api.get_opt(name)).await?;
    Ok(found.and_then(|deployment| deployment.spec).map(|spec| spec.template))
}

/// The data of a ConfigMap or Secret, if it exists.
pub async fn content(cluster: &Cluster, namespace: &str, object: &Object) -> Result<Option<Content>, Error> {
    let error_context = format!("read the {object} in {namespace}");
    Ok(match object {
        Object::ConfigMap(name) => {
            let api: Api<ConfigMap> = Api::namespaced(cluster.client(), namespace);
            let found = cluster.request(&error_context, api.get_opt(name)).await?;
            found.map(|map| {
                let texts = map.data.into_iter().flatten().map(|(key, text)| (key, text.into_bytes()));
                texts.chain(map.binary_data.into_iter().flatten().map(|(key, bytes)| (key, bytes.0))).collect()
            })
        }
        Object::Secret(name) => {
            let api: Api<Secret> = Api::namespaced(cluster.client(), namespace);
            let found = cluster.request(&error_context, api.get_opt(name)).await?;
            found.map(|secret| secret.data.into_iter().flatten().map(|(key, bytes)| (key, bytes.0)).collect())
        }
    })
}

/// The address of each control plane node, preferably the internal one.
pub async fn control_plane_addresses(cluster: &Cluster) -> Result<Vec<String>, Error> {
    let api: Api<Node> = Api::all(cluster.client());
    let nodes =
        cluster.request("list the control-plane nodes", api.list(&ListParams::default().labels(CONTROL_PLANE))).await?;
    let address = |node: Node| {
        let all = node.status?.addresses?;
        let address_of_type = |kind: &str| all.iter().find(|address| address.type_ == kind);
        address_of_type("InternalIP").or_else(|| address_of_type("ExternalIP")).map(|address| address.address.clone())
    };
    Ok(nodes.items.into_iter().filter_map(address).collect())
}
