//! An installation on an old primary sets its guards. An upgrade or a restart there does not.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::object::header;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, reversed_flags};
use serde_json::json;

use super::{FORCED, key, put, run, start_pair, stream};

const POD: &str = "/registry/pods/shop/web";
const GUARDS: [&str; 2] =
    ["/registry/configmaps/kube-public/etcd-sync", "/registry/validatingadmissionpolicies/etcd-sync-pod-block"];

/// The flags of an installation on `link.primary`.
fn installed_flags(link: &Link) -> Vec<String> {
    reversed_flags(&link.flags(&[])).into_iter().filter(|flag| !flag.starts_with("--follow-roles")).collect()
}

/// Runs the chart's hook on `link.primary`.
async fn run_hook(link: &Link) -> Result<Output> {
    let output = run_command(&[vec!["bootstrap".to_owned()], installed_flags(link)].concat()).await?;
    ensure!(output.code == Some(0), "{output:?}");
    Ok(output)
}

async fn verify_guards(link: &Link, is_expected: bool) -> Result<()> {
    for key in GUARDS {
        ensure!(link.primary.get(key).await?.is_some() == is_expected, "{key} must exist: {is_expected}");
    }
    Ok(())
}

/// Removes the Pod once it is marked for a graceful deletion. The pod block must be set by then.
async fn end_pod_as_a_kubelet(link: &Link) -> Result<()> {
    await_true("the Pod is ending", WAIT_TIMEOUT, || async {
        Ok(header(&link.primary.get(POD).await?.context("the Pod had no grace period")?.value)?.deleting)
    })
    .await?;
    verify_guards(link, true).await?;
    link.primary.delete(POD).await.map(drop)
}

#[tokio::test]
async fn only_an_installation_guards_the_old_primary_and_its_advice_lifts_the_guards() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let failover = run(&link, "failover", None, &FORCED).await?;
    ensure!(failover.is_complete(), "{failover:?}");

    let deployment = key("deployments", "etcd-sync");
    put(&link.primary, &deployment, json!({})).await?;
    run_hook(&link).await?;
    let restarted = Daemon::start(&installed_flags(&link), &[])?;
    restarted.wait_line("rejoin", WAIT_TIMEOUT).await?;
    restarted.terminate(WAIT_TIMEOUT).await?;
    verify_guards(&link, false).await?;

    link.primary.delete(deployment).await?;
    link.primary.put_leased("/registry/masterleases/192.0.2.1", "").await?;
    put(&link.primary, POD, json!({"kind": "Pod", "spec": {"nodeName": "node-1"}})).await?;
    tokio::try_join!(run_hook(&link), end_pod_as_a_kubelet(&link))?;
    link.primary.delete("/registry/masterleases/192.0.2.1").await?;
    for _attempt in 0..2 {
        let installation = run_hook(&link).await?;
        ensure!(installation.contains_text("run `etcd-sync discard` instead"), "{installation:?}");
        verify_guards(&link, true).await?;
    }
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let discard =
        run(&link, "discard", Some("--save-to"), &[&cluster, "--yes", "--stop-discarded-command=true"]).await?;
    ensure!(discard.code == Some(0), "{discard:?}");
    verify_guards(&link, false).await?;
    ensure!(link.primary.get(link.keys.role.clone()).await?.is_none());
    Ok(())
}
