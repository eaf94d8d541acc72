//! Removes the old bytes of rewritten and deleted rows from the database's files.

use std::path::Path;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::database::{Database, Engine};
use crate::error::{Error, unavailable};
use crate::maintain::available_bytes;
use crate::store::Store;

/// Size limit for rebuilding PostgreSQL's tables automatically, because a rebuild blocks all queries.
const POSTGRES_BYTES_MAX: u64 = 1 << 30;

/// Timeout of the PostgreSQL rebuild, including the wait for other sessions.
const POSTGRES_TIMEOUT: Duration = Duration::from_secs(120);

/// Maximum wait for transactions that began before the rows were rewritten.
const TRANSACTIONS_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of rebuild attempts. A rebuild cannot resume, so one that outlasts a startup probe would otherwise
/// block startup forever.
const ATTEMPTS_MAX: u8 = 3;

const POSTGRES_VACUUM: &str = "VACUUM FULL resources, resource_history, change_versions";

impl Store {
    /// Rebuilds the tables to erase leftover bytes of redacted values. A failure only logs a warning, because the rows
    /// are already correct. `unfinished` counts earlier interrupted attempts.
    pub(crate) async fn erase_old_bytes(&self, unfinished: u8) {
        let result = match &*self.database {
            _ if unfinished >= ATTEMPTS_MAX => Err(unavailable(format!("{unfinished} rebuilds were interrupted"))),
            Database::Sqlite { path, .. } => self.rebuild_file(path).await,
            Database::Postgres(..) => self.rebuild_tables().await,
        };
        if let Err(error) = result {
            let statement = if self.database.engine() == Engine::Sqlite { "VACUUM" } else { POSTGRES_VACUUM };
            tracing::warn!(%error, "the database's files can still have redacted values: run `{statement}` in it");
        }
    }

    /// Rebuilds the SQLite file. Even with `secure_delete`, SQLite leaves copies of a row behind when moving it to
    /// another page.
    async fn rebuild_file(&self, path: &Path) -> Result<(), Error> {
        self.truncate_wal().await?;
        // The temporary copy and the write-ahead log each reach the file's size.
        let needed = 2 * self.database_bytes().await?;
        if available_bytes(path)? < needed.into() {
            return Err(unavailable(format!("rebuilding the file needs {needed} free bytes")));
        }
        let vacuum_result = self.database.with_temporary_files(self.database.run("VACUUM")).await;
        // Unlike `truncate_wal`, wait for readers with the full busy timeout, because the file keeps its old pages
        // until the write-ahead log is moved into it.
        vacuum_result.and(self.database.run("PRAGMA wal_checkpoint(TRUNCATE)").await)
    }

    /// Rewrites the PostgreSQL tables. A plain `VACUUM` frees the space of dead rows, but does not overwrite it.
    async fn rebuild_tables(&self) -> Result<(), Error> {
        let bytes = self.database_bytes().await?;
        if bytes > POSTGRES_BYTES_MAX {
            return Err(unavailable(format!("the tables have {bytes} bytes, and only 1 GiB is rebuilt automatically")));
        }
        let in_use = |_| Err(unavailable("an older transaction, such as a backup, still uses the old rows"));
        timeout(TRANSACTIONS_TIMEOUT, self.await_older_transactions()).await.unwrap_or_else(in_use)?;
        let timeout_error = |_| Err(unavailable("rebuilding the tables took more than 2m"));
        timeout(POSTGRES_TIMEOUT, self.database.run(POSTGRES_VACUUM)).await.unwrap_or_else(timeout_error)
    }

    /// Waits until no session can see the old rows, because the rebuilt tables would keep them for it.
    async fn await_older_transactions(&self) -> Result<(), Error> {
        let mut transaction = self.database.write().await?;
        let now = transaction.number("SELECT txid_current() % 4294967296", &[]).await?.to_string();
        transaction.commit().await?;
        let sql = "SELECT 1::bigint FROM pg_stat_activity
            WHERE datname = current_database() AND age(backend_xmin) >= age($1::text::xid)";
        while !self.read_once(sql, &[(&now).into()]).await?.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
