//! Runs the chart's pods as the processes that they are, on the node that kwok plays: scheduler, kubelet and kube-proxy, as far as one
//! release needs them. So people's commands work: `kubectl get pods`, `logs`, `exec`, `delete pod`, and `curl` to a Service.

mod endpoint;
mod pods;
mod services;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tempfile::TempDir;
use tokio::task::JoinHandle;

use self::pods::Pods;
use self::services::Services;
use super::kwok::{Kwok, NODE};
use super::plane::ControlPlane;
use super::pod::Node;

/// The label of what it runs; kwok leaves these pods alone.
pub(super) const LABEL: (&str, &str) = ("app.kubernetes.io/name", "etcd-sync");

/// Between two looks at the API server.
const PAUSE: Duration = Duration::from_millis(250);

/// What runs on one node. Dropping it is the node's end: the pods are killed.
#[derive(Debug)]
pub struct Kubelet {
    tasks: [JoinHandle<()>; 2],
    folder: Arc<TempDir>,
}

impl Kubelet {
    /// Runs what there is and what comes. `node` is what the pods see of it.
    pub async fn start(plane: &Arc<ControlPlane>, kwok: &Kwok, node: Node) -> Result<Kubelet> {
        let folder =
            Arc::new(tempfile::Builder::new().prefix("etcd-sync-kubelet-").tempdir().context("make a folder")?);
        // The pods' user must reach what lies in it.
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755))?;
        let (port, endpoint) = endpoint::serve(folder.path(), kwok).await.context("answer for the node")?;
        let status = json!({"status": {"daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}});
        plane.api().patch(&format!("/api/v1/nodes/{NODE}/status"), &status).await?;
        let mut pods = Pods::new(Arc::clone(plane), node, Arc::clone(&folder), kwok.programs());
        let mut services = Services::default();
        let api = plane.client()?;
        let work = tokio::spawn(async move {
            loop {
                // An API server that is down is what tests do to it: the pods run on.
                let _ = pods.round(&api).await;
                let _ = services.round(&api).await;
                tokio::time::sleep(PAUSE).await;
            }
        });
        Ok(Kubelet { tasks: [work, endpoint], folder })
    }

    /// Sets the log of a container that only kwok simulates.
    pub fn write_log(&self, pod: &str, container: &str, text: &str) -> Result<()> {
        fs::write(log_file(self.folder.path(), pod, container), text).context("write a container's log")
    }

    /// All that the pods whose names begin so have said, for messages.
    pub fn logs(&self, pod: &str) -> String {
        let Ok(entries) = fs::read_dir(self.folder.path()) else { return String::new() };
        let mut files: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.sort();
        let named = |file: &&std::path::PathBuf| {
            file.extension().is_some_and(|end| end == "log")
                && file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(pod))
        };
        let text = |file: &std::path::PathBuf| {
            format!("--- {} ---\n{}", file.display(), String::from_utf8_lossy(&fs::read(file).unwrap_or_default()))
        };
        files.iter().filter(named).map(text).collect()
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Where the log of a pod's container lies.
fn log_file(folder: &std::path::Path, pod: &str, container: &str) -> std::path::PathBuf {
    folder.join(format!("{pod}.{container}.log"))
}
