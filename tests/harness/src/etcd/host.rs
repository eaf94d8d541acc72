//! Simulates kubeadm hosts, and an operator who runs the printed commands on them.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::process::Command;

use super::member::Member;
use super::{Cluster, START_TIMEOUT};

/// Host paths, in the order in which they are replaced with local paths.
const DATA: &str = "/var/lib/etcd";
const MANIFESTS: &str = "/etc/kubernetes/manifests";
const BACKUP_DIR: &str = "/root/etcd-band";

/// Static pods of a host.
const PODS: [&str; 2] = ["etcd.yaml", "kube-apiserver.yaml"];

impl Cluster {
    /// Runs the host commands printed by `etcd-sync revisions`, changing only their paths. Members stop and start with
    /// their manifests. The caller manages the API server.
    pub async fn run_host_steps(&self, steps: &Value) -> Result<()> {
        self.create_hosts()?;
        for one in steps.as_array().context("a list of steps")? {
            let names: Vec<&str> = one["on"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
            for member in names.iter().map(|name| self.members.iter().find(|member| member.name == *name)) {
                let member = member.context("a step on a member of this cluster")?;
                for command in one["commands"].as_array().into_iter().flatten().filter_map(Value::as_str) {
                    self.run_on(member, command).await?;
                    self.follow_manifest(member).await?;
                }
            }
        }
        self.await_hosts().await
    }

    /// Runs a phase of the script of `etcd-sync revisions --prepare` on the host of a member, changing only its paths.
    /// A refusal is an error with the script's message.
    pub async fn run_script_phase(&self, index: usize, script: &str, phase: &str) -> Result<()> {
        self.create_hosts()?;
        let member = &self.members[index];
        let endpoint = self.endpoint(index);
        let port = endpoint.rsplit(':').next().context("the endpoint has no port")?;
        let hosts = text(&self.setup.folder);
        // All hosts have one address, so `pgrep` looks for this member's port, and `scp` copies to every other host.
        let command = format!(
            r#"pgrep() {{ command pgrep -f '^[^ ]*etcd .*:{port}( |,|$)'; }}
            scp() {{ for other in {hosts}/*.host/"${{work##*/}}"; do [ "$other" = "$work" ] || cp "$1" "$2" "$other"; done; }}
            LOCAL_ENDPOINT={endpoint}
            set -- {phase}
            {script}"#
        );
        let has_ended = Cell::new(false);
        let run = async {
            let result = self.run_on(member, &command).await;
            has_ended.set(true);
            result
        };
        let kubelet = async {
            while !has_ended.get() {
                tokio::time::sleep(Duration::from_millis(50)).await;
                self.follow_manifest(member).await?;
            }
            self.follow_manifest(member).await
        };
        let (result, followed) = tokio::join!(run, kubelet);
        followed.and(result)
    }

    /// Waits until all members are healthy after a restore or a rollback.
    pub async fn await_hosts(&self) -> Result<()> {
        self.reset_client();
        for member in &self.members {
            member.await_health(&self.setup, START_TIMEOUT).await.context("start after the restore")?;
        }
        Ok(())
    }

    /// Gives each new host its static pod manifests.
    fn create_hosts(&self) -> Result<()> {
        for member in self.members.iter().filter(|member| !self.host(member).exists()) {
            let manifests = self.host(member).join("manifests");
            std::fs::create_dir_all(&manifests).context("make a host's folder")?;
            PODS.iter().try_for_each(|pod| std::fs::write(manifests.join(pod), "")).context("write a manifest")?;
        }
        Ok(())
    }

    fn host(&self, member: &Member) -> PathBuf {
        self.setup.folder.join(format!("{}.host", member.name))
    }

    async fn run_on(&self, member: &Member, command: &str) -> Result<()> {
        let backup_dir = |member: &Member| self.host(member).join("aside");
        // All hosts share this machine, so stub out `scp` and `pgrep`, which would find the other members.
        let others = self.members.iter().filter(|other| other.name != member.name);
        let copies: Vec<String> = others.map(|other| format!("cp \"$1\" {}/;", text(&backup_dir(other)))).collect();
        let functions = format!("pgrep() {{ false; }}; scp() {{ {} true; }};", copies.join(" "));
        let local_command = command
            .replace(DATA, &text(&member.data_dir(&self.setup)))
            .replace(MANIFESTS, &text(&self.host(member).join("manifests")))
            .replace(BACKUP_DIR, &text(&backup_dir(member)));
        let tools = self.setup.options.version.program("etcdutl")?;
        let path = format!("{}:/usr/bin:/bin", text(tools.parent().context("the tools' folder")?));
        let mut bash = Command::new("bash");
        bash.env_clear().env("PATH", path).args(["-euc", &format!("{functions} {local_command}")]).kill_on_drop(true);
        let output = bash.output().await.context("start bash")?;
        let first_line = command.lines().next().unwrap_or_default();
        ensure!(output.status.success(), "{first_line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Starts or stops the member according to its static pod manifest, like a kubelet.
    async fn follow_manifest(&self, member: &Member) -> Result<()> {
        let wanted = self.host(member).join("manifests").join(PODS[0]).exists();
        if wanted && !member.running() {
            return member.spawn(&self.setup);
        }
        if !wanted && member.running() {
            member.signal(Signal::SIGTERM)?;
            let mut process = member.process().take().context("it runs")?;
            process.wait(START_TIMEOUT).await?;
        }
        Ok(())
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
