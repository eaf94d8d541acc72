//! A Subscription with a chart and a plain Deployment, which are edited together.

use anyhow::{Context, Result, ensure};
use etcd_sync_fleet_api::apps::{Feed, Manifest};
use etcd_sync_fleet_core::distribution::names::{API_VERSION, RESERVED_NAMESPACE};
use etcd_sync_fleet_core::names::CLUSTER_ID_LABEL;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{Registered, Site};
use etcd_sync_harness::kube::{objects, path};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::charts::{CHART, Charts, chart_version};

/// A synchronized namespace. It holds the Subscriptions in the parent, and the deployed objects in every child.
pub const WORK: &str = "work";

const CONFIRMATION: &str = "fleet.etcd-sync.io/confirm-older-state";

/// The name of the Subscription, the HelmChart, the release and all their objects.
#[derive(Clone, Copy)]
pub struct Application(pub &'static str);

impl Application {
    /// Creates version 1 for these clusters. `more` has further feeds, which must exist.
    pub async fn create(self, parent: &Site, charts: &Charts, clusters: &[&Registered], more: &[Value]) -> Result<()> {
        parent.api().create_all(&[helm_chart(self.0, charts, WORK), manifest(self.deployment(1))]).await?;
        let feeds = [&[self.chart(), self.deployment(1)], more].concat();
        parent.api().create(&subscription(self.0, clusters, &feeds)).await.map(drop)
    }

    /// Deletes the Subscription, and waits until every cluster has uninstalled it.
    pub async fn delete(self, parent: &Site) -> Result<()> {
        parent.api().delete(&self.subscription()).await?;
        await_object(parent, &self.subscription(), Value::is_null).await
    }

    /// Creates a deleted Subscription again.
    pub async fn subscribe(self, parent: &Site, cluster: &Registered) -> Result<()> {
        parent.api().create(&subscription(self.0, &[cluster], &[self.chart(), self.deployment(1)])).await.map(drop)
    }

    pub async fn select(self, parent: &Site, cluster: &Registered) -> Result<()> {
        let patch = json!({"spec": {"subscribers": [subscriber(cluster)]}});
        parent.api().patch(&self.subscription(), &patch).await.map(drop)
    }

    pub async fn edit(self, parent: &Site, version: u32) -> Result<()> {
        parent.api().patch(&path(&self.chart())?, &json!({"spec": {"version": chart_version(version)}})).await?;
        let deployment = self.deployment(version);
        parent.api().patch(&path(&manifest(deployment.clone()))?, &json!({"template": deployment})).await.map(drop)
    }

    pub async fn confirm_older_state(self, parent: &Site) -> Result<()> {
        let annotations = json!({CONFIRMATION: Timestamp::now().as_second().to_string()});
        parent.api().patch(&self.subscription(), &json!({"metadata": {"annotations": annotations}})).await.map(drop)
    }

    /// Waits until the parent reports this version as deployed, and the child has it.
    pub async fn await_version(self, parent: &Site, child: &Site, cluster: &Registered, version: u32) -> Result<()> {
        let [description, release] = self.holders(cluster);
        let has_version = |it: &Value| it["spec"]["version"] == chart_version(version) && has_phase(it, "deployed");
        await_object(parent, &release, has_version).await?;
        await_object(child, &self.config_map(), |it| it["data"]["version"] == version.to_string().as_str()).await?;
        await_object(child, &self.claim(), |it| it.is_null() == (version == 1)).await?;
        let deployment = self.deployment(version);
        let image = |it: &Value| it["spec"]["template"]["spec"]["containers"][0]["image"].clone();
        await_object(child, &path(&deployment)?, |it| image(it) == image(&deployment)).await?;
        await_object(parent, &description, |it| has_phase(it, "Success")).await
    }

    /// Waits until the deployer refuses the older state of both the chart and the Deployment.
    pub async fn await_refused_by_deployer(self, parent: &Site, cluster: &Registered) -> Result<()> {
        for holder in self.holders(cluster) {
            await_object(parent, &holder, |it| status_contains(it, "older than")).await?;
        }
        Ok(())
    }

    /// Also waits until the Subscription says why it is not Ready, and how to go on.
    pub async fn await_refused(self, parent: &Site, cluster: &Registered) -> Result<()> {
        self.await_refused_by_deployer(parent, cluster).await?;
        let explains = |it: &Value| status_contains(it, "older than") && status_contains(it, CONFIRMATION);
        await_object(parent, &self.subscription(), explains).await?;
        let subscription = parent.api().need(&self.subscription()).await?;
        ensure!(!is_ready(&subscription), "a refused Subscription is Ready: {}", subscription["status"]);
        Ok(())
    }

    /// Writes the Deployment's status, as a controller manager would.
    pub async fn mark_available(self, child: &Site) -> Result<()> {
        let path = path(&self.deployment(1))?;
        let generation = child.api().need(&path).await?["metadata"]["generation"].take();
        let conditions = json!([
            {"type": "Available", "status": "True"},
            {"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"},
        ]);
        let status = json!({"status": {"observedGeneration": generation, "conditions": conditions}});
        child.api().patch(&format!("{path}/status"), &status).await.map(drop)
    }

    pub async fn await_ready(self, parent: &Site) -> Result<()> {
        await_object(parent, &self.subscription(), |it| is_ready(it) && !status_contains(it, "older than")).await
    }

    /// The UID, generation and deletion time of each object in a child, including Helm's record of each revision.
    pub async fn state(self, child: &Site) -> Result<Vec<Value>> {
        let records = format!("/api/v1/namespaces/{WORK}/secrets?labelSelector=owner%3Dhelm,name%3D{}", self.0);
        let mut objects = child.api().need(&records).await?["items"].as_array().cloned().context("no items")?;
        for path in [self.config_map(), self.claim(), path(&self.deployment(1))?] {
            objects.extend(child.api().get(&path).await?);
        }
        let fields = ["name", "uid", "generation", "deletionTimestamp"];
        Ok(objects
            .iter()
            .map(|it| json!([fields.map(|field| &it["metadata"][field]), it["data"]["version"]]))
            .collect())
    }

    /// The UIDs of the chart's ConfigMap and of the Deployment.
    pub async fn uids(self, child: &Site) -> Result<[Value; 2]> {
        Ok([uid(child, &self.config_map()).await?, uid(child, &path(&self.deployment(1))?).await?])
    }

    /// The paths of the generic Description and of the HelmRelease.
    pub fn holders(self, cluster: &Registered) -> [String; 2] {
        let root = format!("/apis/{API_VERSION}/namespaces/{}", cluster.namespace);
        let name = self.0;
        [format!("{root}/descriptions/{name}-generic"), format!("{root}/helmreleases/{name}-helm-{WORK}-{name}")]
    }

    fn subscription(self) -> String {
        format!("/apis/{API_VERSION}/namespaces/{WORK}/subscriptions/{}", self.0)
    }

    fn config_map(self) -> String {
        format!("/api/v1/namespaces/{WORK}/configmaps/{}", self.0)
    }

    fn claim(self) -> String {
        format!("/api/v1/namespaces/{WORK}/persistentvolumeclaims/{}", self.0)
    }

    fn chart(self) -> Value {
        object(API_VERSION, "HelmChart", self.0, Value::Null)
    }

    fn deployment(self, version: u32) -> Value {
        let labels = json!({"app": self.0});
        let containers = json!([{"name": "main", "image": format!("app:{version}")}]);
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": containers}});
        let spec = json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": template});
        object("apps/v1", "Deployment", self.0, spec)
    }
}

pub fn helm_chart(name: &str, charts: &Charts, target_namespace: &str) -> Value {
    let spec =
        json!({"repo": charts.url, "chart": CHART, "version": chart_version(1), "targetNamespace": target_namespace});
    object(API_VERSION, "HelmChart", name, spec)
}

pub fn subscription(name: &str, clusters: &[&Registered], feeds: &[Value]) -> Value {
    let subscribers = Vec::from_iter(clusters.iter().map(|cluster| subscriber(cluster)));
    let feeds = Vec::from_iter(feeds.iter().map(Feed::of));
    object(API_VERSION, "Subscription", name, json!({"subscribers": subscribers, "feeds": feeds}))
}

pub fn manifest(template: Value) -> Value {
    let plural = format!("{}s", Feed::of(&template).kind.to_lowercase());
    json!(Manifest::new(RESERVED_NAMESPACE, &plural, template))
}

pub fn job(name: &str) -> Value {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "none"}]});
    object("batch/v1", "Job", name, json!({"template": {"spec": pod}}))
}

pub fn cron_job(name: &str) -> Value {
    object("batch/v1", "CronJob", name, json!({"schedule": "* * * * *", "jobTemplate": {"spec": job(name)["spec"]}}))
}

pub fn config_map(namespace: &str, name: &str) -> Value {
    objects::config_map(namespace, name, &[])
}

/// Waits for a Job, and writes the status of a finished one, as a controller manager would.
pub async fn finish_job(site: &Site, name: &str) -> Result<()> {
    let path = path(&job(name))?;
    await_object(site, &path, Value::is_object).await?;
    let now = Timestamp::now();
    let conditions = ["SuccessCriteriaMet", "Complete"].map(|kind| json!({"type": kind, "status": "True"}));
    let status = json!({"startTime": now, "completionTime": now, "succeeded": 1, "conditions": conditions});
    site.api().patch(&format!("{path}/status"), &json!({"status": status})).await.map(drop)
}

/// The number of times that a cluster's API server has created a Job or a CronJob.
pub fn job_creations(site: &Site) -> Result<usize> {
    let audit = site.plane.audit()?;
    Ok(audit.iter().filter(|event| event.group == "batch" && event.status == 201 && !event.is_dry_run).count())
}

pub async fn uid(site: &Site, path: &str) -> Result<Value> {
    Ok(site.api().need(path).await?["metadata"]["uid"].take())
}

/// Waits until an object passes a test. A missing object is `Value::Null`.
pub async fn await_object(site: &Site, path: &str, test: impl Fn(&Value) -> bool) -> Result<()> {
    await_until(&format!("{path} is as expected"), WAIT_TIMEOUT, || async {
        let mut object = site.api().get(path).await?.unwrap_or_default();
        object.pointer_mut("/metadata/managedFields").map(Value::take);
        Ok((!test(&object)).then(|| object.to_string()))
    })
    .await
}

/// Whether the current generation of a Description or a HelmRelease has this phase.
pub fn has_phase(holder: &Value, phase: &str) -> bool {
    holder["status"]["phase"] == phase && holder["status"]["observedGeneration"] == holder["metadata"]["generation"]
}

pub fn status_contains(object: &Value, text: &str) -> bool {
    object["status"].to_string().contains(text)
}

fn is_ready(subscription: &Value) -> bool {
    let mut conditions = subscription["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

fn subscriber(cluster: &Registered) -> Value {
    json!({"clusterAffinity": {"matchLabels": {CLUSTER_ID_LABEL: cluster.id}}})
}

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": WORK, "name": name}, "spec": spec})
}
