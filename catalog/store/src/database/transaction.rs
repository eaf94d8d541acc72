//! A transaction that is cancelled when it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Sqlite, SqlitePool};

use super::postgres::{Consumer, Pool, PooledSession};
use super::statement::{Engine, Record, Value, sqlite_arguments};
use crate::error::{Error, Failure};

/// The number of SQLite's instructions between two checks for a cancellation.
const CANCEL_INTERVAL: i32 = 10_000;

/// A connection in a transaction. Dropping it stops the running statement and closes the connection, which rolls back.
///
/// The text of a statement consists only of constants and placeholders. Everything else is a parameter.
pub(crate) struct Transaction {
    connection: Connection,
    finished: bool,
}

enum Connection {
    Sqlite { connection: PoolConnection<Sqlite>, cancelled: Arc<AtomicBool> },
    Postgres(Box<PooledSession>),
}

impl Transaction {
    pub(super) async fn sqlite(pool: &SqlitePool) -> Result<Transaction, Error> {
        let mut connection = pool.acquire().await?;
        let cancelled = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&cancelled);
        connection.lock_handle().await?.set_progress_handler(CANCEL_INTERVAL, move || !flag.load(Ordering::Relaxed));
        Ok(Transaction { connection: Connection::Sqlite { connection, cancelled }, finished: false })
    }

    /// Takes a connection, and runs its first statements.
    pub(super) async fn postgres(pool: &Arc<Pool>, consumer: Consumer, script: &str) -> Result<Transaction, Error> {
        let session = Box::new(pool.begin(consumer, script).await?);
        Ok(Transaction { connection: Connection::Postgres(session), finished: false })
    }

    pub(super) async fn begin(mut self, statement: &str) -> Result<Transaction, Error> {
        self.script(statement).await?;
        Ok(self)
    }

    /// Returns the connection to its pool.
    pub(super) fn release(mut self) {
        self.finished = true;
    }

    pub async fn commit(mut self) -> Result<(), Failure> {
        self.script("COMMIT").await?;
        self.release();
        Ok(())
    }

    /// Rolls back, and keeps the connection if that succeeds.
    pub async fn rollback(mut self) {
        self.finished = self.script("ROLLBACK").await.is_ok();
    }

    pub fn engine(&self) -> Engine {
        match self.connection {
            Connection::Sqlite { .. } => Engine::Sqlite,
            Connection::Postgres(_) => Engine::Postgres,
        }
    }

    /// Runs statements that have no parameters.
    pub async fn script(&mut self, sql: &str) -> Result<(), Failure> {
        match &mut self.connection {
            Connection::Sqlite { connection, .. } => {
                _ = sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut **connection).await?
            }
            Connection::Postgres(session) => session.script(sql).await?,
        }
        Ok(())
    }

    /// Runs a statement, and returns its rows.
    pub async fn run(&mut self, sql: &str, values: &[Value<'_>]) -> Result<Vec<Record>, Failure> {
        Ok(match &mut self.connection {
            Connection::Sqlite { connection, .. } => {
                let query = sqlx::query_with(AssertSqlSafe(sql), sqlite_arguments(values)?);
                query.fetch_all(&mut **connection).await?.into_iter().map(Record::Sqlite).collect()
            }
            Connection::Postgres(session) => {
                session.run(sql, values).await?.into_iter().map(Record::Postgres).collect()
            }
        })
    }

    /// Runs a statement that returns one number. No row and null count as 0.
    pub async fn number(&mut self, sql: &str, values: &[Value<'_>]) -> Result<i64, Failure> {
        let first = self.run(sql, values).await?.first().map(|record| record.get::<Option<i64>>(0)).transpose()?;
        Ok(first.flatten().unwrap_or(0))
    }

    /// Adds rows to a table in the fastest way. `target` is the table with its list of columns.
    pub async fn load(&mut self, target: &str, rows: &[Vec<Value<'_>>]) -> Result<(), Failure> {
        match &mut self.connection {
            _ if rows.is_empty() => {}
            Connection::Sqlite { .. } => drop(self.insert(target, rows, "").await?),
            Connection::Postgres(session) => {
                session.copy(target, rows).await?;
            }
        }
        Ok(())
    }

    /// Inserts rows whose last two columns are the labels and the object. `tail` follows the values.
    pub async fn insert(&mut self, target: &str, rows: &[Vec<Value<'_>>], tail: &str) -> Result<Vec<Record>, Failure> {
        let mut rest = rows;
        let mut records = Vec::new();
        // Use a few fixed batch sizes so that prepared statements are reused.
        // SQLite copies each page that a statement changes to a journal, so larger statements copy less.
        let sizes = if self.engine() == Engine::Sqlite { &[256, 64, 16, 4, 1][..] } else { &[64, 16, 4, 1] };
        while let Some(&size) = sizes.iter().find(|size| **size <= rest.len()) {
            let chunk = &rest[..size];
            let width = rest[0].len();
            let placeholder = |row: usize, column: usize| match width - column {
                2 => format!("${}::jsonb", row * width + column + 1),
                1 => format!("${}::json", row * width + column + 1),
                _ => format!("${}", row * width + column + 1),
            };
            let tuple = |row| match self.engine() {
                // Use unnumbered placeholders, because SQLite finds numbered ones by a slow linear search.
                Engine::Sqlite => "?,".repeat(width - 1) + "?",
                Engine::Postgres => (0..width).map(|column| placeholder(row, column)).collect::<Vec<_>>().join(","),
            };
            let tuples = (0..size).map(tuple).collect::<Vec<_>>().join("),(");
            records.extend(self.run(&format!("INSERT INTO {target} VALUES ({tuples}) {tail}"), &chunk.concat()).await?);
            rest = &rest[size..];
        }
        Ok(records)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        match &mut self.connection {
            Connection::Postgres(session) if self.finished => session.release(),
            Connection::Postgres(_) => {}
            Connection::Sqlite { .. } if self.finished => {}
            Connection::Sqlite { connection, cancelled } => {
                cancelled.store(true, Ordering::Relaxed);
                connection.close_on_drop();
            }
        }
    }
}
