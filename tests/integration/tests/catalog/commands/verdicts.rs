//! Situations in which an empty list from `unreplicated` or `diff` would be wrong.

use anyhow::Result;
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_store::{Access, Batch, StorageArgs, Store, WriteArgs};
use etcd_sync_core::link::paused::{Pause, Paused};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY, STANDBY};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;

use super::{Object, config_maps, document, expect_output, items, kill_primary, link_with};

const UNREPLICATED: &str = "unreplicated site-a";

async fn streaming() -> Result<(Link, Daemon)> {
    let link = link_with(&config_maps("shop", 5)).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

async fn stop(daemon: &Daemon) -> Result<()> {
    daemon.terminate(WAIT_TIMEOUT).await.map(drop)
}

#[tokio::test]
async fn unreplicated_is_inconclusive_if_rules_differ_or_catalog_started_late() -> Result<()> {
    let (link, daemon) = streaming().await?;
    stop(&daemon).await?;
    link.primary.delete(&config_maps("shop", 1)[0].key).await?;
    Object::new("ConfigMap", "shop/late").put(&link.primary).await?;

    let other_rules = Catalog::for_pair(&link, &["--rule=exclude secrets"])?;
    other_rules.await_pair(&link).await?;
    expect_output(&other_rules.database, UNREPLICATED, 2, &["scope fingerprint"]).await?;

    let late = Catalog::for_pair(&link, &["--secrets=omit"])?;
    late.await_pair(&link).await?;
    let reasons = ["The list is incomplete", "earlier deletions are unknown", "does not store secrets"];
    expect_output(&late.database, UNREPLICATED, 2, &reasons).await?;
    let report = document(&late.database, UNREPLICATED, 2).await?;
    assert_eq!(report["verdict"], "unknown");
    assert_eq!(items(&report, &["/name", "/change"]), ["late created"]);
    expect_output(&late.database, "diff site-a site-b", 1, &["map-0000 only in site-b"]).await?;
    expect_output(&late.database, "diff site-a site-b secrets", 2, &["does not store the secrets"]).await.map(drop)
}

#[tokio::test]
async fn unreplicated_never_reports_unreachable_primary_as_fully_replicated() -> Result<()> {
    let (link, daemon) = streaming().await?;
    let mut catalog = Catalog::for_pair(&link, &[])?;
    let database = catalog.database.clone();
    catalog.await_pair(&link).await?;
    kill_primary(&link, &catalog).await?;
    let report = document(&database, UNREPLICATED, 1).await?;
    assert_eq!((report["verdict"].as_str(), items(&report, &[]).len()), (Some("stale"), 0));

    catalog.stop().await?;
    link.primary.restart_all().await?;
    Object::new("ConfigMap", "shop/unseen").put(&link.primary).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    stop(&daemon).await?;
    link.primary.kill_all()?;
    catalog.restart().await?;
    catalog.await_current(STANDBY, &link.standby).await?;
    expect_output(&database, UNREPLICATED, 2, &["behind the checkpoint"]).await.map(drop)
}

#[tokio::test]
async fn unreplicated_lists_paused_kinds_and_is_inconclusive_after_restore() -> Result<()> {
    let (link, daemon) = streaming().await?;
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup.db");
    link.primary.snapshot_save(&backup).await?;
    let [first, second] = [0, 1].map(|index| config_maps("shop", 2).swap_remove(index));
    first.with("data.after", "the backup").put(&link.primary).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    stop(&daemon).await?;
    let mut catalog = Catalog::for_pair(&link, &[])?;

    // Write the record directly, because the synchronizer would write it only with an API server of another version.
    let paused = Paused([("cronjobs".to_owned(), Pause::Unserved { stored: "batch/v2".to_owned() })].into());
    link.standby.put(&link.keys.paused_kinds, paused.encode()).await?;
    catalog.await_pair(&link).await?;
    expect_output(&catalog.database, UNREPLICATED, 1, &["Paused kind", "cronjobs are stored as batch/v2"]).await?;
    link.standby.delete(&link.keys.paused_kinds).await?;

    let before = catalog.database.feed(PRIMARY).await?.position.timeline;
    catalog.stop().await?;
    link.primary.restore_in_place(&backup).await?;
    second.with("data.after", "the restore").put(&link.primary).await?;
    catalog.restart().await?;
    catalog.await_feed(PRIMARY, "has a new timeline", |feed| feed.position.timeline > before).await?;
    catalog.await_pair(&link).await?;
    expect_output(&catalog.database, UNREPLICATED, 2, &["another etcd history", "older than timeline"]).await?;

    let new_catalog = Catalog::for_pair(&link, &[])?;
    new_catalog.await_pair(&link).await?;
    expect_output(&new_catalog.database, UNREPLICATED, 2, &["another etcd history", "lacks the replicated change"])
        .await
        .map(drop)
}

#[tokio::test]
async fn diff_is_inconclusive_for_kind_that_catalog_does_not_store() -> Result<()> {
    let database = Database::sqlite()?;
    let store = Store::open(&StorageArgs::url(database.url()), Access::Write(&WriteArgs::default())).await?;
    let kinds = [Kind { resource: GroupResource::new("", "pods"), ..Kind::default() }];
    for cluster in ["one", "two"] {
        let now_ms = now_ms().signed();
        let feed =
            Feed { cluster: cluster.into(), source: Source::Kubernetes, last_contact_ms: now_ms, ..Feed::default() };
        store.apply(Batch { feed: &feed, changes: &[], kinds: &kinds, now_ms }).await?;
    }
    expect_output(&database, "diff one two secrets", 2, &["does not store the secrets of one"]).await.map(drop)
}
