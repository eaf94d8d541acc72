//! Databases of every released schema, of a newer one and of other programs, and interrupted migrations.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_core::feed::{Alias, Feed};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::query::{Query, Waiting, parse_labels};
use etcd_sync_catalog_core::row::{Change, Flag};
use etcd_sync_catalog_store::{Batch, SCHEMA_VERSION, Store};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::{soak, tools};
use serde_json::json;
use sqlx::Connection;

use super::support::{Database, Engine, apply, delete, feed, list, put, row, summary, versions};

#[tokio::test]
async fn schema_migrations_succeed_on_sqlite() -> Result<()> {
    let engine = Engine::sqlite()?;
    released_schemas_open_without_data_loss(&engine, "sqlite").await?;
    other_schemas_are_refused(&engine).await?;
    for round in 0..soak::rounds(6, 60) {
        let database = engine.database(&format!("killed{round}"))?;
        let (log, mut server) = (format!("{}-wal", database.file().unwrap().display()), start_server(&database)?);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        // The write-ahead log appears when the migration begins.
        while !Path::new(&log).exists() && server.exited()?.is_none() {
            ensure!(Instant::now() < deadline, "the server did not create its database");
            std::thread::sleep(Duration::from_micros(200));
        }
        std::thread::sleep(Duration::from_micros(500 * (round as u64 % 12)));
        server.kill()?;
        ensure!(database.file().unwrap().exists(), "the server ended before it opened the database");
        write_sample(&database.writer().await?).await?;
        assert_eq!(database.sql("PRAGMA integrity_check")?, "ok");
    }
    Ok(())
}

#[tokio::test]
async fn schema_migrations_succeed_on_postgres() -> Result<()> {
    let engine = Engine::postgres().await?;
    released_schemas_open_without_data_loss(&engine, "postgres").await?;
    other_schemas_are_refused(&engine).await?;

    // An open transaction creates a table with the last table's name, which blocks the migration at that step.
    let database = engine.database("killed")?;
    let mut blocker = sqlx::PgConnection::connect(&database.url).await?;
    sqlx::raw_sql("BEGIN; CREATE TABLE resource_history ()").execute(&mut blocker).await?;
    let mut server = start_server(&database)?;
    await_until("the migration waits", WAIT_TIMEOUT, || async {
        Ok(Some(database.sql("SELECT count(*) FROM pg_locks WHERE NOT granted")?).filter(|count| count == "0"))
    })
    .await?;
    server.kill()?;
    blocker.close().await?;
    assert_eq!(database.sql("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")?, "0");
    write_sample(&database.writer().await?).await
}

/// Checks that each release's dump of [`write_sample`] opens without data loss. `UPDATE_DOCS=1` adds the dump of a new
/// schema.
async fn released_schemas_open_without_data_loss(engine: &Engine, name: &str) -> Result<()> {
    let fresh = engine.database("fresh")?;
    let expected = fresh.writer().await?;
    write_sample(&expected).await?;
    let path = |version| {
        PathBuf::from(format!("{}/tests/catalog/store/dumps/{version}.{name}.sql", env!("CARGO_MANIFEST_DIR")))
    };
    if std::env::var_os("UPDATE_DOCS").is_some() && !path(SCHEMA_VERSION).exists() {
        fs::write(path(SCHEMA_VERSION), fresh.dump()?)?;
    }
    let indexes = if name == "sqlite" {
        "SELECT name FROM sqlite_schema ORDER BY name"
    } else {
        // The index of names is optional, and a small database does not get it.
        "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' AND indexname <> 'resources_name_trigrams' ORDER BY indexname"
    };
    for version in 1..=SCHEMA_VERSION {
        let database = engine.database(&format!("schema{version}"))?;
        database.sql(&fs::read_to_string(path(version)).context("add the dump with UPDATE_DOCS=1")?)?;
        let store = database.writer().await?;
        assert_eq!(content(&store).await?, content(&expected).await?, "schema {version}");
        assert_eq!(database.sql(indexes)?, fresh.sql(indexes)?, "a change of the schema needs a new migration");
        let changes = [put("pods/shop/web", 20, json!({})), put("pods/shop/next", 21, json!({}))];
        apply(&store, &feed("site-a", 2, 21), &changes).await?;
        assert_eq!(summary(&store, &Query::default()).await?, "n1@4 next@21 web@20");
    }
    Ok(())
}

async fn other_schemas_are_refused(engine: &Engine) -> Result<()> {
    let database = engine.database("newer")?;
    let running = database.writer().await?;
    write_sample(&running).await?;
    database.sql("UPDATE catalog_meta SET value = '999' WHERE name = 'schema_version'")?;
    let before = database.dump()?;
    for error in [
        database.writer().await.unwrap_err(),
        database.reader().await.unwrap_err(),
        running.ping().await.unwrap_err(),
        apply(&running, &feed("site-a", 2, 30), &[]).await.unwrap_err(),
    ] {
        assert!(error.to_string().contains("has schema 999") && error.to_string().contains("newer release"), "{error}");
    }
    assert_eq!(database.dump()?, before);

    let database = engine.database("upstream")?;
    database.sql("CREATE TABLE resources (id integer)")?;
    let error = database.writer().await.unwrap_err().to_string();
    assert!(error.contains("Clusterpedia"), "{error}");

    // A migration that fails near its end leaves nothing behind.
    database.sql("ALTER TABLE resources RENAME TO resource_history")?;
    let before = database.dump()?;
    assert!(database.writer().await.is_err());
    assert_eq!(database.dump()?, before);
    let error = database.reader().await.unwrap_err().to_string();
    assert!(error.contains("holds no catalog"), "{error}");
    Ok(())
}

/// Writes something into every table and column. It must stay as it is, because the dumps hold its result.
async fn write_sample(store: &Store) -> Result<()> {
    let labelled = |value| json!({"metadata": {"labels": {"app": value}}, "spec": {"nodeName": "n1"}});
    let first =
        [put("pods/shop/web", 1, labelled("old")), put("pods/shop/gone", 2, json!({})), delete("pods/shop/gone", 3)];
    apply(store, &feed("site-a", 1, 3), &first).await?;
    let (mut web, mut waiting) = (row("pods/shop/web", 2, labelled("web")), row("jobs.batch/shop/later", 3, json!({})));
    (web.row.owner_uid, web.row.create_revision, web.row.created_ms, web.row.deleted_ms) =
        ("owner".into(), 1, 1000, Some(2000));
    (web.row.in_scope, web.row.scope_rule) = (Some(false), "a rule".to_owned());
    (waiting.row.waiting, waiting.row.flag) = (true, Some(Flag::Undecodable));
    let changes = [Change::Put(Box::new(web)), Change::Put(Box::new(waiting)), put("nodes//n1", 4, json!({}))];
    let feed = Feed { alias: Some(Alias::Primary), resume: json!({"identity": "x"}), ..feed("site-a", 2, 4) };
    let kinds =
        [Kind { resource: GroupResource::new("", "pods"), kind: "Pod".into(), namespaced: true, ..Kind::default() }];
    Ok(store.apply(Batch { feed: &feed, changes: &changes, kinds: &kinds, now_ms: 5000 }).await?)
}

/// Everything that the store can read.
async fn content(store: &Store) -> Result<impl PartialEq + std::fmt::Debug> {
    let rows = [
        list(store, &Query { waiting: Waiting::Include, ..Query::default() }, 10).await?,
        list(store, &Query { removed: true, ..Query::default() }, 10).await?,
        list(store, &Query { labels: parse_labels("app=web")?, ..Query::default() }, 10).await?,
        versions(store, "site-a", "pods/shop/web").await?,
    ];
    assert_eq!(rows.each_ref().map(Vec::len), [3, 1, 1, 2]);
    let numbers = format!("{:?} {:?}", store.usage("site-a").await?, store.horizon("site-a").await?);
    Ok((rows, store.feeds().await?, store.kinds().await?, numbers))
}

fn start_server(database: &Database) -> Result<Process> {
    let mut command = Command::new(tools::etcd_sync_catalog()?);
    command
        .args(["apiserver", "--bind-address", "127.0.0.1", "--database", &database.url])
        .env_clear()
        .stdin(Stdio::null());
    Process::spawn("etcd-sync-catalog", command)
}
