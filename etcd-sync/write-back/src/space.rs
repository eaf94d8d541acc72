//! Keeps a command from filling the etcd of a cluster that serves. At its quota, etcd refuses every client's writes.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use common_etcd::{Etcd, MemberStatus};
use serde::Serialize;
use tokio::time::{Instant, sleep};

/// The percentage of the quota that a plan leaves free. A running command may use half of it.
const RESERVE_PERCENT: u64 = 10;

/// The percentage of the quota that the file must leave free, even if it has free pages. They may be too scattered.
const FILE_RESERVE_PERCENT: u64 = 2;

/// The default of etcd's `--quota-backend-bytes`.
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// The size of etcd's own fields in an entry.
const ENTRY_OVERHEAD_BYTES: u64 = 64;
/// The database grows by up to this factor of the bytes written, because its pages are not full.
const GROWTH_FACTOR: u64 = 2;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait until etcd's reported size includes recent writes. Its backend commits every 100 ms.
const BACKEND_COMMIT_DELAY: Duration = Duration::from_millis(200);
/// The age at which the size is read again, because other clients write too.
const READING_AGE_MAX: Duration = Duration::from_secs(2);

/// The most that a database grows by these keys and values, given by their sizes.
pub fn growth(sizes: impl IntoIterator<Item = usize>) -> u64 {
    sizes.into_iter().map(|bytes| GROWTH_FACTOR * (bytes as u64 + ENTRY_OVERHEAD_BYTES)).sum()
}

/// The database of the fullest member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Database {
    pub size_bytes: u64,
    /// Excludes the free pages, which are used first.
    pub in_use_bytes: u64,
    pub quota_bytes: u64,
    /// The member does not report its quota, and the operator has not given it.
    pub is_quota_assumed: bool,
}

/// The space that a plan needs.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SpaceEstimate {
    pub growth_bytes: u64,
    /// `None` if its size or its quota is not known.
    pub database: Option<Database>,
}

/// The writes would use the reserve.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the database could grow to {} of its {}quota of {}, but {RESERVE_PERCENT}% must stay free. At the quota, etcd refuses \
     every client's writes. Select fewer keys, or make room: run `etcdctl compact` with the present revision, and then \
     `etcdctl defrag` on one member at a time. That removes the history, so take a snapshot first. Or raise etcd's \
     --quota-backend-bytes{}",
    mebibytes(.database.size_after(*.growth_bytes)),
    if .database.is_quota_assumed { "assumed " } else { "" },
    mebibytes(.database.quota_bytes),
    if .database.is_quota_assumed { ". This etcd does not report its quota, so pass that flag to this command too" } else { "" }
)]
pub struct NoSpace {
    database: Database,
    growth_bytes: u64,
}

/// Watches the space of one cluster during one command.
pub struct SpaceGuard<'a> {
    etcd: &'a Etcd,
    /// The quota of members that do not report theirs.
    given_quota: Option<u64>,
    /// The growth that is admitted without a new reading, and the time of the last one.
    allowance: Mutex<Option<(u64, Instant)>>,
}

impl<'a> SpaceGuard<'a> {
    pub fn new(etcd: &'a Etcd, given_quota: Option<u64>) -> Self {
        SpaceGuard { etcd, given_quota, allowance: Mutex::default() }
    }

    pub async fn estimate(&self, growth_bytes: u64) -> SpaceEstimate {
        let members = self.etcd.answering_members(STATUS_TIMEOUT).await;
        let databases = members.iter().filter_map(|(_, member)| Database::of(member, self.given_quota));
        let database =
            databases.min_by_key(|database| database.quota_bytes.saturating_sub(database.size_after(growth_bytes)));
        let room = database.map_or(u64::MAX, |database| {
            database.room(RESERVE_PERCENT / 2).min(database.quota_bytes.saturating_sub(database.size_bytes))
        });
        // Half of the room is left for other clients until the next reading.
        *self.allowance.lock().unwrap_or_else(PoisonError::into_inner) = Some((room / 2, Instant::now()));
        SpaceEstimate { growth_bytes, database }
    }

    /// Counts the growth by a batch that is about to be written, and fails if it does not fit.
    pub(crate) async fn admit(&self, growth_bytes: u64) -> Result<(), NoSpace> {
        if self.take_allowance(growth_bytes) {
            return Ok(());
        }
        sleep(BACKEND_COMMIT_DELAY).await;
        self.estimate(growth_bytes).await.check_reserve(RESERVE_PERCENT / 2)?;
        // A batch that exceeds the new allowance uses it up, so that the next one reads the size again.
        self.take_allowance(growth_bytes);
        Ok(())
    }

    fn take_allowance(&self, bytes: u64) -> bool {
        let mut allowance = self.allowance.lock().unwrap_or_else(PoisonError::into_inner);
        let current = allowance.filter(|(_, read_at)| read_at.elapsed() < READING_AGE_MAX);
        *allowance = current.and_then(|(left, read_at)| Some((left.checked_sub(bytes)?, read_at)));
        allowance.is_some()
    }
}

impl SpaceEstimate {
    /// Refuses a plan that does not leave the reserve.
    pub fn check(&self) -> Result<(), NoSpace> {
        self.check_reserve(RESERVE_PERCENT)
    }

    fn check_reserve(&self, percent: u64) -> Result<(), NoSpace> {
        match self.database {
            Some(database) if self.growth_bytes > database.room(percent) => {
                Err(NoSpace { database, growth_bytes: self.growth_bytes })
            }
            _ => Ok(()),
        }
    }

    /// The sentence for a plan.
    pub fn text(&self) -> String {
        let outlook = match self.database {
            Some(database) => format!(
                "It then uses up to {}% of its {}quota.",
                database.size_after(self.growth_bytes).saturating_mul(100).div_ceil(database.quota_bytes),
                if database.is_quota_assumed { "assumed " } else { "" }
            ),
            None => "Its size or its quota is not known, so this may not fit.".to_owned(),
        };
        format!("This adds up to {} to the database. {outlook}", mebibytes(self.growth_bytes))
    }
}

impl Database {
    /// Returns `None` if the quota is not reported or given, and the size shows that it is not the default.
    fn of(member: &MemberStatus, given_quota: Option<u64>) -> Option<Database> {
        let size_bytes = member.db_size_bytes.unsigned_abs();
        let known = member.db_quota_bytes.map(i64::unsigned_abs).or(given_quota).filter(|quota| *quota > 0);
        Some(Database {
            size_bytes,
            in_use_bytes: member.db_size_in_use_bytes.unsigned_abs(),
            quota_bytes: known.or((size_bytes <= DEFAULT_QUOTA_BYTES).then_some(DEFAULT_QUOTA_BYTES))?,
            is_quota_assumed: known.is_none(),
        })
    }

    /// etcd compares the file's size with the quota, and the file never shrinks by itself.
    fn size_after(&self, growth_bytes: u64) -> u64 {
        self.size_bytes.max(self.in_use_bytes + growth_bytes)
    }

    fn limit(&self, reserve_percent: u64) -> u64 {
        self.quota_bytes / 100 * (100 - reserve_percent)
    }

    /// The growth that leaves the reserve. Free pages count, unless the file itself has almost reached the quota.
    fn room(&self, reserve_percent: u64) -> u64 {
        let is_file_full = self.size_bytes > self.limit(FILE_RESERVE_PERCENT);
        if is_file_full { 0 } else { self.limit(reserve_percent).saturating_sub(self.in_use_bytes) }
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
