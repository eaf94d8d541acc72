//! Keeps the history within its limits, and the disk's reserve free.

use std::path::Path;
use std::time::Duration;

use common_runtime::Shutdown;

use crate::database::{Database, Engine};
use crate::error::{Error, unavailable};
use crate::record;
use crate::store::{DATABASE_BYTES, HISTORY_BYTES, Space, Store};
use crate::trigrams::IndexBuilder;
use crate::write::Trim;

const INTERVAL: Duration = Duration::from_secs(2);

/// The number of changes after which the planner's statistics are renewed without a fill.
const ANALYZE_AFTER_CHANGES: u64 = 200_000;

/// The number of free pages that one transaction returns to the file system.
const VACUUM_PAGES: i64 = 2_048;

/// The history of one cluster.
struct History {
    cluster: String,
    bytes: i64,
    last_contact_ms: i64,
    /// The times of the oldest replacement and the oldest deletion in the history.
    oldest_ms: [Option<i64>; 2],
}

impl Store {
    /// Trims the history, measures the free space, updates metrics and builds the index of names, until the shutdown. One writer runs it.
    pub async fn maintain(&self, mut shutdown: Shutdown) {
        let rounds = async {
            let mut last_problem = None;
            let mut trigram_index = IndexBuilder::default();
            loop {
                let mut result = self.maintain_once().await;
                if result.is_ok() && self.database.engine() == Engine::Postgres {
                    result = trigram_index.check(&self.database).await;
                }
                let problem = result.err().map(|error| error.to_string());
                if let Some(error) = problem.as_ref().filter(|_| problem != last_problem) {
                    tracing::warn!(error, "cannot maintain the database");
                }
                last_problem = problem;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = shutdown.requested() => {}
            _ = rounds => {}
        }
    }

    /// Does one round of [`Store::maintain`].
    pub async fn maintain_once(&self) -> Result<(), Error> {
        let trimmed = self.trim_history().await.and(self.trim_log(Space::Enough).await);
        // Return a trimming error only after this step: trimming fails on a full disk, and the feeds must still be
        // stopped.
        if let Database::Sqlite { path, .. } = &*self.database {
            self.keep_reserve(path).await?;
        }
        trimmed?;
        self.analyze_after(ANALYZE_AFTER_CHANGES).await;
        metrics::gauge!(HISTORY_BYTES)
            .set(self.histories().await?.iter().map(|history| history.bytes).sum::<i64>() as f64);
        metrics::gauge!(DATABASE_BYTES).set(self.database_bytes().await? as f64);
        Ok(())
    }

    async fn trim_history(&self) -> Result<(), Error> {
        let histories = self.histories().await?;
        let mut excess = -i64::try_from(self.retention.bytes_max).unwrap_or(i64::MAX);
        for history in &histories {
            excess += history.bytes;
            let before_ms = if self.retention.has_history() {
                history.last_contact_ms - self.retention.age.as_millis() as i64
            } else {
                i64::MAX
            };
            for removed in [false, true] {
                if history.oldest_ms[usize::from(removed)].is_some_and(|oldest| oldest < before_ms) {
                    let trim = Trim::Oldest { removed, before_ms, bytes: i64::MAX };
                    while let freed @ 1.. = self.trim(&history.cluster, trim).await? {
                        excess -= freed;
                    }
                }
            }
        }
        self.free_history(excess).await.map(drop)
    }

    /// Deletes this many bytes of history, old versions before deleted objects. Returns whether there was enough.
    ///
    /// The cluster with the largest history is trimmed first. Otherwise a busy cluster would displace the history of a
    /// failed one, which is older but cannot be replaced.
    async fn free_history(&self, mut bytes: i64) -> Result<bool, Error> {
        while bytes > 0 {
            let histories = self.histories().await?;
            let candidates = histories.iter().filter(|history| history.oldest_ms != [None; 2]);
            let Some(largest) = candidates.max_by_key(|history| history.bytes) else { return Ok(false) };
            let trim = Trim::Oldest { removed: largest.oldest_ms[0].is_none(), before_ms: i64::MAX, bytes };
            bytes -= self.trim(&largest.cluster, trim).await?;
        }
        Ok(true)
    }

    async fn keep_reserve(&self, path: &Path) -> Result<(), Error> {
        let percent = self.retention.reserve_percent;
        let freed = async {
            if Volume::of(path)?.shortfall(percent) > 0 {
                self.shrink_file().await?;
                if Volume::of(path)?.shortfall(percent) > 0 {
                    self.trim_log(Space::Low).await?;
                    self.shrink_file().await?;
                }
                self.free_history(Volume::of(path)?.shortfall(percent)).await?;
                self.shrink_file().await?;
            }
            Ok(())
        };
        let freed = freed.await;
        let volume = Volume::of(path)?;
        let before = self.space();
        let has_history = self.histories().await?.iter().any(|history| history.oldest_ms != [None; 2]);
        let space = match volume.space(percent, before) {
            // Keep the feeds running, because the next round can free more history.
            Space::Low if before == Space::Enough && has_history && freed.is_ok() => Space::Enough,
            space => space,
        };
        self.memory().space = space;
        match space {
            _ if space == before => {}
            Space::Enough => tracing::info!("the database's volume has enough free space again"),
            Space::Low => tracing::warn!(
                "the free space is below --database-reserve, so PediaCluster feeds stop: enlarge the volume"
            ),
            Space::Full => tracing::error!(
                "the free space is below half of --database-reserve, so all feeds stop: enlarge the volume"
            ),
        }
        freed
    }

    /// Shrinks the SQLite file by releasing its free pages.
    async fn shrink_file(&self) -> Result<(), Error> {
        let mut transaction = self.database.read_quickly().await?;
        let pages = transaction.number("PRAGMA freelist_count", &[]).await?;
        transaction.commit().await?;
        for _ in (0..pages).step_by(VACUUM_PAGES as usize) {
            self.database.run(&format!("PRAGMA incremental_vacuum({VACUUM_PAGES})")).await?;
        }
        self.truncate_wal().await
    }

    async fn histories(&self) -> Result<Vec<History>, Error> {
        let oldest = "SELECT min(ended_ms) FROM resource_history AS h WHERE h.cluster = f.cluster AND removed =";
        let sql =
            format!("SELECT cluster, history_bytes, state, ({oldest} FALSE), ({oldest} TRUE) FROM catalog_feeds AS f");
        let mut histories = Vec::new();
        for row in self.read_once(&sql, &[]).await? {
            let last_contact_ms = record::feed(&row, 2)?.last_contact_ms;
            let oldest_ms = [row.get(3)?, row.get(4)?];
            histories.push(History { cluster: row.get(0)?, bytes: row.get(1)?, last_contact_ms, oldest_ms });
        }
        Ok(histories)
    }

    pub(crate) async fn database_bytes(&self) -> Result<u64, Error> {
        if let Database::Sqlite { path, .. } = &*self.database {
            let files = [path.clone().into_os_string(), [path.as_os_str(), "-wal".as_ref()].into_iter().collect()];
            return Ok(files.iter().filter_map(|file| std::fs::metadata(file).ok()).map(|file| file.len()).sum());
        }
        let sql = "SELECT pg_total_relation_size('resources') + pg_total_relation_size('resource_history')
            + pg_total_relation_size('change_log') + pg_total_relation_size('change_versions')";
        self.read_once(sql, &[]).await?.first().map_or(Ok(0), |row| row.get(0)).map(i64::unsigned_abs)
    }
}

/// The free bytes of the volume that has this file.
pub(crate) fn available_bytes(path: &Path) -> Result<u128, Error> {
    Ok(Volume::of(path)?.available)
}

/// The used and available bytes of a file system. With a quota or reserved blocks, their sum is far below its nominal
/// size.
#[derive(Clone, Copy)]
struct Volume {
    used: u128,
    available: u128,
}

impl Volume {
    fn of(path: &Path) -> Result<Volume, Error> {
        let volume = nix::sys::statvfs::statvfs(path)
            .map_err(|error| unavailable(format!("cannot measure the free space at {path:?}: {error}")))?;
        let bytes = |blocks| u128::from(blocks) * u128::from(volume.fragment_size());
        Ok(Volume {
            used: bytes(volume.blocks().saturating_sub(volume.blocks_free())),
            available: bytes(volume.blocks_available()),
        })
    }

    fn reserve(self, percent: u8) -> u128 {
        (self.used + self.available) * u128::from(percent) / 100
    }

    /// The bytes that are missing from the reserve.
    fn shortfall(self, percent: u8) -> i64 {
        i64::try_from(self.reserve(percent).saturating_sub(self.available)).unwrap_or(i64::MAX)
    }

    /// Classifies the free space. Resuming feeds requires 5% more than the threshold for stopping them, to prevent
    /// flapping.
    fn space(self, percent: u8, before: Space) -> Space {
        let is_below = |limit: u128, stopped: bool| self.available < limit + if stopped { limit / 20 } else { 0 };
        if is_below(self.reserve(percent) / 2, before == Space::Full) {
            Space::Full
        } else if is_below(self.reserve(percent), before != Space::Enough) {
            Space::Low
        } else {
            Space::Enough
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_and_full_disk_thresholds_have_hysteresis() {
        use Space::{Enough, Full, Low};
        for (available, before, expected) in [
            (1000, Enough, Enough),
            (999, Enough, Low),
            (500, Enough, Low),
            (499, Enough, Full),
            (510, Full, Full),
            (525, Full, Low),
            (1020, Low, Low),
            (1050, Low, Enough),
        ] {
            assert_eq!(Volume { used: 10_000 - available, available }.space(10, before), expected, "{available}");
        }
        assert_eq!(Volume { used: 10_000, available: 0 }.space(0, Full), Enough);
    }
}
