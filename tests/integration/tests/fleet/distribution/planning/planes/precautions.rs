//! Safeguards against accidental uninstalls, tested with the real garbage collector and the commands that status
//! messages suggest.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_fleet_api::apps::{Feed, Raw};
use etcd_sync_fleet_core::distribution::names::INPUTS_ANNOTATION;
use etcd_sync_harness::kube::{collection, objects, path};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};
use serde_json::{Value, json};

use super::fixture::Fixture;
use crate::distribution::planning::objects::{change, config_map, feeds, layer, manifest, subscription, with};
use crate::distribution::support::{APPS, object};

/// Agentless clusters that the test deselects together, to trigger the approval for a mass uninstall.
const RING: [&str; 4] = ["ring-0", "ring-1", "ring-2", "ring-3"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphan_deletion_feed_moves_and_lost_labels_do_not_uninstall_objects() -> Result<()> {
    let mut fixture = Fixture::start(&[]).await?;
    let f = &fixture;
    f.parent.site.plane.start_controllers()?;
    // Every deletion lists all Subscriptions, so a too deeply nested one must not break that list.
    let deep = (0..200).fold(json!(1), |inner, _| json!([inner]));
    let deep = with(&named("deep", &[], "none"), json!({"spec": {"dividingScheduling": {"deep": deep}}}));
    ensure!(f.api().request("POST", &collection(&deep)?, Some(&deep)).await?.status == 201);
    let mut failures = run([
        ("orphan", delete_with_policy(f, "orphan").boxed_local()),
        ("foreground", delete_with_policy(f, "foreground").boxed_local()),
        ("a move", a_feed_moves_to_a_blocked_subscription(f).boxed_local()),
        ("a restored cluster", a_restored_cluster_keeps_its_values_until_labels_are_confirmed(f).boxed_local()),
        ("a login", an_override_cannot_change_the_chart_pull_secret(f).boxed_local()),
        ("an older chart", an_older_copy_of_a_chart_waits_for_an_edit(f).boxed_local()),
        ("a commit", a_commit_hash_in_helm_values_stays_a_string(f).boxed_local()),
        ("the order", a_custom_resource_does_not_wait_for_the_releases(f).boxed_local()),
        ("the brake", deselect_many_clusters(f).boxed_local()),
        ("installation", install(f, "unseen", &["unseen"]).map(|result| result.map(drop)).boxed_local()),
    ])
    .await;

    f.parent.hub.kill()?;
    f.parent.site.plane.kubectl(&["delete", "subs", "unseen", "--cascade=orphan", "--wait=false"]).await?;
    let is_collected = |found: &Value| found["metadata"]["finalizers"] == json!(["apps.clusternet.io/finalizer"]);
    f.child.await_object(&stored("default", "subscriptions", "unseen"), is_collected).await?;
    fixture.parent.restart().await?;

    let f = &fixture;
    let after_restart = [
        ("orphan while the hub is down", ensure_orphaned(f, "unseen").boxed_local()),
        ("the approval", approve_the_mass_uninstall(f).boxed_local()),
    ];
    failures.extend(run(after_restart).await);
    ensure!(failures.is_empty(), "{}\n{}", failures.join("\n"), f.logs());
    Ok(())
}

async fn run<const N: usize>(cases: [(&str, LocalBoxFuture<'_, Result<()>>); N]) -> Vec<String> {
    let cases = cases.map(async |(name, case)| case.await.err().map(|error| format!("FAILED {name}: {error:#}")));
    join_all(cases).await.into_iter().flatten().collect()
}

async fn delete_with_policy(f: &Fixture, policy: &str) -> Result<()> {
    let subscription = install(f, policy, &[policy]).await?;
    f.parent.site.plane.kubectl(&["delete", "subs", policy, &format!("--cascade={policy}"), "--wait=false"]).await?;
    if policy == "orphan" {
        return ensure_orphaned(f, policy).await;
    }
    f.parent.await_object(&subscription, Value::is_null).await?;
    ensure!(uid(f, policy).await?.is_null(), "the object is left");
    Ok(())
}

async fn ensure_orphaned(f: &Fixture, name: &str) -> Result<()> {
    f.parent.await_object(&stored("default", "subscriptions", name), Value::is_null).await?;
    ensure!(uid(f, name).await?.is_string(), "the object was uninstalled");
    f.await_reason(&f.child.path("bases", name), "Subscription is missing").await?;
    let is_owned = |list: &Value| list.to_string().contains(&format!(r#""name":"{name}""#));
    f.parent.await_object("/api/v1/namespaces/default/secrets", |list| !is_owned(list)).await.map(drop)
}

/// Tests moving a feed to a Subscription that is blocked and so has no Description.
async fn a_feed_moves_to_a_blocked_subscription(f: &Fixture) -> Result<()> {
    let source = install(f, "source", &["moving", "staying", "removed"]).await?;
    let before = uid(f, "moving").await?;
    f.api().patch(&source, &feeds(&[&config_map("staying")])).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    f.api().create(&named("target", &[&config_map("moving"), &config_map("absent")], "edge")).await?;
    f.await_completed(&source).await?;
    ensure!(uid(f, "moving").await? == before, "the object was deleted");
    ensure!(uid(f, "removed").await?.is_null(), "the other object is left");
    Ok(())
}

async fn a_restored_cluster_keeps_its_values_until_labels_are_confirmed(f: &Fixture) -> Result<()> {
    let (backup, chart) = (add_cluster(f, "restored", "restored").await?, add_chart(f, "restored").await?);
    f.api().patch(&path(&backup)?, &json!({"metadata": {"labels": {"disk": "ssd"}}})).await?;
    let selector = json!({"spec": {"clusterAffinity": {"matchLabels": {"disk": "ssd"}}}});
    f.api().create(&with(&layer("", "disk", &chart, &[change("Helm", "claim: true")]), selector)).await?;
    let subscription = path(&f.api().create(&named("restored", &[&chart], "restored")).await?)?;
    let release = stored("restored", "helmreleases", "restored-helm-default-restored");
    f.parent.await_object(&release, |found| values(found)["claim"] == true).await?;

    f.api().delete(&path(&backup)?).await?;
    f.api().create(&backup).await?;
    let status = f.await_reason(&subscription, "restore its labels (disk)").await?;
    ensure!(values(&f.api().need(&release).await?)["claim"] == true, "the values changed");
    run_suggestion(f, &status).await?;
    f.parent.await_object(&release, |found| values(found) == json!({})).await.map(drop)
}

async fn an_override_cannot_change_the_chart_pull_secret(f: &Fixture) -> Result<()> {
    add_cluster(f, "tenant", "tenant").await?;
    let chart = add_chart(f, "tenant").await?;
    let login = with(&change("Helm", "spec: {chartPullSecret: {name: login}}"), json!({"overrideChart": true}));
    f.api().create(&layer("tenant", "login", &chart, &[login])).await?;
    let subscription = path(&f.api().create(&named("tenant", &[&chart], "tenant")).await?)?;
    f.await_reason(&subscription, "cannot change chartPullSecret").await?;
    ensure!(f.api().get("/api/v1/namespaces/tenant/secrets/tenant-helm-default-tenant-pull").await?.is_none());
    Ok(())
}

async fn an_older_copy_of_a_chart_waits_for_an_edit(f: &Fixture) -> Result<()> {
    add_cluster(f, "copy", "copy").await?;
    let chart = add_chart(f, "copy").await?;
    let subscription = path(&f.api().create(&named("copy", &[&chart], "copy")).await?)?;
    let description = stored("copy", "descriptions", "copy-helm");
    let found = f.parent.await_object(&description, Value::is_object).await?;
    // The pair's other cluster has deployed its own chart a second later.
    let inputs = found["metadata"]["annotations"][INPUTS_ANNOTATION].as_str().context("no inputs")?;
    let mut inputs: Value = serde_json::from_str(inputs)?;
    let time = inputs[0]["edit"]["time"].as_i64().context("the chart's edit is not recorded")?;
    inputs[0]["edit"] = json!({"uid": "other", "spec": "other", "time": time + 1, "confirmed": 0});
    f.api().patch(&description, &json!({"metadata": {"annotations": {INPUTS_ANNOTATION: inputs.to_string()}}})).await?;
    f.await_reason(&subscription, "older than the deployed one").await?;

    // The API server records the time of an edit in whole seconds.
    tokio::time::sleep(Duration::from_secs(1)).await;
    f.api().patch(&path(&chart)?, &json!({"spec": {"version": "1.0.x"}})).await?;
    let release = stored("copy", "helmreleases", "copy-helm-default-copy");
    f.parent.await_object(&release, |found| found["spec"]["version"] == "1.0.x").await.map(drop)
}

async fn a_commit_hash_in_helm_values_stays_a_string(f: &Fixture) -> Result<()> {
    f.api().create(&layer("", "commit", &f.chart, &[change("Helm", "tag: 12e4567")])).await?;
    f.api().create(&named("commit", &[&f.chart], "edge")).await?;
    f.await_data("web", "values", r#"{"tag":"12e4567"}"#).await.map(drop)
}

async fn a_custom_resource_does_not_wait_for_the_releases(f: &Fixture) -> Result<()> {
    let (chart, widget) = (add_chart(f, "operator").await?, objects::custom("Widget", "shop", "operated", &[]));
    add_cluster(f, "ordered", "ordered").await?;
    f.api().create(&manifest(&widget)).await?;
    let subscription = path(&f.api().create(&named("ordered", &[&chart, &widget], "ordered")).await?)?;
    let description = stored("ordered", "descriptions", "ordered-generic");
    f.parent
        .await_object(&stored("ordered", "helmreleases", "ordered-helm-default-operator"), Value::is_object)
        .await?;
    let tracked = json!({"status": {"manifestStatuses": [Feed::of(&widget)]}});
    f.api().patch(&format!("{description}/status"), &tracked).await?;
    f.api().delete(&subscription).await?;
    f.parent.await_object(&description, |found| found["spec"]["uninstall"] == true).await.map(drop)
}

async fn deselect_many_clusters(f: &Fixture) -> Result<()> {
    let subscription = path(&f.api().create(&named("ring", &[&config_map("one")], "ring")).await?)?;
    for namespace in RING {
        add_cluster(f, namespace, "ring").await?;
        f.parent.await_object(&stored(namespace, "descriptions", "ring-generic"), Value::is_object).await?;
    }
    f.parent.site.plane.kubectl(&["label", "mcls", "--all-namespaces", "--selector=tier=ring", "tier-"]).await?;
    f.await_reason(&subscription, "from 4 of them waits for an approval").await.map(drop)
}

async fn approve_the_mass_uninstall(f: &Fixture) -> Result<()> {
    // Restore one cluster's label. The changed count in the status shows that the restarted hub has reconciled.
    let cluster = format!("/apis/clusters.clusternet.io/v1beta1/namespaces/{}/managedclusters/child", RING[0]);
    f.api().patch(&cluster, &json!({"metadata": {"labels": {"tier": "ring"}}})).await?;
    let status = f.await_reason(&stored("default", "subscriptions", "ring"), "from 3 of them").await?;
    let descriptions = RING.map(|namespace| stored(namespace, "descriptions", "ring-generic"));
    for description in &descriptions {
        ensure!(f.api().need(description).await?["metadata"]["generation"] == 1, "{description} changed");
    }
    run_suggestion(f, &status).await?;
    for description in &descriptions[1..] {
        f.parent.await_object(description, |found| found["spec"]["uninstall"] == true).await?;
    }
    Ok(())
}

/// Deploys ConfigMaps to the real child, and returns the Subscription's path.
async fn install(f: &Fixture, name: &str, config_maps: &[&str]) -> Result<String> {
    let objects = Vec::from_iter(config_maps.iter().map(|name| config_map(name)));
    f.api().create_all(&Vec::from_iter(objects.iter().map(manifest))).await?;
    let subscription = path(&f.api().create(&named(name, &Vec::from_iter(&objects), "edge")).await?)?;
    f.await_completed(&subscription).await?;
    Ok(subscription)
}

/// Creates a ManagedCluster without an agent, and returns a manifest from which to restore it.
async fn add_cluster(f: &Fixture, namespace: &str, tier: &str) -> Result<Value> {
    let id = f.api().create(&objects::namespace(namespace)).await?["metadata"]["uid"].take();
    let cluster = json!({
        "apiVersion": "clusters.clusternet.io/v1beta1", "kind": "ManagedCluster",
        "metadata": {"namespace": namespace, "name": "child", "labels": {"tier": tier}},
        "spec": {"clusterId": id, "syncMode": "Pull"},
    });
    f.api().create(&cluster).await?;
    Ok(cluster)
}

async fn add_chart(f: &Fixture, name: &str) -> Result<Value> {
    let spec = with(&f.chart["spec"], json!({"chartPullSecret": null}));
    f.api().create(&object("HelmChart", "default", name, spec)).await
}

async fn run_suggestion(f: &Fixture, object: &Value) -> Result<()> {
    let reason = object["status"]["reason"].as_str().unwrap_or_default();
    let command = reason.split('`').find_map(|text| text.strip_prefix("kubectl ")).context("no command")?;
    f.parent.site.plane.kubectl(&Vec::from_iter(command.split(' '))).await.map(drop)
}

async fn uid(f: &Fixture, name: &str) -> Result<Value> {
    Ok(f.api().get(&path(&config_map(name))?).await?.unwrap_or_default()["metadata"]["uid"].clone())
}

fn named(name: &str, objects: &[&Value], tier: &str) -> Value {
    let subscribers = json!([{"clusterAffinity": {"matchLabels": {"tier": tier}}}]);
    with(&subscription("default", objects), json!({"metadata": {"name": name}, "spec": {"subscribers": subscribers}}))
}

fn stored(namespace: &str, plural: &str, name: &str) -> String {
    format!("/apis/{APPS}/namespaces/{namespace}/{plural}/{name}")
}

fn values(release: &Value) -> Value {
    serde_json::from_value::<Raw>(release["spec"]["overrides"].clone())
        .ok()
        .and_then(|raw| raw.parse())
        .unwrap_or_default()
}
