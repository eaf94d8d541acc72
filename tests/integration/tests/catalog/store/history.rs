//! The limits and exclusions of the object history.

use std::time::Duration;

use anyhow::Result;
use etcd_sync_catalog_core::query::{Query, Waiting};
use etcd_sync_catalog_core::row::Change;
use etcd_sync_catalog_store::Store;
use serde_json::json;

use super::support::{Database, apply, delete, feed, on_both_engines, put, row, summarize, summary, versions};

on_both_engines!(
    retention: history_age_is_measured_from_the_last_contact,
    size_limit_trims_old_versions_before_deletions,
    busy_cluster_does_not_evict_failed_cluster_history,
    noisy_changes_are_excluded,
    new_timeline_keeps_excluded_resources,
    horizon_advances_when_history_is_disabled,
    move_between_waiting_and_live_is_no_deletion,
);

async fn move_between_waiting_and_live_is_no_deletion(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let key =
        |name: &str, waiting: bool| format!("{}/registry/pods/shop/{name}", if waiting { "/waiting" } else { "" });
    let create = |name: &str, waiting: bool, uid: &str, revision: i64| {
        let mut new = row(&format!("pods/shop/{name}"), revision, json!({"metadata": {"uid": uid}}));
        (new.row.key, new.row.waiting, new.row.create_revision) = (key(name, waiting), waiting, revision);
        Change::Put(Box::new(new))
    };
    let remove = |name: &str, waiting: bool, revision: i64| Change::Delete { key: key(name, waiting), revision };
    let changes = [
        create("activated", true, "a", 1),
        create("activated", false, "a", 2),
        remove("activated", true, 3),
        create("without-uid", false, "", 4),
        remove("without-uid", false, 5),
        create("without-uid", true, "", 5),
        create("moved-and-deleted", true, "b", 6),
        remove("moved-and-deleted", true, 7),
        create("moved-and-deleted", false, "b", 7),
        remove("moved-and-deleted", false, 8),
        create("namesake", false, "c", 9),
        create("namesake", true, "d", 10),
        remove("namesake", false, 11),
    ];
    apply(&store, &feed("c", 1, 11), &changes).await?;
    let removed = Query { removed: true, waiting: Waiting::Include, ..Query::default() };
    assert_eq!(summary(&store, &removed).await?, "moved-and-deleted@7 namesake@9");
    Ok(())
}

async fn history_age_is_measured_from_the_last_contact(database: &Database) -> Result<()> {
    let store = database.writer_with(|flags| flags.history = Duration::from_secs(1)).await?;
    for cluster in ["alive", "failed"] {
        for revision in [100, 200, 300] {
            apply(&store, &feed(cluster, 1, revision), &[put("pods/shop/web", revision, json!({}))]).await?;
        }
    }
    for (last_contact, expected, horizon) in [(1200, "web@300 web@200 web@100", 100), (1201, "web@300 web@200", 200)] {
        apply(&store, &feed("alive", 1, last_contact), &[]).await?;
        store.maintain_once().await?;
        assert_eq!(summarize(&versions(&store, "alive", "pods/shop/web").await?), expected);
        assert_eq!(horizon_of(&store, "alive").await?, [horizon, horizon, 100]);
    }
    assert_eq!(versions(&store, "failed", "pods/shop/web").await?.len(), 3);
    Ok(())
}

async fn size_limit_trims_old_versions_before_deletions(database: &Database) -> Result<()> {
    let store = database.writer_with(|flags| flags.history_max_bytes = 35_000).await?;
    let removed = Query { removed: true, ..Query::default() };
    let write = async |revision, change| {
        apply(&store, &feed("c", 1, revision), &[change]).await?;
        store.maintain_once().await
    };
    write(1, large("pods/shop/first", 1)).await?;
    write(2, delete("pods/shop/first", 2)).await?;
    for revision in 3..=10 {
        write(revision, large("pods/shop/web", revision)).await?;
    }
    assert_eq!(summarize(&versions(&store, "c", "pods/shop/web").await?), "web@10 web@9 web@8");
    assert_eq!(summary(&store, &removed).await?, "first@1");
    assert_eq!(horizon_of(&store, "c").await?, [8, 8, 1]);

    for revision in [11, 13, 15] {
        write(revision, large(&format!("pods/shop/{revision}"), revision)).await?;
        write(revision + 1, delete(&format!("pods/shop/{revision}"), revision + 1)).await?;
    }
    assert_eq!(summarize(&versions(&store, "c", "pods/shop/web").await?), "web@10");
    assert_eq!(summary(&store, &removed).await?, "11@11 13@13 15@15");
    assert_eq!(horizon_of(&store, "c").await?, [10, 10, 2]);
    Ok(())
}

async fn busy_cluster_does_not_evict_failed_cluster_history(database: &Database) -> Result<()> {
    let store = database.writer_with(|flags| flags.history_max_bytes = 100_000).await?;
    apply(&store, &feed("failed", 1, 2), &[large("pods/shop/web", 1), large("pods/shop/web", 2)]).await?;
    // Write more versions than the trimming deletes in one transaction.
    for first in [0, 2000, 4000] {
        let changes: Vec<_> =
            (first + 1..=first + 2000).map(|revision| put("pods/shop/web", revision, json!({}))).collect();
        apply(&store, &feed("busy", 1, first + 2000), &changes).await?;
    }
    store.maintain_once().await?;
    assert_eq!(versions(&store, "failed", "pods/shop/web").await?.len(), 2);
    let counted: u64 = database.sql("SELECT sum(history_bytes) FROM catalog_feeds")?.parse()?;
    assert!((99_000..=100_000).contains(&counted), "{counted}");
    assert_eq!(database.sql("SELECT sum(object_bytes + 600) FROM resource_history")?, counted.to_string());
    assert_eq!(
        database
            .sql("SELECT max(revision) - min(revision) + 1 - count(*) FROM resource_history WHERE cluster = 'busy'")?,
        "0"
    );
    Ok(())
}

async fn noisy_changes_are_excluded(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    for path in ["leases.coordination.k8s.io/x/a", "events/x/a", "endpoints/x/a", "endpointslices.discovery.k8s.io/x/a"]
    {
        apply(&store, &feed("c", 1, 3), &[put(path, 1, json!({}))]).await?;
        apply(&store, &feed("c", 1, 3), &[put(path, 2, json!({})), delete(path, 3)]).await?;
        assert_eq!(versions(&store, "c", path).await?, [], "{path}");
    }
    let mut replicated = row("endpoints/x/replicated", 4, json!({}));
    replicated.row.in_scope = Some(true);
    apply(&store, &feed("c", 1, 4), &[Change::Put(Box::new(replicated))]).await?;
    apply(&store, &feed("c", 1, 5), &[delete("endpoints/x/replicated", 5)]).await?;
    assert_eq!(summary(&store, &Query { removed: true, ..Query::default() }).await?, "replicated@4");

    let node = |revision, cordoned| {
        put("nodes//n1", revision, json!({"spec": {"unschedulable": cordoned}, "status": revision}))
    };
    apply(&store, &feed("c", 1, 6), &[node(6, false)]).await?;
    apply(&store, &feed("c", 1, 10), &[node(7, false), node(8, true), node(9, true), delete("nodes//n1", 10)]).await?;
    assert_eq!(summarize(&versions(&store, "c", "nodes//n1").await?), "n1@9 n1@7");
    Ok(())
}

async fn new_timeline_keeps_excluded_resources(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let node = |revision| put("nodes//n1", revision, json!({"status": revision}));
    apply(&store, &feed("c", 0, 9), &[put("events/shop/crash", 8, json!({})), node(9)]).await?;
    apply(&store, &feed("c", 1, 3), &[delete("events/shop/crash", 1), node(2), node(3)]).await?;
    assert_eq!(summary(&store, &Query { removed: true, ..Query::default() }).await?, "crash@8");
    assert_eq!(summarize(&versions(&store, "c", "nodes//n1").await?), "n1@3 n1@9");
    Ok(())
}

async fn horizon_advances_when_history_is_disabled(database: &Database) -> Result<()> {
    let store = database.writer_with(|flags| flags.history = Duration::ZERO).await?;
    apply(&store, &feed("c", 0, 0), &[]).await?;
    apply(&store, &feed("c", 0, 5), &[put("pods/shop/a", 1, json!({})), put("pods/shop/b", 2, json!({}))]).await?;
    assert_eq!(horizon_of(&store, "c").await?, [5, 5, 5]);
    apply(&store, &feed("c", 0, 9), &[delete("pods/shop/a", 6), put("pods/shop/b", 7, json!({}))]).await?;
    assert_eq!(horizon_of(&store, "c").await?, [9, 7, 6]);
    assert_eq!(database.sql("SELECT count(*) FROM resource_history")?, "0");
    Ok(())
}

/// An object that takes about 11,000 bytes in the history.
fn large(path: &str, revision: i64) -> Change {
    put(path, revision, json!({"data": "x".repeat(10_000)}))
}

/// The horizon's time, its revision, and the revision after which all deletions are known.
async fn horizon_of(store: &Store, cluster: &str) -> Result<[i64; 3]> {
    let horizon = store.horizon(cluster).await?;
    Ok([horizon.time_ms, horizon.position.revision, horizon.deletions.revision])
}
