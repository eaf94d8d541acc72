//! The indexes and totals that speed up searches always agree with the rows.

use anyhow::Result;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start, Waiting, parse_fields, parse_labels};
use etcd_sync_catalog_core::row::Change;
use etcd_sync_catalog_store::Store;
use etcd_sync_harness::catalog::{self, Catalog};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_pair::Side;
use serde_json::json;

use super::support::{Database, Engine, apply, delete, feed, on_both_engines, put, row, summary};

on_both_engines!(totals: totals_follow_every_kind_of_write);

fn pods() -> Query {
    Query { resources: vec![GroupResource::new("", "pods")], ..Query::default() }
}

fn pod(name: &str, revision: i64, value: &str) -> Change {
    let object = json!({"metadata": {"uid": name, "labels": {"app": value}}, "spec": {"nodeName": value}});
    put(&format!("pods/shop/{name}"), revision, object)
}

/// The pods with a value, which must be the same by their label and by their node.
async fn pods_with(store: &Store, value: &str) -> Result<String> {
    let by_label = summary(store, &Query { labels: parse_labels(&format!("app={value}"))?, ..pods() }).await?;
    let by_node = summary(store, &Query { fields: parse_fields(&format!("spec.nodeName={value}"))?, ..pods() }).await?;
    assert_eq!(by_label, by_node);
    Ok(by_label)
}

async fn totals_follow_every_kind_of_write(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let counts = async || {
        let grouped = "SELECT \"group\", resource, cluster, waiting, count(*) FROM resources GROUP BY 1, 2, 3, 4";
        let totals = database.sql("SELECT * FROM resource_totals ORDER BY 1, 2, 3, 4")?;
        assert_eq!(totals, database.sql(&format!("{grouped} ORDER BY 1, 2, 3, 4"))?);
        let mut counts = Vec::new();
        for waiting in [Waiting::Exclude, Waiting::Only, Waiting::Include] {
            counts.push(store.count(&Query { waiting, ..pods() }, &Start::First).await?);
        }
        counts.push(store.count(&Query { clusters: vec!["b".to_owned()], ..pods() }, &Start::Offset(1)).await?);
        anyhow::Ok(counts)
    };
    let changes = [pod("x", 1, "old"), pod("y", 2, "old"), pod("z", 3, "old"), put("secrets/shop/x", 4, json!({}))];
    for cluster in ["a", "b"] {
        apply(&store, &feed(cluster, 1, 4), &changes).await?;
    }
    assert_eq!(counts().await?, [6, 0, 6, 2]);

    let mut waiting = row("pods/shop/z", 7, json!({}));
    waiting.row.waiting = true;
    apply(&store, &feed("a", 1, 7), &[pod("x", 5, "new"), delete("pods/shop/y", 6), Change::Put(Box::new(waiting))])
        .await?;
    assert_eq!(counts().await?, [4, 1, 5, 2]);

    store.forget_resource("b", &GroupResource::new("", "pods")).await?;
    assert_eq!(counts().await?, [1, 1, 2, 0]);
    store.forget("a").await?;
    assert_eq!(counts().await?, [0, 0, 0, 0]);
    Ok(())
}

/// The stripe of a row follows from its ID, and the stripes repeat after 1,048,576 IDs.
#[tokio::test]
async fn sqlite_finds_and_changes_rows_in_every_stripe() -> Result<()> {
    let engine = Engine::sqlite()?;
    let database = engine.database("stripes")?;
    let store = database.writer().await?;
    for (revision, last_id) in [(1, 16_382), (2, 1_048_574)] {
        let changes = [put(&format!("secrets/shop/s{revision}"), revision, json!({}))];
        apply(&store, &feed("c", 1, revision), &changes).await?;
        database.sql(&format!("UPDATE resources SET id = {last_id} WHERE name = 's{revision}'"))?;
        let changes = ["a", "b"].map(|name| pod(&format!("{name}{revision}"), revision, "old"));
        apply(&store, &feed("c", 1, revision), &changes).await?;
    }
    assert_eq!(database.sql("SELECT stripe FROM resource_labels ORDER BY resource_id")?, "0\n1\n63\n0");
    assert_eq!(pods_with(&store, "old").await?, "a1@1 a2@2 b1@1 b2@2");
    assert_eq!(
        summary(&store, &Query { fields: parse_fields("metadata.uid in (a2,b1)")?, ..pods() }).await?,
        "a2@2 b1@1"
    );

    apply(&store, &feed("c", 1, 4), &[pod("a2", 3, "new"), delete("pods/shop/b1", 4)]).await?;
    assert_eq!([pods_with(&store, "old").await?, pods_with(&store, "new").await?], ["a1@1 b2@2", "a2@3"]);
    assert_eq!(summary(&store, &Query { labels: parse_labels("app!=old")?, ..pods() }).await?, "a2@3");
    assert_eq!(database.sql("SELECT count(*) FROM resource_labels")?, "3");
    Ok(())
}

#[tokio::test]
async fn sqlite_migration_moves_labels_into_their_stripes() -> Result<()> {
    let engine = Engine::sqlite()?;
    let database = engine.database("old")?;
    database.sql(include_str!("dumps/3.sqlite.sql"))?;
    database
        .sql("UPDATE resources SET id = id + 100000; UPDATE resource_labels SET resource_id = resource_id + 100000")?;
    let store = database.writer().await?;
    let labelled = Query { labels: parse_labels("app=web")?, ..pods() };
    assert_eq!(store.count(&labelled, &Start::First).await?, 1);
    assert_eq!(database.sql("SELECT DISTINCT stripe FROM resource_labels")?, "6");
    assert_eq!(store.count(&pods(), &Start::First).await?, 1);
    Ok(())
}

#[tokio::test]
async fn postgres_builds_the_index_of_names_for_a_large_table_even_after_an_interrupted_build() -> Result<()> {
    let engine = Engine::postgres().await?;
    let database = engine.database("names")?;
    let store = database.writer().await?;
    let changes = Vec::from_iter((0..10_000).map(|number| put(&format!("pods/shop/p{number}"), 1, json!({}))));
    apply(&store, &feed("c", 1, 1), &changes).await?;
    let index = "indexrelid = to_regclass('resources_name_trigrams')";
    let validity = format!("SELECT indisvalid FROM pg_index WHERE {index}");
    assert_eq!(database.sql(&validity)?, "");
    database.sql(&format!(
        "CREATE INDEX resources_name_trigrams ON resources (name); UPDATE pg_index SET indisvalid = FALSE WHERE {index}"
    ))?;

    let etcd = Cluster::start(ClusterOptions::default()).await?;
    let flags = [etcd.flags(Side::Primary), vec!["--primary-name=other".to_owned()]].concat();
    let catalog = Catalog::start(catalog::Database::at(&database.url), "run", &flags, &[])?;
    catalog.process.wait_line("built the index of names", WAIT_TIMEOUT).await?;
    assert_eq!(database.sql(&validity)?, "t");
    let query = Query { name_contains: vec!["p9999".to_owned()], ..Query::default() };
    assert_eq!(summary(&store, &query).await?, "p9999@1");
    Ok(())
}
