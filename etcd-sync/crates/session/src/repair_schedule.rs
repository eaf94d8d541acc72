//! The schedule of repairs, in a session and between sessions: the delay grows with the recent repairs of a key.

use std::collections::HashMap;

use bytes::Bytes;
use etcd_sync_core::link::foreign::DamageKind;

/// Number of repairs of a key without delay. After them, the delay doubles each time.
const IMMEDIATE_REPAIRS: u32 = 2;
const PAUSE_FIRST_MS: u64 = 1_000;

/// A key is contested if it changes again after this many recent repairs.
const CONTESTED_AFTER_REPAIRS: u32 = 5;

/// Interval between repairs of a contested key, in case the other writer has stopped.
pub(super) const CONTESTED_PAUSE_MS: u64 = 5 * 60_000;

/// The first and the longest delay before a deleted key is repaired.
const DELETION_PAUSE_FIRST_MS: u64 = 100;
const DELETION_PAUSE_MAX_MS: u64 = 60_000;

/// Deletions are repaired after this time without another, so that the garbage collector can empty its queue first.
pub const QUIET_MS: u64 = 400;

/// A key's count is reset after this time without a repair.
const FORGET_AFTER_MS: u64 = 10 * 60_000;

/// Maximum number of tracked keys.
const TRACKED_KEYS_MAX: usize = 10_000;

/// Number of recent repairs and time of the last one, by key.
#[derive(Debug, Default)]
pub struct RepairSchedule {
    by_key: HashMap<Bytes, RepairCount>,
}

#[derive(Clone, Copy, Debug)]
struct RepairCount {
    times: u32,
    last_ms: u64,
}

impl RepairCount {
    fn is_recent(&self, now_ms: u64) -> bool {
        now_ms < self.last_ms + FORGET_AFTER_MS
    }
}

impl RepairSchedule {
    /// The delay before the repair of a key that another client has just changed.
    pub fn pause_ms(&self, key: &Bytes, kind: DamageKind, now_ms: u64) -> u64 {
        match (kind, self.recent_repair_count(key, now_ms)) {
            (DamageKind::Deleted, 0) => DELETION_PAUSE_FIRST_MS,
            (DamageKind::Deleted, times) => (DELETION_PAUSE_FIRST_MS << (times + 1).min(16)).min(DELETION_PAUSE_MAX_MS),
            (_, ..IMMEDIATE_REPAIRS) => 0,
            (_, times @ ..CONTESTED_AFTER_REPAIRS) => PAUSE_FIRST_MS << (times - IMMEDIATE_REPAIRS),
            _ => CONTESTED_PAUSE_MS,
        }
    }

    /// Whether another client keeps changing the key, so that it is repaired only at long intervals.
    pub fn is_contested(&self, key: &Bytes, kind: DamageKind, now_ms: u64) -> bool {
        kind != DamageKind::Deleted && self.recent_repair_count(key, now_ms) >= CONTESTED_AFTER_REPAIRS
    }

    /// Number of recent repairs of the key.
    pub fn recent_repair_count(&self, key: &Bytes, now_ms: u64) -> u32 {
        self.by_key.get(key).filter(|entry| entry.is_recent(now_ms)).map_or(0, |entry| entry.times)
    }

    /// Whether the key was repaired in the last `ms` milliseconds.
    pub(super) fn was_repaired_within(&self, key: &Bytes, ms: u64, now_ms: u64) -> bool {
        self.by_key.get(key).is_some_and(|entry| now_ms < entry.last_ms + ms)
    }

    /// Number of keys with at least `times` recent repairs.
    pub(super) fn count_keys_repaired_at_least(&self, times: u32, now_ms: u64) -> u64 {
        self.by_key.values().filter(|entry| entry.times >= times && entry.is_recent(now_ms)).count() as u64
    }

    pub fn record(&mut self, key: &Bytes, now_ms: u64) {
        self.set(key, self.recent_repair_count(key, now_ms) + 1, now_ms);
    }

    /// Sets the count, for example to the one that an earlier session stored.
    pub fn set(&mut self, key: &Bytes, times: u32, now_ms: u64) {
        if self.by_key.len() >= TRACKED_KEYS_MAX {
            // Evict the least recently repaired tenth.
            let mut last: Vec<u64> = self.by_key.values().map(|entry| entry.last_ms).collect();
            let (_, &mut old, _) = last.select_nth_unstable(TRACKED_KEYS_MAX / 10);
            self.by_key.retain(|_, entry| entry.last_ms > old);
        }
        self.by_key.insert(Bytes::copy_from_slice(key), RepairCount { times, last_ms: now_ms });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_resets_after_ten_minutes_without_a_repair() {
        let mut history = RepairSchedule::default();
        let key = Bytes::from_static(b"k");
        history.record(&key, 1_000);
        history.record(&key, 2_000);
        assert_eq!((history.recent_repair_count(&key, 3_000), history.count_keys_repaired_at_least(2, 3_000)), (2, 1));
        assert!(history.was_repaired_within(&key, 500, 2_499) && !history.was_repaired_within(&key, 500, 2_500));
        assert_eq!(history.recent_repair_count(&key, 2_000 + FORGET_AFTER_MS), 0);
        history.record(&key, 2_000 + FORGET_AFTER_MS);
        assert_eq!(history.recent_repair_count(&key, 2_000 + FORGET_AFTER_MS), 1);
    }

    #[test]
    fn contested_key_is_repaired_at_once_after_ten_quiet_minutes() {
        let key = Bytes::from_static(b"/registry/configmaps/shop/settings");
        let mut schedule = RepairSchedule::default();
        let pauses = [(); 6].map(|()| {
            let pause = schedule.pause_ms(&key, DamageKind::Edited, 0);
            schedule.record(&key, 0);
            pause
        });
        assert_eq!(pauses, [0, 0, 1_000, 2_000, 4_000, CONTESTED_PAUSE_MS]);
        assert!(schedule.is_contested(&key, DamageKind::Edited, FORGET_AFTER_MS - 1));
        assert!(!schedule.is_contested(&key, DamageKind::Edited, FORGET_AFTER_MS));
        assert_eq!(schedule.pause_ms(&key, DamageKind::Edited, FORGET_AFTER_MS), 0);
    }
}
