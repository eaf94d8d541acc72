//! Replicas that share a PostgreSQL database.

use anyhow::{Context, Result};
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::kube::objects;
use etcd_sync_harness::postgres::Postgres;
use serde_json::json;

use crate::controller::site::{LEASE, Site, WAIT_TIMEOUT};

const ELECTED: &str = "became the leader";

#[tokio::test]
#[ignore = "runs in make soak"]
async fn only_replica_holding_leader_lease_writes() -> Result<()> {
    let (site, postgres) = (Site::start().await?, Postgres::start().await?);
    site.install_crds().await?;
    let spec = site.spec(&site.reader().await?, &["namespaces"])?;
    site.add_cluster("edge", spec.clone()).await?;
    site.add_cluster("site-b", spec).await?;
    let standby = format!("--standby-endpoints={}", site.etcd.endpoint(0));
    let flags = site.flags(&[&standby, "--standby-name=site-b", "--leader-elect-retry-period=500ms"]);
    let start = |pod| Catalog::start(Database::at(postgres.url()), "run", &flags, &[("POD_NAME", pod)]);
    let holder =
        async || anyhow::Ok(site.api().need(LEASE).await?["spec"]["holderIdentity"].as_str().map(String::from));
    let await_copied = async |catalog: &Catalog, namespace: &str| {
        site.api().create(&objects::namespace(namespace)).await?;
        site.await_same(catalog, "edge", "/api/v1/namespaces").await?;
        site.await_same(catalog, "site-b", "/api/v1/namespaces").await
    };

    let first = start("first")?;
    first.process.wait_line(ELECTED, WAIT_TIMEOUT).await?;
    let second = start("second")?;
    second.process.wait_line("read the local cluster's role", WAIT_TIMEOUT).await?;
    await_copied(&first, "a").await?;
    site.await_condition("site-b", "Validated", "InvalidConfig", "belongs to a cluster of the pair").await?;
    assert!(holder().await?.context("no holder")?.starts_with("first_"));

    // While the leader is frozen, nothing is copied until the other replica has waited for the Lease to expire.
    first.process.pause()?;
    site.api().create(&objects::namespace("b")).await?;
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    for cluster in ["edge", "site-b"] {
        assert!(second.database.rows(cluster).await?.1.iter().all(|stored| stored.row.name != "b"));
    }
    second.process.wait_line(ELECTED, WAIT_TIMEOUT).await?;
    first.process.resume()?;
    first.process.wait_line("lost the Lease", WAIT_TIMEOUT).await?;
    await_copied(&second, "c").await?;
    site.await_ready("edge").await?;
    assert!(holder().await?.context("no holder")?.starts_with("second_"));

    // Deleting a PediaCluster with the name of a cluster of the pair keeps that cluster's rows.
    site.api().delete("/apis/cluster.clusterpedia.io/v1alpha2/pediaclusters/site-b").await?;
    let mark = first.process.mark();
    second.stop().await?;
    assert!(holder().await?.is_none_or(|holder| holder.starts_with("first_")));
    first.process.wait_line_from(mark, ELECTED, WAIT_TIMEOUT).await?;
    await_copied(&first, "d").await?;
    assert_eq!(site.api().need(LEASE).await?["spec"]["leaseTransitions"], json!(2));
    assert!(![first.lines(), second.lines()].concat().iter().any(|line| line.contains("deleted the data")));
    first.stop().await
}
