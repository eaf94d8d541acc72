//! Decides whether the response to a read is stale.

use std::sync::atomic::{AtomicI64, Ordering};

use common_etcd_core::kv::Revision;

const REPEATS_MAX: u32 = 2;

/// The highest revision in the responses to reads, writes and watches.
#[derive(Default)]
pub(crate) struct HighestRevision(AtomicI64);

impl HighestRevision {
    pub(crate) fn record(&self, revision: Revision) {
        self.0.fetch_max(revision, Ordering::Relaxed);
    }

    pub(crate) fn before_read(&self) -> ReadCheck<'_> {
        ReadCheck { highest: self, expected: self.0.load(Ordering::Relaxed), repeats: 0 }
    }
}

/// Checks the responses to one read.
pub(crate) struct ReadCheck<'a> {
    highest: &'a HighestRevision,
    /// The highest revision when the read began.
    expected: Revision,
    repeats: u32,
}

impl ReadCheck<'_> {
    pub(crate) fn accepts(&mut self, revision: Revision) -> bool {
        if revision >= self.expected {
            return true;
        }
        if self.repeats < REPEATS_MAX {
            self.repeats += 1;
            return false;
        }
        // A revision that stays low belongs to a restored cluster, which callers must be able to see.
        self.highest.0.store(revision, Ordering::Relaxed);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_is_compared_only_with_revisions_from_before_it_began() {
        let highest = HighestRevision::default();
        highest.record(10);
        let mut check = highest.before_read();
        highest.record(12);
        assert_eq!([9, 10].map(|revision| check.accepts(revision)), [false, true]);
    }

    #[test]
    fn restored_cluster_delays_only_the_first_read() {
        let highest = HighestRevision::default();
        highest.record(10);
        let mut check = highest.before_read();
        assert_eq!([3, 3, 3].map(|revision| check.accepts(revision)), [false, false, true]);
        assert!(highest.before_read().accepts(3));
    }
}
