//! Autoscalers wait on a standby: after an upgrade, a rejoin and a discard.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

const AUTOSCALERS: [(&str, &str, &str); 2] = [
    ("/registry/horizontalpodautoscalers/apps/a", "autoscaling/v2", "HorizontalPodAutoscaler"),
    ("/registry/keda.sh/scaledobjects/apps/a", "keda.sh/v1alpha1", "ScaledObject"),
];
const WORKLOAD: &str = "/registry/deployments/apps/a";

fn object(api_version: &str, kind: &str, spec: Value, status: Value) -> String {
    let metadata = json!({"name": "a", "uid": kind});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec, "status": status}).to_string()
}

fn workload(replicas: u32) -> String {
    object("apps/v1", "Deployment", json!({"replicas": replicas}), json!({}))
}

/// Simulates autoscalers that scale the workload to `replicas`.
async fn scale(cluster: &Cluster, replicas: u32) -> Result<()> {
    for (key, api_version, kind) in AUTOSCALERS {
        cluster.put(key, object(api_version, kind, json!({}), json!({"desiredReplicas": replicas}))).await?;
    }
    cluster.put(WORKLOAD, workload(replicas)).await.map(drop)
}

async fn start_streaming_link(flags: &[&str]) -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    scale(&link.primary, 10).await?;
    let daemon = link.daemon(flags)?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok((link, daemon))
}

/// Whether each autoscaler is `(live, waiting)` on the standby.
async fn all_in_state(link: &Link, expected: (bool, bool)) -> Result<bool> {
    for (key, ..) in AUTOSCALERS {
        let entry = link.standby.get(link.keys.waiting_entry(key.as_bytes())).await?;
        if (link.standby.get(key).await?.is_some(), entry.is_some()) != expected {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn await_waiting_with_ten_replicas(link: &Link) -> Result<()> {
    await_true("the autoscalers wait", WAIT_TIMEOUT, || all_in_state(link, (false, true))).await?;
    let has_ten = || async { Ok(link.standby.get(WORKLOAD).await?.is_some_and(|kv| kv.value == workload(10))) };
    await_true("the workload has the primary's replicas", WAIT_TIMEOUT, has_ten).await
}

/// Leaves the autoscalers live and waiting, as the uninstall hook of 0.7.0 did.
async fn uninstall(link: &Link, daemon: Daemon) -> Result<()> {
    daemon.terminate(WAIT_TIMEOUT).await?;
    for (key, ..) in AUTOSCALERS {
        let waiting = link.standby.get(link.keys.waiting_entry(key.as_bytes())).await?;
        link.standby.put(key, waiting.context("it does not wait")?.value).await?;
    }
    Ok(())
}

#[tokio::test]
async fn live_autoscalers_of_existing_link_become_deferred() -> Result<()> {
    // Make the autoscalers live, as in an earlier release. The class `passive` does this without changing the scope's
    // fingerprint.
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "- {resources: [horizontalpodautoscalers, scaledobjects.keda.sh], class: passive}")?;
    let (link, daemon) =
        start_streaming_link(&[&format!("--profiles-file={}", file.path().display()), "--live-volumes"]).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success() && all_in_state(&link, (true, false)).await?);
    scale(&link.standby, 2).await?;

    let daemon = link.daemon(&["--live-volumes"])?;
    await_waiting_with_ten_replicas(&link).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn autoscalers_that_an_earlier_release_made_live_wait_again_and_block_an_uninstallation() -> Result<()> {
    let (link, daemon) = start_streaming_link(&[]).await?;
    uninstall(&link, daemon).await?;
    scale(&link.standby, 2).await?;
    let daemon = link.daemon(&[])?;
    await_waiting_with_ten_replicas(&link).await.with_context(|| daemon.tail())?;

    let hook = link.run("before-uninstall", &[]).await?;
    ensure!(hook.code == Some(1) && all_in_state(&link, (false, true)).await?, "{hook:?}");
    Ok(())
}

#[tokio::test]
async fn old_primary_autoscalers_are_deferred_after_manual_switch() -> Result<()> {
    let ((mut link, daemon), folder) = (start_streaming_link(&[]).await?, tempfile::tempdir()?);
    uninstall(&link, daemon).await?;
    scale(&link.standby, 10).await?;
    scale(&link.primary, 2).await?;
    let (key, api_version, kind) = AUTOSCALERS[0];
    let edited = object(api_version, kind, json!({"maxReplicas": 20}), json!({}));
    link.standby.put(key, &edited).await?;

    std::mem::swap(&mut link.primary, &mut link.standby);
    let journal = format!("--journal-folder={}", folder.path().display());
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let rejoin = link.run("rejoin", &["--yes", "--already-switched", &journal, &backup]).await?;
    ensure!(rejoin.code == Some(0) && !rejoin.contains_text("still waiting"), "{rejoin:?}");
    ensure!(link.primary.get(key).await?.is_some_and(|kv| kv.value == edited), "the user's edit is gone");
    await_waiting_with_ten_replicas(&link).await
}

#[tokio::test]
async fn autoscalers_are_deferred_again_after_discarded_promotion() -> Result<()> {
    let ((link, _daemon), folder) = (start_streaming_link(&[]).await?, tempfile::tempdir()?);
    let journal = format!("--journal-folder={}", folder.path().display());
    let flags = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes", &journal];
    let failover = link.run("failover", &flags).await?;
    ensure!(failover.is_complete() && all_in_state(&link, (true, false)).await?, "{failover:?}");
    scale(&link.standby, 2).await?;

    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let file = format!("--save-to={}", folder.path().join("saved").display());
    let discard = link.run("discard", &["--yes", "--stop-discarded-command=true", &cluster, &file, &journal]).await?;
    ensure!(discard.code == Some(0), "{discard:?}");
    await_waiting_with_ten_replicas(&link).await
}
