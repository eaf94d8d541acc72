//! The role of the local cluster decides whether the controller runs, and is published in a ConfigMap.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use common_kube::role::{self, Observation};
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::kube::objects;
use etcd_sync_harness::soak;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;
use tokio::time::sleep;

use crate::controller::site::{CLUSTERS, NAMESPACE, Site, USER, WAIT_TIMEOUT, await_forgotten};

const ROLE: &str = "/etcd-sync/role";
const STOPPED: &str = "stopped the PediaCluster controller";

#[tokio::test]
async fn controller_and_role_config_map_track_primary_or_standby_role() -> Result<()> {
    let site = Site::start().await?;
    site.install_crds().await?;
    site.add_cluster("edge", site.spec(&site.reader().await?, &["namespaces"])?).await?;
    site.etcd.put(ROLE, "standby").await?;
    let network = Toxiproxy::in_front_of(&site.etcd, NetworkProfile::NEAR).await?;
    let endpoints = format!("--role-endpoints=http://127.0.0.1:{}", network.port());
    let catalog = Catalog::start(Database::sqlite()?, "run", &site.flags(&[&endpoints]), &[])?;
    // A second catalog keeps its connection to etcd, and reads the role from the standby of its pair.
    site.api().create(&objects::namespace("other")).await?;
    let standby = format!("--standby-endpoints={}", site.etcd.endpoint(0));
    let flags = site.flags(&[
        &standby,
        "--standby-name=site-b",
        "--system-namespace=other",
        "--leader-elect-resource-namespace=absent",
    ]);
    let other = Catalog::start(Database::sqlite()?, "run", &flags, &[])?;
    let client = common_kube::Cluster::from_kubeconfig("local", &site.plane.kubeconfig_file()).await?.client();
    let published = async |namespace: &str| role::read(client.clone(), namespace).await?.context("no role ConfigMap");
    let await_role = async |name: &str, allows_writes: bool| {
        for namespace in [NAMESPACE, "other"] {
            await_until(&format!("{namespace} has the role {name}"), WAIT_TIMEOUT, || async {
                let seen: Observation = published(namespace).await?;
                Ok((seen.role != name).then_some(seen.role))
            })
            .await
            .with_context(|| catalog.process.tail())?;
            assert_eq!(published(namespace).await?.allows_writes(Timestamp::now()), allows_writes);
        }
        anyhow::Ok(())
    };

    await_role("standby", false).await?;
    catalog.process.wait_line("became the leader", WAIT_TIMEOUT).await?;
    other.await_current("site-b", &site.etcd).await?;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(replicated_writes(&site)?, 0);
    assert!(catalog.database.store().await?.feeds().await?.is_empty());

    let promoted = Instant::now();
    site.etcd.put(ROLE, "primary").await?;
    await_true("the controller writes a status", WAIT_TIMEOUT, || async {
        Ok(site.api().need(&format!("{CLUSTERS}/edge")).await?["status"].is_object())
    })
    .await?;
    println!("the first status was written {:?} after the promotion", promoted.elapsed());
    assert!(promoted.elapsed() < soak::time_limit(Duration::from_secs(2)));
    await_role("primary", true).await?;
    site.await_ready("edge").await?;

    site.etcd.put(ROLE, "demoted:r1").await?;
    await_role("demoted:r1", false).await?;
    catalog.process.wait_line(STOPPED, WAIT_TIMEOUT).await?;
    let writes = replicated_writes(&site)?;
    site.add_cluster("second", json!({"syncResources": []})).await?;
    site.api().delete(&format!("{CLUSTERS}/edge")).await?;
    // The role `none` means that the key is absent, so the literal value "none" is an unknown role.
    site.etcd.put(ROLE, "none").await?;
    await_role("unknown", false).await?;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(replicated_writes(&site)?, writes);
    assert!(!catalog.database.rows("edge").await?.1.is_empty());

    site.etcd.delete(ROLE).await?;
    await_role("none", true).await?;
    site.await_condition("second", "Validated", "InvalidConfig", "").await?;
    await_forgotten(&catalog, "edge").await?;

    let (mark, last, refreshed) = (catalog.process.mark(), published(NAMESPACE).await?, published("other").await?);
    network.close().await?;
    catalog.process.wait_line_from(mark, STOPPED, WAIT_TIMEOUT).await?;
    while published("other").await? == refreshed {
        assert!(promoted.elapsed() < WAIT_TIMEOUT * 3, "the ConfigMap is not refreshed");
        sleep(Duration::from_secs(1)).await;
    }
    sleep(Duration::from_secs(2)).await;
    assert_eq!(published(NAMESPACE).await?, last);
    assert!(!last.allows_writes(Timestamp::now() + Duration::from_secs(61)));

    network.open().await?;
    await_true("the ConfigMap is refreshed", WAIT_TIMEOUT, || async { Ok(published(NAMESPACE).await? != last) })
        .await?;
    catalog.process.wait_line_from(mark, "starting the PediaCluster controller", WAIT_TIMEOUT).await?;
    catalog.stop().await
}

/// Counts the catalog's attempts to write anything but its Lease and the role ConfigMap.
fn replicated_writes(site: &Site) -> Result<usize> {
    let own: Vec<_> = site.plane.audit()?.into_iter().filter(|event| event.user == USER).collect();
    assert!(own.iter().any(|event| event.name == role::NAME), "the audit log lacks the catalog's writes");
    Ok(own.iter().filter(|event| event.resource != "leases" && event.name != role::NAME).count())
}
