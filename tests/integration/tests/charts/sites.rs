//! The hooks of a release on two sites, played by the test.

use std::process::{Output, Stdio};

use anyhow::{Context, Result};
use etcd_sync_harness::kube::pod::Container;
use etcd_sync_harness::sites::Sites;
use serde_json::Value;

use crate::NAMESPACE;
use crate::fixture::{end, hook_pod};
use crate::helm::Helm;

/// Plays kubelet for the pod of a hook's Job.
pub async fn run_hook(sites: &Sites, job: &str) -> Result<Output> {
    let plane = &sites.pair.standby;
    let pod = hook_pod(plane.api(), job).await?;
    // The pod itself has more than the harness knows: its account's volume.
    let template = plane.api().need(&format!("/apis/batch/v1/namespaces/{NAMESPACE}/jobs/{job}")).await?;
    let template = &template["spec"]["template"];
    let name = |of: &Value| of["name"].as_str().map(str::to_owned).context("it has a name");
    let container = name(&template["spec"]["containers"][0])?;
    let node = &sites.standby.node;
    let container = Container::new(plane, NAMESPACE, template, &container, &name(&pod["metadata"])?, node).await?;
    let output = container.run().await?;
    // The Job tries again after a 2, on another node perhaps: here there is only this one.
    end(plane.api(), &pod, output.status.code().map_or(137, |code| code.min(1))).await?;
    Ok(output)
}

/// What `helm uninstall` says, and what its hook's pod.
pub async fn uninstall(sites: &Sites, helm: &Helm) -> Result<(Output, Output)> {
    let args = ["uninstall", "etcd-sync", "--timeout=5m"];
    let mut command = tokio::process::Command::from(helm.at(&sites.pair.standby, &args)?);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (ran, output) = tokio::join!(run_hook(sites, "etcd-sync-before-uninstall"), child.wait_with_output());
    Ok((output?, ran?))
}
