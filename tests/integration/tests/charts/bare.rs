//! Runs the console's commands on a control plane node, with the files that `etcd-sync config` writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use common_runtime::config::parse_settings;
use etcd_sync::tested::{Files, sources};
use etcd_sync_harness::daemon::{Output, run_command_with};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::Api;
use etcd_sync_harness::sites::{NAMESPACE, Sites};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::helm::Helm;
use crate::{object, template, value_files};

/// All keys that a Secret in these values files can have.
const KEYS: [&str; 8] =
    ["ca.crt", "tls.crt", "tls.key", "password", "token", "encryption-provider.conf", "tsig.key", "one.conf"];

/// The node's configuration must match, because commands refuse to run if their scope differs from that of the pods.
#[test]
fn node_config_matches_the_pods_for_every_values_file() -> Result<()> {
    for values in value_files()? {
        let objects = Helm::new()?.render("dr", &["--values", &values.to_string_lossy()])?;
        let config = |name: &str| {
            let text =
                object(&objects, "ConfigMap", name)?["data"]["config.yaml"].as_str().context("no config.yaml")?;
            parse_settings(text).map_err(anyhow::Error::msg)
        };
        let console = template(object(&objects, "Deployment", "etcd-sync-console")?);
        let sources = sources(console);
        let content = || KEYS.into_iter().chain(["config.yaml"]).map(|key| (key.to_owned(), Vec::new())).collect();
        let files = Files::new(&sources, &sources.iter().map(|source| (source.object.clone(), content())).collect())?;
        let (made, omitted) = files.relocate_settings(config("etcd-sync-console")?, "/root/dr");
        ensure!(omitted.is_empty(), "{values:?}: {omitted:?}");
        let file_paths: Vec<String> = files.others().map(|(path, _)| format!("/root/dr/{path}")).collect();
        let referenced_paths: Vec<&String> =
            made.values().flatten().filter(|value| value.starts_with("/root/dr")).collect();
        ensure!(
            referenced_paths.iter().all(|path| file_paths.contains(path)),
            "{values:?}: {referenced_paths:?} are not all of {file_paths:?}"
        );
        for (key, value) in config("etcd-sync-config")? {
            let same = made.get(&key) == Some(&value);
            ensure!(same || value.iter().any(|value| value.starts_with("/etc/etcd-sync/")), "{values:?}: {key}");
        }
    }
    Ok(())
}

pub struct NodeCommands {
    kubeconfig: PathBuf,
    // The home directory, which also holds the generated files.
    folder: TempDir,
}

impl NodeCommands {
    /// Registers a control plane Node with the standby's API server.
    pub async fn start(sites: &Sites) -> Result<NodeCommands> {
        let labels = json!({ "node-role.kubernetes.io/control-plane": "" });
        let addresses = json!([{ "type": "InternalIP", "address": sites.standby.vip.address() }]);
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": { "name": "control-plane-1", "labels": labels },
            "status": { "addresses": addresses },
        });
        sites.pair.standby.api().create(&node).await?;
        let kubeconfig = sites.pair.standby.kubeconfig_file().to_owned();
        Ok(NodeCommands { kubeconfig, folder: tempfile::tempdir()? })
    }

    fn config_directory(&self) -> PathBuf {
        self.folder.path().join("dr")
    }

    async fn run(&self, args: &[&str]) -> Result<Output> {
        let args: Vec<String> = args.iter().copied().map(str::to_owned).collect();
        let (home, config) = (self.folder.path().to_string_lossy(), self.config_directory().join("config.yaml"));
        let variables = [
            ("HOME", &*home),
            ("KUBECONFIG", &*self.kubeconfig.to_string_lossy()),
            ("ETCD_SYNC_CONFIG", &*config.to_string_lossy()),
        ];
        run_command_with(&args, &variables, WAIT_TIMEOUT * 2).await
    }

    /// Runs `etcd-sync config`, checks the file modes, and returns its report.
    pub async fn config(&self) -> Result<Value> {
        let folder = self.config_directory();
        let run = self.run(&["config", "-o", "json", "--folder", &folder.to_string_lossy()]).await?;
        ensure!(run.code == Some(0), "{run:?}");
        let report: Value = serde_json::from_str(&run.stdout)?;
        for file in report["files"].as_array().context("no files")? {
            let path = PathBuf::from(file["path"].as_str().context("no path")?);
            let mode = |path: &std::path::Path| anyhow::Ok(fs::metadata(path)?.permissions().mode() & 0o777);
            ensure!(mode(&path)? == 0o600 && mode(path.parent().context("a folder")?)? == 0o700, "{path:?}");
        }
        Ok(report)
    }

    /// Checks that `config` omits the console's files with `console.enabled=false`, because no pod mounts them.
    pub async fn check_config_without_console(&self, api: &Api) -> Result<()> {
        let nothing = self.run(&["config", "--namespace=default"]).await?;
        ensure!(nothing.code == Some(1) && nothing.stderr.contains("--namespace"), "{nothing:?}");
        let place = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/etcd-sync-console");
        let mut console = api.need(&place).await?;
        api.delete(&place).await?;
        let report = self.config().await?;
        ensure!(report["deployment"] == "etcd-sync" && report["before"].is_null(), "{report}");
        ensure!(report["omitted"][0]["key"] == "dns-tsig-key-file", "{report}");
        let status = self.run(&["status"]).await?;
        ensure!(status.code == Some(0), "{status:?}");
        for field in ["uid", "resourceVersion"] {
            console["metadata"][field] = Value::Null;
        }
        api.create(&console).await.map(drop)
    }

    pub async fn check_config_and_commands(&self) -> Result<()> {
        let report = self.config().await?;
        ensure!(report["deployment"] == "etcd-sync-console" && report["omitted"] == json!([]), "{report}");
        ensure!(report["before"].is_string() && report["dropped"] == json!([]), "{report}");
        let rerun_output = self.config().await?;
        let states = rerun_output["files"].as_array().into_iter().flatten();
        ensure!(
            rerun_output["before"].is_null() && states.clone().all(|file| file["state"] == "unchanged"),
            "{rerun_output}"
        );
        ensure!(states.count() > 8, "{rerun_output}");
        let status = self.run(&["status"]).await?;
        ensure!(status.code == Some(0), "{status:?}");
        let preflight = self.run(&["preflight"]).await?;
        ensure!(matches!(preflight.code, Some(0 | 1)), "{preflight:?}");
        Ok(())
    }

    /// Checks that a command's plan includes this step.
    pub async fn ensure_plan_has_step(&self, command: &[&str], step: &str) -> Result<()> {
        let plan = self.run(&[command, &["--dry-run"]].concat()).await?;
        ensure!(plan.code == Some(0) && plan.stdout.contains(step), "{command:?}: {plan:?}");
        Ok(())
    }
}
