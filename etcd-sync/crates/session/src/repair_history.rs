//! Counts the recent repairs of each key, for back-off.

use std::collections::HashMap;

use bytes::Bytes;

/// A key's count is reset after this time without a repair.
const FORGET_AFTER_MS: u64 = 10 * 60_000;

/// Maximum number of tracked keys.
const TRACKED_KEYS_MAX: usize = 10_000;

/// Number of recent repairs and time of the last one, by key.
#[derive(Debug, Default)]
pub(super) struct RepairHistory {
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

impl RepairHistory {
    /// Number of recent repairs of the key.
    pub(super) fn recent_repair_count(&self, key: &Bytes, now_ms: u64) -> u32 {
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

    pub(super) fn record(&mut self, key: &Bytes, now_ms: u64) {
        self.set(key, self.recent_repair_count(key, now_ms) + 1, now_ms);
    }

    /// Sets the count, for example to the one that an earlier session stored.
    pub(super) fn set(&mut self, key: &Bytes, times: u32, now_ms: u64) {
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
        let mut history = RepairHistory::default();
        let key = Bytes::from_static(b"k");
        history.record(&key, 1_000);
        history.record(&key, 2_000);
        assert_eq!((history.recent_repair_count(&key, 3_000), history.count_keys_repaired_at_least(2, 3_000)), (2, 1));
        assert!(history.was_repaired_within(&key, 500, 2_499) && !history.was_repaired_within(&key, 500, 2_500));
        assert_eq!(history.recent_repair_count(&key, 2_000 + FORGET_AFTER_MS), 0);
        history.record(&key, 2_000 + FORGET_AFTER_MS);
        assert_eq!(history.recent_repair_count(&key, 2_000 + FORGET_AFTER_MS), 1);
    }
}
