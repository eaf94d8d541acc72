//! Limits on the data that a resync may remove without an approval.

/// Limits of the values saved on the standby, by all copies together.
pub const SAVED_KEYS_MAX: u64 = 1_000;
pub const SAVED_BYTES_MAX: u64 = 16 << 20;

/// Losing this share of all synchronized keys needs an approval, in a store of at least this many keys.
const NEARLY_ALL_PERCENT: u64 = 90;
const NEARLY_ALL_KEYS_MIN: u64 = 20;

/// The limit on deletions of one resync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletionLimits {
    /// Number of deletions that is always allowed.
    pub count: u64,
    /// Percentage of the synchronized keys that is always allowed.
    pub percent: u64,
}

impl DeletionLimits {
    /// Whether `deletions` out of `scope` keys may be done without a further confirmation.
    pub fn allows(&self, deletions: u64, scope: u64) -> bool {
        deletions <= self.count.max(scope * self.percent / 100)
    }

    /// Whether `losses` are nearly all synchronized keys. That needs an approval even in a store that is smaller than
    /// `count`.
    pub fn is_nearly_all(&self, losses: u64, synchronized: u64) -> bool {
        synchronized >= NEARLY_ALL_KEYS_MIN
            && losses * 100 >= synchronized * NEARLY_ALL_PERCENT
            && self.percent < NEARLY_ALL_PERCENT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_of_a_near_total_deletion_applies_to_twenty_or_more_keys() {
        let limits = DeletionLimits { count: 1_000, percent: 10 };
        for (losses, synchronized, expected) in
            [(18, 20, true), (20, 20, true), (17, 20, false), (19, 19, false), (0, 0, false)]
        {
            assert_eq!(limits.is_nearly_all(losses, synchronized), expected, "{losses} of {synchronized}");
        }
        assert!(!DeletionLimits { percent: 90, ..limits }.is_nearly_all(20, 20));
    }
}
