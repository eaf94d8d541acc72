//! Runs the README's commands that need only etcd, as they are printed.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::docs::{Shell, commands, readme, runbook};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::virtual_ip::VirtualIp;
use serde_json::json;

/// Exit codes of a completed switch. With 3, the operator still has to redirect the clients.
pub const SWITCHED: &[u8] = &[0, 3];

/// Starts two etcds behind the addresses of the manual's examples, on the test's loopback interface.
pub async fn example_pair(tls: bool) -> Result<(Link, [VirtualIp; 2])> {
    let mut vips = [VirtualIp::at([10, 0, 0, 1].into())?, VirtualIp::at([10, 1, 0, 1].into())?];
    let options = |vip: &VirtualIp| ClusterOptions { tls, addresses: vec![vip.address()], ..Default::default() };
    let link = Link::start(options(&vips[0]), options(&vips[1])).await?;
    for (vip, cluster) in vips.iter_mut().zip([&link.primary, &link.standby]) {
        let member = cluster.endpoint(0).split_once("://").context("the endpoint is not a URL")?.1.parse()?;
        vip.open(2379, member).await?;
    }
    Ok((link, vips))
}

/// Waits until a new key is replicated, and the monitor has recorded a comparison on the standby.
pub async fn await_replication(link: &Link, primary: &Cluster, standby: &Cluster, key: &str) -> Result<()> {
    primary.put(key, "1").await?;
    await_true(&format!("{key} is replicated and a comparison is recorded"), WAIT_TIMEOUT, || async {
        Ok(standby.get(key).await?.is_some() && standby.get(&link.keys.verdict).await?.is_some())
    })
    .await
}

pub async fn ensure_role(link: &Link, cluster: &Cluster, expected: &str) -> Result<()> {
    let role = cluster.get(&link.keys.role).await?.context("the cluster has no role")?.value;
    ensure!(role == expected, "the role is {role:?}, not {expected}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readme_commands_synchronize_fail_over_and_switch_back() -> Result<()> {
    let (shell, (link, _vips)) = (Shell::start(&[])?, example_pair(false).await?);
    link.primary.put("/shop/price", "1").await?;
    shell.run_block(&readme(), "plain-pair").await?;
    shell.run_until("cat sync.log", "Start Sync update").await?;
    await_replication(&link, &link.primary, &link.standby, "/shop/first").await?;
    let check = shell.run("etcd-sync check").await?;
    ensure!(check.contains("CONSISTENT"), "{check}");

    let [preflight, failover, status, rejoin, switchover, last_rejoin] = commands(&readme(), "fail-over-and-back")?;
    shell.run_until(&preflight, "Everything passed").await?;
    link.primary.kill_all()?;
    shell.run(&failover.replace("failover", "failover --dry-run")).await?;
    // The runbook's command must work in a new shell, with the file that the README has created.
    let [failover] = commands(&runbook(), "host-failover")?;
    shell
        .run_expecting(&format!("env -i PATH=\"$PATH\" HOME=\"$HOME\" ETCD_SYNC_SILENT_FOR=1s {failover}"), SWITCHED)
        .await?;
    ensure_role(&link, &link.standby, "primary").await?;
    link.primary.restart_all().await?;
    shell.run_until(&status, "etcd-sync rejoin").await?;
    shell.run(&rejoin).await?;
    await_replication(&link, &link.standby, &link.primary, "/shop/second").await?;
    shell.run_expecting(&switchover, SWITCHED).await?;
    ensure_role(&link, &link.primary, "primary").await?;
    shell.run(&last_rejoin).await?;
    await_replication(&link, &link.primary, &link.standby, "/shop/third").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readme_catalog_commands_find_objects_after_primary_fails() -> Result<()> {
    let (shell, (link, _vips)) = (Shell::start(&[])?, example_pair(false).await?);
    let put = async |resource: &str, kind: &str, name: &str| {
        let metadata = json!({"name": name, "namespace": "shop"});
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": {"nodeName": "n1"}});
        link.primary.put(format!("/registry/{resource}/shop/{name}"), object.to_string()).await
    };
    put("pods", "Pod", "checkout-0").await?;
    put("configmaps", "ConfigMap", "early").await?;
    let synchronizer = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    synchronizer.terminate(WAIT_TIMEOUT).await?;

    let [database, run, search, unreplicated] = commands(&readme(), "catalog-search")?;
    let [folder, settings, _, _, _] = commands(&readme(), "plain-pair")?;
    shell.run(&folder).await?;
    // The catalog's example is about a Kubernetes pair.
    shell.run(&settings.replace("all-keys: true\n", "")).await?;
    shell.run(&database).await?;
    shell.run(&run).await?;
    shell.run_until(&search, "checkout-0").await?;
    put("configmaps", "ConfigMap", "last-write").await?;
    shell.run_until(&unreplicated, "last-write").await?;
    link.primary.kill_all()?;
    let output = shell.run(&search).await? + &shell.run_expecting(&unreplicated, &[1]).await?;
    ensure!(output.contains("checkout-0") && output.contains("last-write"), "{output}");
    Ok(())
}
