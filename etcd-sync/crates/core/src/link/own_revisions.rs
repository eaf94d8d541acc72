//! The standby's revisions that the synchronizer is known to have written. The ledger of local keys never covers the
//! latest commits or a running copy. Without this list, their keys would have an unknown origin once the history is
//! compacted.

use serde::{Deserialize, Serialize};

use crate::revision::StandbyRevision;

/// Maximum number of ranges in the checkpoint, which every commit writes and compares. Streaming needs two or three.
const RECORDED_RANGES_MAX: usize = 16;

/// Sorted, inclusive ranges of revisions that the synchronizer wrote. The list may be incomplete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRevisions(Vec<(StandbyRevision, StandbyRevision)>);

impl OwnRevisions {
    /// Adds a revision, and merges adjacent ranges.
    pub fn add(&mut self, revision: StandbyRevision) {
        let at = self.0.partition_point(|range| range.1 + 1 < revision);
        let touching = self.0[at..].iter().take_while(|range| range.0 <= revision + 1).count();
        let joined = self.0.drain(at..at + touching);
        let range = joined.fold((revision, revision), |all, range| (all.0.min(range.0), all.1.max(range.1)));
        self.0.insert(at, range);
    }

    /// Drops the ranges that end at or before `seen`. The ledger of local keys is complete up to that revision, so they
    /// are no longer needed.
    pub fn forget_until(&mut self, seen: StandbyRevision) {
        self.0.retain(|range| range.1 > seen);
    }

    /// The oldest ranges after `seen`, as many as a checkpoint stores.
    pub fn to_record(&self, seen: StandbyRevision) -> OwnRevisions {
        OwnRevisions(self.0.iter().filter(|range| range.1 > seen).take(RECORDED_RANGES_MAX).copied().collect())
    }

    pub fn iter(&self) -> impl Iterator<Item = StandbyRevision> {
        self.0.iter().flat_map(|&(first, last)| first.get()..=last.get()).map(StandbyRevision)
    }

    pub fn contains(&self, revision: StandbyRevision) -> bool {
        self.0.get(self.0.partition_point(|range| range.1 < revision)).is_some_and(|range| range.0 <= revision)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<StandbyRevision> for OwnRevisions {
    fn from_iter<I: IntoIterator<Item = StandbyRevision>>(revisions: I) -> Self {
        let mut own = OwnRevisions::default();
        revisions.into_iter().for_each(|revision| own.add(revision));
        own
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn set_contains_exactly_the_added_revisions(added in prop::collection::vec(1..100_i64, 0..60)) {
            let mut own = OwnRevisions::default();
            added.iter().for_each(|&revision| own.add(StandbyRevision(revision)));
            prop_assert!((0..=100).all(|revision| added.contains(&revision) == own.contains(StandbyRevision(revision))));
            prop_assert!(own.0.windows(2).all(|ranges| ranges[0].1 + 1 < ranges[1].0));
            prop_assert!(own.to_record(StandbyRevision::ZERO).0.len() <= RECORDED_RANGES_MAX);
        }
    }

    #[test]
    fn adjacent_revisions_merge_and_record_omits_ranges_before_the_cutoff() {
        let mut own = OwnRevisions::default();
        [7, 5, 9, 6].into_iter().for_each(|revision| own.add(StandbyRevision(revision)));
        assert_eq!(serde_json::to_string(&own.to_record(StandbyRevision(6))).unwrap(), "[[5,7],[9,9]]");
        assert_eq!(own.to_record(StandbyRevision(7)).0, [(StandbyRevision(9), StandbyRevision(9))]);
    }
}
