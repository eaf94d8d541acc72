//! The time to distribute objects, and the hub's memory while releases fail.

use std::time::Instant;

use anyhow::{Context, Result};
use etcd_sync_benches::measure::{percentile, usage};
use etcd_sync_fleet_api::apps::Manifest;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::fleet::{NAMESPACE, Site};
use etcd_sync_harness::kube::{PlaneOptions, objects};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::{Value, json};

use crate::report::Section;
use crate::report::Target::AtMost;
use crate::{Args, WAIT};

const APPS: &str = "apps.clusternet.io/v1alpha1";
const OBJECTS: usize = 100;
const RELEASES: usize = 200;
const ROUNDS_MIN: u8 = 3;

/// Measures how the hub pushes objects and releases to one child through its tunnel.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("Distribution");
    let options = PlaneOptions { controllers: false, ..PlaneOptions::default() };
    let (parent, child) = tokio::try_join!(Site::parent(), Site::start("child", options))?;
    let helm = format!("--helm-path={}", tools::helm(HelmVersion::V4_3)?.display());
    let hub = parent.hub(&["--feature-gates=SocketConnection=true,Deployer=true", &helm]).await?;
    let flags = ["--feature-gates=SocketConnection=true,AppPusher=true", "--cluster-sync-mode=Push"];
    let agent = child.agent(NAMESPACE, &parent, &flags).await?;
    let dedicated = format!("/apis/{APPS}/namespaces/{}", parent.await_ready(&child, &agent).await?.namespace);

    let mut ours = Vec::new();
    let mut kubectl = Vec::new();
    for round in 0..=args.rounds.max(ROUNDS_MIN) {
        ours.push(distribute(&parent, &dedicated, &format!("fleet-{round}")).await.with_context(|| hub.tail())?);
        kubectl.push(apply(&child, &format!("kubectl-{round}")).await?);
    }
    // Ignore the first round, which fills the discovery caches.
    section
        .add(
            format!("{OBJECTS} ConfigMaps reach a child"),
            percentile(&mut ours[1..], 50.0),
            "s",
            "pushed through the tunnel",
        )
        .with_baseline("kubectl apply --server-side", percentile(&mut kubectl[1..], 50.0))
        .target(AtMost(2.0));

    fail_releases(&parent, &dedicated).await.with_context(|| hub.tail())?;
    let peak = usage(hub.process.id())?.rss_bytes as f64 / 1_048_576.0;
    section
        .add(format!("Peak memory with {RELEASES} failing releases"), peak, "MiB", "without the helm processes")
        .value_target(AtMost(128.0));
    Ok(section)
}

/// The seconds from the creation of a Subscription until its Description reports success.
async fn distribute(parent: &Site, dedicated: &str, name: &str) -> Result<f64> {
    let objects = config_maps(name);
    let manifests =
        objects.iter().map(|object| json!(Manifest::new("clusternet-reserved", "configmaps", object.clone())));
    parent.api().create_all(&Vec::from_iter(manifests)).await?;
    let path = format!("{dedicated}/descriptions/{name}-generic");
    let began = Instant::now();
    parent.api().create(&subscription(name, &objects)).await?;
    let is_deployed = || async { Ok(parent.api().need(&path).await?["status"]["phase"] == "Success") };
    await_true("the objects are deployed", WAIT, is_deployed).await?;
    Ok(began.elapsed().as_secs_f64())
}

async fn apply(child: &Site, name: &str) -> Result<f64> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, config_maps(name).iter().map(Value::to_string).collect::<String>())?;
    let started_at = Instant::now();
    child.plane.kubectl(&["apply", "--server-side", "-f", &file.path().to_string_lossy()]).await?;
    Ok(started_at.elapsed().as_secs_f64())
}

/// Subscribes to charts whose repository has an untrusted certificate, and waits until every release has failed.
async fn fail_releases(parent: &Site, dedicated: &str) -> Result<()> {
    let spec = json!({"repo": parent.url(), "chart": "web", "version": "1.0.0", "targetNamespace": "default"});
    let charts = Vec::from_iter((0..RELEASES).map(|number| object("HelmChart", &format!("web-{number}"), &spec)));
    parent.api().create_all(&charts).await?;
    parent.api().create(&subscription("charts", &charts)).await?;
    await_true("all releases have failed", WAIT, || async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        let list = parent.api().need(&format!("{dedicated}/helmreleases")).await?;
        let releases = list["items"].as_array().into_iter().flatten();
        Ok(releases.filter(|release| release["status"]["phase"] == "failed").count() == RELEASES)
    })
    .await
}

fn config_maps(prefix: &str) -> Vec<Value> {
    let config_map = |number| {
        let mut object = objects::config_map("default", &format!("{prefix}-{number}"), &[]);
        object["data"] = json!({"settings": "x".repeat(1024)});
        object
    };
    (0..OBJECTS).map(config_map).collect()
}

fn subscription(name: &str, objects: &[Value]) -> Value {
    let feed = |object: &Value| {
        let name = &object["metadata"]["name"];
        json!({"apiVersion": object["apiVersion"], "kind": object["kind"], "namespace": "default", "name": name})
    };
    let feeds = Vec::from_iter(objects.iter().map(feed));
    object("Subscription", name, &json!({"subscribers": [{"clusterAffinity": {}}], "feeds": feeds}))
}

fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": APPS, "kind": kind, "metadata": {"namespace": "default", "name": name}, "spec": spec})
}
