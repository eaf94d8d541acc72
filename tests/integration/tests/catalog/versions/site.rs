//! One control plane that the catalog reads as the primary of a pair, and as three PediaClusters.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Database, PRIMARY, STANDBY};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::kube::objects::{self, GROUP};
use etcd_sync_harness::kube::path;
use etcd_sync_pair::Side;
use serde_json::{Value, json};

use super::manifests::{self, custom_path};
use super::webhook::Webhook;
use crate::api::client::{RESOURCES, Server};
use crate::controller::site::{NAMESPACE, Site, WAIT_TIMEOUT};

/// A PediaCluster that names no versions.
pub const ALL: &str = "all";
/// A PediaCluster that may not read CRDs. It names both versions of custom resources, and `autoscaling/v1`.
pub const LIMITED: &str = "limited";
/// A PediaCluster that names only `v2` of Widgets.
pub const NEWEST: &str = "newest";

pub const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

pub struct Versions {
    pub site: Site,
    pub server: Server,
    flags: Vec<String>,
    _webhook: Webhook,
    _standby: Cluster,
}

impl Versions {
    pub async fn start() -> Result<Versions> {
        let (site, standby) = tokio::try_join!(Site::start(), Cluster::start(ClusterOptions::default()))?;
        let webhook = Webhook::start().await?;
        site.install_crds().await?;
        populate(&site, &webhook).await?;
        let (beta_group, beta_resource, _) = manifests::stored_as_beta();
        let groups = [GROUP, "autoscaling", "", beta_group];
        let rules = json!([{"apiGroups": groups, "resources": ["*"], "verbs": ["list", "watch"]}]);
        let (reader, limited) = (site.reader().await?, site.account("limited", rules).await?);
        let entry = |group: &str, versions: &[&str], name: &str| json!({"group": group, "versions": versions, "resources": [name]});
        let (events, beta) = (entry("events.k8s.io", &[], "events"), entry(beta_group, &[], beta_resource));
        for (name, token, resources) in [
            (ALL, &reader, json!([entry(GROUP, &[], "*"), entry("autoscaling", &[], "*"), events, beta])),
            (
                LIMITED,
                &limited,
                json!([entry(GROUP, &["v1", "v2"], "*"), entry("autoscaling", &["v1"], "*"), events, beta]),
            ),
            (NEWEST, &reader, json!([entry(GROUP, &["v2"], "widgets")])),
        ] {
            let mut spec = site.spec(token, &[])?;
            spec["syncResources"] = resources;
            site.add_cluster(name, spec).await?;
        }
        let mut flags = [site.etcd.flags(Side::Primary), standby.flags(Side::Standby)].concat();
        flags.extend(["--primary-name", PRIMARY, "--standby-name", STANDBY, "--leader-elect=false"].map(String::from));
        flags.push(format!("--kubeconfig={}", site.plane.kubeconfig_file().display()));
        let server = Server::start_command(&Database::sqlite()?, "run", &flags).await?;
        let it = Versions { site, server, flags, _webhook: webhook, _standby: standby };
        it.await_current().await?;
        Ok(it)
    }

    /// Starts the catalog again with one more flag.
    pub async fn restart(&mut self, flag: &str) -> Result<()> {
        self.server.catalog.stop().await?;
        self.flags.push(flag.to_owned());
        self.server = Server::start_command(&self.server.catalog.database, "run", &self.flags).await?;
        Ok(())
    }

    /// Waits until the primary's feed has reached etcd's revision, and the other feeds have read their clusters.
    pub async fn await_current(&self) -> Result<()> {
        let revision = self.site.etcd.revision().await?;
        await_until("all feeds are current", WAIT_TIMEOUT, || async {
            let clusters = self.server.admin.json("/clusters").await?["clusters"].take();
            let is_current = |name: &str| {
                let found = clusters.as_array().into_iter().flatten().find(|cluster| cluster["name"] == name);
                found.is_some_and(|it| {
                    it["ready"] == true && (name != PRIMARY || it["revision"].as_i64() >= Some(revision))
                })
            };
            Ok((![PRIMARY, ALL, LIMITED, NEWEST].into_iter().all(is_current)).then(|| clusters.to_string()))
        })
        .await
    }

    /// The catalog's JSON for a path of one cluster.
    pub async fn stored(&self, cluster: &str, path: &str) -> Result<Value> {
        self.server.admin.json(&format!("{RESOURCES}/clusters/{cluster}{path}")).await
    }

    /// Checks that a cluster has the same list, or the same object, as the API server. The list must not be empty.
    pub async fn compare_objects(&self, cluster: &str, path: &str) -> Result<()> {
        let (found, expected) = (items(self.stored(cluster, path).await?), items(self.site.api().need(path).await?));
        ensure!(found == expected && !found.is_empty(), "{cluster} {path}:\n{}\n{}", json!(found), json!(expected));
        Ok(())
    }

    /// Checks that a cluster has the same table as the API server.
    pub async fn compare_tables(&self, cluster: &str, path: &str) -> Result<()> {
        let curl = self.server.admin.header(&format!("Accept: {TABLE}"));
        let found = table(&curl.json(&format!("{RESOURCES}/clusters/{cluster}{path}")).await?, 1)?;
        let expected = table(&self.site.api().request_as("GET", path, TABLE, None).await?.json()?, 0)?;
        let difference = found.iter().zip(&expected).find(|(found, expected)| found != expected);
        ensure!(found == expected, "{cluster} {path}: {} and {} columns, {difference:?}", found.len(), expected.len());
        Ok(())
    }
}

/// Creates Widgets, which are stored as `v1`, Gadgets, Sprockets in both versions, and built-in objects.
async fn populate(site: &Site, webhook: &Webhook) -> Result<()> {
    let (api, mut sprockets) = (site.api(), manifests::converted_crd("Sprocket", &webhook.conversion));
    for crd in [&manifests::converted_crd("Widget", &webhook.conversion), &manifests::gadget_crd(), &sprockets] {
        site.create_crd(crd).await?;
    }
    let parent = api.create(&objects::custom("Widget", NAMESPACE, "parent", &[])).await?;
    let owner = json!({"apiVersion": parent["apiVersion"], "kind": "Widget", "name": "parent", "uid": parent["metadata"]["uid"], "controller": true});
    let mut child = objects::custom("Widget", NAMESPACE, "child", &[]);
    child["metadata"]["ownerReferences"] = json!([owner]);
    api.create_all(&[child, manifests::gadget(), objects::custom("Gadget", NAMESPACE, "bare", &[])]).await?;
    api.create_all(&["old", "new"].map(|name| objects::custom("Sprocket", NAMESPACE, name, &[]))).await?;
    api.create_all(&manifests::others()).await?;
    for autoscaler in manifests::autoscalers() {
        api.create(&autoscaler).await?;
        api.patch(&format!("{}/status", path(&autoscaler)?), &json!({"status": autoscaler["status"]})).await?;
    }

    (sprockets["spec"]["versions"][0]["storage"], sprockets["spec"]["versions"][1]["storage"]) =
        (false.into(), true.into());
    api.patch(&path(&sprockets)?, &json!({"spec": sprockets["spec"]})).await?;
    await_true("a Sprocket is stored as v2", WAIT_TIMEOUT, || async {
        api.patch(&custom_path("v2", "sprockets/new"), &json!({"spec": {"capacity": 2}})).await?;
        let stored = site.etcd.get(format!("/registry/{GROUP}/sprockets/{NAMESPACE}/new")).await?.context("no key")?;
        Ok(String::from_utf8_lossy(&stored.value).contains(r#""spec":{"capacity":2}"#))
    })
    .await
}

/// The items of a list, or a single object, with their types and without the differences that the catalog always has.
fn items(mut document: Value) -> Vec<Value> {
    let (version, kind) =
        (document["apiVersion"].clone(), document["kind"].as_str().map(|kind| kind.replace("List", "")));
    let mut items =
        if let Some(Value::Array(items)) = document.get_mut("items") { std::mem::take(items) } else { vec![document] };
    for item in &mut items {
        if item["apiVersion"].is_null() {
            (item["apiVersion"], item["kind"]) = (version.clone(), json!(kind));
        }
        item["metadata"]["managedFields"] = Value::Null;
        item["metadata"]["annotations"]["shadow.clusterpedia.io/cluster-name"] = Value::Null;
    }
    items
}

/// The columns of a table after the first `skipped`, each with its cells. An age is reduced to whether it is a duration.
fn table(table: &Value, skipped: usize) -> Result<Vec<Value>> {
    let (columns, rows) = table["columnDefinitions"].as_array().zip(table["rows"].as_array()).context("no table")?;
    ensure!(!rows.is_empty(), "the table has no rows");
    let column = |(index, column): (usize, &Value)| {
        let cells = rows.iter().map(|row| &row["cells"][index]).map(|cell| match cell.as_str() {
            Some(age) if column["name"] == "Age" => age.starts_with(|first: char| first.is_ascii_digit()).into(),
            _ => cell.clone(),
        });
        json!([column["name"], column["type"], column["format"], column["priority"], Vec::from_iter(cells)])
    };
    Ok(columns.iter().enumerate().skip(skipped).map(column).collect())
}
