//! The GitOps objects that install etcd-sync stay in their cluster.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use serde_json::{Value, json};

const RELEASES: &str = "/registry/helm.toolkit.fluxcd.io/helmreleases/flux-system";
const APPLICATIONS: &str = "/registry/argoproj.io/applications/argocd";

async fn put(cluster: &Cluster, key: &str, uid: &str, spec: &Value) -> Result<()> {
    let metadata = json!({"name": key.rsplit('/').next(), "uid": uid});
    let object = json!({"apiVersion": "v1", "kind": "Object", "metadata": metadata, "spec": spec});
    cluster.put(key, object.to_string()).await.map(drop)
}

#[tokio::test]
async fn the_printed_rules_keep_exactly_the_installers_local() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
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
    for (index, (key, spec, _)) in objects.iter().enumerate() {
        put(&link.standby, key, "own", spec).await?;
        // The primary gets the first one only after the first sync.
        if index > 0 {
            put(&link.primary, key, "copy", spec).await?;
        }
    }
    let paused = link.daemon(&[])?;
    await_ready(&paused, 503, "installs etcd-sync", WAIT_TIMEOUT).await?;
    paused.terminate(WAIT_TIMEOUT).await?;

    let report = link.run("preflight", &["-o=json"]).await?.stdout;
    let rules = report.split('`').filter(|part| part.starts_with("exclude "));
    let flags: Vec<String> = rules.map(|rule| format!("--rule={rule}")).collect();
    let daemon = link.daemon(&Vec::from_iter(flags.iter().map(String::as_str)))?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    put(&link.primary, &objects[0].0, "copy", &objects[0].1).await?;
    link.primary.put("/registry/configmaps/apps/last", "x").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for (key, _, is_installer) in &objects {
        let stored: Value = serde_json::from_slice(&link.standby.get(key).await?.context("it is gone")?.value)?;
        ensure!((stored["metadata"]["uid"] == "own") == *is_installer, "{key}: {flags:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_link_that_resumes_names_the_installer() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/first", "x").await?;
    let first = link.daemon(&[])?;
    first.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    first.terminate(WAIT_TIMEOUT).await?;
    put(&link.standby, &format!("{RELEASES}/etcd-sync"), "own", &json!({})).await?;
    let resumed = link.daemon(&[])?;
    for line in ["namespace=flux-system name=etcd-sync", "Start Sync update"] {
        resumed.wait_line(line, WAIT_TIMEOUT).await?;
    }
    Ok(())
}
