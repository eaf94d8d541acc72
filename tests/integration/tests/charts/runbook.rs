//! Runs the runbook's commands for Kubernetes, as they are printed, on the installations of other tests.

use anyhow::{Result, ensure};
use etcd_sync_harness::docs::{Shell, commands, page, runbook};
use etcd_sync_harness::sites::{Sites, decoded};
use serde_json::json;

use crate::readme::{shell_for_pair, shell_with_contexts};

const MACHINES: &str = "machines.platform.tkestack.io";

/// Copies the program and its configuration from the pods to a control plane node, and uses them there.
pub async fn prepare_node(sites: &Sites) -> Result<()> {
    let shell = Shell::start(&[])?;
    shell.run(&format!("cp '{}' /etc/kubernetes/admin.conf", sites.pair.standby.kubeconfig_file().display())).await?;
    shell.run_block(&page("prepare.md"), "prepare-node").await?;
    // Runs the command from the cron entry, with an empty environment apart from `HOME`.
    let cron = r#"env -i HOME="$HOME" /bin/sh -ec "$(cut -d' ' -f7- /etc/cron.d/etcd-sync)""#;
    shell.run(cron).await?;
    shell.run("rm -r /etc/etcd-sync/* /etc/cron.d/etcd-sync && sh <scripts/prepare-node").await?;
    shell.run(cron).await?;
    shell.run_block(&runbook(), "host-environment").await?;
    shell.run_until("/usr/local/bin/etcd-sync check", "LOCAL ETCD missed keys: 0").await
}

/// Kills the primary, and confirms a failover at the console pod's prompt. Returns the output.
pub async fn fail_over_in_console(sites: &Sites) -> Result<String> {
    let (shell, pair) = (shell_for_pair(sites).await?, &sites.pair);
    let [failover] = commands(&runbook(), "console-failover")?;
    pair.primary.kill_controllers()?;
    pair.primary.kill_apiserver()?;
    pair.link.primary.kill_all()?;
    // Return only the output, because kwok does not forward the exit code of `kubectl exec`.
    Ok(shell.execute(&failover).await?.1)
}

/// Runs the blocks that need only kubectl and curl.
pub async fn run_kubectl_blocks(sites: &Sites) -> Result<()> {
    let shell = shell_with_contexts(&[("primary", &sites.pair.primary), ("standby", &sites.pair.standby)]).await?;
    create_machines_crd(sites, &shell).await?;
    shell.run_block(&page("preflight.md"), "create-reader-token").await?;
    let can_list =
        format!("kubectl auth can-i list {MACHINES} -A --as=system:serviceaccount:kube-system:etcd-sync-reader");
    shell.run_until(&can_list, "yes").await?;

    shell.run("kubectl config use-context standby").await?;
    shell.run_block(&page("preflight.md"), "store-reader-token").await?;
    let original = sites.pair.primary.api().need("/api/v1/namespaces/kube-system/secrets/etcd-sync-reader").await?;
    let copy =
        sites.pair.standby.api().need("/api/v1/namespaces/cpaas-system/secrets/etcd-sync-active-cluster-token").await?;
    for key in ["token", "ca.crt"] {
        ensure!(decoded(&copy, key)? == decoded(&original, key)?, "{key} was not copied");
    }

    let check = shell.run_block(&page("manual-steps.md"), "check-by-hand").await?;
    ensure!(check.contains("LOCAL ETCD missed keys: 0"), "{check}");
    let restarts = shell.run_block(&page("manual-steps.md"), "restart-by-hand").await?;
    ensure!(restarts.contains("transformer") && restarts.contains("deleted"), "{restarts}");
    Ok(())
}

/// Creates the CRD on the primary, and waits until both clusters serve it.
async fn create_machines_crd(sites: &Sites, shell: &Shell) -> Result<()> {
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": MACHINES},
        "spec": {
            "group": "platform.tkestack.io", "scope": "Cluster", "names": {"kind": "Machine", "plural": "machines"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    sites.pair.primary.api().create(&crd).await?;
    for context in ["primary", "standby"] {
        shell.run_until(&format!("kubectl --context {context} get {MACHINES}"), "No resources found").await?;
    }
    Ok(())
}
