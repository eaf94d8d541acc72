//! Runs the README's and the installation page's commands, as they are printed, on the control planes of other tests.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::docs::{Shell, commands, readme};
use etcd_sync_harness::kube::ControlPlane;
use etcd_sync_harness::sites::{ENCRYPTION_FILE, Sites};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::Value;

/// The virtual IPs in the manual.
pub const PRIMARY_VIP: [u8; 4] = [10, 0, 0, 10];
pub const STANDBY_VIP: [u8; 4] = [10, 1, 0, 10];

/// Starts a shell with kubectl, Helm and these kubeconfig contexts. The first is the current one.
pub async fn shell_with_contexts(contexts: &[(&str, &ControlPlane)]) -> Result<Shell> {
    let (_, first) = contexts.first().context("no context was given")?;
    let shell = Shell::start(&[first.options().version.program("kubectl")?, tools::helm(HelmVersion::default())?])?;
    let mut files = Vec::new();
    for &(name, plane) in contexts {
        let text = fs::read_to_string(plane.kubeconfig_file())?;
        // The harness uses one name for the cluster, the user and the context, so one replacement renames all three.
        let old_name = serde_json::from_str::<Value>(&text)?["current-context"].to_string();
        let file = shell.home().join(format!("{name}.conf"));
        fs::write(&file, text.replace(&old_name, &format!("{name:?}")))?;
        files.push(file.display().to_string());
    }
    shell.run(&format!("export KUBECONFIG='{}'", files.join(":"))).await?;
    Ok(shell)
}

pub async fn shell_for_pair(sites: &Sites) -> Result<Shell> {
    shell_with_contexts(&[("standby", &sites.pair.standby), ("primary", &sites.pair.primary)]).await
}

pub async fn install_chart(sites: &Sites) -> Result<()> {
    let shell = shell_for_pair(sites).await?;
    let [account, token, install, check] = commands(&readme(), "kubernetes-pair")?;
    shell.run(&account).await?;
    shell.run(&token).await?;
    // These clusters encrypt data at rest, so they need the flag that the README mentions below its code block.
    let encryption = format!("--set encryption.hostFile={ENCRYPTION_FILE}");
    ensure!(fs::read_to_string(readme())?.contains(&encryption), "the README lacks {encryption}");
    shell.run(&format!("{install} {encryption}")).await?;
    shell.run_until(&check, "LOCAL ETCD missed keys: 0").await?;
    // Nothing routes to a Service's address here, so the tests with plain etcd run the `curl` that follows.
    let [find_service, _] = commands(&readme(), "check-standby")?;
    shell.run(&format!("{find_service} && test -n \"$svc\"")).await.map(drop)
}

/// Installs on both clusters, and then uninstalls from the primary.
pub async fn install_on_both_clusters(sites: &Sites) -> Result<()> {
    let shell = shell_with_contexts(&[("site-a", &sites.pair.primary), ("site-b", &sites.pair.standby)]).await?;
    fs::write(shell.home().join("tsig.key"), "key")?;
    shell.run_block(&crate::file("docs/install.md"), "both-clusters").await?;
    let check = "kubectl --context site-b -n cpaas-system exec deploy/etcd-sync-console -- etcd-sync check";
    shell.run_until(check, "LOCAL ETCD missed keys: 0").await?;
    shell.run_until("kubectl -n cpaas-system logs -l app=etcd-sync", "this cluster serves users").await?;
    shell.run("helm -n cpaas-system uninstall etcd-sync --wait").await.map(drop)
}

/// Lists a fleet that has one registered cluster and no links.
pub async fn list_fleet(parent: &ControlPlane, cluster: &str) -> Result<()> {
    let shell = shell_with_contexts(&[("parent", parent)]).await?;
    let [clusters, links] = commands(&readme(), "list-fleet")?;
    shell.run_until(&clusters, cluster).await?;
    let output = shell.run_expecting(&links, &[2]).await?;
    ensure!(output.contains("No links"), "{output}");
    Ok(())
}
