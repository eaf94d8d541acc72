//! The objects and the checks that the cases share.

use anyhow::{Result, ensure};
use etcd_sync_fleet_api::apps::Raw;
use etcd_sync_harness::kube::{objects, path};
use serde_json::{Value, json};

use crate::distribution::deployer::planes::fixture::Fixture;

pub const FINALIZER: &str = "dr.example.com/cleanup";

/// A chart with the objects in its values.
const TEMPLATE: &str = "{{ range .Values.objects }}\n---\n{{ toJson . }}\n{{ end }}";

#[derive(Clone, Copy)]
pub struct Case<'a> {
    pub fixture: &'a Fixture,
    /// The namespace of its objects, and the prefix of its names.
    pub namespace: &'static str,
}

/// Publishes three charts: `objects`, `operator` (with the Pump CRD) and `bundle` (with the Valve CRD and an optional
/// Pipe CRD).
pub async fn publish_charts(fixture: &Fixture) -> Result<()> {
    let [pump, valve, pipe, tank] =
        ["Pump", "Valve", "Pipe", "Tank"].map(|kind| objects::crd(kind, "Namespaced").to_string());
    let template = ("templates/all.yaml", TEMPLATE);
    fixture.repository.add_files("objects", "1.0.0", &[template]).await?;
    fixture.repository.add_files("operator", "1.0.0", &[template, ("crds/pump.yaml", &pump)]).await?;
    let dependencies = json!([{"name": "extra", "version": "1.0.0", "condition": "extra.enabled"}]);
    let chart = json!({"apiVersion": "v2", "name": "bundle", "version": "1.0.0", "dependencies": dependencies});
    let files = [
        ("Chart.yaml", &*chart.to_string()),
        ("crds/valve.yaml", &valve),
        ("crds/tank.yaml", &tank),
        ("charts/extra/Chart.yaml", "apiVersion: v2\nname: extra\nversion: 1.0.0\n"),
        ("charts/extra/crds/pipe.yaml", &pipe),
    ];
    fixture.repository.add_files("bundle", "1.0.0", &files).await
}

impl Case<'_> {
    pub async fn create_namespace(self) -> Result<()> {
        self.fixture.put(&objects::namespace(self.namespace)).await
    }

    pub fn description(self, name: &str, objects: &[&Value]) -> Value {
        self.fixture.description(&format!("{}-{name}", self.namespace), objects)
    }

    pub fn release(self, name: &str, objects: &[&Value]) -> Value {
        let mut release = self.fixture.release(&format!("{}-{name}", self.namespace), Value::Null);
        release["spec"] = json!({
            "repo": self.fixture.repository.url, "chart": "objects", "targetNamespace": self.namespace, "releaseName": name,
            "overrides": Raw::of(&json!({"objects": objects})), "skipCRDs": true,
        });
        release
    }

    /// Deploys a Description or a HelmRelease.
    pub async fn deploy(self, object: &Value) -> Result<()> {
        let phase = if object["kind"] == "Description" { "Success" } else { "deployed" };
        self.fixture.deploy(object, phase, "").await.map(drop)
    }

    /// Asks for the uninstallation of a release, and waits for a failure with this text.
    pub async fn fail_to_uninstall(self, release: &Value, text: &str) -> Result<()> {
        self.fixture.api().patch(&path(release)?, &json!({"spec": {"uninstall": true}})).await?;
        let has_ended = |it: &Value| {
            let status = &it["status"];
            it.is_null() || status["phase"] == "uninstalled" || status["phase"] == "failed"
        };
        let status = self.fixture.child.await_object(&path(release)?, has_ended).await?["status"].take();
        ensure!(status["description"].as_str().is_some_and(|found| found.contains(text)), "{text:?}: {status}");
        Ok(())
    }

    pub fn config_map(self, name: &str) -> Value {
        self.object("v1", "ConfigMap", name, Value::Null)
    }

    pub fn claim(self, name: &str) -> Value {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        self.object("v1", "PersistentVolumeClaim", name, spec)
    }

    pub fn deployment(self, name: &str, volumes: Value) -> Value {
        let labels = json!({"app": name});
        let pod = json!({"containers": [{"name": "main", "image": "none"}], "volumes": volumes});
        let spec =
            json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
        self.object("apps/v1", "Deployment", name, spec)
    }

    pub fn custom(self, kind: &str, name: &str, finalizers: &[&str]) -> Value {
        let mut object = self.object(&format!("{}/v1", objects::GROUP), kind, name, json!({"size": 1}));
        object["metadata"]["finalizers"] = json!(finalizers);
        object
    }

    /// Adds the metadata with which the release adopts an existing object.
    pub fn adoptable(self, mut object: Value, release: &str) -> Value {
        object["metadata"]["labels"] = json!({"app.kubernetes.io/managed-by": "Helm"});
        object["metadata"]["annotations"] =
            json!({"meta.helm.sh/release-name": release, "meta.helm.sh/release-namespace": self.namespace});
        object
    }

    /// Waits until the controllers have created a pod of a Deployment.
    pub async fn await_pod(self, name: &str) -> Result<()> {
        let pods = format!("/api/v1/namespaces/{}/pods?labelSelector=app={name}", self.namespace);
        self.fixture.child.await_object(&pods, |list| list["items"][0].is_object()).await.map(drop)
    }

    /// Whether the object exists, and its deletion has not begun.
    pub async fn is_live(self, object: &Value) -> Result<bool> {
        Ok(self
            .fixture
            .api()
            .get(&path(object)?)
            .await?
            .is_some_and(|live| live["metadata"]["deletionTimestamp"].is_null()))
    }

    /// Checks that the object still exists, and that an event gives this reason.
    pub async fn check_kept(self, object: &Value, reason: &str) -> Result<()> {
        ensure!(self.is_live(object).await?, "{} was deleted", path(object)?);
        let events =
            format!("/api/v1/namespaces/{}/events?fieldSelector=reason=Kept", self.fixture.child.cluster.namespace);
        let events = self.fixture.api().need(&events).await?;
        let messages = Vec::from_iter(events["items"].as_array().into_iter().flatten().map(|event| &event["message"]));
        let expected = format!("{}, because {reason}", object["metadata"]["name"].as_str().unwrap_or_default());
        ensure!(json!(messages).to_string().contains(&expected), "no event has {expected:?}: {messages:?}");
        Ok(())
    }

    pub async fn check_gone(self, objects: &[&Value]) -> Result<()> {
        for object in objects {
            ensure!(self.fixture.api().get(&path(object)?).await?.is_none(), "{} still exists", path(object)?);
        }
        Ok(())
    }

    /// Removes the resource's finalizers, as its operator would.
    pub async fn finalize(self, object: &Value) -> Result<()> {
        self.fixture.api().patch(&path(object)?, &json!({"metadata": {"finalizers": null}})).await.map(drop)
    }

    pub fn object(self, version: &str, kind: &str, name: &str, spec: Value) -> Value {
        let metadata = json!({"namespace": self.namespace, "name": name});
        let mut object = json!({"apiVersion": version, "kind": kind, "metadata": metadata});
        if !spec.is_null() {
            object["spec"] = spec;
        }
        object
    }
}
