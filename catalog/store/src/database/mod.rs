//! Connections, transactions and statements, with one interface for both engines.

mod postgres;
mod sqlite;
mod statement;
mod transaction;

use std::path::PathBuf;
use std::sync::Arc;

pub(crate) use postgres::IS_REPORTED_FULL;
use postgres::{Consumer, Pool};
use sqlx::SqlitePool;
pub(crate) use statement::{Engine, Parameters, Record, Value};
pub(crate) use transaction::Transaction;

use crate::config::Location;
use crate::error::{Error, unavailable};

/// The pools of connections to one database.
pub(crate) enum Database {
    Sqlite { path: PathBuf, readers: SqlitePool, quick_reader: SqlitePool, writer: Option<SqlitePool> },
    Postgres(Arc<Pool>, Consumer),
}

impl Database {
    /// Connects. Only with `write` is an SQLite file created.
    pub async fn connect(location: Location, write: bool) -> Result<Database, Error> {
        match location {
            Location::Sqlite(path) => {
                let open_error = |error| unavailable(format!("cannot open the database {path:?}: {error}"));
                let writer = if write { Some(sqlite::writer(&path).await.map_err(open_error)?) } else { None };
                let [readers, quick_reader] = sqlite::readers(&path).await.map_err(open_error)?;
                Ok(Database::Sqlite { path, readers, quick_reader, writer })
            }
            Location::Postgres(server) => Ok(Database::Postgres(Pool::open(*server, write).await?, Consumer::Internal)),
        }
    }

    /// The same pools, as API requests use them. SQLite's writer has its own connection already.
    pub fn for_requests(self: &Arc<Self>) -> Arc<Database> {
        match &**self {
            Database::Sqlite { .. } => Arc::clone(self),
            Database::Postgres(pool, _) => Arc::new(Database::Postgres(Arc::clone(pool), Consumer::Request)),
        }
    }

    pub fn engine(&self) -> Engine {
        match self {
            Database::Sqlite { .. } => Engine::Sqlite,
            Database::Postgres(..) => Engine::Postgres,
        }
    }

    /// Begins a transaction whose statements all see the same state.
    pub async fn read(&self) -> Result<Transaction, Error> {
        match self {
            Database::Sqlite { readers, .. } => Transaction::sqlite(readers).await?.begin("BEGIN").await,
            Database::Postgres(pool, consumer) => {
                Transaction::postgres(pool, *consumer, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await
            }
        }
    }

    /// Like [`Database::read`], for a few rows. It does not wait for slow queries that occupy SQLite's readers.
    pub async fn read_quickly(&self) -> Result<Transaction, Error> {
        match self {
            Database::Sqlite { quick_reader, .. } => Transaction::sqlite(quick_reader).await?.begin("BEGIN").await,
            Database::Postgres(..) => self.read().await,
        }
    }

    /// Begins a transaction that writes. In SQLite, it excludes all other writers.
    pub async fn write(&self) -> Result<Transaction, Error> {
        let begin = match self.engine() {
            Engine::Sqlite => "BEGIN IMMEDIATE",
            // The timeout releases the locks of a process that is frozen or cut off.
            Engine::Postgres => {
                "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '60s'"
            }
        };
        self.writer(begin).await
    }

    /// Runs maintenance statements outside a transaction.
    pub async fn run(&self, script: &str) -> Result<(), Error> {
        self.writer(script).await?.release();
        Ok(())
    }

    /// Runs `work` while SQLite's writer keeps temporary data in files, because a rebuilt index or database may not fit
    /// into memory. They are in the database's directory, because the container has no other writable one.
    pub async fn with_temporary_files(&self, work: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        let Database::Sqlite { path, .. } = self else { return work.await };
        let path = std::fs::canonicalize(path).map_err(|error| unavailable(error.to_string()))?;
        let directory = path.parent().unwrap_or(&path).to_string_lossy().replace('\'', "''");
        self.run(&format!("PRAGMA temp_store = FILE; PRAGMA temp_store_directory = '{directory}'")).await?;
        let result = work.await;
        result.and(self.run("PRAGMA temp_store = MEMORY").await)
    }

    /// Waits until all connections are closed.
    pub async fn close(&self) {
        match self {
            Database::Sqlite { readers, quick_reader, writer, .. } => {
                readers.close().await;
                quick_reader.close().await;
                // Close the writer last: the last connection moves the write-ahead log into the database file, but only
                // if it can write.
                if let Some(writer) = writer {
                    writer.close().await;
                }
            }
            Database::Postgres(pool, _) => pool.close().await,
        }
    }

    /// Acquires a writable connection and runs `script` on it.
    async fn writer(&self, script: &str) -> Result<Transaction, Error> {
        match self {
            Database::Sqlite { writer: Some(writer), .. } => Transaction::sqlite(writer).await?.begin(script).await,
            Database::Sqlite { writer: None, .. } => Err(unavailable("the database is open only for reading")),
            Database::Postgres(pool, consumer) => Transaction::postgres(pool, *consumer, script).await,
        }
    }
}
