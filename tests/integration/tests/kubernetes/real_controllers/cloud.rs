//! An imitated cloud, which is a directory with a file for each machine, and its infrastructure provider.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use etcd_sync_harness::kube::{ControlPlane, path};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::invariant::Action;
use super::{list, name_of};
use crate::fixture::Site;

/// The provider's machines on a management cluster.
pub const MACHINES: &str = "/apis/infrastructure.cluster.x-k8s.io/v1beta2/directorymachines";
const FINALIZER: &str = "infrastructure.cluster.x-k8s.io/directory";
/// Time until a new machine registers its Node. A faster boot hides the races between two managers.
const BOOT_TIME: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct Cloud {
    directory: PathBuf,
    actions: RefCell<Vec<Action>>,
}

impl Cloud {
    pub fn create(folder: &Path) -> Result<Cloud> {
        let directory = folder.join("cloud");
        fs::create_dir(&directory)?;
        Ok(Cloud { directory, actions: RefCell::default() })
    }

    /// The names of the machines that exist.
    pub fn machines(&self) -> Result<BTreeSet<String>> {
        fs::read_dir(&self.directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    /// The providers' requests since the last call.
    pub fn take_actions(&self) -> Vec<Action> {
        self.actions.take()
    }

    /// Registers each machine's Node once, when the machine has booted.
    pub async fn boot_machines(&self, production: &ControlPlane) -> Result<()> {
        let mut booted = BTreeSet::new();
        loop {
            for name in self.machines()? {
                // A provider may have destroyed the machine meanwhile.
                let Ok(file) = fs::metadata(self.directory.join(&name)) else { continue };
                if file.modified()?.elapsed().is_ok_and(|age| age >= BOOT_TIME) && booted.insert(name.clone()) {
                    production.api().create(&node(&name)).await?;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a site's provider. It elects no leader, so it stays idle on a standby only if its objects wait.
    pub async fn run_provider(&self, site: Site<'_>) -> Result<()> {
        loop {
            // Like any controller, try again after an error, because the API server is sometimes stopped.
            for machine in list(site.plane, MACHINES).await.unwrap_or_default() {
                if let Err(error) = self.reconcile(site, &machine).await {
                    println!("  provider of site {}: {error:#}", site.name);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn reconcile(&self, site: Site<'_>, machine: &Value) -> Result<()> {
        let name = name_of(machine)?;
        let file = self.directory.join(name);
        let metadata = &machine["metadata"];
        let has_machine = metadata["ownerReferences"][0]["kind"] == "Machine";
        let patch = if !metadata["deletionTimestamp"].is_null() {
            self.record(site, "destroy", name);
            if file.exists() {
                fs::remove_file(&file)?;
            }
            json!({"metadata": {"finalizers": null}})
        } else if metadata["finalizers"].is_null() {
            json!({"metadata": {"finalizers": [FINALIZER]}})
        } else if has_machine && machine["spec"]["providerID"].is_null() {
            self.record(site, "create", name);
            fs::write(&file, "")?;
            json!({"spec": {"providerID": provider_id(name)}, "status": {"initialization": {"provisioned": true}}})
        } else {
            return Ok(());
        };
        site.plane.api().patch(&path(machine)?, &patch).await.map(drop)
    }

    fn record(&self, site: Site<'_>, verb: &str, machine: &str) {
        let description = format!("provider: {verb} machine {machine}");
        self.actions.borrow_mut().push(Action { site: site.name.to_owned(), description, creates_or_destroys: true });
    }
}

fn provider_id(machine: &str) -> String {
    format!("directory://{machine}")
}

/// A healthy Node.
fn node(machine: &str) -> Value {
    let conditions =
        [("Ready", "True"), ("MemoryPressure", "False"), ("DiskPressure", "False"), ("PIDPressure", "False")];
    json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": machine}, "spec": {"providerID": provider_id(machine)},
        "status": {"conditions": conditions.map(|(kind, status)| json!({"type": kind, "status": status}))},
    })
}
