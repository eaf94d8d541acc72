//! The cost of planning as the fleet grows.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::{median, usage};
use etcd_sync_fleet_api::apps::{Feed, Manifest};
use etcd_sync_fleet_core::distribution::planner::{
    Action, AllSubscriptions, Change, Cluster, History, Input, Kind, Source, Subscription, plan,
};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::fleet::Site;
use etcd_sync_harness::kube::objects;
use serde_json::{Value, json};

use crate::report::Section;
use crate::report::Target::AtMost;
use crate::{Args, WAIT};

const SUBSCRIPTIONS: usize = 100;
const FLEET_SIZES: [usize; 2] = [100, 1_000];
const ROUNDS_MIN: u8 = 3;

/// Measures the planner alone, and then a hub with an API server.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new(format!("Planning {SUBSCRIPTIONS} Subscriptions"));
    let mut seconds = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds.max(ROUNDS_MIN) {
        for (times, clusters) in seconds.iter_mut().zip(FLEET_SIZES) {
            times.push(plan_all(clusters)?.as_secs_f64());
        }
    }
    let [small, large] = seconds.map(|times| median(times.into_iter()).unwrap_or_default());
    section
        .add("The planner, for 1,000 clusters", large, "s", "each Subscription is in every cluster")
        .with_baseline("100 clusters", small)
        .target(AtMost(12.0));
    let small = run_hub(FLEET_SIZES[0]).await?;
    let large = run_hub(FLEET_SIZES[1]).await?;
    section
        .add("The hub, for 1,000 clusters", large.0, "s", "each Subscription is in 1% of the clusters")
        .with_baseline("100 clusters", small.0)
        .target(AtMost(12.0));
    section.add("Peak memory of that hub", large.1, "MiB", "").with_baseline("100 clusters", small.1);
    Ok(section)
}

/// The time to plan a first installation and then an upgrade of every Subscription.
fn plan_all(clusters: usize) -> Result<Duration> {
    let cluster = |index: usize| {
        let labels = [("zone".to_owned(), (index % 10).to_string())].into();
        (format!("edge-{index}"), Cluster { name: "child".to_owned(), labels, ..Cluster::default() })
    };
    let subscriptions = (0..SUBSCRIPTIONS).map(|index| {
        let mut subscription = subscription(index, &json!({}));
        subscription["spec"]["schedulingStrategy"] = json!(["Replication", "Dividing"][index % 2]);
        serde_json::from_value::<Subscription>(subscription)
    });
    let peers = AllSubscriptions { subscriptions: subscriptions.collect::<Result<_, _>>()?, ..Default::default() };
    let clusters = BTreeMap::from_iter((0..clusters).map(cluster));
    let mut input =
        Input { clusters, history: Some(History::default()), peers: Some(peers.clone()), ..Input::default() };
    let mut elapsed = Duration::ZERO;
    for (index, subscription) in peers.subscriptions.into_iter().enumerate() {
        input.subscription = Some(subscription);
        input.installed = Default::default();
        input.record = None;
        for (image, rollout) in [("web:1", None), ("web:2", index.is_multiple_of(3).then(Default::default))] {
            input.sources = vec![Source { feed: Feed::of(&deployment(image)), objects: vec![deployment(image)] }];
            input.subscription.as_mut().and_then(|it| it.spec.as_mut()).context("the spec is malformed")?.rollout =
                rollout;
            let started = Instant::now();
            let planned = black_box(plan(&input));
            elapsed += started.elapsed();
            ensure!(
                !planned.clusters.is_empty() && !planned.report.has_problems(),
                "the plan failed: {:?}",
                planned.report
            );
            planned
                .clusters
                .values()
                .flatten()
                .chain(&planned.record)
                .try_for_each(|action| store(&mut input, action))?;
        }
    }
    Ok(elapsed)
}

/// Adds a written object to the next plan's input.
fn store(input: &mut Input, Action { kind, metadata, change, .. }: &Action) -> Result<()> {
    let Change::Put(content) = change else { return Ok(()) };
    let object = content.object(metadata);
    if *kind == Kind::Secret {
        input.record = serde_json::from_value(object)?;
        return Ok(());
    }
    let installed = input.installed.entry(metadata.namespace.clone()).or_default();
    match kind {
        Kind::Base => installed.base = serde_json::from_value(object)?,
        _ => installed.descriptions = vec![serde_json::from_value(object)?],
    }
    Ok(())
}

/// Returns the seconds from the start of a hub until every Subscription has a status, and the hub's peak memory in MiB.
async fn run_hub(clusters: usize) -> Result<(f64, f64)> {
    let parent = Site::parent().await?;
    let namespaces = Vec::from_iter((0..clusters).map(|index| objects::namespace(&format!("edge-{index}"))));
    let cluster = |index: usize| {
        json!({
            "apiVersion": "clusters.clusternet.io/v1beta1", "kind": "ManagedCluster",
            "metadata": {"namespace": format!("edge-{index}"), "name": "child", "labels": {"group": (index % SUBSCRIPTIONS).to_string()}},
            "spec": {"clusterId": format!("00000000-0000-4000-8000-{index:012}"), "syncMode": "Pull"},
        })
    };
    let subscriptions = (0..SUBSCRIPTIONS).map(|index| {
        let mut subscription = subscription(index, &json!({"matchLabels": {"group": index.to_string()}}));
        subscription["metadata"] = json!({"namespace": "default", "name": format!("app-{index}")});
        subscription
    });
    let manifest = json!(Manifest::new("clusternet-reserved", "deployments", deployment("web:1")));
    for objects in [namespaces, (0..clusters).map(cluster).chain(subscriptions).chain([manifest]).collect()] {
        parent.api().create_all(&objects).await?;
    }
    let started = Instant::now();
    let hub = parent.start_hub(&["--feature-gates=Deployer=true", "--heartbeat-timeout=1h"]).await?;
    let is_planned = || async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let list = parent.api().need("/apis/apps.clusternet.io/v1alpha1/subscriptions").await?;
        let items = list["items"].as_array().context("no items")?;
        Ok(items
            .iter()
            .all(|it| it["status"]["desiredReleases"] == clusters / SUBSCRIPTIONS && it["status"]["reason"].is_null()))
    };
    await_true("all Subscriptions are planned", WAIT, is_planned).await.with_context(|| hub.tail())?;
    Ok((started.elapsed().as_secs_f64(), usage(hub.process.id())?.rss_bytes as f64 / 1_048_576.0))
}

fn subscription(index: usize, selector: &Value) -> Value {
    json!({
        "apiVersion": "apps.clusternet.io/v1alpha1", "kind": "Subscription",
        "metadata": {"namespace": "default", "name": format!("app-{index}"), "uid": index.to_string()},
        "spec": {"subscribers": [{"clusterAffinity": selector}], "feeds": [Feed::of(&deployment(""))]},
    })
}

fn deployment(image: &str) -> Value {
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": image}]}});
    let spec = json!({"replicas": 2_500, "selector": {"matchLabels": labels}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"}, "spec": spec})
}
