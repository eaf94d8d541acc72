//! Databases and rows for the tests of the store.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_catalog_core::row::{Change, Json, NewRow, Position, Row, StoredRow};
use etcd_sync_catalog_store::{Access, Batch, Error, StorageArgs, Store, WriteArgs};
use etcd_sync_harness::postgres::Postgres;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Declares a module with one test for each engine. It runs the scenarios in turn, each on an empty database.
macro_rules! on_both_engines {
    ($module:ident: $($scenario:ident),+ $(,)?) => {
        mod $module {
            use crate::store::support::Engine;

            async fn run(engine: Engine) -> anyhow::Result<()> {
                $(
                    let database = engine.database(stringify!($scenario))?;
                    anyhow::Context::context(Box::pin(super::$scenario(&database)).await, stringify!($scenario))?;
                )+
                Ok(())
            }

            #[tokio::test]
            async fn sqlite() -> anyhow::Result<()> {
                run(Engine::sqlite()?).await
            }

            #[tokio::test]
            async fn postgres() -> anyhow::Result<()> {
                run(Engine::postgres().await?).await
            }
        }
    };
}
pub(crate) use on_both_engines;

/// A temporary directory or PostgreSQL server in which tests create databases.
pub enum Engine {
    Sqlite(TempDir),
    Postgres(Postgres),
}

/// One database.
pub struct Database {
    pub url: String,
}

impl Engine {
    pub fn sqlite() -> Result<Engine> {
        Ok(Engine::Sqlite(tempfile::tempdir()?))
    }

    pub async fn postgres() -> Result<Engine> {
        Ok(Engine::Postgres(Postgres::start().await?))
    }

    pub fn database(&self, name: &str) -> Result<Database> {
        let url = match self {
            Engine::Sqlite(directory) => format!("sqlite:{}/{name}.db", directory.path().display()),
            Engine::Postgres(server) => server.create_database(name)?,
        };
        Ok(Database { url })
    }
}

impl Database {
    /// The file of an SQLite database.
    pub fn file(&self) -> Option<PathBuf> {
        self.url.strip_prefix("sqlite:").map(PathBuf::from)
    }

    /// Opens the database for writing with no disk reserve, so that the machine's free space does not matter.
    pub async fn writer(&self) -> Result<Store, Error> {
        self.writer_with(|_| {}).await
    }

    pub async fn writer_with(&self, change: impl FnOnce(&mut WriteArgs)) -> Result<Store, Error> {
        let mut flags = WriteArgs { database_reserve: 0, ..WriteArgs::default() };
        change(&mut flags);
        Store::open(&StorageArgs::url(&self.url), Access::Write(&flags)).await
    }

    pub async fn reader(&self) -> Result<Store, Error> {
        Store::open(&StorageArgs::url(&self.url), Access::Read).await
    }

    /// The database as SQL statements.
    pub fn dump(&self) -> Result<String> {
        let dump = if self.file().is_some() { self.sql(".dump")? } else { Postgres::dump(&self.url)? };
        let is_statement = |line: &&str| !line.is_empty() && !line.starts_with("--") && !line.starts_with('\\');
        Ok(dump.lines().filter(is_statement).flat_map(|line| [line, "\n"]).collect())
    }

    /// Whether PostgreSQL's tables, or any byte of SQLite's files, have this text.
    pub fn contains(&self, text: &str) -> Result<bool> {
        let Some(file) = self.file() else { return Ok(self.dump()?.contains(text)) };
        // Closing the file in this process would release SQLite's locks on it.
        let found =
            Command::new("grep").args(["-qaF", text]).arg(&file).arg(format!("{}-wal", file.display())).status()?;
        ensure!(matches!(found.code(), Some(0 | 1)), "grep failed");
        Ok(found.success())
    }

    /// Runs statements with the engine's own client.
    pub fn sql(&self, statements: &str) -> Result<String> {
        let Some(file) = self.file() else { return Postgres::sql(&self.url, statements) };
        let output =
            Command::new("sqlite3").args(["-bail", "-cmd", ".timeout 30000"]).arg(file).arg(statements).output()?;
        ensure!(output.status.success(), "sqlite3 failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
    }
}

/// A row whose key is `/registry/<path>`, for a path like `pods/shop/web` or `deployments.apps/shop/web`. The object's
/// metadata gets the names and a UID, unless it has one.
pub fn row(path: &str, revision: i64, mut object: Value) -> NewRow {
    let [resource, namespace, name] = path.splitn(3, '/').collect::<Vec<_>>()[..] else { panic!("bad path {path}") };
    let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
    let metadata = &mut object["metadata"];
    let uid = metadata["uid"].as_str().map_or(format!("uid-{path}"), str::to_owned);
    (metadata["name"], metadata["uid"], metadata["resourceVersion"]) =
        (json!(name), json!(uid), json!(revision.to_string()));
    if !namespace.is_empty() {
        metadata["namespace"] = json!(namespace);
    }
    let labels = metadata.get("labels").and_then(Value::as_object).into_iter().flatten();
    let labels = labels.map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned())).collect();
    let row = Row {
        key: format!("/registry/{path}"),
        resource: GroupResource::new(group, resource),
        version: "v1".to_owned(),
        kind: resource.to_uppercase(),
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        uid,
        object: Json(object.to_string()),
        revision,
        ..Row::default()
    };
    NewRow { row, labels }
}

pub fn put(path: &str, revision: i64, object: Value) -> Change {
    Change::Put(Box::new(row(path, revision, object)))
}

pub fn delete(path: &str, revision: i64) -> Change {
    Change::Delete { key: format!("/registry/{path}"), revision }
}

/// A feed whose last contact, in milliseconds, equals its revision.
pub fn feed(cluster: &str, timeline: i64, revision: i64) -> Feed {
    Feed {
        cluster: cluster.to_owned(),
        position: Position { timeline, revision },
        last_contact_ms: revision,
        ..Feed::default()
    }
}

/// Applies changes at the time of the feed's last contact.
pub async fn apply(store: &Store, feed: &Feed, changes: &[Change]) -> Result<(), Error> {
    store.apply(Batch { feed, changes, kinds: &[], now_ms: feed.last_contact_ms }).await
}

/// Reads all pages of a query.
pub async fn list(store: &Store, query: &Query, page_size: u32) -> Result<Vec<StoredRow>, Error> {
    let (mut rows, mut start) = (Vec::new(), Start::First);
    loop {
        let page = store.page(query, &start, page_size).await?;
        assert!(page.rows.len() <= page_size as usize);
        assert!(start == Start::First || !page.rows.is_empty(), "a cursor led to an empty page");
        rows.extend(page.rows);
        let Some(cursor) = page.next else { return Ok(rows) };
        start = Start::After(cursor);
    }
}

/// The rows of a query as `name@revision`, separated by spaces.
pub async fn summary(store: &Store, query: &Query) -> Result<String, Error> {
    Ok(summarize(&list(store, query, 1000).await?))
}

pub fn summarize(rows: &[StoredRow]) -> String {
    rows.iter().map(|stored| format!("{}@{}", stored.row.name, stored.row.revision)).collect::<Vec<_>>().join(" ")
}

/// All retained versions of an object, read in pages of two.
pub async fn versions(store: &Store, cluster: &str, path: &str) -> Result<Vec<StoredRow>, Error> {
    let (object, mut rows, mut start) = (row(path, 0, json!({})).row, Vec::new(), Start::First);
    let query = Query::object(cluster, object.resource, &object.namespace, &object.name);
    loop {
        let page = store.versions_of(&query, &start, 2).await?;
        rows.extend(page.rows);
        let Some(cursor) = page.next else { return Ok(rows) };
        start = Start::After(cursor);
    }
}
