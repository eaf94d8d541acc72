//! Simulates a node with kwok. Pods become ready without running, and `exec` runs local programs.
//!
//! There is no scheduler, so pod templates must name [`NODE`].

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::kubelet::LABEL;
use super::plane::ControlPlane;
use crate::bind::{Bind, nslookup};
use crate::compare::await_until;
use crate::process::{GO_SAVE_CPU, Process};
use crate::{ports, tools};

/// The node that every pod of a test runs on.
pub const NODE: &str = "node-1";

/// Pods with this label never become ready.
pub const STUCK: &str = "stuck";

/// How long kwok may take to bring its node up.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Start attempts, in case another process takes the port.
const START_ATTEMPTS: usize = 3;
/// The file with the output of every container, in the log format of the CRI.
const OUTPUT: &str = "output";

/// A running kwok. Dropping it kills the process and removes its directory.
#[derive(Debug)]
pub struct Kwok {
    process: Mutex<Process>,
    port: u16,
    // Declared last, so that it is dropped after the process that writes to it.
    folder: TempDir,
}

impl Kwok {
    /// Makes the node, starts kwok for it and waits until the node is ready.
    pub async fn start(plane: &ControlPlane) -> Result<Kwok> {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": NODE}});
        let mut attempt = 1;
        loop {
            plane.api().create(&node).await?;
            let kwok = Kwok::spawn(plane)?;
            match kwok.await_node(plane).await {
                Ok(()) => return Ok(kwok),
                Err(error) if attempt < START_ATTEMPTS && kwok.log().contains("address already in use") => {
                    eprintln!("start {attempt} of kwok lost its port, trying another: {error:#}");
                    plane.api().delete(&format!("/api/v1/nodes/{NODE}")).await?;
                }
                Err(error) => return Err(error.context("start kwok")),
            }
            attempt += 1;
        }
    }

    /// Starts kwok with two of the platform's Deployments in `cpaas-system`, which must exist. The `sentry` pod runs
    /// DNS lookups through `bind`. The `transformer` pod simulates a component that caches stale state.
    pub async fn management(plane: &ControlPlane, bind: &Bind) -> Result<Kwok> {
        let kwok = Kwok::start(plane).await?;
        kwok.install("nslookup", &format!("exec {} -port={} \"$1\" 127.0.0.1", nslookup()?.display(), bind.port()))?;
        for (name, label) in [("sentry", ("app", "sentry")), ("transformer", ("service_name", "cluster-transformer"))] {
            let labels = json!({ label.0: label.1 });
            let template = json!({
                "metadata": { "labels": labels },
                "spec": { "nodeName": NODE, "containers": [{ "name": "main", "image": "example.test/main" }] },
            });
            let spec = json!({ "replicas": 1, "selector": { "matchLabels": labels }, "template": template });
            let metadata = json!({ "name": name, "namespace": "cpaas-system" });
            let object = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec });
            plane.api().create(&object).await?;
        }
        Ok(kwok)
    }

    fn spawn(plane: &ControlPlane) -> Result<Kwok> {
        let folder = tempfile::Builder::new().prefix("etcd-sync-kwok-").tempdir().context("make a folder")?;
        let programs = folder.path().join("bin");
        fs::create_dir(&programs).context("make a folder for programs")?;
        let config = folder.path().join("kwok.yaml");
        let documents: Vec<String> =
            config_documents(&folder.path().join(OUTPUT)).iter().map(Value::to_string).collect();
        fs::write(&config, documents.join("\n---\n")).context("write kwok's configuration")?;
        let port = ports::free(1)?[0];
        let log = File::create(folder.path().join("log")).context("make kwok's log")?;
        let mut command = Command::new(tools::kwok()?);
        command
            .env_clear()
            .envs(GO_SAVE_CPU)
            .env("HOME", folder.path())
            .env("PATH", &programs)
            .current_dir(folder.path());
        command.arg("--config").arg(config).arg("--kubeconfig").arg(plane.kubeconfig_file());
        command.args([format!("--manage-single-node={NODE}"), "--node-ip=127.0.0.1".to_owned()]);
        // Without a lease, the node is marked as not ready after a minute.
        command.arg("--node-lease-duration-seconds=40");
        command.args([format!("--node-port={port}"), format!("--server-address=127.0.0.1:{port}")]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let process = Mutex::new(Process::spawn("kwok", command)?);
        Ok(Kwok { process, port, folder })
    }

    async fn await_node(&self, plane: &ControlPlane) -> Result<()> {
        await_until("kwok's node is ready", START_TIMEOUT, || async {
            if let Some(status) = self.process.lock().unwrap_or_else(PoisonError::into_inner).exited()? {
                bail!("kwok ended ({status}):\n{}", self.log());
            }
            let node = plane.api().need(&format!("/api/v1/nodes/{NODE}")).await?;
            let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64();
            Ok((port != Some(self.port.into())).then(|| format!("its status is {}", node["status"])))
        })
        .await
    }

    /// Sends SIGKILL. Pods no longer become ready or terminate.
    pub fn kill(&self) -> Result<()> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner).kill().map(drop)
    }

    /// Sends SIGSTOP. Pods do not become ready or terminate until [`Kwok::resume`].
    pub fn pause(&self) -> Result<()> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner).signal(Signal::SIGSTOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner).signal(Signal::SIGCONT)
    }

    /// Sends SIGKILL to all commands started through `kubectl exec`.
    pub fn kill_commands(&self) -> Result<()> {
        let kwok = self.process.lock().unwrap_or_else(PoisonError::into_inner).id();
        let threads = fs::read_dir(format!("/proc/{kwok}/task")).context("look for its commands")?;
        let children = threads.flatten().filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
        let children: Vec<i32> =
            children.flat_map(|ids| ids.split(' ').flat_map(str::parse).collect::<Vec<_>>()).collect();
        ensure!(!children.is_empty(), "no command runs");
        for id in children {
            nix::sys::signal::kill(Pid::from_raw(id), Signal::SIGKILL).context("kill a command")?;
        }
        Ok(())
    }

    /// Makes a shell script available to `exec` in every container.
    pub fn install(&self, name: &str, script: &str) -> Result<()> {
        install(&self.programs(), name, script)
    }

    /// Makes every container print a line, which only clients that are already attached receive.
    pub fn print(&self, line: &str) -> Result<()> {
        let mut file = File::options().create(true).append(true).open(self.folder.path().join(OUTPUT))?;
        Ok(file.write_all(format!("2026-01-01T00:00:00Z stdout F {line}\n").as_bytes())?)
    }

    pub(super) fn programs(&self) -> PathBuf {
        self.folder.path().join("bin")
    }

    /// The port of the kubelet API.
    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.path().join("log")).unwrap_or_default()).into_owned()
    }
}

/// Writes an executable shell script.
pub(super) fn install(folder: &Path, name: &str, script: &str) -> Result<()> {
    let file = folder.join(name);
    fs::write(&file, format!("#!/bin/sh\n{script}\n")).with_context(|| format!("write {file:?}"))?;
    fs::set_permissions(&file, Permissions::from_mode(0o755)).with_context(|| format!("make {file:?} a program"))
}

impl Drop for Kwok {
    fn drop(&mut self) {
        // Errors can be ignored, because dropping the handle kills the process again.
        let _ = self.kill();
    }
}

/// kwok's configuration. Nodes and pods become ready at once, Job pods succeed after a second, deleted pods are removed
/// at once, and `exec` runs locally.
fn config_documents(output: &Path) -> Vec<Value> {
    let ready = "conditions:\n- {type: Ready, status: \"True\", reason: Played}\n";
    let node = format!(
        "{ready}addresses:\n- {{type: InternalIP, address: {{{{ NodeIP | Quote }}}}}}\n\
         daemonEndpoints:\n  kubeletEndpoint:\n    Port: {{{{ NodePort }}}}\n"
    );
    let status = ".status.conditions.[] | select( .type == \"Ready\" ) | .status";
    let unready = json!({"key": status, "operator": "NotIn", "values": ["True"]});
    let exists = |operator: &str| json!({"key": ".metadata.deletionTimestamp", "operator": operator});
    let pending = json!({"key": ".status.phase", "operator": "In", "values": ["Pending"]});
    let running = json!({"key": ".status.phase", "operator": "In", "values": ["Running"]});
    let of_a_job = json!({"key": ".metadata.ownerReferences.[].kind", "operator": "In", "values": ["Job"]});
    let free = json!({"key": format!(".metadata.labels[\"{STUCK}\"]"), "operator": "DoesNotExist"});
    // Skip the pods that the test kubelet runs.
    let simulated =
        json!({"key": format!(".metadata.labels[\"{}\"]", LABEL.0), "operator": "NotIn", "values": [LABEL.1]});
    let stage = |name: &str, kind: &str, when: Value, next: Value| {
        json!({
            "apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": "Stage", "metadata": {"name": name},
            "spec": {
                "resourceRef": {"apiGroup": "v1", "kind": kind}, "selector": {"matchExpressions": when}, "next": next,
            },
        })
    };
    let mut done = stage(
        "pod-done",
        "Pod",
        json!([exists("DoesNotExist"), running, of_a_job, simulated]),
        json!({"statusTemplate": "phase: Succeeded\n"}),
    );
    done["spec"]["delay"] = json!({"durationMilliseconds": 1000});
    vec![
        stage("node-ready", "Node", json!([unready]), json!({"statusTemplate": node})),
        stage(
            "pod-ready",
            "Pod",
            json!([exists("DoesNotExist"), pending, free, simulated]),
            json!({"statusTemplate": format!("phase: Running\n{ready}")}),
        ),
        done,
        stage("pod-gone", "Pod", json!([exists("Exists"), simulated]), json!({"delete": true})),
        json!({
            "apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": "ClusterExec", "metadata": {"name": "all"},
            "spec": {"execs": [{"local": {}}]},
        }),
        json!({
            "apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": "ClusterAttach", "metadata": {"name": "all"},
            "spec": {"attaches": [{"logsFile": output}]},
        }),
        // Every forwarded port echoes its input.
        json!({
            "apiVersion": "kwok.x-k8s.io/v1alpha1", "kind": "ClusterPortForward", "metadata": {"name": "all"},
            "spec": {"forwards": [{"command": ["/bin/cat"]}]},
        }),
    ]
}
