//! A Helm release with a claim and its volume, in a namespace of its own.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope};
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{Api, ControlPlane, static_volume, storage_class};
use etcd_sync_harness::process::GO_SAVE_CPU;
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

pub struct Application<'a> {
    plane: &'a ControlPlane,
    /// The name of the namespace, the release and the cluster-scoped objects.
    pub name: String,
    folder: TempDir,
}

impl<'a> Application<'a> {
    pub async fn install(plane: &'a ControlPlane, name: String) -> Result<Application<'a>> {
        let application = Application { plane, name, folder: tempfile::tempdir()? };
        let Application { name, folder, .. } = &application;
        let chart = folder.path().join("chart");
        std::fs::create_dir_all(chart.join("templates"))?;
        std::fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: shop, version: 1.0.0}")?;
        std::fs::write(chart.join("templates/all.yaml"), include_str!("application.yaml"))?;
        let mut class = storage_class(name, "Immediate");
        class["allowVolumeExpansion"] = json!(true);
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "app", "namespace": name},
            "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": name, "resources": {"requests": {"storage": "1Gi"}}},
        });
        for object in [namespace(name), class, static_volume(name, name, name)] {
            plane.api().create(&object).await?;
        }
        application.shell(&format!("helm install {name} chart -n {name} --disable-openapi-validation")).await?;
        plane.api().create(&claim).await?;
        application.await_bound().await?;
        Ok(application)
    }

    pub fn api(&self) -> &Api {
        self.plane.api()
    }

    pub fn claim(&self) -> String {
        format!("/api/v1/namespaces/{}/persistentvolumeclaims/app", self.name)
    }

    pub fn volume(&self) -> String {
        format!("/api/v1/persistentvolumes/{}", self.name)
    }

    /// Lists every kind, and returns the UIDs of the application's synchronized objects by key.
    pub async fn identities(&self) -> Result<BTreeMap<String, String>> {
        let scope = default_scope()?;
        let mut all = self.api().identities().await?;
        all.retain(|key, _| scope.in_scope(key.as_bytes()) && key.split('/').any(|part| part == self.name));
        Ok(all)
    }

    /// Checks that the objects of `before` exist, and that the application works.
    pub async fn verify(&self, before: &BTreeMap<String, String>) -> Result<()> {
        await_until("the same objects exist", WAIT_TIMEOUT, || async {
            let after = self.identities().await?;
            Ok(before.iter().find(|(key, uid)| after.get(*key) != Some(uid)).map(|(key, _)| format!("{key} is lost")))
        })
        .await?;
        self.await_bound().await?;
        let name = &self.name;
        let status = self.shell(&format!("helm status {name} -n {name}")).await?;
        ensure!(status.contains("STATUS: deployed"), "{status}");
        self.shell(&format!("helm upgrade {name} chart -n {name} --disable-openapi-validation")).await.map(drop)
    }

    /// Runs a shell command with helm and kubectl for this cluster.
    pub async fn shell(&self, script: &str) -> Result<String> {
        let helm = tools::helm(HelmVersion::V3_22)?;
        let directories = [helm.parent().context("helm has no directory")?, &self.plane.options().version.directory()?];
        let mut command = Command::new("/bin/sh");
        command.env_clear().envs(GO_SAVE_CPU).env("PATH", std::env::join_paths(directories)?);
        command.env("HOME", self.folder.path()).env("KUBECONFIG", self.plane.kubeconfig_file());
        let output = command.current_dir(&self.folder).args(["-c", script]).kill_on_drop(true).output().await?;
        ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn await_bound(&self) -> Result<()> {
        await_true("the claim and its volume are bound", WAIT_TIMEOUT, || async {
            let claim = self.api().need(&self.claim()).await?;
            let volume = self.api().need(&self.volume()).await?;
            Ok([claim, volume].iter().all(|object| object["status"]["phase"] == "Bound"))
        })
        .await
    }
}
