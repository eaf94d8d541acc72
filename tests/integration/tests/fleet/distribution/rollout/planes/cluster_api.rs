//! The hub's writes to the management cluster. Cluster API's controllers do not run.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, Site, manifests};
use etcd_sync_harness::kube::objects::{self, namespace};
use etcd_sync_harness::kube::path;
use etcd_sync_harness::sites::decoded;
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::{Value, json};

use crate::distribution::support::Parent;
use crate::gate;

const IMAGE: &str = "registry.example.com:5000/etcd-sync-fleet:1";
const ADDONS: &str = "addons.cluster.x-k8s.io";

/// Creates the sample account, and returns the hub's flag for it.
pub async fn kubeconfig_flag(site: &Site) -> Result<String> {
    site.create_missing(&[namespace("capi-system")]).await?;
    site.create_missing(&manifests("manifests/samples/cluster_api_account.yaml", &[])?).await?;
    let file = site.kubeconfig(&site.api().token("capi-system", "etcd-sync-hub").await?)?;
    Ok(format!("--cluster-api-kubeconfig={}", file.display()))
}

/// Checks that the hub creates the ClusterResourceSet in v1beta1 and v1beta2. Returns the objects that it installs.
pub async fn cluster_resource_set_is_created_in_both_api_versions(parent: &mut Parent) -> Result<Vec<Value>> {
    let site = parent.site.clone();
    site.create_missing(&crds("v1beta1")).await?;
    // The hub goes through the namespaces in this order. The first one refuses new objects.
    for (name, phase) in [("closing", "Provisioned"), ("later", "Provisioning"), ("ready", "Provisioned")] {
        site.create_missing(&[namespace(name), cluster("v1beta1", name, phase)]).await?;
    }
    site.api().delete("/api/v1/namespaces/closing").await?;
    let url = site.url();
    let variables =
        [("${IMAGE}", IMAGE), ("${PARENTURL}", &url), ("${REGTOKEN}", "first-token"), ("${CAHASH}", &"a".repeat(64))];
    let settings = manifests("deploy/templates/clusternet_clusterapi_secret.yaml", &variables)?.remove(0);
    let settings = path(&site.api().create(&settings).await?)?;
    the_hub_writes_nothing_on_a_standby(parent).await?;
    site.api().delete(&path(&gate())?).await?;

    site.api().patch(&settings, &json!({"stringData": {"parentURL": "http://localhost"}})).await?;
    let helm = format!("--helm-path={}", tools::helm(HelmVersion::V4_3)?.display());
    let gates = "--feature-gates=SocketConnection=true,Deployer=true";
    parent.hub.restart_with(&[&kubeconfig_flag(&site).await?, &helm, gates]).await?;
    parent.hub.process.wait_line("parentURL: expected an HTTPS URL", WAIT_TIMEOUT).await?;
    site.api().patch(&settings, &json!({"stringData": {"parentURL": url}})).await?;
    let first = json!(contents(parent, "v1beta1", "ready").await?).to_string();
    ensure!(first.contains("first-token") && first.contains(&format!("sha256:{}", "a".repeat(64))));
    ensure!(site.api().get(&set_path("v1beta1", "later")).await?.is_none(), "a Cluster is not provisioned yet");
    parent.hub.process.wait_line("cannot apply the ConfigMap closing/", WAIT_TIMEOUT).await?;

    site.api().patch(&settings, &json!({"stringData": {"regToken": BOOTSTRAP_TOKEN, "caHash": ""}})).await?;
    for crd in crds("v1beta2") {
        site.api().patch(&path(&crd)?, &crd).await?;
    }
    site.create_missing(&crds("v1beta2")).await?;
    let later = cluster("v1beta2", "later", "Provisioned");
    site.api().patch(&path(&later)?, &later).await?;
    // The hub may have read the old settings together with the updated Cluster.
    let is_current = || async {
        let text = json!(contents(parent, "v1beta2", "later").await?).to_string();
        Ok((!text.contains(BOOTSTRAP_TOKEN)).then(String::new))
    };
    parent.hub.await_until("the second set has the new token", is_current).await?;
    let second = contents(parent, "v1beta2", "later").await?;
    let is_renewed = || async { Ok((contents(parent, "v1beta2", "ready").await? != second).then(String::new)) };
    parent.hub.await_until("the first set has the new token", is_renewed).await?;
    ensure!(!parent.hub.lines().iter().any(|line| line.contains("first-token") || line.contains(BOOTSTRAP_TOKEN)));
    site.route(&parent.hub).await?;
    Ok(second)
}

async fn the_hub_writes_nothing_on_a_standby(Parent { hub, site }: &Parent) -> Result<()> {
    let leads = || async { Ok((hub.process.metric("etcd_sync_fleet_leader").await != Some(1.0)).then(String::new)) };
    hub.await_until("the hub leads", leads).await?;
    site.route(hub).await?;
    hub.stop().await?;
    // If the controller had run, it would have created the ClusterResourceSet, or logged that the CRDs or the Secret
    // were missing.
    ensure!(site.api().get(&set_path("v1beta1", "ready")).await?.is_none());
    ensure!(!hub.lines().iter().any(|line| line.contains("management cluster")), "{}", hub.tail());
    Ok(())
}

/// Waits for a set, and reads its resources as Cluster API does.
async fn contents(parent: &Parent, version: &str, namespace: &str) -> Result<Vec<Value>> {
    let spec = parent.await_object(&set_path(version, namespace), Value::is_object).await?["spec"].take();
    let selector = json!([{"key": "cluster.x-k8s.io/cluster-name", "operator": "Exists"}]);
    ensure!(spec["clusterSelector"]["matchExpressions"] == selector, "{spec}");
    let resources = &spec["resources"];
    ensure!(resources[0]["name"] == "clusternet-agent-rbac" && resources[2]["name"] == "clusternet-agent-deploy");
    let mut objects = Vec::new();
    for resource in resources.as_array().context("the set has no resources")? {
        let metadata = json!({"namespace": namespace, "name": resource["name"]});
        let source = path(&json!({"apiVersion": "v1", "kind": resource["kind"], "metadata": metadata}))?;
        let source = parent.site.api().need(&source).await?;
        for (key, value) in source["data"].as_object().context("a resource has no data")? {
            let text = if source["kind"] == "Secret" {
                ensure!(source["type"] == "addons.cluster.x-k8s.io/resource-set");
                String::from_utf8(decoded(&source, key)?)?
            } else {
                ensure!(!value.to_string().contains(BOOTSTRAP_TOKEN), "a ConfigMap has the token");
                serde_json::from_value(value.clone())?
            };
            objects.extend(serde_saphyr::from_multiple::<Value>(&text)?);
        }
    }
    let image = concat!("etcd-sync-fleet:", env!("CARGO_PKG_VERSION"));
    for shipped in manifests("deploy/agent", &[(image, IMAGE)])? {
        ensure!(objects.contains(&shipped), "the set lacks {shipped}");
    }
    Ok(objects)
}

fn set_path(version: &str, namespace: &str) -> String {
    format!("/apis/{ADDONS}/{version}/namespaces/{namespace}/clusterresourcesets/clusternet-cluster-api")
}

fn cluster(version: &str, namespace: &str, phase: &str) -> Value {
    json!({
        "apiVersion": format!("cluster.x-k8s.io/{version}"), "kind": "Cluster",
        "metadata": {"namespace": namespace, "name": "one", "labels": {"cluster.x-k8s.io/cluster-name": "one"}},
        "spec": {"paused": false}, "status": {"phase": phase},
    })
}

/// The two CRDs, which serve only this version.
fn crds(served: &str) -> [Value; 2] {
    [("cluster.x-k8s.io", "Cluster"), (ADDONS, "ClusterResourceSet")].map(|(group, kind)| {
        let mut crd = objects::crd(kind, "Namespaced");
        let schema = crd["spec"]["versions"][0]["schema"].take();
        let version =
            |name| json!({"name": name, "served": name == served, "storage": name == served, "schema": schema});
        let mut versions = vec![version(served), version("v1beta1")];
        versions.dedup();
        crd["metadata"]["name"] = format!("{}s.{group}", kind.to_lowercase()).into();
        crd["spec"]["group"] = group.into();
        crd["spec"]["versions"] = versions.into();
        crd
    })
}
