//! Detects an etcd restore by comparing the cluster with a feed's recorded history, using the synchronizer's checks.

use common_etcd_core::kv::{KeyValue, Revision};
use common_text::UnixMs;
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::history::{
    Contradiction, HistoryComparison, HistoryRecord, ObservedKeys, RaftMark, Recent, Witness, compare_with_record,
    content_hash, unchanged_keys,
};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use serde::{Deserialize, Serialize};

/// Recorded etcd state at the feed's position, used to detect a restore.
///
/// Redacted values are recorded as empty and compared only by revision, because a hash would let a database reader
/// guess them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The cluster ID, the Raft position and recent keys.
    pub record: HistoryRecord,
    /// The newest known change.
    pub witness: Option<Witness>,
}

/// The cluster's current state, read for comparison with the recorded [`Evidence`].
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The etcd cluster ID, in hexadecimal.
    pub cluster_id: String,
    /// The newest revision.
    pub revision: Revision,
    /// A contradiction between the Raft log and the record.
    pub contradiction: Option<Contradiction>,
    /// Whether etcd has the last recorded change at the recorded revision; `None` if that revision cannot be read.
    pub witness_found: Option<bool>,
    /// The current state of the recorded keys.
    pub observed_keys: ObservedKeys,
}

/// The result of [`Evidence::compare`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryMatch {
    /// The feed can resume.
    Same,
    /// Only the history up to this revision is proved. Newer rows must be compared with etcd, and a fill is needed.
    SameUpTo(Revision),
    /// The cluster was restored as `etcd-sync revisions --prepare` announced.
    AnnouncedRevisionBump,
    /// The history is different or unknown, for this reason.
    Different(String),
}

/// Keeps the evidence current while a feed runs.
#[derive(Clone, Debug, Default)]
pub struct EvidenceTracker {
    recent: Recent,
    witness: Option<Witness>,
    /// The furthest known position of the Raft log.
    pub raft: Option<RaftMark>,
}

impl Evidence {
    /// Compares the recorded and current etcd state to detect a restore. `band` is the last announced revision bump.
    pub fn compare(&self, found: &Observation, band: Option<&BandMark>, now_ms: UnixMs) -> HistoryMatch {
        let recorded_revision = self.record.revision;
        if band.is_some_and(|band| {
            band.matches_restore(StandbyRevision(found.revision), now_ms)
                && !band.matches_restore(recorded_revision.reversed(), now_ms)
        }) {
            return HistoryMatch::AnnouncedRevisionBump;
        }
        let reason = if found.cluster_id != self.record.primary.to_string() {
            format!("its etcd cluster ID changed from {} to {}", self.record.primary, found.cluster_id)
        } else if PrimaryRevision(found.revision) < recorded_revision {
            Contradiction::RevisionBack { now: found.revision, seen: recorded_revision.get() }.to_string()
        } else if let Some(contradiction) = found.contradiction {
            contradiction.to_string()
        } else {
            match (compare_with_record(&self.record, &self.comparable(&found.observed_keys)), found.witness_found) {
                (HistoryComparison::Different(conflict), _) => conflict.to_string().escape_debug().to_string(),
                (_, Some(false)) => "the last change that the catalog received is not in its history".to_owned(),
                (_, Some(true)) => return HistoryMatch::Same,
                (HistoryComparison::Same { revision, .. }, None) => return HistoryMatch::SameUpTo(revision.get()),
                // No key was ever read, so there is nothing to prove.
                _ if self.witness.is_none() && self.record.keys().next().is_none() => return HistoryMatch::SameUpTo(0),
                (HistoryComparison::Unknown, None) => {
                    "nothing proves that it has the same history as before".to_owned()
                }
            }
        };
        HistoryMatch::Different(reason)
    }

    /// The revision after which to resume the watch. If the last change is known, the watch resumes from there, so that
    /// an unexpected event up to the feed's position reveals a restore.
    pub fn watch_after(&self) -> Revision {
        self.witness
            .as_ref()
            .filter(|witness| witness.last)
            .map_or(self.record.revision.get(), |witness| witness.revision.get())
    }

    /// Returns the observed keys, with the hash of an empty value for keys whose values were withheld from the record.
    fn comparable(&self, observed_keys: &ObservedKeys) -> ObservedKeys {
        let mut observed_keys = observed_keys.clone();
        let empty = content_hash(b"");
        for entry in self.record.changed.iter().filter(|entry| entry.hash == empty) {
            if let Some(Some(found)) = observed_keys.get_mut(&entry.key) {
                found.hash.clone_from(&empty);
            }
        }
        observed_keys
    }
}

impl EvidenceTracker {
    /// Continues from stored evidence.
    pub fn resume(evidence: &Evidence, now_ms: UnixMs) -> EvidenceTracker {
        let Evidence { record, witness } = evidence.clone();
        let recent = Recent::resume(record.changed, record.created, now_ms.get());
        EvidenceTracker { recent, witness, raft: record.primary_raft }
    }

    /// Resumes after missed changes were compacted, keeping only the recorded keys that are unchanged.
    pub fn after_gap(evidence: &Evidence, observed_keys: &ObservedKeys, now_ms: UnixMs) -> EvidenceTracker {
        let (changed, created) = unchanged_keys(&evidence.record, &evidence.comparable(observed_keys));
        let recent = Recent::resume(changed, created, now_ms.get());
        EvidenceTracker { recent, witness: None, raft: evidence.record.primary_raft }
    }

    /// Records a put event. Pass an empty value if no hash of it may be stored.
    pub fn on_put(&mut self, kv: &KeyValue, now_ms: UnixMs) {
        self.recent.update_put(kv, StandbyRevision::ZERO, now_ms.get());
        self.replace_witness(witness_of(kv, true));
    }

    /// Records a delete event.
    pub fn on_delete(&mut self, key: &[u8], revision: Revision) {
        self.recent.update_delete(key, PrimaryRevision(revision));
        self.replace_witness(Witness::new(key, PrimaryRevision(revision), None, true));
    }

    /// Records a page of a full read, with empty values as in [`EvidenceTracker::on_put`].
    pub fn on_page(&mut self, kvs: &[KeyValue]) {
        self.recent.sample_page(kvs.iter());
        let witness_revision = self.witness.as_ref().map_or(0, |witness| witness.revision.get());
        if let Some(newest) =
            kvs.iter().max_by_key(|kv| kv.mod_revision).filter(|kv| kv.mod_revision > witness_revision)
        {
            self.replace_witness(witness_of(newest, false));
        }
    }

    /// The evidence to store with the rows at `revision`.
    pub fn evidence(&self, cluster_id: &str, revision: Revision, now_ms: UnixMs) -> Evidence {
        let (changed, created) = self.recent.lists(PrimaryRevision(revision));
        let record = HistoryRecord {
            format: HistoryRecord::FORMAT,
            primary: cluster_id.parse().unwrap_or_default(),
            primary_raft: self.raft,
            standby_raft: None,
            revision: PrimaryRevision(revision),
            consistent: PrimaryRevision(revision),
            changed,
            created,
            at_ms: now_ms,
        };
        Evidence { record, witness: self.witness.clone() }
    }

    /// Replaces the witness. If `new` is `None`, the old witness is kept but no longer marked as the latest change.
    fn replace_witness(&mut self, new: Option<Witness>) {
        self.witness = new.or_else(|| self.witness.take().map(|old| Witness { last: false, ..old }));
    }
}

fn witness_of(kv: &KeyValue, last: bool) -> Option<Witness> {
    let witness = Witness::new(&kv.key, PrimaryRevision(kv.mod_revision), Some(&kv.value), last)?;
    Some(Witness { hash: witness.hash.filter(|_| !kv.value.is_empty()), ..witness })
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::link::band::BAND;
    use etcd_sync_core::link::history::KeyState;

    use super::*;

    fn kv(key: &str, value: &str, revision: Revision) -> KeyValue {
        let key = key.to_owned().into();
        let value = value.to_owned().into();
        KeyValue { key, value, create_revision: revision, mod_revision: revision, lease: 0 }
    }

    /// Evidence of a feed at revision 30, recorded without the value of the key `secret`.
    fn evidence() -> Evidence {
        let mut tracker = EvidenceTracker::default();
        tracker.on_page(&[kv("plain", "one", 10), kv("secret", "", 11)]);
        tracker.on_delete(b"gone", 20);
        tracker.evidence("c1", 30, UnixMs::ZERO)
    }

    fn observation(kvs: &[KeyValue], witness_found: Option<bool>) -> Observation {
        let observed_key = |kv: &KeyValue| (String::from_utf8_lossy(&kv.key).into_owned(), Some(KeyState::of(kv)));
        let observed_keys = kvs.iter().map(observed_key).collect();
        Observation { cluster_id: "c1".into(), revision: 40, contradiction: None, witness_found, observed_keys }
    }

    #[test]
    fn unchanged_keys_rule_out_etcd_restore_up_to_their_revision() {
        let kvs = [kv("plain", "one", 10), kv("secret", "password", 11)];
        assert_eq!(evidence().compare(&observation(&kvs, Some(true)), None, UnixMs::ZERO), HistoryMatch::Same);
        assert_eq!(evidence().compare(&observation(&kvs, None), None, UnixMs::ZERO), HistoryMatch::SameUpTo(11));
        assert_eq!(evidence().watch_after(), 20);
    }

    #[test]
    fn etcd_history_counts_as_diverged_if_recorded_state_conflicts_or_is_missing() {
        let same = observation(&[kv("plain", "one", 10)], Some(true));
        for found in [
            Observation { cluster_id: "c2".into(), ..same.clone() },
            Observation { revision: 29, ..same.clone() },
            Observation { contradiction: Some(Contradiction::IndexBack { now: 1, seen: 2 }), ..same.clone() },
            Observation { witness_found: Some(false), ..same },
            observation(&[kv("plain", "other", 10)], Some(true)),
            observation(&[], None),
        ] {
            assert!(matches!(evidence().compare(&found, None, UnixMs::ZERO), HistoryMatch::Different(_)), "{found:?}");
        }
    }

    #[test]
    fn announced_revision_bump_is_accepted_for_only_one_restore() {
        let band = BandMark { format: 1, revision: StandbyRevision(25), bump: BAND, at_ms: UnixMs::ZERO };
        let found = Observation { revision: BAND + 30, ..observation(&[], None) };
        assert_eq!(evidence().compare(&found, Some(&band), UnixMs::ZERO), HistoryMatch::AnnouncedRevisionBump);
        let mut in_band = evidence();
        in_band.record.revision = PrimaryRevision(BAND + 50);
        assert!(matches!(in_band.compare(&found, Some(&band), UnixMs::ZERO), HistoryMatch::Different(_)));
        assert!(matches!(evidence().compare(&found, Some(&band), UnixMs(2 * 3_600_000)), HistoryMatch::Different(_)));
    }
}
