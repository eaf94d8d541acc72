//! The baseline: a table with Clusterpedia's columns and indexes, in the same engine and with the same rows.
//!
//! It has four indexes, while the catalog on SQLite has up to ten. Its searches are unsorted, and page by offset.

use std::time::Instant;

use anyhow::{Context, Result};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, Connection, PgConnection, Row, SqliteConnection};
use tempfile::TempDir;

use super::server::{Engine, Storage};

/// The number of objects that are written one by one.
const SAMPLE: usize = 10_000;

const TEXT_COLUMNS: &str =
    "\"group\", version, resource, kind, cluster, namespace, name, owner_uid, uid, resource_version";

const IS_POD: &str = "\"group\" = '' AND version = 'v1' AND resource = 'pods' AND cluster = 'site-a'";

const INDEXES: &str = "
    CREATE UNIQUE INDEX baseline_key ON baseline (\"group\", version, resource, cluster, namespace, name);
    CREATE INDEX baseline_namespace ON baseline (\"group\", version, resource, namespace, name);
    CREATE INDEX baseline_name ON baseline (\"group\", version, resource, name);
    CREATE INDEX baseline_cluster ON baseline (cluster)";

/// The table `baseline`.
pub enum Baseline {
    /// The table is in a separate database file, to which the catalog's file is attached.
    Sqlite {
        connection: SqliteConnection,
        _folder: TempDir,
    },
    Postgres(PgConnection),
}

/// Evaluates an expression with the connection of either engine.
macro_rules! connected {
    ($baseline:expr, $connection:ident => $body:expr) => {
        match $baseline {
            Baseline::Sqlite { connection: $connection, .. } => $body,
            Baseline::Postgres($connection) => $body,
        }
    };
}

impl Baseline {
    /// Copies the catalog's rows. Also returns the rate of single-row inserts into the half-full table, per second.
    pub async fn copy(storage: &Storage, objects: usize) -> Result<(Baseline, f64)> {
        let (mut baseline, [id, json, time]) = match storage.database.file() {
            Some(file) => {
                let folder = tempfile::tempdir()?;
                let options = SqliteConnectOptions::new().filename(folder.path().join("db")).create_if_missing(true);
                let options = options.pragma("journal_mode", "WAL").pragma("synchronous", "NORMAL");
                let mut connection = SqliteConnection::connect_with(&options).await?;
                let file = file.to_str().context("the temporary directory's name is not UTF-8")?;
                sqlx::query("ATTACH ? AS catalog").bind(file).execute(&mut connection).await?;
                let types = ["integer PRIMARY KEY AUTOINCREMENT", "text", "text"];
                (Baseline::Sqlite { connection, _folder: folder }, types)
            }
            None => {
                let connection = PgConnection::connect(storage.database.url()).await?;
                (Baseline::Postgres(connection), ["bigserial PRIMARY KEY", "jsonb", "timestamptz"])
            }
        };
        let texts = TEXT_COLUMNS.replace(',', " text NOT NULL,");
        let table = format!(
            "CREATE TABLE baseline (id {id}, {texts} text NOT NULL, object {json} NOT NULL, events {json},
            event_resource_versions {json}, created_at {time} NOT NULL, synced_at {time} NOT NULL, deleted_at {time})"
        );
        let insert = format!("INSERT INTO baseline ({TEXT_COLUMNS}, object, created_at, synced_at)");
        let select = format!("SELECT {TEXT_COLUMNS}, CAST(object AS {json}), created_at, synced_at FROM resources");
        let half = objects / 2;
        let end = objects / 2 + SAMPLE;
        baseline.run(&format!("{table}; {insert} {select} WHERE id <= {half}; {INDEXES}")).await?;

        let sample = format!(
            "SELECT {TEXT_COLUMNS}, CAST(object AS text), CAST(created_at AS text), CAST(synced_at AS text)
            FROM resources WHERE id > {half} AND id <= {end} ORDER BY id"
        );
        let statement = format!(
            "{insert} VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, CAST($11 AS {json}), CAST($12 AS {time}), CAST($13 AS {time}))"
        );
        let rate = connected!(&mut baseline, connection => {
            let rows = sqlx::query(AssertSqlSafe(sample)).fetch_all(&mut *connection).await?;
            let started_at = Instant::now();
            for row in &rows {
                let mut query = sqlx::query(AssertSqlSafe(statement.as_str()));
                for column in 0..row.len() {
                    query = query.bind(row.try_get::<&str, _>(column)?);
                }
                query.execute(&mut *connection).await?;
            }
            rows.len() as f64 / started_at.elapsed().as_secs_f64()
        });

        baseline.run(&format!("{insert} {select} WHERE id > {end}")).await?;
        match storage.engine {
            Engine::Sqlite => baseline.run("ANALYZE main; PRAGMA main.wal_checkpoint(TRUNCATE)").await?,
            // Otherwise autovacuum and the checkpointer would do this during the searches.
            Engine::Postgres => {
                baseline.run("VACUUM ANALYZE baseline, resources").await?;
                baseline.run("CHECKPOINT").await?;
            }
        }
        Ok((baseline, rate))
    }

    /// The bytes of the catalog's rows with their indexes, and those of the baseline.
    pub async fn sizes(&mut self) -> Result<[f64; 2]> {
        let sql = match self {
            Baseline::Sqlite { .. } => {
                "SELECT (SELECT page_count FROM pragma_page_count('catalog')) * (SELECT page_size FROM pragma_page_size('catalog')),
                (SELECT page_count FROM pragma_page_count('main')) * (SELECT page_size FROM pragma_page_size('main'))"
            }
            Baseline::Postgres(_) => "SELECT pg_total_relation_size('resources'), pg_total_relation_size('baseline')",
        };
        let sizes: (i64, i64) = connected!(self, connection => sqlx::query_as(sql).fetch_one(connection).await?);
        Ok([sizes.0 as f64, sizes.1 as f64])
    }

    /// The expression for the text at a path in the object.
    pub fn field(&self, path: &[&str]) -> String {
        match self {
            Baseline::Sqlite { .. } => format!("CAST(json_extract(object, '$.\"{}\"') AS text)", path.join("\".\"")),
            Baseline::Postgres(_) => format!("object #>> '{{{}}}'", path.join(",")),
        }
    }

    /// Reads the pods that meet a condition, which can end in an order, and returns their number.
    pub async fn pods(&mut self, condition: &str, limit: usize, offset: usize) -> Result<usize> {
        let sql = format!(
            "SELECT CAST(object AS text) FROM baseline WHERE {IS_POD} AND {condition} LIMIT {limit} OFFSET {offset}"
        );
        let objects: Vec<String> =
            connected!(self, connection => sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(connection).await?);
        Ok(objects.len())
    }

    /// Counts all pods.
    pub async fn count_pods(&mut self) -> Result<usize> {
        let sql = format!("SELECT count(*) FROM baseline WHERE {IS_POD}");
        let count: i64 =
            connected!(self, connection => sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(connection).await?);
        Ok(count.try_into()?)
    }

    async fn run(&mut self, script: &str) -> Result<()> {
        connected!(self, connection => _ = sqlx::raw_sql(AssertSqlSafe(script)).execute(connection).await?);
        Ok(())
    }
}
