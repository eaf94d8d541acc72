//! Databases that are missing, read-only, full or unreachable.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_catalog_store::{Space, Store};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::isolation;
use etcd_sync_harness::postgres::{PASSWORD, Postgres};
use serde_json::json;
use tempfile::TempDir;

use super::support::{Database, Engine, apply, feed, put, summary, versions};

#[tokio::test]
async fn read_only_store_never_creates_or_modifies_database_files() -> Result<()> {
    let engine = Engine::sqlite()?;
    let database = engine.database("absent")?;
    let file = database.file().unwrap();
    let error = database.reader().await.unwrap_err().to_string();
    assert!(error.contains("absent.db") && error.contains("does not exist"), "{error}");
    assert_eq!(fs::read_dir(file.parent().unwrap())?.count(), 0);

    let text = "type: sqlite\n".repeat(100);
    fs::write(&file, &text)?;
    for error in [database.reader().await.unwrap_err(), database.writer().await.unwrap_err()] {
        assert!(error.to_string().contains("is no database"), "{error}");
    }
    assert_eq!(fs::read_to_string(&file)?, text);

    fs::remove_file(&file)?;
    database.writer().await?.close().await;
    assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read_dir(file.parent().unwrap())?.count(), 1, "a closed database is one file");
    assert!(apply(&database.reader().await?, &feed("c", 1, 1), &[]).await.is_err());
    Ok(())
}

/// Simulates a killed writer by copying the files of an open database.
#[tokio::test]
async fn files_of_a_killed_writer_are_readable_on_a_read_only_volume() -> Result<()> {
    let (engine, volume) = (Engine::sqlite()?, Volume::mount("8m")?);
    let original = engine.database("original")?;
    let store = original.writer().await?;
    apply(&store, &feed("c", 1, 1), &[put("pods/shop/web", 1, json!({}))]).await?;
    let copy = |name: &str, suffixes: &[&str]| {
        // Closing a file in this process would release SQLite's locks on it.
        for suffix in suffixes {
            let (from, to) = (original.file().unwrap(), volume.path().join(name));
            run(Command::new("cp").args([from, to].map(|path| format!("{}{suffix}", path.display()))))?;
        }
        anyhow::Ok(volume.database(name))
    };
    let writable = copy("writable", &["", "-wal"])?;
    let mut copies = vec![copy("all", &["", "-wal", "-shm"])?, copy("log", &["", "-wal"])?];
    store.close().await;
    copies.push(copy("closed", &[""])?);
    let reader = writable.reader().await?;
    assert_eq!(summary(&reader, &Query::default()).await?, "web@1");
    reader.close().await;

    run(Command::new("mount").args(["-o", "remount,ro"]).arg(volume.path()))?;
    for database in copies {
        assert_eq!(summary(&database.reader().await?, &Query::default()).await?, "web@1", "{}", database.url);
    }
    Ok(())
}

#[tokio::test]
async fn low_disk_space_trims_object_history_and_then_stops_feeds() -> Result<()> {
    const MIB: usize = 1 << 20;
    let volume = Volume::mount("40m")?;
    let store = volume.database("catalog.db").writer_with(|flags| flags.database_reserve = 50).await?;
    for revision in 1..=9 {
        apply(&store, &feed("c", 1, revision), &[put("pods/shop/web", revision, json!({"data": "x".repeat(MIB)}))])
            .await?;
    }
    // Each case has the size of a filler file in MiB, the expected space state, and the expected number of retained
    // versions.
    for (other, space, retained) in [
        (0, Space::Enough, 9..=9),
        (14, Space::Enough, 2..=6),
        (22, Space::Low, 1..=1),
        (30, Space::Full, 1..=1),
        (0, Space::Enough, 1..=1),
    ] {
        fs::write(volume.path().join("other"), vec![1; other * MIB])?;
        store.maintain_once().await?;
        store.maintain_once().await?;
        let count = versions(&store, "c", "pods/shop/web").await?.len();
        assert!(
            store.space() == space && retained.contains(&count),
            "{other} MiB: {:?}, {count} versions",
            store.space()
        );
    }
    Ok(())
}

#[tokio::test]
async fn writes_resume_without_loss_after_sqlite_volume_was_full() -> Result<()> {
    let volume = Volume::mount("4m")?;
    let store = volume.database("catalog.db").writer().await?;
    let next = write_until_full(&store).await?;
    run(Command::new("mount").args(["-o", "remount,size=16m"]).arg(volume.path()))?;
    write_large(&store, next).await?;
    assert_eq!(store.usage("c").await?.rows, next as u64);
    Ok(())
}

#[tokio::test]
async fn writes_resume_without_loss_after_postgres_was_full_or_down() -> Result<()> {
    let (mut server, volume) = (Postgres::start().await?, Volume::mount("4m")?);
    std::os::unix::fs::chown(volume.path(), Some(65_534), Some(65_534))?;
    Postgres::sql(&server.url(), &format!("CREATE TABLESPACE small LOCATION '{}'", volume.path().display()))?;
    let database = Database { url: format!("{}?default_tablespace=small", server.url()) };
    let store = database.writer().await?;
    let next = write_until_full(&store).await?;
    run(Command::new("mount").args(["-o", "remount,size=16m"]).arg(volume.path()))?;

    let wrong = Database { url: database.url.replace(PASSWORD, "wrong-secret") };
    let error = wrong.reader().await.unwrap_err().to_string();
    assert!(error.contains("authentication failed") && !error.contains("wrong-secret"), "{error}");

    server.crash().await?;
    let (written, opened) = tokio::join!(write_large(&store, next), database.reader());
    for error in [written.unwrap_err().to_string(), opened.unwrap_err().to_string()] {
        assert!(error.contains("unreachable") && !error.contains(PASSWORD), "{error}");
    }
    server.resume().await?;
    assert_eq!(store.feeds().await?, [feed("c", 1, next - 1)]);
    write_large(&store, next).await?;
    assert_eq!(store.count(&Query::default(), &Start::First).await?, next as u64);
    Ok(())
}

/// Adds objects until the database is full, and returns the revision that failed.
async fn write_until_full(store: &Store) -> Result<i64> {
    for revision in 1..100 {
        if let Err(error) = write_large(store, revision).await {
            assert!(error.to_string().contains("the database is full"), "{error}");
            assert_eq!(store.feeds().await?, [feed("c", 1, revision - 1)]);
            assert_eq!(store.count(&Query::default(), &Start::First).await?, revision as u64 - 1);
            return Ok(revision);
        }
    }
    anyhow::bail!("the volume did not become full")
}

async fn write_large(store: &Store, revision: i64) -> Result<()> {
    let object = json!({"data": Random::new(revision as u64).suffix(300_000)});
    Ok(apply(store, &feed("c", 1, revision), &[put(&format!("pods/shop/{revision}"), revision, object)]).await?)
}

/// A small file system in memory.
pub struct Volume(TempDir);

impl Volume {
    pub fn mount(size: &str) -> Result<Volume> {
        isolation::require("mounts")?;
        let directory = tempfile::tempdir()?;
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(directory.path()))?;
        Ok(Volume(directory))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    fn database(&self, name: &str) -> Database {
        Database { url: format!("sqlite:{}", self.path().join(name).display()) }
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}

fn run(command: &mut Command) -> Result<()> {
    ensure!(command.status()?.success(), "{command:?} failed");
    Ok(())
}
