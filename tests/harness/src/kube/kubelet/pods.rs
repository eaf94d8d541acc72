//! Pod lifecycle: binding, starting, probing, restarting and termination.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{LABEL, log_file};
use crate::addresses::Addresses;
use crate::kube::api::Api;
use crate::kube::kwok::{NODE, install};
use crate::kube::plane::ControlPlane;
use crate::kube::pod::{self, Container, Node};
use crate::process::Process;

/// Mount path of the service account token. [`Container`] provides this mount itself.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Timeout for an HTTP readiness probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Pods {
    plane: Arc<ControlPlane>,
    node: Node,
    folder: Arc<TempDir>,
    /// Directory of the programs that kwok runs for `exec`.
    programs: PathBuf,
    running: BTreeMap<String, RunningPod>,
    addresses: Addresses,
}

/// A pod with its one container.
struct RunningPod {
    container: Container,
    process: Process,
    name: String,
    address: IpAddr,
    annotations: Value,
    restarts: u32,
    ready: bool,
    is_terminating: bool,
}

impl Pods {
    pub fn new(plane: Arc<ControlPlane>, node: Node, folder: Arc<TempDir>, programs: PathBuf) -> Pods {
        Pods { plane, node, folder, programs, running: BTreeMap::new(), addresses: Addresses::default() }
    }

    /// Reconciles every pod once.
    pub async fn reconcile(&mut self, api: &Api) -> Result<()> {
        let listed = api.need(&format!("/api/v1/pods?labelSelector={}%3D{}", LABEL.0, LABEL.1)).await?;
        let pods = listed["items"].as_array().context("a list has items")?;
        let existing: BTreeSet<&str> = pods.iter().filter_map(uid).collect();
        // Kill the processes of force-deleted pods.
        self.running.retain(|uid, _| existing.contains(uid.as_str()));
        for pod in pods {
            // A pod that fails to start must not block the others.
            let _ = self.reconcile_pod(api, pod).await;
        }
        Ok(())
    }

    async fn reconcile_pod(&mut self, api: &Api, pod: &Value) -> Result<()> {
        let uid = uid(pod).context("a pod has a UID")?;
        let path = pod_path(pod);
        let is_finished = matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed"));
        let deleted = pod["metadata"]["deletionTimestamp"].is_string();
        if pod["spec"]["nodeName"].is_null() && !deleted {
            let target = json!({"apiVersion": "v1", "kind": "Node", "name": NODE});
            let metadata = json!({"name": pod["metadata"]["name"]});
            let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": target});
            return api.request("POST", &format!("{path}/binding"), Some(&binding)).await.map(drop);
        }
        // Other nodes have no kubelet, so their pods stay as they are.
        if pod["spec"]["nodeName"].as_str().is_some_and(|node| node != NODE) {
            return Ok(());
        }
        let Some(running) = self.running.get_mut(uid) else {
            if deleted {
                return force_delete(api, &path).await;
            }
            if !is_finished {
                let running = self.start_pod(pod).await?;
                api.patch(&format!("{path}/status"), &running.status(pod, "Running", &json!({"running": {}}))).await?;
                self.running.insert(uid.to_owned(), running);
            }
            return Ok(());
        };
        if deleted && !running.is_terminating {
            running.is_terminating = true;
            // The process may have exited already.
            let _ = running.process.signal(Signal::SIGTERM);
        }
        // A real kubelet updates volumes about once a minute, and at once when the pod changes. Simulate only the
        // second case, for a change of the annotations.
        if running.annotations != pod["metadata"]["annotations"] {
            running.container.refresh_volumes(&self.plane, pod, &self.node).await?;
            running.annotations = pod["metadata"]["annotations"].clone();
        }
        let Some(ended) = running.process.exited()? else {
            let ready = running.is_ready(pod).await;
            if ready != std::mem::replace(&mut running.ready, ready) {
                let status = running.status(pod, "Running", &json!({"running": {}}));
                api.patch(&format!("{path}/status"), &status).await?;
            }
            return Ok(());
        };
        if deleted {
            self.running.remove(uid);
            return force_delete(api, &path).await;
        }
        running.ready = false;
        let code = ended.code().unwrap_or(137);
        if pod["spec"]["restartPolicy"] == "Always" {
            running.restarts += 1;
            running.process = spawn(&running.container, &log_file(self.folder.path(), &running.name, container(pod)))?;
            let status = running.status(pod, "Running", &json!({"running": {}}));
            return api.patch(&format!("{path}/status"), &status).await.map(drop);
        }
        let phase = if code == 0 { "Succeeded" } else { "Failed" };
        let status = running.status(pod, phase, &json!({"terminated": {"exitCode": code}}));
        api.patch(&format!("{path}/status"), &status).await?;
        self.running.remove(uid);
        Ok(())
    }

    async fn start_pod(&mut self, pod: &Value) -> Result<RunningPod> {
        let name = text(pod, "name")?;
        let container = container(pod);
        let mut template = pod.clone();
        let mounts = template["spec"]["containers"][0]["volumeMounts"].as_array_mut();
        let mounts = mounts.context("a container of the chart mounts something")?;
        let all = mounts.len();
        mounts.retain(|mount| mount["mountPath"] != ACCOUNT);
        template["spec"]["automountServiceAccountToken"] = json!(mounts.len() < all);
        let namespace = text(pod, "namespace")?;
        let mut prepared = Container::new(&self.plane, namespace, &template, container, name, &self.node).await?;
        let address = address();
        self.addresses.add(address)?;
        // Pods share the host network, so each listens on its own address instead of the wildcard.
        for (_, listen) in prepared.environment.iter_mut().filter(|(name, _)| name.ends_with("_LISTEN")) {
            let port = listen.rsplit_once(':').context("an address has a port")?.1.to_owned();
            *listen = format!("{address}:{port}");
        }
        if ["etcd-sync-catalog", "etcd-sync-hub"].contains(&container) {
            prepared.environment.insert("ETCD_SYNC_BIND_ADDRESS".to_owned(), address.to_string());
        }
        for program in pod::PROGRAMS {
            install(&self.programs, &format!("{name}~{program}"), &prepared.script(program))?;
        }
        // Do not reuse the log of an earlier pod with this name.
        let log = log_file(self.folder.path(), name, container);
        let _ = std::fs::remove_file(&log);
        let process = spawn(&prepared, &log)?;
        let name = name.to_owned();
        let annotations = pod["metadata"]["annotations"].clone();
        Ok(RunningPod {
            container: prepared,
            process,
            name,
            address,
            annotations,
            restarts: 0,
            ready: false,
            is_terminating: false,
        })
    }
}

impl RunningPod {
    /// Runs the readiness probe. A pod without one is ready.
    async fn is_ready(&self, pod: &Value) -> bool {
        let container = &pod["spec"]["containers"][0];
        let Some(path) = container["readinessProbe"]["httpGet"]["path"].as_str() else { return true };
        let port = container["ports"][0]["containerPort"].as_u64().and_then(|port| u16::try_from(port).ok());
        let Some(port) = port else { return false };
        if container["readinessProbe"]["httpGet"]["scheme"] == "HTTPS" {
            // Each probe starts a process, so a pod that has become ready is not probed again until it restarts.
            return self.ready || https_succeeds(SocketAddr::new(self.address, port), path).await;
        }
        let probe = async {
            let mut stream = TcpStream::connect(SocketAddr::new(self.address, port)).await?;
            let request = format!("GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", self.address);
            stream.write_all(request.as_bytes()).await?;
            let mut answer = [0; 12];
            stream.read_exact(&mut answer).await?;
            anyhow::Ok(answer.ends_with(b" 200"))
        };
        matches!(tokio::time::timeout(PROBE_TIMEOUT, probe).await, Ok(Ok(true)))
    }

    fn status(&self, pod: &Value, phase: &str, state: &Value) -> Value {
        let ready = if self.ready { "True" } else { "False" };
        let condition = |kind: &str, status: &str| json!({"type": kind, "status": status});
        let container = json!({
            "name": container(pod), "image": pod["spec"]["containers"][0]["image"], "imageID": "", "ready": self.ready,
            "restartCount": self.restarts, "started": true, "state": state,
        });
        json!({"status": {
            "phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": [condition("PodScheduled", "True"), condition("ContainersReady", ready), condition("Ready", ready)],
            "containerStatuses": [container],
        }})
    }
}

/// Probes without verifying the certificate, as a kubelet does.
async fn https_succeeds(address: SocketAddr, path: &str) -> bool {
    let mut curl = tokio::process::Command::new("curl");
    curl.env_clear().env("PATH", pod::PATH).args(["--silent", "--fail", "--insecure", "--max-time", "5"]);
    curl.arg(format!("https://{address}{path}")).kill_on_drop(true).output().await.is_ok_and(|run| run.status.success())
}

/// Allocates a pod IP in a subnet derived from the process ID.
fn address() -> IpAddr {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let network = u8::try_from(std::process::id() % 50).unwrap_or_default();
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    Ipv4Addr::new(10, 200 + network, high, low).into()
}

fn spawn(container: &Container, log: &std::path::Path) -> Result<Process> {
    let log = File::options().create(true).append(true).open(log).with_context(|| format!("open {log:?}"))?;
    let (program, args) = container.command.split_first().context("a container has a command")?;
    let mut command = Command::new(program);
    command.args(args).env_clear().envs(&container.environment).env("PATH", pod::PATH);
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Process::spawn("a pod", command)
}

async fn force_delete(api: &Api, path: &str) -> Result<()> {
    api.request("DELETE", &format!("{path}?gracePeriodSeconds=0"), None).await.map(drop)
}

fn uid(pod: &Value) -> Option<&str> {
    pod["metadata"]["uid"].as_str()
}

fn text<'a>(pod: &'a Value, field: &str) -> Result<&'a str> {
    pod["metadata"][field].as_str().with_context(|| format!("a pod has a {field}"))
}

fn pod_path(pod: &Value) -> String {
    let part = |field: &str| pod["metadata"][field].as_str().unwrap_or_default();
    format!("/api/v1/namespaces/{}/pods/{}", part("namespace"), part("name"))
}

fn container(pod: &Value) -> &str {
    pod["spec"]["containers"][0]["name"].as_str().unwrap_or_default()
}
