//! The platform's bare-metal clusters, and the guard for the cluster `global`.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use serde_json::json;

use super::{CLUSTERS, INVENTORIES, MACHINES, POOLS, key};

const REFUSAL: &str = "objects of the cluster global would be copied";

async fn start_pair() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let of_global = json!({"metadata": {"labels": {"cluster.x-k8s.io/cluster-name": "global"}}});
    for (directory, name, mut object) in [
        (CLUSTERS, "global", json!({})),
        (MACHINES, "labelled", of_global),
        (POOLS, "pool", json!({"spec": {"clusterName": "global", "machineInventories": ["host-7"]}})),
        (INVENTORIES, "host-7", json!({"status": {"plan": {"secretRef": {"name": "plan-7"}}}})),
        ("secrets", "plan-7", json!({})),
        ("secrets", "global-kubeconfig", json!({})),
        ("secrets", "global-registry-auth", json!({})),
        (CLUSTERS, "global-eu", json!({})),
        (MACHINES, "global-eu-a", json!({})),
        (CLUSTERS, "workload-1", json!({})),
        (POOLS, "workload-1-pool", json!({})),
        (INVENTORIES, "workload-1-host", json!({})),
        ("elemental.cattle.io/seedimages", "workload-1-image", json!({})),
        ("secrets", "workload-1-kubeconfig", json!({})),
        ("roles", "baremetal-system-agent", json!({})),
    ] {
        object["apiVersion"] = json!("v1");
        object["kind"] = json!("Object");
        object["metadata"]["name"] = json!(name);
        object["metadata"]["uid"] = json!(name);
        link.primary.put(&key(directory, name), object.to_string()).await?;
    }
    Ok(link)
}

#[tokio::test]
async fn setting_copies_a_workload_cluster_and_defers_its_objects() -> Result<()> {
    let link = start_pair().await?;
    let flags = ["--workload-clusters"];
    link.standby.put(&key(CLUSTERS, "global"), "own").await?;
    let daemon = link.daemon(&flags)?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    for (key, is_live, waits) in [
        (key(CLUSTERS, "workload-1"), false, true),
        (key(POOLS, "workload-1-pool"), false, true),
        (key(INVENTORIES, "workload-1-host"), false, true),
        (key("secrets", "workload-1-kubeconfig"), true, false),
        (key("roles", "baremetal-system-agent"), true, false),
        (key("elemental.cattle.io/seedimages", "workload-1-image"), false, false),
        (key(CLUSTERS, "global"), true, false),
    ] {
        assert_eq!(link.standby.get(&key).await?.is_some(), is_live, "{key}");
        assert_eq!(link.standby.get(&link.keys.waiting_entry(key.as_bytes())).await?.is_some(), waits, "{key}");
    }
    assert_eq!(link.standby.get(&key(CLUSTERS, "global")).await?.context("it stays")?.value, "own");
    let after = link.run("preflight", &flags).await?;
    ensure!(!after.contains_text("workload-1 is not copied") && !after.contains_text(REFUSAL), "{after:?}");
    Ok(())
}

#[tokio::test]
async fn no_rule_copies_an_object_of_the_cluster_global() -> Result<()> {
    let link = start_pair().await?;
    for (name, is_global) in [
        ("global", true),
        ("labelled", true),
        ("pool", true),
        ("host-7", true),
        ("plan-7", true),
        ("global-kubeconfig", true),
        ("global-registry-auth", false),
        ("global-eu*", false),
    ] {
        let output = link.run("preflight", &[&format!("--rule=include * namespace=cpaas-system name={name}")]).await?;
        ensure!(output.contains_text(REFUSAL) == is_global, "{name}: {output:?}");
    }
    let daemon = link.daemon(&["--include-namespace=cpaas-system"])?;
    await_ready(&daemon, 503, REFUSAL, WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(&key(CLUSTERS, "global")).await?.is_none());
    Ok(())
}
