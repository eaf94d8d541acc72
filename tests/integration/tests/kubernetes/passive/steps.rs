//! Steps that the tests of the pod block share.

use std::process::Command;

use anyhow::{Result, ensure};
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::kube::path;
use serde_json::json;

use crate::fixture::{Site, Sites};

/// A part of the message with which the pod block refuses a pod.
const REFUSAL: &str = "this cluster is a standby";

/// Runs a command, which must complete.
pub async fn complete(sites: &Sites<'_>, name: &str, from: Site<'_>, to: Site<'_>, more: &[&str]) -> Result<()> {
    let output = sites.command(name, from, to, &[&["--yes"], more].concat()).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

/// Runs a switchover, which leaves the old primary's API server stopped.
pub async fn switch_over(sites: &Sites<'_>, from: Site<'_>, to: Site<'_>) -> Result<()> {
    // A switchover that sees the API server stop needs a shorter time without writes.
    let server = format!("--primary-api-server=https://{}", from.plane.address());
    let authority = format!("--primary-api-cacert={}", from.plane.authority_file().display());
    let output = sites.hand_over(from, to, &["--accept=revisions", &server, &authority]).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

/// Rejoins the old primary, and then starts its API server and controllers.
pub async fn rejoin(sites: &Sites<'_>, primary: Site<'_>, old: Site<'_>) -> Result<()> {
    let backup = format!("--backup={}", sites.folder.join(format!("saved-{}.jsonl", old.name)).display());
    complete(sites, "rejoin", primary, old, &[&backup]).await?;
    sites.restart_control_plane(old).await
}

/// Waits until the standby's API server has all earlier writes of the primary, and no copy is running.
pub async fn await_copies(primary: Site<'_>, standby: Site<'_>) -> Result<()> {
    let mut marker = config_map(APPS, "", &[]);
    marker["metadata"] = json!({"namespace": APPS, "generateName": "marker-"});
    let marker = path(&primary.plane.api().create(&marker).await?)?;
    let has_arrived = || async { Ok(standby.plane.api().get(&marker).await?.is_some()) };
    await_true("the standby has the last write", WAIT_TIMEOUT, has_arrived).await?;
    // A resync can bring the marker before it ends.
    await_until("the pair streams", WAIT_TIMEOUT, || async {
        let phase = standby.checkpoint().await?.phase;
        Ok((phase != Phase::Streaming).then(|| phase.name().to_owned()))
    })
    .await
}

/// Waits until a cluster refuses new pods in a namespace, and says why.
pub async fn await_pod_block(site: Site<'_>, namespace: &str) -> Result<()> {
    let pods = format!("/api/v1/namespaces/{namespace}/pods?dryRun=All");
    let spec = json!({"containers": [{"name": "main", "image": "example.test/main"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "trial"}, "spec": spec});
    await_until(&format!("site {} refuses pods in {namespace}", site.name), WAIT_TIMEOUT, || async {
        let response = site.plane.api().request("POST", &pods, Some(&pod)).await?;
        Ok((!response.text().contains(REFUSAL)).then(|| format!("it answers {}", response.status)))
    })
    .await
}

/// Runs a line of advice with the cluster's kubectl.
pub fn run_shell(site: Site<'_>, line: &str) -> Result<()> {
    let home = tempfile::tempdir()?;
    let mut shell = Command::new("/bin/sh");
    let programs = format!("{}:/usr/bin:/bin", site.plane.options().version.directory()?.display());
    shell.env_clear().env("PATH", programs).env("HOME", home.path()).env("KUBECONFIG", site.plane.kubeconfig_file());
    let output = shell.args(["-c", line]).output()?;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(())
}
