//! Reports database failures as feed problems, even when the failure prevents feeds from saving their state.

use std::path::Path;
use std::time::{Duration, Instant};

use common_runtime::clock;
use etcd_sync_catalog_core::feed::{CONTACT_INTERVAL_MS, Feed, STALE_AFTER_MS};
use etcd_sync_catalog_core::row::Position;

use crate::database::{Database, IS_REPORTED_FULL};
use crate::error::Error;
use crate::store::{Store, WriteFailure};
use crate::write::Batch;

/// How long a write failure stays reported. Feeds retry much sooner.
const FAILURE_TTL: Duration = Duration::from_secs(30);

/// The time without a saved state after which a reader looks for a cause in the database.
const SILENCE_MAX_MS: i64 = 2 * CONTACT_INTERVAL_MS;

/// A volume with less free space than this counts as full.
const FREE_BYTES_MIN: u128 = 1 << 20;

const VOLUME_FULL: &str =
    "the database is full, so the catalog cannot save changes: free some space, or enlarge its volume";
const READ_ONLY: &str = "the database is a read-only server, and receives no updates: check its primary, its replication and that the catalog runs";

impl Store {
    /// Returns all feeds for display. If a database failure blocks a feed, it is reported as the feed's problem.
    pub async fn reported_feeds(&self) -> Result<Vec<Feed>, Error> {
        let mut feeds = self.feeds().await?;
        let now_ms = clock::now_ms().signed();
        let is_inactive = |feed: &Feed, max_ms| feed.ms_since_last_save(now_ms).is_some_and(|silence| silence > max_ms);
        let write_blocker = if feeds.iter().any(|feed| is_inactive(feed, SILENCE_MAX_MS)) {
            self.detect_write_blocker().await?
        } else {
            None
        };
        for feed in &mut feeds {
            let write_failure = self.recent_failure(&feed.cluster).map(|(problem, _)| problem);
            let database_problem =
                write_blocker.filter(|(_, max_ms)| is_inactive(feed, *max_ms)).map(|(problem, _)| problem.to_owned());
            if let Some(problem) = write_failure.or(database_problem) {
                feed.problem = Some(problem);
                feed.saved_ms = 0;
            }
        }
        Ok(feeds)
    }

    /// Returns the batch's feed state with the recent write error attached, if the failed changes are still
    /// uncommitted.
    ///
    /// A full database often has room for a feed's state, but not for its changes.
    pub(crate) fn state_with_failure(&self, Batch { feed, changes, .. }: Batch<'_>) -> Option<Feed> {
        let (problem, failed) = self.recent_failure(&feed.cluster)?;
        let is_behind = changes.is_empty() && (feed.position < failed || feed.fill.is_some());
        is_behind.then(|| Feed { problem: Some(problem), ..feed.clone() })
    }

    /// Records the result of a batch. `is_behind` is true if [`Store::state_with_failure`] returned a state for the
    /// batch. A success then does not clear the recorded failure.
    pub(crate) fn record_batch_result(&self, feed: &Feed, is_behind: bool, result: &Result<(), Error>) {
        match result {
            Ok(()) if is_behind => {}
            Ok(()) => drop(self.memory().failures.remove(&feed.cluster)),
            Err(error) => {
                let problem = format!("the catalog cannot write to its database: {error}");
                let failure = WriteFailure { problem, position: feed.position, time: Instant::now() };
                self.memory().failures.insert(feed.cluster.clone(), failure);
            }
        }
    }

    fn recent_failure(&self, cluster: &str) -> Option<(String, Position)> {
        let failures = &mut self.memory().failures;
        failures.retain(|_, failure| failure.time.elapsed() < FAILURE_TTL);
        failures.get(cluster).map(|failure| (failure.problem.clone(), failure.position))
    }

    /// Detects a database condition that blocks writes. Returns its description, and how long a feed must be inactive
    /// before it is reported, in milliseconds.
    async fn detect_write_blocker(&self) -> Result<Option<(&'static str, i64)>, Error> {
        if let Database::Sqlite { path, .. } = &*self.database {
            return Ok(is_full(path).then_some((VOLUME_FULL, SILENCE_MAX_MS)));
        }
        let is_read_only = "pg_is_in_recovery() OR current_setting('default_transaction_read_only') = 'on'";
        let row = self.read_once(&format!("SELECT {IS_REPORTED_FULL}, {is_read_only}"), &[]).await?.pop();
        Ok(match row {
            Some(row) if row.get(0)? => Some((VOLUME_FULL, SILENCE_MAX_MS)),
            Some(row) if row.get(1)? => Some((READ_ONLY, STALE_AFTER_MS)),
            _ => None,
        })
    }
}

/// Whether a writable volume is full. A read-only one, such as an image, can have no free blocks at any time.
fn is_full(path: &Path) -> bool {
    nix::sys::statvfs::statvfs(path).is_ok_and(|volume| {
        let free = u128::from(volume.blocks_available()) * u128::from(volume.fragment_size());
        volume.blocks() > 0 && free < FREE_BYTES_MIN && !volume.flags().contains(nix::sys::statvfs::FsFlags::ST_RDONLY)
    })
}
