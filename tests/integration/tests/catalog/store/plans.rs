//! The frequent queries use their indexes, and a slow query can be cancelled.

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start, parse_fields, parse_group_resource, parse_list};
use etcd_sync_catalog_core::row::{Change, Position};
use etcd_sync_catalog_core::version::{Inconvertible, View};
use etcd_sync_catalog_store::Sweep;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use futures_util::future::join_all;
use serde_json::json;

use super::support::{Database, Engine, apply, feed, on_both_engines, put, row};

on_both_engines!(statements: frequent_queries_use_indexes, dropped_queries_are_cancelled);

const OBJECTS: i64 = 9_000;

#[tokio::test]
async fn postgres_changes_an_object_without_updating_indexes() -> Result<()> {
    let engine = Engine::postgres().await?;
    let database = engine.database("updates")?;
    let store = database.writer().await?;
    let pod = |n: i64, revision: i64, node: &str| {
        let status = json!({"message": format!("{revision:01000}")});
        let object = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"nodeName": node}, "status": status});
        put(&format!("pods/shop/{n}"), revision, object)
    };
    apply(&store, &feed("c", 1, 1), &Vec::from_iter((0..100).map(|n| pod(n, 1, "a")))).await?;
    apply(&store, &feed("c", 1, 2), &[pod(10, 2, "a"), pod(50, 2, "b")]).await?;
    let fields = parse_fields("spec.nodeName=b")?;
    let moved = Query { resources: vec![GroupResource::new("", "pods")], fields, ..Query::default() };
    assert_eq!(store.count(&moved, &Start::First).await?, 1);
    store.close().await;
    await_until("one of two updates is heap-only", WAIT_TIMEOUT, || async {
        let counts = "SELECT n_tup_upd, n_tup_hot_upd FROM pg_stat_user_tables WHERE relname = 'resources'";
        Ok(Some(database.sql(counts)?).filter(|counts| counts != "2|1"))
    })
    .await
}

async fn frequent_queries_use_indexes(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    store.begin_fill("c", "", None, false);
    let changes: Vec<_> = (0..OBJECTS).map(object).collect();
    for batch in changes.chunks(2000) {
        apply(&store, &feed("c", 1, OBJECTS), batch).await?;
    }
    store.sweep(Sweep { cluster: "c", from: "", until: None, began: Position::default(), now_ms: 0 }).await?;
    if database.file().is_none() {
        // Empty the pending lists of the GIN indexes, as autovacuum would.
        database.sql("VACUUM resources")?;
    }

    // Each case has a resource, URL parameters, and the texts expected in SQLite's and in PostgreSQL's query plan for
    // the second page.
    let mut failures = String::new();
    for (resource, parameters, sqlite, postgres) in [
        (
            "pods",
            "",
            "resources_list (group=? AND resource=? AND (namespace,name,cluster)>(?,?,?))",
            "ROW(namespace, name, cluster) >=",
        ),
        ("pods", "clusters=c", "(namespace,name,cluster)>(?,?,?)", "ROW(namespace, name, cluster) >="),
        (
            "pods",
            "namespaces=ns-1",
            "resources_list (group=? AND resource=? AND namespace=? AND (name,cluster)>(?,?))",
            "ROW(name, cluster) >=",
        ),
        ("", "", "resources_all ((namespace,name,cluster)>(?,?,?))", "using resources_all"),
        (
            "pods",
            "orderby=created_at desc",
            "resources_created (group=? AND resource=? AND created_ms<?)",
            "Backward using resources_created",
        ),
        ("pods", "orderby=name", "resources_name (name>?)", "using resources_name"),
        ("", "names=o-3,o-6", "resources_name (name=?", "resources_name"),
        ("pods", "labelSelector=app=app-3", "USING INTEGER PRIMARY KEY (rowid=?)", "resources_labels"),
        (
            "pods",
            "labelSelector=tier=web",
            "(stripe=? AND name=? AND value=? AND resource_id=?)",
            "ROW(namespace, name, cluster) >=",
        ),
        ("pods", "fieldSelector=spec.nodeName=node-3", "resources_node (<expr>=? AND <expr>=?", "resources_node"),
        ("pods", "fieldSelector=metadata.uid in (uid-3,uid-6)", "resources_uid (<expr>=? AND uid=?", "resources_uid"),
        (
            "events",
            "fieldSelector=involvedObject.name=node-4",
            "resources_event_name (<expr>=?",
            "resources_event_name",
        ),
        ("events", "fieldSelector=involvedObject.uid=node-4", "resources_event_uid (<expr>=?", "resources_event_uid"),
        ("pods", "clusters=c&ownerUID=uid-10", "resources_owner (owner_uid=? AND cluster=?)", "resources_owner"),
        (
            "pods",
            "clusters=c&ownerName=o-2&ownerSeniority=2",
            "resources_owner (owner_uid=? AND cluster=?)",
            "resources_owner",
        ),
    ] {
        let pairs: Vec<_> =
            parameters.split('&').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.into(), v.into())).collect();
        let mut query = parse_list(&pairs)?.query;
        query.resources.extend((!resource.is_empty()).then(|| GroupResource::new("", resource)));
        let Some(cursor) = store.page(&query, &Start::First, 1).await?.next else {
            panic!("{parameters} has one page")
        };
        let plan = store.explain(&query, &Start::After(cursor), 20).await?;
        let expected = if database.file().is_some() { sqlite } else { postgres };
        let scans = ["SCAN r", "SCAN c", "SCAN l", "Seq Scan on resources"].iter().any(|scan| plan.contains(scan));
        if scans || !plan.contains(expected) {
            failures += &format!("{resource}?{parameters}:\n{plan}\n\n");
        }
    }
    ensure!(failures.is_empty(), "{failures}");

    // An order without an index still reads no row in SQLite.
    for (resources, order) in
        [(&["pods"][..], "kind"), (&["pods"], "synced_at desc"), (&["pods", "events"], "resource_version")]
    {
        let resources = resources.iter().map(|resource| GroupResource::new("", resource)).collect();
        let query = Query { resources, ..parse_list(&[("orderby".into(), order.into())])?.query };
        let plan = store.explain(&query, &Start::First, 20).await?;
        ensure!(database.file().is_none() || plan.contains("COVERING INDEX resources_list"), "{order}: {plan}");
    }

    // If all rows have the requested API version, the query must not check the version of each row.
    let resource = GroupResource::new("apps", "replicasets");
    let view = View { inconvertible: Inconvertible::Exclude, ..View::new(&resource, "apps", "v1", &[]) };
    let query = Query { resources: vec![resource], views: vec![view], ..Query::default() };
    let plan = store.explain(&query, &Start::Offset(100), 20).await?;
    ensure!(!plan.contains("substr") && !plan.contains("Seq Scan"), "{plan}");
    assert_eq!(store.count(&query, &Start::First).await?, OBJECTS as u64 / 3);

    // A search for the deletions of a rare resource must not read those of the others.
    let deleted = changes.iter().filter_map(|change| match change {
        Change::Put(new) if new.row.resource.resource == "pods" || new.row.name == "o-2" => Some(new.row.key.clone()),
        _ => None,
    });
    let deletions = Vec::from_iter(deleted.take(1_100).map(|key| Change::Delete { key, revision: OBJECTS + 1 }));
    apply(&store, &feed("c", 1, OBJECTS + 1), &deletions).await?;
    for (resource, index, count) in [("replicasets.apps", "history_object", 1), ("pods", "history_removed", 1_099)] {
        let query = Query { resources: vec![parse_group_resource(resource)], removed: true, ..Query::default() };
        let plan = store.explain(&query, &Start::First, 20).await?;
        ensure!(database.file().is_none() || plan.contains(&format!("r USING INDEX {index}")), "{plan}");
        assert_eq!(store.count(&query, &Start::First).await?, count);
    }
    Ok(())
}

async fn dropped_queries_are_cancelled(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let changes: Vec<_> =
        (1..=20).map(|n| put(&format!("pods/shop/{n}"), n, json!({"list": vec![0; 100_000]}))).collect();
    apply(&store, &feed("c", 1, 20), &changes).await?;
    // This query would run for many minutes. Four of them occupy all of SQLite's reader connections.
    let slow = Query { fields: parse_fields(&["list[]!=1"; 100].join(","))?, ..Query::default() };
    let meanwhile = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        store.ping().await?;
        store.usage("c").await
    };
    tokio::select! {
        counts = join_all([(); 4].map(|()| store.count(&slow, &Start::First))) => panic!("the queries ended: {counts:?}"),
        usage = meanwhile => assert_eq!(usage?.rows, 20),
    }
    assert_eq!(store.count(&Query::default(), &Start::First).await?, 20);
    if database.file().is_some() {
        // Truncating the write-ahead log succeeds only if none of the queries is still running.
        apply(&store, &feed("c", 1, 21), &[]).await?;
        assert_eq!(database.sql("PRAGMA wal_checkpoint(TRUNCATE)")?, "0|0|0");
        return Ok(());
    }
    await_until("the statements end", WAIT_TIMEOUT, || async {
        let running =
            "SELECT query FROM pg_stat_activity WHERE state = 'active' AND application_name = 'etcd-sync-catalog'";
        Ok(Some(database.sql(running)?).filter(|running| !running.is_empty()))
    })
    .await
}

/// Builds the Nth test object, cycling through pods, events and ReplicaSets. It owns objects 5N to 5N + 4.
fn object(n: i64) -> Change {
    let (resource, node) = (["pods", "events", "replicasets.apps"][n as usize % 3], format!("node-{}", n % 1000));
    let labels = json!({"tier": "web", "app": format!("app-{}", n % 1000)});
    let metadata = json!({"uid": format!("uid-{n}"), "labels": labels});
    let object =
        json!({"metadata": metadata, "spec": {"nodeName": node}, "involvedObject": {"name": node, "uid": node}});
    let mut new = row(&format!("{resource}/ns-{}/o-{n}", n % 5), n + 1, object);
    (new.row.owner_uid, new.row.created_ms) = (format!("uid-{}", n / 5), n * 1000);
    Change::Put(Box::new(new))
}
