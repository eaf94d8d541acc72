//! Keeps a command from filling an etcd. At its quota, etcd refuses every client's writes.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use common_etcd::{Etcd, MemberQuota, MemberStatus};
use etcd_sync_core::etcd::kv::KeyValue;
use serde::Serialize;
use tokio::time::{Instant, sleep};

/// The percentage of the quota that a plan leaves free. A running command may use half of it.
pub const RESERVE_PERCENT: u64 = 10;

/// The reserve of a promotion. It is smaller, because users wait for the cluster.
pub const PROMOTION_RESERVE_PERCENT: u64 = 2;

/// The growth that needs no check. It is as much as the journal of a run, or as other clients write within seconds.
pub const NEGLIGIBLE_GROWTH_BYTES: u64 = 256 << 10;

/// The percentage of the quota that the file must leave free, even if it has free pages. They may be too scattered.
const FILE_RESERVE_PERCENT: u64 = 2;

/// The sentence to append to a refusal that depends on an assumed quota.
pub const ASSUMED_QUOTA_HINT: &str = ". etcd's default quota is assumed, because its /metrics cannot be read. If it has \
    another, give etcd-sync the same --quota-backend-bytes";

/// The remedy of the checks for a standby that lacks space.
pub const STANDBY_SPACE_REMEDY: &str =
    "raise --quota-backend-bytes of the standby's etcd, or free space there (etcdctl compact, then etcdctl defrag)";

/// The size of etcd's own fields in an entry.
const ENTRY_OVERHEAD_BYTES: u64 = 64;
/// The database grows by up to this factor of the bytes written, because its pages are not full.
const GROWTH_FACTOR: u64 = 2;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait until etcd's reported size includes recent writes. Its backend commits every 100 ms.
const BACKEND_COMMIT_DELAY: Duration = Duration::from_millis(200);
/// The age at which the size is read again, because other clients write too.
const READING_AGE_MAX: Duration = Duration::from_secs(2);

const COMPACT: &str = "To make room, run `etcdctl compact` with the present revision, and then `etcdctl defrag` on one \
    member at a time. That removes the history, so take a snapshot first";
const DEFRAGMENT: &str = "This command needs the history, so do not compact. To make room, run `etcdctl defrag` on one \
    member at a time";

/// Reads the status of each member that answers within `timeout`, and the quotas of those that have one.
pub async fn statuses_and_quotas(etcd: &Etcd, timeout: Duration) -> (Vec<(String, MemberStatus)>, Vec<MemberQuota>) {
    let statuses = etcd.answering_members(timeout).await;
    (statuses.clone(), etcd.quotas(statuses).await)
}

/// The most that a database grows by these keys and values, given by their sizes.
pub fn growth(sizes: impl IntoIterator<Item = usize>) -> u64 {
    sizes.into_iter().map(|bytes| GROWTH_FACTOR * (bytes as u64 + ENTRY_OVERHEAD_BYTES)).sum()
}

/// The most that a database grows if these keys and values are written.
pub fn growth_by<'a>(values: impl IntoIterator<Item = &'a KeyValue>) -> u64 {
    growth(values.into_iter().map(|kv| kv.key.len() + kv.value.len()))
}

/// The least that a database grows by the writes whose [`growth`] this is.
pub fn least_growth(growth_bytes: u64) -> u64 {
    growth_bytes / GROWTH_FACTOR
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
    #[serde(skip)]
    rules: Rules,
}

#[derive(Clone, Copy, Debug)]
struct Rules {
    reserve_percent: u64,
    /// A compaction would remove the values that the command works with.
    needs_history: bool,
    /// Users wait for the writes, so an assumed quota does not stop them.
    is_urgent: bool,
}

/// The writes would use the reserve.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the database could grow to {} of its quota of {}, but {}% must stay free. At the quota, etcd refuses every \
     client's writes. {}. Or raise etcd's --quota-backend-bytes{}",
    mebibytes(.database.size_after(*.growth_bytes)),
    mebibytes(.database.quota_bytes),
    .rules.reserve_percent,
    if .rules.needs_history { DEFRAGMENT } else { COMPACT },
    if .database.is_quota_assumed { ASSUMED_QUOTA_HINT } else { "" }
)]
pub struct NoSpace {
    database: Database,
    growth_bytes: u64,
    rules: Rules,
}

/// Watches the space of one cluster during one command.
pub struct SpaceBudget<'a> {
    etcd: &'a Etcd,
    rules: Rules,
    allowance: Mutex<Allowance>,
}

/// The growth that is admitted without reading the size again.
struct Allowance {
    bytes: u64,
    /// `None` before the first reading.
    read_at: Option<Instant>,
}

impl<'a> SpaceBudget<'a> {
    pub fn new(etcd: &'a Etcd) -> Self {
        SpaceBudget::with_reserve(etcd, RESERVE_PERCENT)
    }

    /// The budget for the activation of the waiting objects. It refuses only at a known quota. If an assumed one turns
    /// out to be real, etcd refuses a whole transaction, and the command continues when it is run again.
    pub fn for_promotion(etcd: &'a Etcd) -> Self {
        let mut budget = SpaceBudget::for_new_standby(etcd);
        budget.rules.is_urgent = true;
        budget
    }

    /// The budget for turning a cluster into a standby.
    pub fn for_new_standby(etcd: &'a Etcd) -> Self {
        SpaceBudget::with_reserve(etcd, PROMOTION_RESERVE_PERCENT)
    }

    /// The same budget, whose refusal does not advise a compaction.
    pub fn keeping_history(mut self) -> Self {
        self.rules.needs_history = true;
        self
    }

    pub fn with_reserve(etcd: &'a Etcd, reserve_percent: u64) -> Self {
        let allowance = Allowance { bytes: NEGLIGIBLE_GROWTH_BYTES, read_at: None };
        let rules = Rules { reserve_percent, needs_history: false, is_urgent: false };
        SpaceBudget { etcd, rules, allowance: Mutex::new(allowance) }
    }

    pub async fn estimate(&self, growth_bytes: u64) -> SpaceEstimate {
        let (_, members) = statuses_and_quotas(self.etcd, STATUS_TIMEOUT).await;
        let databases = members.iter().map(Database::of);
        let database =
            databases.min_by_key(|database| database.quota_bytes.saturating_sub(database.size_after(growth_bytes)));
        let room = database.filter(|database| self.rules.enforces(database)).map_or(u64::MAX, |database| {
            database.room(self.rules.reserve_percent / 2).min(database.quota_bytes.saturating_sub(database.size_bytes))
        });
        // Half of the room is left for other clients until the next reading.
        *self.allowance() = Allowance { bytes: room / 2, read_at: Some(Instant::now()) };
        SpaceEstimate { growth_bytes, database, rules: self.rules }
    }

    /// Like [`SpaceBudget::estimate`], but returns `None` for a negligible growth.
    pub async fn estimate_unless_negligible(&self, growth_bytes: u64) -> Option<SpaceEstimate> {
        if growth_bytes <= NEGLIGIBLE_GROWTH_BYTES {
            return None;
        }
        Some(self.estimate(growth_bytes).await)
    }

    /// Refuses a growth that does not leave the reserve, unless it is negligible.
    pub async fn check(&self, growth_bytes: u64) -> Result<(), NoSpace> {
        self.estimate_unless_negligible(growth_bytes).await.iter().try_for_each(SpaceEstimate::check)
    }

    /// Counts the growth by a batch that is about to be written, and fails if it does not fit.
    pub async fn admit(&self, growth_bytes: u64) -> Result<(), NoSpace> {
        if self.take_allowance(growth_bytes) {
            return Ok(());
        }
        sleep(BACKEND_COMMIT_DELAY).await;
        self.estimate(growth_bytes).await.check_reserve(self.rules.reserve_percent / 2)?;
        self.take_allowance(growth_bytes);
        Ok(())
    }

    /// A batch that exceeds the allowance uses it up, so that the next one reads the size again.
    fn take_allowance(&self, bytes: u64) -> bool {
        let mut allowance = self.allowance();
        let is_current = allowance.read_at.is_none_or(|read_at| read_at.elapsed() < READING_AGE_MAX);
        let is_enough = is_current && bytes <= allowance.bytes;
        allowance.bytes = allowance.bytes.saturating_sub(bytes);
        is_enough
    }

    fn allowance(&self) -> MutexGuard<'_, Allowance> {
        self.allowance.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpaceEstimate {
    /// Refuses a plan that does not leave the reserve.
    pub fn check(&self) -> Result<(), NoSpace> {
        self.check_reserve(self.rules.reserve_percent)
    }

    /// Whether the plan is known to leave the reserve, if an assumed quota is right.
    pub fn fits(&self) -> bool {
        self.database.is_some_and(|database| self.growth_bytes <= database.room(self.rules.reserve_percent))
    }

    fn check_reserve(&self, percent: u64) -> Result<(), NoSpace> {
        match self.database {
            Some(database) if self.rules.enforces(&database) && self.growth_bytes > database.room(percent) => {
                Err(NoSpace { database, growth_bytes: self.growth_bytes, rules: self.rules })
            }
            _ => Ok(()),
        }
    }

    /// The sentence for a plan.
    pub fn text(&self) -> String {
        format!("This {}.", self.summary())
    }

    /// The predicate of a sentence whose subject is the command.
    pub fn summary(&self) -> String {
        let outlook = match self.database {
            Some(database) => format!(
                ", which then uses up to {}% of its {}quota",
                database.size_after(self.growth_bytes).saturating_mul(100).div_ceil(database.quota_bytes),
                if database.is_quota_assumed { "assumed " } else { "" }
            ),
            None => ". Its size or its quota is not known, so that may not fit".to_owned(),
        };
        format!("adds up to {} to the database{outlook}", mebibytes(self.growth_bytes))
    }
}

impl Rules {
    fn enforces(self, database: &Database) -> bool {
        !(self.is_urgent && database.is_quota_assumed)
    }
}

impl Database {
    fn of(MemberQuota { status, quota, .. }: &MemberQuota) -> Database {
        Database {
            size_bytes: status.db_size_bytes.unsigned_abs(),
            in_use_bytes: status.db_size_in_use_bytes.unsigned_abs(),
            quota_bytes: quota.bytes.unsigned_abs(),
            is_quota_assumed: quota.is_assumed,
        }
    }

    /// etcd compares the file's size with the quota, and the file never shrinks by itself.
    fn size_after(&self, growth_bytes: u64) -> u64 {
        self.size_bytes.max(self.in_use_bytes + growth_bytes)
    }

    fn limit(&self, reserve_percent: u64) -> u64 {
        self.quota_bytes / 100 * 100_u64.saturating_sub(reserve_percent)
    }

    /// The growth that leaves the reserve. Free pages count, unless the file itself has almost reached the quota.
    fn room(&self, reserve_percent: u64) -> u64 {
        let is_file_full = self.size_bytes > self.limit(FILE_RESERVE_PERCENT);
        if is_file_full { 0 } else { self.limit(reserve_percent).saturating_sub(self.in_use_bytes) }
    }
}

/// A size for a message, rounded up.
pub fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assumed_quota_stops_everything_but_a_promotion() {
        for (is_urgent, is_quota_assumed, is_refused) in [(true, true, false), (true, false, true), (false, true, true)]
        {
            let used = 2_040 << 20;
            let database = Database { size_bytes: used, in_use_bytes: used, quota_bytes: 2 << 30, is_quota_assumed };
            let rules = Rules { reserve_percent: PROMOTION_RESERVE_PERCENT, needs_history: false, is_urgent };
            let estimate = SpaceEstimate { growth_bytes: 1 << 20, database: Some(database), rules };
            assert_eq!(estimate.check().is_err(), is_refused, "{estimate:?}");
            assert!(!estimate.fits());
        }
    }
}
