//! Runs the manual's commands that save and restore values, as they are printed.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::docs::{Shell, commands, page};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::json;

/// Creates a ConfigMap, and returns its key.
async fn put_config_map(cluster: &Cluster, namespace: &str, name: &str) -> Result<String> {
    let key = format!("/registry/configmaps/{namespace}/{name}");
    let metadata = json!({"name": name, "namespace": namespace, "uid": name});
    cluster.put(&key, json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string()).await?;
    Ok(key)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_commands_restore_what_accept_and_prune_removed() -> Result<()> {
    let manual = page("troubleshooting.md");
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let shell = Shell::start(&[])?;
    shell.run(&format!("export ETCD_SYNC_PRIMARY_ENDPOINTS={}", link.primary.endpoint(0))).await?;
    shell.run(&format!("export ETCD_SYNC_STANDBY_ENDPOINTS={}", link.standby.endpoint(0))).await?;
    let snapshot = shell.home().join("snapshot.db");
    put_config_map(&link.primary, "apps", "older").await?;
    link.primary.snapshot_save(&snapshot).await?;
    let key = put_config_map(&link.primary, "apps", "newer").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;

    link.primary.restore_in_place(&snapshot).await?;
    shell.run_until("etcd-sync status", "APPROVAL").await?;
    shell.run_block(&manual, "accept-pending").await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(link.standby.get(&key).await?.is_none(), "the approval did not remove the key");

    let [from_file, list, from_etcd, discard] = commands(&page("rewind.md"), "restore-saved-values")?;
    shell.run("mv etcd-sync-accept-*.jsonl saved.jsonl").await?;
    let output = shell.run(&from_file).await?;
    ensure!(link.standby.get(&key).await?.is_some(), "{output}");

    // In a pod, `prune` saves the values in etcd.
    shell.run("export KUBERNETES_SERVICE_HOST=127.0.0.1").await?;
    for (command, restores) in [(from_etcd, true), (discard, false)] {
        let output = shell.run_block(&manual, "prune-surplus").await?;
        ensure!(shell.run(&list).await?.contains(&key), "the key was not saved: {output}");
        ensure!(link.standby.get(&key).await?.is_none(), "{output}");
        let output = shell.run(&command).await?;
        ensure!(link.standby.get(&key).await?.is_some() == restores, "{output}");
    }
    ensure!(!shell.run(&list).await?.contains(&key), "the saved value was not discarded");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_commands_restore_from_a_snapshot_with_kubeadm_certificates() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions { tls: true, ..ClusterOptions::default() }).await?;
    let shell = Shell::start(&[])?;
    let certs = cluster.certs().context("the cluster has no certificates")?;
    for (file, name) in [
        (&certs.ca, "etcd/ca.crt"),
        (&certs.client_cert, "apiserver-etcd-client.crt"),
        (&certs.client_key, "apiserver-etcd-client.key"),
    ] {
        shell.run(&format!("install -D -m 0600 '{}' /etc/kubernetes/pki/{name}", file.display())).await?;
    }
    for name in ["default", "kube-system"] {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "uid": name}});
        cluster.put(format!("/registry/namespaces/{name}"), namespace.to_string()).await?;
    }
    let key = put_config_map(&cluster, "default", "settings").await?;
    cluster.snapshot_save(&shell.home().join("snapshot.db")).await?;
    cluster.delete(&key).await?;

    let [restore] = commands(&page("rewind.md"), "restore-from-snapshot")?;
    shell.run(&restore.replace("https://127.0.0.1:2379", &cluster.endpoint(0))).await?;
    ensure!(cluster.get(&key).await?.is_some(), "the key was not restored");
    Ok(())
}
