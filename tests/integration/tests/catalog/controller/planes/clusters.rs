//! The life of a PediaCluster.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_harness::catalog::Catalog;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::kube::{objects, path};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use crate::controller::site::{CLUSTERS, NAMESPACE, Site, WAIT_TIMEOUT, await_forgotten, encode, stored};

const CONFIG_MAPS: &str = "/api/v1/configmaps";
const LISTS: &str = "/apis/cluster.clusterpedia.io/v1alpha2/clustersyncresources";
const MARKER: &str = "a-value-that-is-redacted-later";
const FLAGS: [&str; 3] = [
    "--feature-gates=AllowSyncAllCustomResources=true,AllowSyncAllResources=true,ClusterAuthenticationFromSecret=true,\
     IgnoreSyncLease=true",
    "--page-size=8",
    "--leader-elect=false",
];

#[tokio::test]
async fn feed_tracks_changes_to_objects_and_pediacluster_spec() -> Result<()> {
    let site = Site::start().await?;
    let mut catalog = site.manager(&FLAGS)?;
    catalog.process.wait_line("waiting for the CRD pediaclusters", WAIT_TIMEOUT).await?;
    site.install_crds().await?;
    let token = site.reader().await?;
    let result = async {
        objects_are_listed_and_watched(&site, &catalog, &token).await?;
        a_new_crd_is_found(&site, &catalog).await?;
        feed_follows_changed_resource_selection(&site, &catalog).await?;
        credentials_come_from_a_secret(&site, &catalog, &token).await?;
        a_restore_starts_a_timeline(&site, &catalog).await?;
        a_restart_applies_missed_changes_and_new_redaction(&site, &mut catalog).await?;
        feed_stops_only_above_its_row_and_byte_limits(&site, &mut catalog).await?;
        a_full_disk_pauses_the_feed(&site, &mut catalog).await
    };
    result.await.with_context(|| catalog.process.tail())?;
    site.api().delete(&format!("{CLUSTERS}/edge")).await?;
    await_forgotten(&catalog, "edge").await?;
    catalog.ensure_absent(&token)
}

async fn objects_are_listed_and_watched(site: &Site, catalog: &Catalog, token: &str) -> Result<()> {
    let maps: Vec<_> = (0..10).map(|index| objects::config_map(NAMESPACE, &format!("c{index}"), &[])).collect();
    site.api().create_all(&maps).await?;
    site.api().create(&objects::secret(NAMESPACE, "word", &[])).await?;
    let mut spec = site.spec(token, &["ConfigMap", "secrets"])?;
    spec["syncAllCustomResources"] = json!(true);
    site.add_cluster("edge", spec).await?;
    let status = site.await_ready("edge").await?;
    assert_eq!(status["apiserver"], site.url());
    assert_eq!(status["version"], site.api().need("/version").await?["gitVersion"]);
    catalog.await_feed("edge", "has the version", |feed| status["version"] == json!(feed.kubernetes_version)).await?;
    let resource = &status["syncResources"][0]["resources"][0];
    assert_eq!([&resource["name"], &resource["kind"]], ["configmaps", "ConfigMap"]);
    assert_eq!(
        [&resource["syncConditions"][0]["version"], &resource["syncConditions"][0]["status"]],
        ["v1", "Syncing"]
    );
    assert_eq!(stored(catalog, "edge", "secrets").await?[0]["data"], json!({"word": ""}));
    assert_eq!(stored(catalog, "edge", "pediaclusters").await?[0]["spec"]["tokenData"], "");

    site.api().patch(&path(&maps[0])?, &json!({"data": {"mode": "changed"}})).await?;
    site.api().delete(&path(&maps[1])?).await?;
    site.api().create(&objects::config_map(NAMESPACE, "new", &[])).await?;
    site.await_same(catalog, "edge", CONFIG_MAPS).await?;
    catalog.await_revision("edge", 1).await.map(drop)
}

async fn a_new_crd_is_found(site: &Site, catalog: &Catalog) -> Result<()> {
    let mut crd = objects::crd("Widget", "Namespaced");
    let mut preferred = crd["spec"]["versions"][0].clone();
    (preferred["name"], preferred["storage"]) = (json!("v2"), json!(false));
    crd["spec"]["versions"].as_array_mut().unwrap().push(preferred);
    crd["spec"]["names"]["shortNames"] = json!(["wd"]);
    let started = Instant::now();
    site.create_crd(&crd).await?;
    site.api().create(&objects::custom("Widget", NAMESPACE, "w", &[])).await?;
    site.await_same(catalog, "edge", "/apis/dr.example.com/v1/widgets").await?;
    println!("the first object of a new CRD was stored after {:?}", started.elapsed());
    // Outside soak runs, the looser limit only proves that the CRD was found before the periodic discovery.
    assert!(started.elapsed() < soak::time_limit(Duration::from_secs(5)));
    assert_eq!(stored(catalog, "edge", "widgets").await?[0]["apiVersion"], "dr.example.com/v1");
    let kinds = catalog.database.store().await?.kinds().await?;
    let (_, kind) = kinds.iter().find(|(_, kind)| kind.kind == "Widget").context("no discovery data")?;
    assert!(kind.same_in_all_versions && kind.versions == ["v2", "v1"] && kind.short_names == ["wd"], "{kind:?}");

    site.api().delete(&path(&crd)?).await?;
    await_true("the objects are removed", WAIT_TIMEOUT, || async {
        Ok(stored(catalog, "edge", "widgets").await?.is_empty())
    })
    .await
}

async fn feed_follows_changed_resource_selection(site: &Site, catalog: &Catalog) -> Result<()> {
    let event = |name: &str, kind: &str| {
        let involved = json!({"apiVersion": "v1", "kind": kind, "namespace": NAMESPACE, "name": "c0"});
        json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": name, "namespace": NAMESPACE}, "involvedObject": involved})
    };
    site.api().create_all(&[event("a", "ConfigMap"), event("b", "Pod")]).await?;
    let entries =
        |events: Value| json!([{"group": "", "resources": ["configmaps"], "eventsInvolvedResources": events}]);
    let list = json!({
        "apiVersion": "cluster.clusterpedia.io/v1alpha2", "kind": "ClusterSyncResources", "metadata": {"name": "shared"},
        "spec": {"syncResources": entries(json!(["configmaps"]))},
    });
    assert_eq!(site.api().request("POST", LISTS, Some(&list)).await?.status, 201);
    let spec = json!({"syncResources": [], "syncAllCustomResources": false, "syncResourcesRefName": "shared"});
    site.change_cluster("edge", spec).await?;
    await_resources(catalog, "edge", |names| names == ["configmaps", "events"]).await?;
    site.await_ready("edge").await?;
    site.api().create(&event("c", "Secret")).await?;
    site.api().create(&event("d", "ConfigMap")).await?;
    await_true("only the events of ConfigMaps are stored", WAIT_TIMEOUT, || async {
        Ok(stored(catalog, "edge", "events").await?.iter().map(|event| &event["metadata"]["name"]).eq(["a", "d"]))
    })
    .await?;
    assert!(stored(catalog, "edge", "secrets").await?.is_empty());

    site.api().patch(&format!("{LISTS}/shared"), &json!({"spec": {"syncResources": entries(json!([]))}})).await?;
    await_resources(catalog, "edge", |names| names == ["configmaps"]).await
}

async fn credentials_come_from_a_secret(site: &Site, catalog: &Catalog, token: &str) -> Result<()> {
    let from = |name: &str| json!({"kubeconfig": {"name": name, "key": "config"}});
    let everything = json!([{"group": "*", "resources": ["*"]}]);
    site.add_cluster("all", json!({"authenticationFrom": from("../x"), "syncResources": everything})).await?;
    site.await_condition("all", "Validated", "InvalidConfig", "invalid Secret name").await?;
    site.change_cluster("all", json!({"authenticationFrom": from("login")})).await?;
    site.await_condition("all", "Validated", "InvalidConfig", "not found").await?;
    let mut secret = objects::secret(NAMESPACE, "login", &[]);
    secret["data"] = json!({"config": encode(site.kubeconfig(json!({"token": token}))?.to_string())});
    site.api().create(&secret).await?;
    site.await_ready("all").await?;
    site.await_same(catalog, "all", "/apis/rbac.authorization.k8s.io/v1/clusterroles").await?;
    site.await_same(catalog, "all", "/api/v1/events").await?;
    await_resources(catalog, "all", |names| names.len() > 40 && !names.contains(&"leases")).await?;
    assert_eq!(catalog.await_revision("all", 1).await?.position.timeline, 0);
    site.change_cluster("all", json!({"syncResources": [{"group": "", "resources": ["namespaces"]}]})).await?;
    await_resources(catalog, "all", |names| names == ["namespaces"]).await
}

async fn a_restore_starts_a_timeline(site: &Site, catalog: &Catalog) -> Result<()> {
    let snapshot = site.folder.path().join("snapshot");
    site.etcd.snapshot_save(&snapshot).await?;
    site.api().patch(&config_map("c2"), &json!({"data": {"mode": "lost"}})).await?;
    site.api().delete(&config_map("c3")).await?;
    site.api().create(&objects::config_map(NAMESPACE, "lost", &[])).await?;
    site.await_same(catalog, "edge", CONFIG_MAPS).await?;
    let before = stored(catalog, "edge", "configmaps").await?;

    site.plane.kill_apiserver()?;
    let is_down = |problem: &String| problem.starts_with("NotReachable");
    let feed = catalog.await_feed("edge", "is down", |feed| feed.problem.as_ref().is_some_and(is_down)).await?;
    assert_eq!(stored(catalog, "edge", "configmaps").await?, before);
    // Bump the revision above the catalog's, so that the catalog can detect the restore only from the objects.
    site.etcd.restore_in_place_with(&snapshot, &["--bump-revision=1000", "--mark-compacted"]).await?;
    site.plane.start_apiserver().await?;
    site.await_same(catalog, "edge", CONFIG_MAPS).await?;
    assert_eq!(catalog.await_revision("edge", 1).await?.position.timeline, feed.position.timeline + 1);
    site.await_ready("edge").await.map(drop)
}

async fn a_restart_applies_missed_changes_and_new_redaction(site: &Site, catalog: &mut Catalog) -> Result<()> {
    site.api().patch(&config_map("c4"), &json!({"data": {"mode": MARKER}})).await?;
    site.api().patch(&config_map("c4"), &json!({"data": {"other": MARKER}})).await?;
    site.await_same(catalog, "edge", CONFIG_MAPS).await?;
    let versions = async |catalog: &Catalog| {
        let (store, resource) = (catalog.database.store().await?, GroupResource::new("", "configmaps"));
        let query = Query::object("edge", resource, NAMESPACE, "c4");
        anyhow::Ok(store.versions_of(&query, &Start::default(), 10).await?.rows)
    };
    assert!(versions(catalog).await?.iter().filter(|stored| stored.row.object.0.contains(MARKER)).count() == 2);

    catalog.stop().await?;
    site.await_condition("edge", "SynchroRunning", "Shutdown", "").await?;
    site.await_condition("edge", "ClusterHealthy", "MonitorStop", "").await?;
    site.api().delete(&config_map("c5")).await?;
    site.api().delete(&format!("{CLUSTERS}/all")).await?;
    catalog.restart_with(&site.flags(&[FLAGS[2], "--exclude-data=configmaps"])).await?;
    await_forgotten(catalog, "all").await?;
    site.await_ready("edge").await?;
    site.await_same(catalog, "edge", CONFIG_MAPS).await?;
    let versions = versions(catalog).await?;
    assert!(versions.len() == 1 && !versions[0].row.object.0.contains(MARKER));
    Ok(())
}

async fn feed_stops_only_above_its_row_and_byte_limits(site: &Site, catalog: &mut Catalog) -> Result<()> {
    let usage = catalog.database.store().await?.usage("edge").await?;
    let limits = [format!("--feed-max-rows={}", usage.rows), format!("--feed-max-bytes={}", usage.bytes)];
    for limit in &limits {
        catalog.stop().await?;
        catalog.restart_with(&site.flags(&[FLAGS[2], "--exclude-data=configmaps", limit])).await?;
        site.await_ready("edge").await?;
        site.api().create(&objects::config_map(NAMESPACE, "one-more", &[])).await?;
        site.await_condition("edge", "SynchroRunning", "Shutdown", limit.split('=').next().unwrap()).await?;
        // After the next start, the feed is above its limit at first. It recovers when it deletes this object's row.
        site.api().delete(&config_map("one-more")).await?;
    }
    Ok(())
}

async fn a_full_disk_pauses_the_feed(site: &Site, catalog: &mut Catalog) -> Result<()> {
    catalog.restart_with(&site.flags(&[FLAGS[2], "--database-reserve=99%"])).await?;
    site.await_condition("edge", "SynchroRunning", "Shutdown", "--database-reserve").await?;
    site.api().create(&objects::config_map(NAMESPACE, "no-space", &[])).await?;
    site.await_condition("edge", "ClusterHealthy", "Healthy", "").await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let objects = stored(catalog, "edge", "configmaps").await?;
    assert!(!objects.is_empty() && objects.iter().all(|object| object["metadata"]["name"] != "no-space"));
    Ok(())
}

fn config_map(name: &str) -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/configmaps/{name}")
}

/// Waits until the sorted names of a cluster's stored resources meet a condition.
async fn await_resources(catalog: &Catalog, cluster: &str, condition: impl Fn(&[&str]) -> bool) -> Result<()> {
    await_true("the stored resources are as expected", WAIT_TIMEOUT, || async {
        let kinds = catalog.database.store().await?.kinds().await?;
        let kinds = kinds.iter().filter(|(name, _)| name == cluster);
        let mut names: Vec<&str> = kinds.map(|(_, kind)| kind.resource.resource.as_str()).collect();
        names.sort_unstable();
        Ok(condition(&names))
    })
    .await
}
