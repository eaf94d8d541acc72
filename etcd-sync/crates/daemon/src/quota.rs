//! Pauses replication before the standby's etcd reaches its quota. The NOSPACE alarm would block all writes, including
//! those of the standby's API server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use common_etcd::{Etcd, MemberQuota};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::state::Phase;
use etcd_sync_pair::cluster::space::{ASSUMED_QUOTA_HINT, statuses_and_quotas};
use tracing::warn;

/// Polling interval for the members' database sizes.
const INTERVAL: Duration = Duration::from_secs(5);
/// Polling interval during a copy, which may write tens of MiB a second, or with less than twice the reserve free.
const INTERVAL_NEAR: Duration = Duration::from_secs(1);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The wait until etcd's reported size includes recent writes. Its backend commits every 100 ms.
const BACKEND_COMMIT_DELAY: Duration = Duration::from_millis(200);

/// The database grows by up to this factor of the bytes written, because its pages are not full.
const GROWTH_FACTOR: i64 = 2;

/// A value needs this many times its size in free space. etcd keeps several large values on one page of its database, and
/// copies that page with each of the next few writes, however small they are.
const COPIES_OF_VALUE: i64 = 10;

/// Tracks the standby's free space across sessions. Clones share their state.
#[derive(Clone, Debug)]
pub(super) struct QuotaReserve {
    /// Percentage of the quota to keep free. 0 disables the check.
    reserve: u64,
    usage: Arc<Usage>,
}

/// Result of the last poll.
#[derive(Debug, Default)]
struct Usage {
    is_near_reserve: AtomicBool,
    full: AtomicBool,
    exhausted: AtomicBool,
    /// Whether the quota of any member is only assumed.
    is_quota_assumed: AtomicBool,
    /// Bytes that the fullest member can take before it reaches the reserve.
    bytes_until_reserve: AtomicI64,
    /// The reserve of the fullest member, or 0 if no member has a quota.
    reserve_bytes: AtomicI64,
    /// Estimated growth of the database since the last poll, in bytes.
    growth: AtomicI64,
    /// Estimated growth in the interval before the last poll, which that poll may not have seen yet.
    earlier_growth: AtomicI64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FreeSpace {
    Enough,
    /// Less than twice the reserve.
    Near,
    /// Less than the reserve, or less than 1.5 times the reserve while replication is paused.
    TooLittle,
}

impl QuotaReserve {
    pub(super) fn new(reserve: u64) -> QuotaReserve {
        QuotaReserve { reserve, usage: Arc::default() }
    }

    pub(super) fn reserve_percent(&self) -> u64 {
        self.reserve
    }

    /// Time until the next poll.
    pub(super) fn interval(&self, phase: Phase) -> Duration {
        let needs_frequent_checks = phase != Phase::Streaming || self.usage.is_near_reserve.load(Ordering::Relaxed);
        if needs_frequent_checks { INTERVAL_NEAR } else { INTERVAL }
    }

    /// The size limit for a batch of the primary's changes, whose manifest can be one value. `None` if the reserve is
    /// unknown.
    pub(super) fn batch_bytes_max(&self) -> Option<usize> {
        let reserve_bytes = self.usage.reserve_bytes.load(Ordering::Relaxed);
        usize::try_from(reserve_bytes / COPIES_OF_VALUE).ok().filter(|_| reserve_bytes > 0)
    }

    /// Counts bytes that are about to be written, so that the next poll comes in time.
    pub(super) fn add_growth(&self, bytes: i64) {
        self.usage.growth.fetch_add(GROWTH_FACTOR * bytes, Ordering::Relaxed);
    }

    /// Counts a transaction before it is sent, and polls again if recent writes may have used up the space. Returns the
    /// reason if it must not be sent.
    pub(super) async fn admit(&self, standby: &Etcd, txn: &Txn) -> Option<(PauseReason, String)> {
        let Usage { bytes_until_reserve: room, reserve_bytes, growth, earlier_growth, full, .. } = &*self.usage;
        let bytes = txn.success.iter().map(Op::size_bytes).sum::<usize>() as i64;
        let load = |value: &AtomicI64| value.load(Ordering::Relaxed);
        let largest = txn.success.iter().map(Op::size_bytes).max().unwrap_or(0) as i64;
        let needed = GROWTH_FACTOR * bytes + (COPIES_OF_VALUE * largest - load(reserve_bytes)).max(0);
        if load(reserve_bytes) > 0 && load(earlier_growth) + load(growth) + needed > load(room) {
            tokio::time::sleep(BACKEND_COMMIT_DELAY).await;
            if let Some(refusal) = self.poll(standby).await {
                return Some(refusal);
            }
            earlier_growth.store(0, Ordering::Relaxed);
            if needed > load(room) + load(reserve_bytes) / 2 {
                full.store(true, Ordering::Relaxed);
                return Some((PauseReason::QuotaReserve, self.text()));
            }
        }
        self.add_growth(bytes);
        None
    }

    /// Polls the reachable members. Returns the reason and the message of a pause if space is too low.
    pub(super) async fn poll(&self, standby: &Etcd) -> Option<(PauseReason, String)> {
        if self.reserve == 0 {
            return None;
        }
        let mut worst = FreeSpace::Enough;
        let mut tightest = None;
        self.usage.earlier_growth.store(self.usage.growth.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        let (_, members) = statuses_and_quotas(standby, STATUS_TIMEOUT).await;
        self.usage.is_quota_assumed.store(members.iter().any(|member| member.quota.is_assumed), Ordering::Relaxed);
        for MemberQuota { endpoint, status: member, quota } in members {
            // Do not pause if the alarm is already raised, because the next write fails with a more specific message.
            if member.errors.iter().any(|error| error.contains("NOSPACE")) {
                self.usage.reserve_bytes.store(0, Ordering::Relaxed);
                return None;
            }
            let quota = quota.bytes;
            let left = classify_free_space(member.db_size_bytes, quota, self.reserve, self.is_full());
            if left == FreeSpace::TooLittle && !self.is_full() {
                let size = member.db_size_bytes;
                let in_use = member.db_size_in_use_bytes;
                warn!(endpoint, size, in_use, quota, "this member of the standby is near its quota");
            }
            worst = worst.max(left);
            let reserve = quota / 100 * self.reserve as i64;
            tightest = tightest.into_iter().chain([(quota - reserve - member.db_size_bytes, reserve)]).min();
        }
        if let Some((room, reserve)) = tightest {
            self.usage.bytes_until_reserve.store(room, Ordering::Relaxed);
            self.usage.reserve_bytes.store(reserve, Ordering::Relaxed);
            self.usage.exhausted.store(room < -reserve / 2, Ordering::Relaxed);
        }
        self.usage.is_near_reserve.store(worst >= FreeSpace::Near, Ordering::Relaxed);
        self.usage.full.store(worst == FreeSpace::TooLittle, Ordering::Relaxed);
        (worst == FreeSpace::TooLittle).then(|| (PauseReason::QuotaReserve, self.text()))
    }

    /// Whether the last poll found the reserve reached. Replication and all periodic writes then stop.
    pub(super) fn is_full(&self) -> bool {
        self.usage.full.load(Ordering::Relaxed)
    }

    /// Whether the last poll found half of the reserve used. Even guards and damaged copies are then not restored, so
    /// that a failover still has room.
    pub(super) fn is_exhausted(&self) -> bool {
        self.usage.exhausted.load(Ordering::Relaxed)
    }

    /// The pause message. It omits sizes, because every changed message is logged and stored.
    fn text(&self) -> String {
        format!(
            "the database of the standby's etcd has less than {}% of its quota left (--standby-quota-reserve), or \
             would have after the next write. At the quota, etcd refuses all writes (alarm NOSPACE), including those of \
             the standby's API server. Compact it and run etcdctl defrag on every member, because the file size counts, \
             not the size in use. Or raise --quota-backend-bytes. Replication continues automatically when {}% is free{}",
            self.reserve,
            resume_percent(self.reserve),
            if self.usage.is_quota_assumed.load(Ordering::Relaxed) { ASSUMED_QUOTA_HINT } else { "" }
        )
    }
}

/// Percentage that must be free to resume. It exceeds the reserve, so that replication does not flap.
fn resume_percent(reserve: u64) -> u64 {
    (reserve + reserve.div_ceil(2)).min(99)
}

/// Classifies a member by its database size including free pages, as etcd does. `was_full` means that replication is
/// paused for lack of space.
fn classify_free_space(size: i64, quota: i64, reserve: u64, was_full: bool) -> FreeSpace {
    let free = i128::from(quota.saturating_sub(size)) * 100;
    let less_than = |percent: u64| free < i128::from(quota) * i128::from(percent);
    let limit = if was_full { resume_percent(reserve) } else { reserve };
    match () {
        () if less_than(limit) => FreeSpace::TooLittle,
        () if less_than(reserve * 2) => FreeSpace::Near,
        () => FreeSpace::Enough,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_below_quota_reserve_pauses_replication_with_hysteresis() {
        let classify = |size, was_full| classify_free_space(size, 1_000, 10, was_full);
        assert_eq!([100, 800, 801, 900, 901].map(|size| classify(size, false)), {
            use FreeSpace::{Enough, Near, TooLittle};
            [Enough, Enough, Near, Near, TooLittle]
        });
        assert_eq!(
            [901, 851, 850].map(|size| classify(size, true)),
            [FreeSpace::TooLittle, FreeSpace::TooLittle, FreeSpace::Near]
        );
        // A database over its quota, and values that could overflow.
        assert_eq!(classify(2_000, false), FreeSpace::TooLittle);
        assert_eq!(classify_free_space(i64::MAX / 2, i64::MAX, 50, true), FreeSpace::TooLittle);
        assert_eq!(classify_free_space(0, i64::MAX, 10, false), FreeSpace::Enough);
    }

    #[test]
    fn pause_message_names_the_resume_threshold() {
        let text = QuotaReserve::new(5).text();
        assert!(text.contains("less than 5% of its quota") && text.contains("when 8% is free"), "{text}");
        assert_eq!(resume_percent(90), 99);
    }
}
