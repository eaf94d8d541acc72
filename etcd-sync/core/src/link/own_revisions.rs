//! Revisions of the standby that are known to be ours without its history. The record of local keys always ends before the last
//! commits; after a long outage their history is compacted, and the keys that they made would be of unknown origin.

use serde::{Deserialize, Serialize};

use crate::etcd::kv::Revision;

/// Every commit writes and compares them. A stream needs two or three; of more, the oldest are kept.
const RUNS_MAX: usize = 16;

/// Some of our revisions, as sorted runs (first, last). One that is not among them may be ours too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRevisions(Vec<(Revision, Revision)>);

impl OwnRevisions {
    /// A transaction with one of our marks was applied at this revision.
    pub fn add(&mut self, revision: Revision) {
        self.0.insert(self.0.partition_point(|run| run.0 < revision), (revision, revision));
        self.0.dedup_by(|next, run| {
            let joins = next.0 <= run.1 + 1;
            run.1 = if joins { run.1.max(next.1) } else { run.1 };
            joins
        });
        self.0.truncate(RUNS_MAX);
    }

    /// Drops the runs that end at or before `seen`: the record of local keys tells about those.
    pub fn forget_until(&mut self, seen: Revision) {
        self.0.retain(|run| run.1 > seen);
    }

    /// Whether the revision is among them.
    pub fn holds(&self, revision: Revision) -> bool {
        self.0.iter().any(|&(first, last)| (first..=last).contains(&revision))
    }

    /// Whether none is known.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_holds_only_what_was_added_and_all_of_a_few(added in prop::collection::vec(1..100_i64, 0..60)) {
            let mut own = OwnRevisions::default();
            added.iter().for_each(|&revision| own.add(revision));
            prop_assert!(own.0.len() <= RUNS_MAX);
            prop_assert!((0..=100).all(|revision| added.contains(&revision) || !own.holds(revision)));
            prop_assert!(added.len() > RUNS_MAX || added.iter().all(|&revision| own.holds(revision)));
        }
    }

    #[test]
    fn neighbours_make_one_run_until_it_is_seen() {
        let mut own = OwnRevisions::default();
        [7, 5, 9, 6].into_iter().for_each(|revision| own.add(revision));
        assert_eq!(serde_json::to_string(&own).unwrap(), "[[5,7],[9,9]]");
        own.forget_until(7);
        assert_eq!(own.0, [(9, 9)]);
    }
}
