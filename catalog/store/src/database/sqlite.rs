//! Opens an SQLite file.

use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use common_runtime::retry;
use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};
use sqlx::{ConnectOptions, Connection, SqlitePool};

use crate::error::{Error, SQLITE_IOERR_SHMSIZE, unavailable};

/// Maximum wait for another process's transaction.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
const READERS: u32 = 4;

const SQLITE_BUSY: u32 = 5;
const SQLITE_READONLY: u32 = 8;
const SQLITE_CANTOPEN: u32 = 14;

/// Creates the file if necessary, and returns a pool with its only writing connection.
pub(super) async fn writer(path: &Path) -> Result<SqlitePool, Error> {
    create(path).map_err(|error| unavailable(format!("{error}: choose a writable place with --database")))?;
    let options = options(path)?
        .page_size(8192)
        .pragma("synchronous", "NORMAL")
        .pragma("cache_size", "-24576")
        .pragma("journal_size_limit", "67108864")
        .pragma("wal_autocheckpoint", "4000")
        // Overwrites deleted content, so that redacted and forgotten data does not stay in free pages.
        .pragma("secure_delete", "ON")
        .analysis_limit(1000);
    let pool = pool().max_connections(1).idle_timeout(None).max_lifetime(None).connect_with(options).await?;
    let deadline = Instant::now() + BUSY_TIMEOUT;
    loop {
        match initialize(&pool).await {
            // Another process is initializing the same file. Retry here, because SQLite's busy timeout does not apply
            // to this lock.
            Err(error) if code(&error) == SQLITE_BUSY && Instant::now() < deadline => {
                tokio::time::sleep(retry::jitter(Duration::from_millis(20))).await;
            }
            result => return Ok(result.map(|()| pool)?),
        }
    }
}

/// Opens an existing file for reading, and returns a pool for queries and one with a single connection.
pub(super) async fn readers(path: &Path) -> Result<[SqlitePool; 2], Error> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => {}
        Ok(_) => return Err(unavailable("it is not a file: name the database's file with --database")),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(unavailable(
                "it does not exist: name the catalog's database with --database or --storage-config",
            ));
        }
        Err(error) => return Err(unavailable(error.to_string())),
    }
    let mut options = options(path)?.read_only(true).pragma("cache_size", "-4096");
    match probe(&options).await {
        // The index of the write-ahead log is missing and cannot be created, because the directory is read-only or
        // full. A running writer would have created the index, so it is safe to read without locking.
        Err(error)
            if matches!(code(&error), SQLITE_READONLY | SQLITE_CANTOPEN)
                || extended_code(&error) == SQLITE_IOERR_SHMSIZE =>
        {
            let mut log = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned()).into_os_string();
            log.push("-wal");
            options = if fs::metadata(PathBuf::from(log)).is_ok_and(|log| log.len() > 0) {
                options.vfs("unix-none").pragma("locking_mode", "EXCLUSIVE")
            } else {
                options.immutable(true)
            };
            probe(&options).await?;
        }
        result => result?,
    }
    // Replace connections regularly, because a connection loads the query planner's statistics only when it opens.
    let pool = pool().max_lifetime(Duration::from_secs(600));
    Ok([READERS, 1].map(|size| pool.clone().max_connections(size).connect_lazy_with(options.clone())))
}

/// Creates the database file, readable only by its owner because it holds objects in plain text.
fn create(path: &Path) -> std::io::Result<()> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Applies the persistent SQLite settings if the database has no tables yet.
async fn initialize(pool: &SqlitePool) -> sqlx::Result<()> {
    let count = |sql| sqlx::query_scalar::<_, i64>(sql).fetch_one(pool);
    if count("SELECT count(*) FROM sqlite_schema").await? == 0 {
        sqlx::raw_sql("PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL").execute(pool).await?;
    } else if count("SELECT count(*) FROM sqlite_schema WHERE name = 'catalog_meta'").await? == 1 {
        // Enable the write-ahead log again, because a database that was restored from a dump has the default journal
        // mode.
        sqlx::raw_sql("PRAGMA journal_mode = WAL").execute(pool).await?;
    }
    Ok(())
}

async fn probe(options: &SqliteConnectOptions) -> sqlx::Result<()> {
    let mut connection = options.connect().await?;
    let result = sqlx::query("SELECT count(*) FROM sqlite_schema").execute(&mut connection).await;
    connection.close().await?;
    result.map(drop)
}

fn options(path: &Path) -> Result<SqliteConnectOptions, Error> {
    // Make the path absolute, because SQLite would read a relative name that starts with `file:` as a URI.
    let path = std::path::absolute(path).map_err(|error| unavailable(error.to_string()))?;
    let options = SqliteConnectOptions::new().filename(path).busy_timeout(BUSY_TIMEOUT);
    // Keep temporary data in memory, because the container has no directory for temporary files.
    Ok(options.pragma("temp_store", "MEMORY").row_buffer_size(256).disable_statement_logging())
}

fn pool() -> SqlitePoolOptions {
    let pool = SqlitePoolOptions::new().test_before_acquire(false).acquire_timeout(Duration::from_secs(300));
    pool.acquire_slow_threshold(Duration::from_secs(30))
}

/// SQLite's primary result code; 0 for an error of the driver.
fn code(error: &sqlx::Error) -> u32 {
    extended_code(error) & 0xff
}

fn extended_code(error: &sqlx::Error) -> u32 {
    error.as_database_error().and_then(|error| error.code()?.parse().ok()).unwrap_or(0)
}
