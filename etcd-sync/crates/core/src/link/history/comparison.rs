//! Compares the history record with the primary's current keys.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::record::{HistoryRecord, Sample};
use crate::etcd::kv::{KeyValue, Revision};
use crate::link::witness::content_hash;
use crate::revision::{PrimaryRevision, StandbyRevision};

/// A recorded key as the primary has it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyState {
    pub create_revision: Revision,
    pub mod_revision: Revision,
    /// [`content_hash`] of its value.
    pub hash: String,
}

impl KeyState {
    pub fn of(kv: &KeyValue) -> Self {
        KeyState { create_revision: kv.create_revision, mod_revision: kv.mod_revision, hash: content_hash(&kv.value) }
    }
}

/// The current state of a recorded key, or `None` if the primary no longer has it.
pub type ObservedKey = Option<KeyState>;

/// The primary's current state of each key in the history record.
pub type ObservedKeys = HashMap<String, ObservedKey>;

/// Result of comparing the primary's history with the recorded one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryComparison {
    Different(KeyConflict),
    /// The histories match up to a revision.
    Same {
        /// Proved up to this revision of the primary.
        revision: PrimaryRevision,
        /// The standby's data up to this standby revision came from the matching part. 0 if unknown.
        standby_revision: StandbyRevision,
    },
    /// No recorded key confirms or contradicts the history.
    Unknown,
}

/// A key whose revision on the primary (`found`) is impossible in the recorded history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum KeyConflict {
    #[error("{key} is unchanged since revision {found}, but another value was recorded at revision {recorded}")]
    Changed { key: String, found: Revision, recorded: Revision },
    #[error("{key} was created at revision {found}, but its recorded creation revision is {recorded}")]
    Created { key: String, found: Revision, recorded: Revision },
}

pub fn compare_with_record(record: &HistoryRecord, observed: &ObservedKeys) -> HistoryComparison {
    let found = |key: &str| observed.get(key).and_then(Option::as_ref);
    let mut revision = PrimaryRevision::ZERO;
    let mut standby_revision = StandbyRevision::ZERO;
    let mut record_match = |entry_revision: PrimaryRevision, entry_standby_revision: StandbyRevision| {
        revision = revision.max(entry_revision);
        standby_revision = standby_revision.max(entry_standby_revision);
    };
    for entry in &record.changed {
        let Some(now) = found(&entry.key) else { continue };
        if PrimaryRevision(now.mod_revision) == entry.revision && now.hash == entry.hash {
            record_match(entry.revision, entry.standby_revision);
        } else if PrimaryRevision(now.mod_revision) <= record.revision {
            let key = entry.key.clone();
            let recorded = record.revision.get();
            return HistoryComparison::Different(KeyConflict::Changed { key, found: now.mod_revision, recorded });
        }
    }
    for entry in &record.created {
        let Some(now) = found(&entry.key) else { continue };
        if PrimaryRevision(now.create_revision) == entry.revision {
            record_match(entry.revision, entry.standby_revision);
        } else if PrimaryRevision(now.create_revision) <= record.revision {
            let key = entry.key.clone();
            let recorded = entry.revision.get();
            return HistoryComparison::Different(KeyConflict::Created { key, found: now.create_revision, recorded });
        }
    }
    match revision {
        PrimaryRevision::ZERO => HistoryComparison::Unknown,
        revision => HistoryComparison::Same { revision, standby_revision },
    }
}

/// The recorded keys that are unchanged on the primary.
pub fn unchanged_keys(record: &HistoryRecord, observed: &ObservedKeys) -> (Vec<Sample>, Vec<Sample>) {
    let found = |key: &str| observed.get(key).and_then(Option::as_ref);
    let is_unchanged = |entry: &&Sample| {
        found(&entry.key)
            .is_some_and(|now| PrimaryRevision(now.mod_revision) == entry.revision && now.hash == entry.hash)
    };
    let is_same_object =
        |entry: &&Sample| found(&entry.key).is_some_and(|now| PrimaryRevision(now.create_revision) == entry.revision);
    let changed = record.changed.iter().filter(is_unchanged).cloned().collect();
    (changed, record.created.iter().filter(is_same_object).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::cluster_id::ClusterId;
    use common_text::UnixMs;

    fn record() -> HistoryRecord {
        let changed = |key: &str, revision, standby_revision| Sample {
            key: key.into(),
            revision,
            hash: content_hash(key.as_bytes()),
            standby_revision,
        };
        let created = |key, revision, standby_revision| Sample {
            hash: String::new(),
            ..changed(key, revision, standby_revision)
        };
        HistoryRecord {
            format: HistoryRecord::FORMAT,
            primary: ClusterId(0xc1),
            primary_raft: None,
            standby_raft: None,
            revision: PrimaryRevision(100),
            consistent: PrimaryRevision(100),
            changed: vec![
                changed("a", PrimaryRevision(98), StandbyRevision(500)),
                changed("b", PrimaryRevision(70), StandbyRevision(400)),
            ],
            created: vec![created("c", PrimaryRevision(90), StandbyRevision(450))],
            at_ms: UnixMs::ZERO,
        }
    }

    fn observed_keys(all: &[(&str, Revision, Revision, &str)]) -> ObservedKeys {
        let one = |&(key, create_revision, mod_revision, value): &(&str, Revision, Revision, &str)| {
            let found = KeyState { create_revision, mod_revision, hash: content_hash(value.as_bytes()) };
            (key.to_owned(), Some(found))
        };
        all.iter().map(one).collect()
    }

    #[test]
    fn history_matches_up_to_the_newest_unchanged_key() {
        let same = |revision, standby_revision| HistoryComparison::Same { revision, standby_revision };
        let compare = |all: &[(&str, Revision, Revision, &str)]| compare_with_record(&record(), &observed_keys(all));
        assert_eq!(compare(&[("a", 1, 98, "a"), ("b", 1, 70, "b")]), same(PrimaryRevision(98), StandbyRevision(500)));
        // Key `a` has changed since the record, so only `b` counts.
        assert_eq!(compare(&[("a", 1, 140, "x"), ("b", 1, 70, "b")]), same(PrimaryRevision(70), StandbyRevision(400)));
        // Re-encryption has changed every key, so only the creation revision counts.
        assert_eq!(
            compare(&[("a", 1, 140, "x"), ("b", 1, 141, "y"), ("c", 90, 142, "z")]),
            same(PrimaryRevision(90), StandbyRevision(450))
        );
        assert_eq!(compare(&[("a", 1, 140, "x"), ("c", 130, 142, "z")]), HistoryComparison::Unknown);
        assert_eq!(compare(&[]), HistoryComparison::Unknown, "what is absent proves nothing");
    }

    #[test]
    fn conflicting_key_before_the_record_proves_a_different_history() {
        for other in [
            ("a", 1, 60, "older"),
            ("a", 1, 98, "other"),
            ("b", 1, 100, "b"),
            ("c", 89, 89, "created earlier"),
            ("c", 95, 95, "created later, before the record"),
        ] {
            let result = compare_with_record(&record(), &observed_keys(&[("a", 1, 98, "a"), other]));
            let result_alone = compare_with_record(&record(), &observed_keys(&[other]));
            assert!(matches!(result_alone, HistoryComparison::Different(_)), "{other:?}: {result:?}");
        }
        assert!(!matches!(
            compare_with_record(&record(), &observed_keys(&[("a", 1, 101, "later")])),
            HistoryComparison::Different(_)
        ));
    }
}
