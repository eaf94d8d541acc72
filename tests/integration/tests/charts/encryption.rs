//! The platform rotates the encryption key weekly. Pods must get it without waiting for the daily CronJob.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::sites::{ENCRYPTION_FILE, Sites, TOKEN_SECRET, decoded};
use serde_json::json;

use crate::NAMESPACE;
use crate::helm::Helm;
use crate::live::LiveCluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn new_encryption_key_on_node_reaches_pods_immediately() -> Result<()> {
    let sites = Sites::start().await?;
    let outcome = rotate_key(&sites).await;
    sites.pair.explain(None, outcome)
}

async fn rotate_key(sites: &Sites) -> Result<()> {
    let (helm, plane) = (Helm::new()?, &sites.pair.standby);
    let standby = LiveCluster::start_without_workloads(plane, &sites.standby).await?;
    let values = json!({
        "active_cluster_vip": sites.primary.vip.address(), "active_cluster_token_secret_ref": TOKEN_SECRET,
        "encryption": {"hostFile": ENCRYPTION_FILE},
    });
    standby.install(&helm, &values, &[]).await?;
    let folder = &sites.standby.node.folders.iter().find(|(path, _)| path == "/etc/kubernetes").context("a folder")?.1;
    let file = folder.join("encryption-provider.conf");
    // Replace the file atomically, which changes its inode.
    let replace = |content: &str| -> Result<()> {
        fs::write(file.with_extension("new"), content)?;
        Ok(fs::rename(file.with_extension("new"), &file)?)
    };
    let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/etcd-sync-encryption");
    let read_secret = async || decoded(&plane.api().need(&path).await?, "encryption-provider.conf");
    let old = fs::read_to_string(&file)?;
    ensure!(read_secret().await? == old.as_bytes(), "the bootstrap Job has copied it");

    let new = old.replace("keys: [", "keys: [{name: key2, secret: bmV3IG5ldyBuZXcgbmV3IG5ldyBuZXcgbmV3IG5ldy4=}, ");
    ensure!(new != old, "the file has keys: {old}");
    replace(&new)?;
    await_until("the Secret has the new key", WAIT_TIMEOUT, || async {
        Ok((read_secret().await? != new.as_bytes()).then(|| "it has the old file".to_owned()))
    })
    .await?;

    replace("no configuration")?;
    await_until("it says that the file is broken", WAIT_TIMEOUT, || async {
        let log = standby.run_script("kubectl logs -n cpaas-system deploy/etcd-sync-encryption").await?;
        Ok((!log.contains("etcd-sync-encryption was not updated")).then_some(log))
    })
    .await?;
    ensure!(read_secret().await? == new.as_bytes(), "a broken file took the place of keys that work");
    standby.await_consistent().await
}
