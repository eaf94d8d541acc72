//! Batches, fills, rejected rows and competing writers.

use anyhow::Result;
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::query::{Query, Start, parse_fields, parse_labels};
use etcd_sync_catalog_core::row::{Change, Flag, Position};
use etcd_sync_catalog_store::{Batch, Store, Sweep};
use etcd_sync_harness::data::Random;
use futures_util::future::try_join_all;
use serde_json::json;

use super::support::{Database, apply, delete, feed, list, on_both_engines, put, row, summarize, summary, versions};

on_both_engines!(
    batches: older_changes_have_no_effect,
    sweep_deletes_unseen_rows,
    rewriting_fill_leaves_no_old_value,
    rejected_rows_are_flagged,
    huge_numbers_are_stored_and_move_to_the_history,
    snapshot_ignores_later_batches,
    concurrent_writers_store_all_rows,
    stale_writer_is_refused,
    lost_commits_are_noticed,
    forget_deletes_one_cluster,
    table_has_the_upstream_columns,
);

async fn older_changes_have_no_effect(database: &Database) -> Result<()> {
    let (store, all) = (database.writer().await?, Query::default());
    let changes =
        [put("pods/shop/a", 5, json!({})), put("pods/shop/a", 7, json!({})), put("pods/shop/b", 8, json!({}))];
    apply(&store, &feed("c", 1, 8), &changes).await?;
    apply(&store, &feed("c", 1, 8), &changes).await?;
    let older = [delete("pods/shop/a", 6), put("pods/shop/b", 8, json!({"changed": true})), delete("pods/shop/x", 9)];
    apply(&store, &feed("c", 1, 9), &older).await?;
    assert_eq!(summary(&store, &all).await?, "a@7 b@8");
    assert_eq!(summarize(&versions(&store, "c", "pods/shop/a").await?), "a@7 a@5");
    assert_eq!(store.row("c", "/registry/pods/shop/b").await?.unwrap().row, row("pods/shop/b", 8, json!({})).row);

    // A change in a newer timeline wins even with a lower revision. A different storage version replaces the row
    // instead of adding one.
    let mut restored = row("pods/shop/a", 2, json!({"metadata": {"uid": "another"}}));
    restored.row.version = "v2".to_owned();
    apply(&store, &feed("c", 2, 2), &[Change::Put(Box::new(restored))]).await?;
    assert_eq!(summary(&store, &all).await?, "a@2 b@8");
    let replaced = versions(&store, "c", "pods/shop/a").await?[1].ended.unwrap();
    assert_eq!((replaced.position, replaced.deleted), (Position { timeline: 2, revision: 2 }, true));
    assert_eq!(store.feeds().await?, [feed("c", 2, 2)]);
    Ok(())
}

async fn sweep_deletes_unseen_rows(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let mut changes: Vec<_> = (1..=2100).map(|n| put(&format!("pods/shop/gone-{n}"), n, json!({}))).collect();
    changes.extend(
        ["pods/shop/same", "secrets/shop/gone", "services/shop/outside"].map(|path| put(path, 2200, json!({}))),
    );
    changes.push(put("pods/shop/newer", 3001, json!({})));
    apply(&store, &feed("c", 1, 3001), &changes).await?;
    apply(&store, &feed("other", 1, 1), &[put("pods/shop/foreign", 1, json!({}))]).await?;

    let began = Position { timeline: 1, revision: 3000 };
    let sweep = |from, until| Sweep { cluster: "c", from, until, began, now_ms: 9 };
    let pods = sweep("/registry/pods/", Some("/registry/pods0"));
    assert!(store.sweep(pods).await.is_err(), "a sweep without a fill would delete every row");
    store.begin_fill("c", "/registry/", Some("/registry/services/"), false);
    apply(
        &store,
        &feed("c", 1, 3001),
        &[put("pods/shop/same", 2200, json!({})), put("pods/shop/added", 2500, json!({}))],
    )
    .await?;
    assert_eq!(store.sweep(pods).await?, 2100);
    assert_eq!(
        summary(&store, &Query::default()).await?,
        "added@2500 foreign@1 gone@2200 newer@3001 outside@2200 same@2200"
    );
    assert_eq!(store.sweep(sweep("", None)).await?, 1, "only the rest of the fill's range is swept");
    assert_eq!(store.count(&Query { removed: true, ..Query::default() }, &Start::First).await?, 2101);

    // The sweep deletes unseen rows of an older timeline regardless of their revision.
    store.begin_fill("c", "", None, false);
    apply(&store, &feed("c", 2, 10), &[put("pods/shop/same", 4, json!({}))]).await?;
    assert_eq!(store.sweep(Sweep { began: Position { timeline: 2, revision: 10 }, ..sweep("", None) }).await?, 3);
    assert_eq!(summary(&store, &Query::default()).await?, "foreign@1 same@4");
    assert_eq!(store.usage("c").await?.rows, 1);
    Ok(())
}

async fn rewriting_fill_leaves_no_old_value(database: &Database) -> Result<()> {
    const MARKER: &str = "plain-text-marker";
    let store = database.writer().await?;
    let secret = |revision, size| put("secrets/shop/db", revision, json!({"data": MARKER.repeat(size)}));
    apply(&store, &feed("c", 1, 1), &[secret(1, 2000)]).await?;
    apply(&store, &feed("c", 1, 2), &[secret(2, 3)]).await?;
    store.begin_fill("c", "", None, true);
    apply(&store, &feed("c", 1, 3), &[put("secrets/shop/db", 2, json!({"data": ""}))]).await?;
    let retained = versions(&store, "c", "secrets/shop/db").await?;
    assert_eq!((summarize(&retained).as_str(), retained[0].synced_ms), ("db@2 db@1", 2));
    assert!(database.contains(MARKER)?);
    store.delete_history("c", Some(&GroupResource::new("", "secrets"))).await?;
    assert_eq!(summarize(&versions(&store, "c", "secrets/shop/db").await?), "db@2");
    assert!(!database.contains(MARKER)?);
    Ok(())
}

async fn rejected_rows_are_flagged(database: &Database) -> Result<()> {
    let (store, is_sqlite) = (database.writer().await?, database.file().is_some());
    let mut changes: Vec<_> =
        (1..=20).map(|n| put(&format!("pods/shop/{n:02}"), n, json!({"spec": {"nodeName": "n"}}))).collect();
    let deep = format!("{{\"a\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
    let objects = [(3, "{\"hidden-value"), (4, deep.as_str()), (11, r#"{"a":"\u0000"}"#), (19, r#"{"a":"\ud800"}"#)];
    for (index, object) in objects {
        let Change::Put(new) = &mut changes[index] else { unreachable!() };
        new.row.object.0 = object.to_owned();
    }
    // The names of RBAC objects have no length limit, but PostgreSQL's indexes have one.
    let long = format!("roles/shop/{}", Random::new(1).suffix(9000));
    changes.push(put(&long, 21, json!({})));
    apply(&store, &feed("c", 1, 21), &changes).await?;

    let rows = list(&store, &Query::default(), 100).await?;
    let mut flagged: Vec<_> =
        rows.iter().filter(|it| it.row.flag == Some(Flag::CannotBeStored)).map(|it| it.row.revision).collect();
    flagged.sort_unstable();
    assert_eq!(flagged, if is_sqlite { vec![4, 5] } else { vec![4, 5, 12, 20, 21] });
    assert_eq!((rows.len(), store.usage("c").await?.flagged), (21, flagged.len() as u64));
    let object = store.row("c", "/registry/pods/shop/04").await?.unwrap().row.object.0;
    assert!(object.contains("catalog.etcd-sync.io/cannot-be-stored") && !object.contains("hidden-value"), "{object}");
    let query = Query { fields: parse_fields("spec.nodeName=n")?, ..Query::default() };
    assert_eq!(store.count(&query, &Start::First).await?, 16);

    apply(&store, &feed("c", 1, 23), &[delete(&long, 22), put("pods/shop/04", 23, json!({}))]).await?;
    let usage = store.usage("c").await?;
    assert_eq!((usage.rows, usage.flagged), (20, if is_sqlite { 1 } else { 3 }));
    Ok(())
}

/// PostgreSQL's type jsonb cannot hold this number, but the catalog's tables can.
async fn huge_numbers_are_stored_and_move_to_the_history(database: &Database) -> Result<()> {
    let (store, mut new) = (database.writer().await?, row("pods/shop/a", 1, json!({})));
    new.row.object.0 = r#"{"a":1e200000}"#.to_owned();
    apply(&store, &feed("c", 1, 1), &[Change::Put(Box::new(new.clone()))]).await?;
    apply(&store, &feed("c", 1, 2), &[delete("pods/shop/a", 2)]).await?;
    assert_eq!(versions(&store, "c", "pods/shop/a").await?[0].row, new.row);
    Ok(())
}

async fn snapshot_ignores_later_batches(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    apply(&store, &feed("c", 1, 3), &["a", "B", "c"].map(|name| put(&format!("pods/shop/{name}"), 3, json!({}))))
        .await?;
    let mut snapshot = database.reader().await?.snapshot("c").await?;
    apply(&store, &feed("c", 1, 5), &[delete("pods/shop/a", 4), put("pods/shop/c", 5, json!({}))]).await?;
    assert_eq!(snapshot.feed(), Some(&feed("c", 1, 3)));
    assert_eq!(summarize(&snapshot.rows_after("", 2).await?), "B@3 a@3");
    assert_eq!(summarize(&snapshot.rows_after("/registry/pods/shop/a", 2).await?), "c@3");
    assert_eq!(store.snapshot("unknown").await?.feed(), None);
    Ok(())
}

/// Four writers create one database at once, and each writes its own cluster and a common one.
async fn concurrent_writers_store_all_rows(database: &Database) -> Result<()> {
    let write = async |writer: usize| {
        let store = database.writer().await?;
        for revision in 1..=10 {
            let changes = [put(&format!("pods/shop/{revision}"), revision, json!({}))];
            apply(&store, &feed(&format!("own-{writer}"), 1, revision), &changes).await?;
            apply(&store, &feed("common", 1, 10), &changes).await?;
        }
        anyhow::Ok(store)
    };
    let stores = try_join_all((0..4).map(write)).await?;
    assert_eq!(stores[0].count(&Query::default(), &Start::First).await?, 50);
    assert_eq!(stores[0].usage("common").await?.rows, 10);
    Ok(())
}

async fn stale_writer_is_refused(database: &Database) -> Result<()> {
    let (old, new) = (database.writer().await?, database.writer().await?);
    apply(&old, &feed("c", 1, 1), &[put("pods/shop/a", 1, json!({}))]).await?;
    apply(&new, &feed("c", 1, 3), &[put("pods/shop/a", 2, json!({})), delete("pods/shop/a", 3)]).await?;
    let error = apply(&old, &feed("c", 1, 2), &[put("pods/shop/a", 2, json!({}))]).await.unwrap_err().to_string();
    assert!(error.contains("only one catalog"), "{error}");
    assert_eq!((summary(&old, &Query::default()).await?.as_str(), old.feeds().await?), ("", vec![feed("c", 1, 3)]));

    // Writes after `forget` must fail, or a partial set of rows would appear to be the whole cluster.
    new.forget("c").await?;
    let error = apply(&old, &feed("c", 1, 4), &[put("pods/shop/b", 4, json!({}))]).await.unwrap_err().to_string();
    assert!(error.contains("must start again"), "{error}");
    old.begin_fill("c", "", None, false);
    Ok(apply(&old, &feed("c", 0, 4), &[put("pods/shop/b", 4, json!({}))]).await?)
}

async fn lost_commits_are_noticed(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let changes = [1, 2, 3].map(|revision| put(&format!("pods/shop/p{revision}"), revision, json!({})));
    apply(&store, &feed("c", 1, 1), &changes[..1]).await?;
    apply(&store, &feed("c", 1, 2), &changes[1..2]).await?;
    // Simulate a failover to a database replica that lacks the second batch.
    database.sql("DELETE FROM resources WHERE revision = 2; UPDATE catalog_feeds SET revision = 1, row_count = 1")?;
    let error = apply(&store, &feed("c", 1, 3), &changes[2..]).await.unwrap_err().to_string();
    assert!(error.contains("lost the last changes"), "{error}");
    apply(&store, &feed("c", 1, 3), &changes[1..]).await?;
    assert_eq!(summary(&store, &Query::default()).await?, "p1@1 p2@2 p3@3");
    Ok(())
}

async fn forget_deletes_one_cluster(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let kinds = ["pods", "secrets"].map(|name| Kind { resource: GroupResource::new("", name), ..Kind::default() });
    for cluster in ["forgotten", "kept"] {
        let object = || json!({"metadata": {"labels": {"in": cluster}}});
        let changes = [("pods/x/a", 1), ("pods/x/a", 2), ("secrets/x/b", 3), ("secrets/x/b", 4)]
            .map(|(path, n)| put(path, n, object()));
        store.apply(Batch { feed: &feed(cluster, 1, 4), changes: &changes, kinds: &kinds, now_ms: 4 }).await?;
    }
    let all_versions = async |store: &Store, cluster| {
        anyhow::Ok(summarize(
            &[versions(store, cluster, "pods/x/a").await?, versions(store, cluster, "secrets/x/b").await?].concat(),
        ))
    };
    store.forget_resource("forgotten", &kinds[1].resource).await?;
    assert_eq!(all_versions(&store, "forgotten").await?, "a@2 a@1");
    assert_eq!((store.kinds().await?.len(), store.usage("forgotten").await?.rows), (3, 1));

    assert_eq!((store.forget("forgotten").await?, store.forget("forgotten").await?), (1, 0));
    assert!(!database.contains("forgotten")?);
    assert_eq!(all_versions(&store, "kept").await?, "a@2 a@1 b@4 b@3");
    assert_eq!(store.kinds().await?, kinds.map(|kind| ("kept".to_owned(), kind)));
    assert_eq!(summary(&store, &Query { labels: parse_labels("in")?, ..Query::default() }).await?, "a@2 b@4");
    Ok(())
}

async fn table_has_the_upstream_columns(database: &Database) -> Result<()> {
    let mut new = row("deployments.apps/shop/web", 514, json!({}));
    (new.row.created_ms, new.row.deleted_ms, new.row.owner_uid) =
        (1_700_000_000_000, Some(1_700_000_060_000), "owner".to_owned());
    let mut feed = feed("c", 1, 514);
    feed.last_contact_ms = 1_700_000_001_123;
    apply(&database.writer().await?, &feed, &[Change::Put(Box::new(new))]).await?;
    let (utc, zone) = if database.file().is_some() { ("", "+00:00") } else { ("SET timezone = 'UTC';", "+00") };
    let printed = database.sql(&format!(
        "{utc} SELECT id, \"group\", version, resource, kind, cluster, namespace, name, owner_uid, uid, resource_version,
        object -> 'metadata' ->> 'name', events, event_resource_versions, created_at, synced_at, deleted_at FROM resources"
    ))?;
    let names = "1|apps|v1|deployments|DEPLOYMENTS|c|shop|web|owner|uid-deployments.apps/shop/web|514|web||";
    assert_eq!(
        printed,
        format!("{names}|2023-11-14 22:13:20{zone}|2023-11-14 22:13:21.123{zone}|2023-11-14 22:14:20{zone}")
    );
    Ok(())
}
