//! The GitOps objects that install etcd-sync stay in their cluster.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

const RELEASES: &str = "/registry/helm.toolkit.fluxcd.io/helmreleases/flux-system";
const APPLICATIONS: &str = "/registry/argoproj.io/applications/argocd";
const ROOT: &str = "/registry/kustomize.toolkit.fluxcd.io/kustomizations/flux-system/root";

/// Writes an object with the fields of `body`, and the type that its key implies.
async fn put(cluster: &Cluster, key: &str, uid: &str, body: &Value) -> Result<()> {
    let segments: Vec<&str> = key.split('/').collect();
    let mut object = body.clone();
    object["apiVersion"] = json!(format!("{}/v1", segments[2]));
    object["kind"] = json!(match segments[3] {
        "helmreleases" => "HelmRelease",
        "applications" => "Application",
        _ => "Kustomization",
    });
    object["metadata"] = json!({"name": segments[5], "uid": uid});
    cluster.put(key, object.to_string()).await.map(drop)
}

async fn uid(cluster: &Cluster, key: &str) -> Result<Option<String>> {
    let Some(stored) = cluster.get(key).await? else { return Ok(None) };
    let object: Value = serde_json::from_slice(&stored.value)?;
    Ok(object["metadata"]["uid"].as_str().map(str::to_owned))
}

/// A Kustomization whose status shows that it has applied the release of etcd-sync.
fn applying_the_release() -> Value {
    json!({"status": {"inventory": {"entries": [{"id": "flux-system_etcd-sync_helm.toolkit.fluxcd.io_HelmRelease"}]}}})
}

async fn start_pair() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/first", "x").await?;
    Ok(link)
}

/// Promotes the standby, and rejoins the old primary.
async fn switch(link: &Link) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let flags = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes", &journal];
    let failover = link.run("failover", &flags).await?;
    ensure!(failover.is_complete() && !failover.contains_text("still waiting"), "{failover:?}");
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let rejoin = link.run("rejoin", &["--yes", &journal, &backup]).await?;
    ensure!(rejoin.code == Some(0), "{rejoin:?}");
    Ok(())
}

#[tokio::test]
async fn each_cluster_keeps_exactly_its_installers_through_streaming_and_a_switch() -> Result<()> {
    let chart = json!({"spec": {"chart": "./charts/etcd-sync"}});
    let source = json!({"chart": "etcd-sync"});
    let objects = [
        (format!("{RELEASES}/etcd-sync"), json!({"chartRef": {"name": "dr"}}), true),
        (format!("{RELEASES}/dr"), json!({"chart": chart}), true),
        (format!("{RELEASES}/remote"), json!({"chart": chart, "kubeConfig": {}}), false),
        (format!("{RELEASES}/shop"), json!({"chart": {"spec": {"chart": "shop"}}}), false),
        (format!("{APPLICATIONS}/dr"), json!({"source": source, "destination": {"name": "in-cluster"}}), true),
        (format!("{APPLICATIONS}/several"), json!({"sources": [{"ref": "values"}, source]}), true),
        (format!("{APPLICATIONS}/remote"), json!({"source": source, "destination": {"server": "https://b"}}), false),
    ];
    let link = start_pair().await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    for (key, spec, is_installer) in &objects {
        if *is_installer {
            put(&link.standby, key, "b", &json!({"spec": spec})).await?;
        }
        put(&link.primary, key, "a", &json!({"spec": spec})).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let check = link.run("check", &["--deep"]).await?;
    ensure!(check.code == Some(0), "{check:?}");
    let preflight = link.run("preflight", &["-o=json"]).await?;
    ensure!(preflight.contains_text("argocd/dr installs etcd-sync on the primary"), "{preflight:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    switch(&link).await?;
    for (key, _, is_installer) in &objects {
        let expected = if *is_installer { "b" } else { "a" };
        ensure!(uid(&link.standby, key).await?.as_deref() == Some(expected), "{key}");
        ensure!(!is_installer || uid(&link.primary, key).await?.as_deref() == Some("a"), "{key}");
    }
    Ok(())
}

#[tokio::test]
async fn waiting_object_that_turns_out_to_be_an_installer_is_not_activated() -> Result<()> {
    let link = start_pair().await?;
    put(&link.primary, ROOT, "a", &json!({})).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.get(link.keys.waiting_entry(ROOT.as_bytes())).await?.context("it does not wait")?;
    put(&link.primary, ROOT, "a", &applying_the_release()).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    switch(&link).await?;
    ensure!(uid(&link.standby, ROOT).await?.is_none() && uid(&link.primary, ROOT).await?.is_some());
    Ok(())
}

#[tokio::test]
async fn other_object_of_the_same_name_waits() -> Result<()> {
    let link = start_pair().await?;
    put(&link.standby, ROOT, "b", &applying_the_release()).await?;
    put(&link.primary, ROOT, "a", &json!({})).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    ensure!(uid(&link.standby, ROOT).await?.as_deref() == Some("b"));
    Ok(())
}
