//! `unreplicated`, `diff` and `impact` when the primary dies while the brake is on.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_core::feed::{Alias, Feed, Source};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY, STANDBY};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::{Object, config_maps, document, expect_output, items, kill_primary, link_with, run};

/// Enough objects of one resource for their deletion to engage the brake.
const MASS_DELETION_COUNT: usize = 25;

#[tokio::test]
async fn unreplicated_lists_changes_blocked_by_brake_before_and_after_failover() -> Result<()> {
    let accounts: Vec<_> =
        (0..MASS_DELETION_COUNT).map(|n| Object::new("ServiceAccount", &format!("shop/account-{n}"))).collect();
    let others = [
        web().with("spec.replicas", 2),
        Object::new("Deployment", "shop/idle").with("spec.replicas", 0),
        Object::new("PersistentVolume", "volume"),
        Object::new("Pod", "shop/web-0"),
        Object::new("Endpoints", "shop/by-hand"),
        secret("b2xk"),
    ];
    let link = link_with(&[&others, accounts.as_slice(), &config_maps("shop", 10)].concat()).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let catalog = Catalog::for_pair(&link, &[])?;
    let database = &catalog.database;
    catalog.await_pair(&link).await?;
    expect_output(database, "unreplicated primary", 0, &["0 objects in scope changed", "are unknown"]).await?;
    expect_output(
        database,
        "diff site-a site-b",
        0,
        &["volume waiting", "0 different", "Skipped as not replicated: 1"],
    )
    .await?;

    link.primary.etcdctl(&["del", "--prefix", "/registry/serviceaccounts/"]).await?;
    await_ready(&daemon, 503, "the brake is on", WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    let mut expected = write(&link).await?;
    expected.extend(accounts.into_iter().map(|account| (account.key, "deleted")));
    let expected: Vec<_> = expected.iter().map(|(key, change)| format!("{key} {change}")).collect();
    catalog.await_pair(&link).await?;
    let last_revision = link.primary.revision().await?;
    kill_primary(&link, &catalog).await?;

    let report = document(database, "unreplicated primary", 1).await?;
    assert_eq!(changes(&report), expected);
    assert_eq!(document(database, "unreplicated primary -n absent", 1).await?["items"], json!([]));
    let checkpoint = link.checkpoint().await?.context("the checkpoint")?.revision;
    assert_eq!((&report["checkpoint"], &report["verdict"]), (&json!(checkpoint), &json!("unreplicated")));
    let unknown = format!("Writes to site-a after revision {last_revision} are unknown");
    expect_output(
        database,
        "unreplicated site-a",
        1,
        &["changed deployments.apps shop web", &unknown, "site-a is stale"],
    )
    .await?;
    check_diff(database).await?;
    check_impact(database).await?;
    check_mirror(&link).await?;

    let journal = tempfile::tempdir()?;
    let folder = format!("--journal-folder={}", journal.path().display());
    daemon.kill()?;
    link.expire_leader().await?;
    let failover = link.run("failover", &["--yes", "--accept-unchecked", &folder]).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    catalog.await_feed(STANDBY, "is the primary", |feed| feed.alias == Some(Alias::Primary)).await?;
    catalog.await_current(STANDBY, &link.standby).await?;
    let report = document(database, "unreplicated site-a", 1).await?;
    assert_eq!((changes(&report), &report["promoted"]), (expected, &json!(true)));
    expect_output(database, "unreplicated primary", 2, &["nothing is replicated from this cluster to site-a"]).await?;
    assert_eq!(items(&document(database, "diff site-a site-b pv", 1).await?, &["/name"]), [""; 0]);
    Ok(())
}

fn web() -> Object {
    Object::new("Deployment", "shop/web")
}

fn secret(password: &str) -> Object {
    Object::new("Secret", "shop/login").with("data.password", password)
}

fn changes(report: &Value) -> Vec<String> {
    let mut changes = items(report, &["/key", "/change"]);
    changes.sort();
    changes
}

/// Writes keys in and out of scope. Returns the changes of those in scope.
async fn write(link: &Link) -> Result<BTreeMap<String, &'static str>> {
    let mut changes = BTreeMap::new();
    for object in [web().with("spec.replicas", 3), secret("bmV3")] {
        object.put(&link.primary).await?;
        changes.insert(object.key, "changed");
    }
    let endpoints = Object::new("Endpoints", "shop/by-hand").key;
    link.primary.delete(&endpoints).await?;
    changes.insert(endpoints, "deleted");
    let (began, duration) = (Instant::now(), soak::seconds(1, 20));
    for round in 0.. {
        let [kept, brief] = ["kept", "brief"].map(|name| Object::new("ConfigMap", &format!("late/{name}-{round}")));
        let filtered = [Object::new("Pod", "shop/web-0"), Object::new("ConfigMap", "kube-system/local")];
        for object in filtered.iter().chain([&kept, &kept, &brief]) {
            object.put(&link.primary).await?;
        }
        link.primary.delete(&brief.key).await?;
        changes.extend([(kept.key, "created"), (brief.key, "transient")]);
        if began.elapsed() > duration {
            break;
        }
    }
    Ok(changes)
}

async fn check_diff(database: &Database) -> Result<()> {
    let report = document(database, "diff site-a site-b -n shop", 1).await?;
    let mut differences = items(&report, &["/name", "/difference", "/fields/0"]);
    differences.retain(|line| !(line.starts_with("account-") && line.ends_with("only-right")));
    assert_eq!(differences, ["by-hand only-right", "web differs spec.replicas"]);
    assert_eq!(report["summary"]["different"], MASS_DELETION_COUNT + 2);
    let volumes = document(database, "diff site-a site-b persistentvolumes", 1).await?;
    assert_eq!(items(&volumes, &["/name", "/difference"]), ["volume waiting"]);
    expect_output(
        database,
        "diff primary standby deployments.apps -n shop --patch",
        1,
        &["- replicas: 3 + replicas: 2"],
    )
    .await?;
    expect_output(database, "diff site-a site-b pods", 1, &["web-0 only in site-a not replicated:"]).await?;
    expect_output(database, "diff site-a site-b secrets", 1, &["0 equal", "redacted values, which may differ: 1"])
        .await?;
    expect_output(database, "search volume", 0, &["site-b persistentvolumes - volume waiting"]).await.map(drop)
}

async fn check_impact(database: &Database) -> Result<()> {
    let report = document(database, "impact site-a", 1).await?;
    let counts =
        ["/resource", "/namespace", "/replicated", "/waiting", "/different", "/missing", "/filtered", "/wouldStart"];
    let (late, groups): (Vec<_>, Vec<_>) =
        items(&report, &counts).into_iter().partition(|line| line.contains(" late "));
    let expected = [
        "configmaps kube-system 0 0 0 0 1 0",
        "configmaps shop 10 0 0 0 0 0",
        "persistentvolumes  0 1 0 0 0 0",
        "pods shop 0 0 0 0 1 0",
        "secrets shop 0 0 1 0 0 0",
        "deployments.apps shop 1 0 1 0 0 1",
    ];
    assert_eq!(groups, expected);
    let created = items(&document(database, "search -n late", 0).await?, &[]).len();
    assert_eq!(late, [format!("configmaps late 0 0 0 {created} 0 0")]);
    let system = document(database, "impact site-a -n kube-system", 1).await?;
    assert_eq!(items(&system, &["/namespace"]), ["kube-system"]);
    expect_output(database, "impact primary", 1, &["1 filtered: namespace kube-system is excluded"]).await.map(drop)
}

/// Checks that a catalog started after the primary failed has only the standby's copies.
async fn check_mirror(link: &Link) -> Result<()> {
    let catalog = Catalog::for_pair(link, &[])?;
    catalog.await_current(STANDBY, &link.standby).await?;
    let is_mirrored = |feed: &Feed| feed.source == Source::Mirror && feed.fill.is_none();
    catalog.await_feed(PRIMARY, "mirrors the standby", is_mirrored).await?;
    let database = &catalog.database;
    expect_output(database, "search volume --cluster site-a", 0, &["site-a is mirrored", "pods, nodes"]).await?;
    expect_output(database, "unreplicated site-a", 2, &["only the standby's copies"]).await?;
    let total = &document(database, "impact site-a", 2).await?["total"];
    assert_eq!((&total["waiting"], &total["missing"]), (&json!(1), &json!(0)));
    ensure!(run(database, "diff site-a site-b pv", 2).await?.contains_text("volume waiting"));
    Ok(())
}
