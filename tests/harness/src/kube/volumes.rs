//! A fake storage driver and external-provisioner. Creates and deletes PersistentVolumes like the real one and records
//! the driver calls, without backing storage.
//!
//! Also selects the node for `WaitForFirstConsumer` claims, as the scheduler would.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::api::{Api, path};
use super::plane::ControlPlane;

pub const DRIVER: &str = "volumes.example.test";

/// Finalizer that keeps a PersistentVolume until its storage is deleted.
const FINALIZER: &str = "external-provisioner.volume.kubernetes.io/finalizer";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A driver call, with its volume handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverCall {
    /// A `CreateVolume` call that returned this handle.
    Create(String),
    /// `DeleteVolume`.
    Delete(String),
}

/// A running driver for one cluster. Stops on drop.
#[derive(Debug)]
pub struct VolumeDriver {
    calls: Arc<Mutex<Vec<DriverCall>>>,
    task: JoinHandle<()>,
}

/// A StorageClass of the driver with reclaim policy Delete; `mode` is `Immediate` or `WaitForFirstConsumer`.
pub fn storage_class(name: &str, mode: &str) -> Value {
    json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": DRIVER, "reclaimPolicy": "Delete", "volumeBindingMode": mode,
    })
}

/// A statically provisioned volume with reclaim policy Delete.
pub fn static_volume(name: &str, class: &str, handle: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": class,
            "persistentVolumeReclaimPolicy": "Delete", "csi": {"driver": DRIVER, "volumeHandle": handle},
        },
    })
}

impl VolumeDriver {
    /// Starts a driver whose volume handles are prefixed with `cluster`.
    pub fn start(plane: &ControlPlane, cluster: &str) -> Result<VolumeDriver> {
        let calls = Arc::default();
        let work = Provisioner { api: plane.client()?, cluster: cluster.to_owned(), calls: Arc::clone(&calls) };
        let task = tokio::spawn(async move {
            loop {
                // Conflicts and API server outages are retried in the next round.
                let _ = work.reconcile().await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        Ok(VolumeDriver { calls, task })
    }

    /// Every call so far, oldest first.
    pub fn calls(&self) -> Vec<DriverCall> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Handles that were created and not deleted.
    pub fn remaining_handles(&self) -> BTreeSet<String> {
        let mut left = BTreeSet::new();
        for call in self.calls() {
            match call {
                DriverCall::Create(handle) => left.insert(handle),
                DriverCall::Delete(handle) => left.remove(&handle),
            };
        }
        left
    }
}

impl Drop for VolumeDriver {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Provisioner {
    api: Api,
    cluster: String,
    calls: Arc<Mutex<Vec<DriverCall>>>,
}

impl Provisioner {
    async fn reconcile(&self) -> Result<()> {
        let volumes = self.list(VOLUMES).await?;
        for volume in &volumes {
            // An error for one object must not block the others.
            let _ = self.reconcile_volume(volume).await;
        }
        let claims = self.list("/api/v1/persistentvolumeclaims").await?;
        let open: Vec<&Value> = claims.iter().filter(|claim| claim["spec"]["volumeName"].is_null()).collect();
        if open.is_empty() {
            return Ok(());
        }
        let classes = self.list("/apis/storage.k8s.io/v1/storageclasses").await?;
        let classes = classes.iter().filter(|class| class["provisioner"] == DRIVER);
        let classes: BTreeMap<&str, &Value> =
            classes.filter_map(|class| Some((class["metadata"]["name"].as_str()?, class))).collect();
        let existing: BTreeSet<&str> =
            volumes.iter().filter_map(|volume| volume["metadata"]["name"].as_str()).collect();
        for claim in open {
            let class = claim["spec"]["storageClassName"].as_str().and_then(|name| classes.get(name));
            if let Some(class) = class {
                let _ = self.provision(claim, class, &existing).await;
            }
        }
        Ok(())
    }

    async fn list(&self, api_path: &str) -> Result<Vec<Value>> {
        let mut found = self.api.need(api_path).await?;
        Ok(found["items"].as_array_mut().map(std::mem::take).unwrap_or_default())
    }

    fn record(&self, call: DriverCall) {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).push(call);
    }

    /// Provisions a volume once the claim is ready for it.
    async fn provision(&self, claim: &Value, class: &Value, existing: &BTreeSet<&str>) -> Result<()> {
        let meta = &claim["metadata"];
        let spec = &claim["spec"];
        if class["volumeBindingMode"] == "WaitForFirstConsumer" && meta["annotations"][SELECTED_NODE].is_null() {
            return self.schedule(claim).await;
        }
        // kube-controller-manager requests provisioning with this annotation.
        if meta["annotations"][PROVISIONER] != DRIVER {
            return Ok(());
        }
        let name = format!("pvc-{}", meta["uid"].as_str().context("a claim has a UID")?);
        if existing.contains(&name[..]) {
            return Ok(());
        }
        let handle = format!("{}/{name}", self.cluster);
        self.record(DriverCall::Create(handle.clone()));
        let claim_ref = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": meta["namespace"], "name": meta["name"],
            "uid": meta["uid"], "resourceVersion": meta["resourceVersion"],
        });
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume",
            "metadata": {"name": name, "annotations": {PROVISIONED_BY: DRIVER}, "finalizers": [FINALIZER]},
            "spec": {
                "capacity": spec["resources"]["requests"], "accessModes": spec["accessModes"], "claimRef": claim_ref,
                "storageClassName": spec["storageClassName"], "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
                "csi": {"driver": DRIVER, "volumeHandle": handle},
            },
        });
        // Retry, because the storage would leak without its PersistentVolume.
        loop {
            let response = self.api.request("POST", VOLUMES, Some(&volume)).await;
            match response {
                Ok(response) if response.status == 201 || response.status == 409 => return Ok(()),
                Ok(response) if response.status < 500 => bail!("{}", response.text()),
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Annotates a claim with the node of the first pod that uses it.
    async fn schedule(&self, claim: &Value) -> Result<()> {
        let namespace = claim["metadata"]["namespace"].as_str().context("a claim has a namespace")?;
        let pods = self.list(&format!("/api/v1/namespaces/{namespace}/pods")).await?;
        let uses = |pod: &&Value| {
            let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
            let mut claims = volumes.map(|volume| &volume["persistentVolumeClaim"]["claimName"]);
            claims.any(|name| *name == claim["metadata"]["name"])
        };
        let Some(pod) = pods.iter().find(uses) else { return Ok(()) };
        let annotations = json!({SELECTED_NODE: pod["spec"]["nodeName"]});
        let version = &claim["metadata"]["resourceVersion"];
        let patch = json!({"metadata": {"annotations": annotations, "resourceVersion": version}});
        self.api.patch(&path_of("PersistentVolumeClaim", claim)?, &patch).await.map(drop)
    }

    /// Adds the finalizer to a bound volume, or deletes a released volume and its storage.
    async fn reconcile_volume(&self, volume: &Value) -> Result<()> {
        let meta = &volume["metadata"];
        let spec = &volume["spec"];
        let provisioner = &meta["annotations"][PROVISIONED_BY];
        let is_managed = if provisioner.is_null() { spec["csi"]["driver"] == DRIVER } else { *provisioner == DRIVER };
        if !is_managed || spec["persistentVolumeReclaimPolicy"] != "Delete" {
            return Ok(());
        }
        let has_finalizer = finalizers(volume).contains(&FINALIZER);
        let is_terminating = !meta["deletionTimestamp"].is_null();
        let api_path = path_of("PersistentVolume", volume)?;
        match volume["status"]["phase"].as_str() {
            Some("Bound") if !has_finalizer && !is_terminating => {
                let mut all = finalizers(volume);
                all.push(FINALIZER);
                self.set_finalizers(&api_path, volume, &all).await
            }
            Some("Released") if has_finalizer || !is_terminating => {
                let handle = spec["csi"]["volumeHandle"].as_str().context("a volume has a handle")?;
                self.record(DriverCall::Delete(handle.to_owned()));
                let left = self.api.delete(&api_path).await?;
                let mut all = finalizers(&left);
                all.retain(|one| *one != FINALIZER);
                if left["kind"] == "PersistentVolume" {
                    self.set_finalizers(&api_path, &left, &all).await
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
    }

    async fn set_finalizers(&self, api_path: &str, volume: &Value, all: &[&str]) -> Result<()> {
        let version = &volume["metadata"]["resourceVersion"];
        let patch = json!({"metadata": {"finalizers": all, "resourceVersion": version}});
        self.api.patch(api_path, &patch).await.map(drop)
    }
}

fn finalizers(object: &Value) -> Vec<&str> {
    object["metadata"]["finalizers"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// The path of a list item, which has no `kind` field.
fn path_of(kind: &str, listed: &Value) -> Result<String> {
    path(&json!({"apiVersion": "v1", "kind": kind, "metadata": listed["metadata"]}))
}
