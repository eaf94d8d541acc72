//! A cluster on which Helm installs a release, whose pods really run and can be used with kubectl.

use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::Bind;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::pod::Node;
use etcd_sync_harness::kube::{ControlPlane, Kubelet, Kwok};
use etcd_sync_harness::process::GO_SAVE_CPU;
use etcd_sync_harness::sites::Site;
use serde_json::Value;

use crate::helm::{Helm, succeeded, validation_flags};
use crate::release::output_text;
use crate::{NAMESPACE, file};

/// The operator's command to query the monitor.
pub const CHECK: &str =
    "curl -sS http://$(kubectl get svc -n cpaas-system etcd-sync-monitor -o jsonpath='{.spec.clusterIP}')/check";

/// Long enough for a switch, which waits for the operator and for pods.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(300);

/// A control plane with a node that runs the chart's pods.
pub struct LiveCluster {
    pub plane: Arc<ControlPlane>,
    pub kwok: Kwok,
    kubelet: Kubelet,
}

impl LiveCluster {
    pub async fn start(plane: &Arc<ControlPlane>, site: &Site, bind: &Bind) -> Result<LiveCluster> {
        LiveCluster::start_on_node(plane, &site.node, Kwok::management(plane, bind).await?).await
    }

    /// Starts a node without the platform's workloads.
    pub async fn start_without_workloads(plane: &Arc<ControlPlane>, site: &Site) -> Result<LiveCluster> {
        LiveCluster::start_on_node(plane, &site.node, Kwok::start(plane).await?).await
    }

    pub async fn start_on_node(plane: &Arc<ControlPlane>, node: &Node, kwok: Kwok) -> Result<LiveCluster> {
        let kubelet = Kubelet::start(plane, &kwok, node.clone()).await?;
        Ok(LiveCluster { plane: Arc::clone(plane), kwok, kubelet })
    }

    /// Runs `helm install`, with additional flags in `more`.
    pub async fn install(&self, helm: &Helm, values: &Value, more: &[&str]) -> Result<()> {
        self.helm(helm, "install", values, more).await
    }

    pub async fn upgrade(&self, helm: &Helm, values: &Value) -> Result<()> {
        self.helm(helm, "upgrade", values, &[]).await
    }

    /// Runs `helm install` or `helm upgrade`, with additional flags in `more`.
    pub async fn helm(&self, helm: &Helm, command: &str, values: &Value, more: &[&str]) -> Result<()> {
        let (values, chart) = (helm.write_values_file("live.json", &values.to_string())?, helm.chart());
        let args = [command, helm.release(), &chart.to_string_lossy(), "--values", &values.to_string_lossy()];
        let command =
            helm.command_for_cluster(&self.plane, &[&args[..], &["--timeout=4m"], validation_flags(), more].concat())?;
        let output = tokio::process::Command::from(command).kill_on_drop(true).output().await?;
        succeeded(output).map(drop).with_context(|| self.kubelet.logs(""))
    }

    /// The logs of the pods whose names start with `prefix`.
    pub fn logs(&self, prefix: &str) -> String {
        self.kubelet.logs(prefix)
    }

    pub async fn uninstall(&self, helm: &Helm) -> Result<()> {
        let command =
            helm.command_for_cluster(&self.plane, &["uninstall", helm.release(), "--wait", "--timeout=4m"])?;
        let output = tokio::process::Command::from(command).kill_on_drop(true).output().await?;
        succeeded(output).map(drop).with_context(|| self.kubelet.logs("etcd-sync-before"))
    }

    /// Runs a script with only kubectl, its plugin and system programs on the `PATH`. Does not check the exit status.
    pub async fn shell(&self, script: &str) -> Result<Output> {
        let folder = tempfile::tempdir()?;
        std::os::unix::fs::symlink(file("packaging/kubectl-etcd_sync"), folder.path().join("kubectl-etcd_sync"))?;
        let kubectl = self.plane.options().version.directory()?;
        let path = format!("{}:{}:/usr/sbin:/usr/bin:/sbin:/bin", folder.path().display(), kubectl.display());
        let mut shell = tokio::process::Command::new("bash");
        shell.env_clear().env("PATH", path).env("HOME", folder.path()).env("KUBECONFIG", self.plane.kubeconfig_file());
        shell.envs(GO_SAVE_CPU).args(["-c", script]).stdin(Stdio::null()).kill_on_drop(true);
        tokio::time::timeout(SCRIPT_TIMEOUT, shell.output())
            .await
            .with_context(|| format!("{script}: longer than {SCRIPT_TIMEOUT:?}"))?
            .context("run bash")
    }

    /// Like [`LiveCluster::shell`], but requires success and returns the output.
    pub async fn run_script(&self, script: &str) -> Result<String> {
        let output = self.shell(script).await?;
        ensure!(output.status.success(), "{script}: {}: {}", output.status, output_text(&output));
        Ok(output_text(&output))
    }

    /// Waits until the objects of these kinds in the release's namespace are `expected`, apart from Helm's records.
    pub async fn await_objects(&self, kinds: &str, expected: &[&str]) -> Result<()> {
        let list = format!("kubectl -n {NAMESPACE} get {kinds} -l owner!=helm -o name");
        await_until(&format!("only {expected:?} remain"), WAIT_TIMEOUT, || async {
            let found = self.run_script(&list).await?;
            Ok((Vec::from_iter(found.lines()) != expected).then_some(found))
        })
        .await
    }

    /// Waits until the monitor's Service reports no missed keys.
    pub async fn await_consistent(&self) -> Result<()> {
        let outcome = await_until("nothing is missed", WAIT_TIMEOUT, || async {
            let text = output_text(&self.shell(CHECK).await?);
            Ok((!text.contains("LOCAL ETCD missed keys: 0")).then_some(text))
        });
        outcome.await.with_context(|| self.kubelet.logs("etcd-sync"))
    }
}
