//! The rows and their history against an independent record of all changes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_core::etcd::kv::{Event, Revision};
use etcd_sync_harness::catalog::{Catalog, PRIMARY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::recorder::Recorder;
use etcd_sync_harness::soak;
use sqlx::{Connection, SqliteConnection};

use super::fixture::{CONFIG_MAPS, cluster_with_objects, ensure_exact, ensure_same, start, value_of};
use super::load::Load;

/// The first revision and the value of a version, and its end: the revision, and whether it is a deletion.
type Version = (Revision, Option<String>, Option<(Revision, bool)>);

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_history_match_etcd_events_after_kill_under_load() -> Result<()> {
    let cluster = cluster_with_objects(ClusterOptions::default(), 600).await?;
    let mut catalog = start(&cluster, &[])?;
    let first = catalog.await_current(PRIMARY, &cluster).await?.position.revision;
    let recorder = Recorder::start(cluster.client()).await?;
    let load = Load::start(&cluster, &catalog, soak::seed()?);
    let revisions = soak::rounds(60, 400) as i64;
    catalog.await_revision(PRIMARY, first + revisions).await?;
    catalog.restart().await?;
    catalog.await_revision(PRIMARY, first + 2 * revisions).await?;

    cluster.kill_all()?;
    drop(load);
    let failed = catalog.await_feed(PRIMARY, "has lost its cluster", |feed| feed.problem.is_some()).await?;
    // The kill may have cut the recorder's stream before the catalog's.
    let recorded = recorder.revision().min(failed.position.revision);
    catalog.restart().await?;
    catalog.process.wait_line("the feed is interrupted", WAIT_TIMEOUT).await?;
    let (feed, rows) = catalog.database.rows(PRIMARY).await?;
    ensure!(feed.position == failed.position && feed.fill.is_none() && feed.not_ready(0).is_some());

    let mut events = recorder.events();
    events.retain(|event| event.revision() <= recorded);
    let mut state = recorder.state_at(recorded);
    if recorded < feed.position.revision {
        catalog.kill()?;
        cluster.restart_all().await?;
        for event in etcd_sync_harness::link::history(&cluster.client(), recorded + 1).await? {
            match &event {
                _ if event.revision() > feed.position.revision => break,
                Event::Put(kv) => state.insert(kv.key.clone(), kv.clone()),
                Event::Delete { key, .. } => state.remove(key),
            };
            events.push(event);
        }
    }
    ensure_same(&rows, &state)?;
    ensure_history(&catalog, &events).await
}

async fn ensure_history(catalog: &Catalog, events: &[Event]) -> Result<()> {
    let mut expected: BTreeMap<String, Vec<Version>> = BTreeMap::new();
    for event in events {
        let name = String::from_utf8_lossy(&event.key()[CONFIG_MAPS.len()..]).into_owned();
        let versions = expected.entry(name).or_default();
        if let Some((_, _, end @ None)) = versions.first_mut() {
            *end = Some((event.revision(), event.value().is_none()));
        }
        versions.splice(..0, event.value().map(|value| (event.revision(), value_of(value), None)));
    }
    let (store, resource) = (catalog.database.store().await?, GroupResource::new("", "configmaps"));
    for (name, expected) in &expected {
        let query = Query::object(PRIMARY, resource.clone(), "shop", name);
        let stored = store.versions_of(&query, &Start::First, 1_000).await?.rows;
        let versions = stored.iter().map(|stored| {
            let end = stored.ended.map(|end| (end.position.revision, end.deleted));
            (stored.row.revision, value_of(stored.row.object.0.as_bytes()), end)
        });
        ensure!(versions.collect::<Vec<_>>() == *expected, "the versions of {name} differ");
    }
    let removed = store.page(&Query { removed: true, ..Query::default() }, &Start::First, 1_000).await?.rows;
    let removed: BTreeSet<&String> = removed.iter().map(|stored| &stored.row.name).collect();
    let deleted: BTreeSet<&String> =
        expected.iter().filter(|(_, all)| all[0].2.is_some()).map(|(name, _)| name).collect();
    ensure!(!deleted.is_empty() && removed == deleted, "{removed:?} instead of {deleted:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn the_history_stays_within_its_limit_under_load() -> Result<()> {
    const LIMIT: i64 = 100 << 10;
    let cluster = cluster_with_objects(ClusterOptions::default(), 40).await?;
    let catalog = start(&cluster, &[&format!("--history-max-bytes={LIMIT}")])?;
    let mut revision = catalog.await_current(PRIMARY, &cluster).await?.position.revision;
    let store = catalog.database.store().await?;
    let load = Load::start(&cluster, &catalog, soak::seed()?);
    // Each round replaces more than twice the limit.
    for _ in 0..soak::rounds(2, 30) {
        revision += 100;
        let is_trimmed = || async { Ok(store.horizon(PRIMARY).await?.position.revision >= revision) };
        await_true("the oldest versions are deleted while the load continues", WAIT_TIMEOUT, is_trimmed).await?;
    }
    load.stop().await?;
    ensure_exact(&catalog, &cluster).await?;
    await_true("the history is within its limit", WAIT_TIMEOUT, || async {
        let mut database = SqliteConnection::connect(catalog.database.url()).await?;
        let size = sqlx::query_scalar("SELECT coalesce(sum(length(object)), 0) FROM resource_history");
        let bytes: i64 = size.fetch_one(&mut database).await?;
        Ok((1..=LIMIT).contains(&bytes))
    })
    .await
}
