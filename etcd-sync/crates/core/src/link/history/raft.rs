//! Detects a restore from a cluster's Raft status.
//!
//! Every revision takes a log entry, so the distance (applied index minus revision) never falls within one log. A
//! restore from a snapshot begins a new log. The distance cannot be read atomically, only bounded by two statuses of
//! one member.

use serde::{Deserialize, Serialize};

use crate::etcd::kv::Revision;
use crate::etcd::raft::RaftReading;

/// High-water marks of a Raft log. All readings must come from the same history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RaftMark {
    /// Lower bound of the distance (applied index minus revision): the highest that any reading has given.
    pub distance: i64,
    /// The highest applied index.
    pub index: u64,
    pub revision: Revision,
}

/// How a reading contradicts a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Contradiction {
    #[error("its revision went back from {seen} to {now}")]
    RevisionBack { now: Revision, seen: Revision },
    #[error("its Raft log went back from entry {seen} to {now}")]
    IndexBack { now: u64, seen: u64 },
    /// The applied index minus the revision was at least `seen`, and is at most `now`.
    #[error("its Raft log differs from the recorded one (applied index minus revision fell from {seen} to {now})")]
    DistanceFell { now: i64, seen: i64 },
}

impl RaftMark {
    pub fn of(reading: &RaftReading) -> Self {
        RaftMark {
            distance: reading.index_offset_min(),
            index: reading.second.applied_index,
            revision: reading.second.revision,
        }
    }

    /// Raises the marks with a reading of the same history.
    pub fn update(&mut self, reading: &RaftReading) {
        let new = RaftMark::of(reading);
        self.distance = self.distance.max(new.distance);
        self.index = self.index.max(new.index);
        self.revision = self.revision.max(new.revision);
    }

    /// How a reading contradicts the mark, if it does.
    pub fn contradiction(&self, reading: &RaftReading) -> Option<Contradiction> {
        /// Tolerance for the entry that is being applied, whose revision may be visible before its index.
        const SLACK: i64 = 1;
        let RaftReading { first, second, .. } = reading;
        if second.revision < self.revision {
            return Some(Contradiction::RevisionBack { now: second.revision, seen: self.revision });
        }
        if second.applied_index < self.index {
            return Some(Contradiction::IndexBack { now: second.applied_index, seen: self.index });
        }
        let upper = reading.index_offset_max();
        debug_assert!(first.revision <= second.revision, "one member, one connection: revisions do not go back");
        (upper < self.distance - SLACK).then_some(Contradiction::DistanceFell { now: upper, seen: self.distance })
    }
}

/// Tracks the Raft readings of one cluster.
///
/// A member that has just received a snapshot reports a stale index until it applies the next entry. So a contradiction
/// proves a different history only if the same member repeats it at a higher applied index. A revision that is too low
/// only needs to be read twice, because the index of an idle cluster does not advance.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    mark: Option<RaftMark>,
    suspect: Option<(RaftReading, Contradiction)>,
}

impl Observer {
    pub fn new(mark: Option<RaftMark>) -> Self {
        Observer { mark, suspect: None }
    }

    pub fn mark(&self) -> Option<RaftMark> {
        self.mark
    }

    /// The unconfirmed contradiction of the last reading. The caller should read again soon.
    pub fn suspicion(&self) -> Option<Contradiction> {
        self.suspect.map(|(_, contradiction)| contradiction)
    }

    /// Records a reading. Returns the contradiction if it proves a different history.
    pub fn observe(&mut self, reading: &RaftReading) -> Option<Contradiction> {
        let Some(mark) = &mut self.mark else {
            self.mark = Some(RaftMark::of(reading));
            return None;
        };
        let Some(contradiction) = mark.contradiction(reading) else {
            mark.update(reading);
            self.suspect = None;
            return None;
        };
        let Some((before, _)) = self.suspect.filter(|(before, _)| before.member == reading.member) else {
            self.suspect = Some((*reading, contradiction));
            return None;
        };
        let moved = reading.second.applied_index > before.second.applied_index;
        (moved || matches!(contradiction, Contradiction::RevisionBack { .. })).then_some(contradiction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::raft::RaftStatus;

    fn reading(member: u64, first: (Revision, u64), second: (Revision, u64)) -> RaftReading {
        let status = |(revision, applied_index)| RaftStatus { revision, applied_index };
        RaftReading { member, first: status(first), second: status(second) }
    }

    fn quiet(revision: Revision, index: u64) -> RaftReading {
        reading(1, (revision, index), (revision, index))
    }

    #[test]
    fn reading_bounds_the_gap_between_raft_index_and_revision() {
        // Ten entries were applied between the two statuses.
        let reading = reading(1, (100, 109), (110, 119));
        assert_eq!((reading.index_offset_min(), reading.index_offset_max()), (-1, 19));
    }

    #[test]
    fn restore_is_confirmed_by_a_second_reading_with_a_higher_index() {
        let mut observer = Observer::new(None);
        assert_eq!(observer.observe(&quiet(201, 210)), None);
        // The cluster was restored. Its revision and its applied index are both higher than in any earlier reading.
        assert_eq!(observer.observe(&quiet(1_000_201, 1_211)), None);
        assert!(observer.suspicion().is_some());
        assert_eq!(observer.observe(&quiet(1_000_201, 1_211)), None, "it has not moved");
        let proof = observer.observe(&quiet(1_000_202, 1_212));
        assert_eq!(proof, Some(Contradiction::DistanceFell { now: -998_990, seen: 9 }));
        // The contradicting readings have not changed the mark.
        assert_eq!(observer.mark(), Some(RaftMark { distance: 9, index: 210, revision: 201 }));
    }

    #[test]
    fn suspected_restore_is_not_confirmed_by_a_different_member() {
        let mut observer = Observer::new(Some(RaftMark { distance: 9, index: 210, revision: 201 }));
        assert_eq!(observer.observe(&reading(1, (300, 20), (300, 20))), None);
        assert_eq!(observer.observe(&reading(2, (301, 21), (301, 21))), None);
        assert_eq!(observer.observe(&reading(2, (302, 311), (302, 311))), None);
        assert_eq!(observer.suspicion(), None);
    }

    #[test]
    fn lower_revision_on_an_idle_cluster_is_confirmed_by_a_second_reading() {
        let mut observer = Observer::new(Some(RaftMark { distance: 9, index: 210, revision: 201 }));
        assert_eq!(observer.observe(&quiet(150, 5)), None);
        assert_eq!(observer.observe(&quiet(150, 5)), Some(Contradiction::RevisionBack { now: 150, seen: 201 }));
    }

    #[test]
    fn index_to_revision_gap_shrinking_by_one_is_not_a_restore() {
        let mut observer = Observer::new(None);
        for (revision, index) in [(10, 20), (11, 21), (11, 25), (30, 44), (31, 44)] {
            assert_eq!(observer.observe(&quiet(revision, index)), None);
            assert_eq!(observer.suspicion(), None, "at {revision}");
        }
        assert_eq!(observer.mark().unwrap().distance, 14);
    }
}
