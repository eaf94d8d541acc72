//! Saves the edits that clients made on the standby while the primary was unreachable.

use std::collections::HashMap;

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_session::batch::BatchLimits;
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};

use crate::damage::Damaged;

/// An existing saved value in the standby's etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedValue {
    pub bytes: u64,
    /// Whether a new edit of the same key may replace this value. True if the value is an earlier edit, or an object
    /// that the standby's own installation created.
    pub is_replaceable: bool,
}

/// Splits damaged keys into those that may be repaired, and edits that must stay because they cannot be saved.
/// Deletions and deletion marks need no space.
pub fn partition_by_backup_capacity(
    mut store: HashMap<Bytes, SavedValue>,
    damaged: Vec<Damaged>,
) -> (Vec<Damaged>, Vec<Damaged>) {
    let mut bytes: u64 = store.values().map(|value| value.bytes).sum();
    damaged.into_iter().partition(|one| {
        let Some(edit) = &one.edit else { return true };
        let key = &one.before.key;
        let size = edit.len() as u64;
        let (has_slot, freed) = match store.get(key) {
            Some(earlier) => (earlier.is_replaceable, earlier.bytes),
            None => ((store.len() as u64) < SAVED_KEYS_MAX, 0),
        };
        let fits_transaction = edit.len() + one.before.value.len() + 4 * key.len() <= BatchLimits::DEFAULT.bytes;
        let is_admitted = has_slot && fits_transaction && bytes - freed + size <= SAVED_BYTES_MAX;
        if is_admitted {
            bytes = bytes - freed + size;
            store.insert(key.clone(), SavedValue { bytes: size, is_replaceable: true });
        }
        is_admitted
    })
}

/// A transaction that records edits which stay in place. `None` records that a key needs no repair any more.
pub fn record_edits_txn(keys: &StateKeys, entries: &[(Bytes, Option<Damage>)]) -> Txn {
    let put = |(key, damage): &(Bytes, Option<Damage>)| {
        let value = damage.as_ref().map(Damage::encode).unwrap_or_default();
        Op::Put { key: keys.edited_entry(key), value, lease: 0 }
    };
    Txn { compares: vec![is_standby(keys)], success: entries.iter().map(put).collect(), failure: vec![] }
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::etcd::kv::KeyValue;
    use etcd_sync_core::link::foreign::DamageKind;
    use etcd_sync_core::revision::PrimaryRevision;
    use etcd_sync_core::revision::StandbyRevision;

    use super::*;

    fn damaged(key: &'static str, edit: Option<usize>) -> Damaged {
        let before = KeyValue { key: key.into(), value: "v".into(), create_revision: 1, mod_revision: 1, lease: 0 };
        let touch = if edit.is_some() { DamageKind::Edited } else { DamageKind::Deleted };
        Damaged {
            before,
            damage_kind: touch,
            current_revision: StandbyRevision(2),
            edit: edit.map(|size| vec![0; size].into()),
            finished: None,
            existed_at: PrimaryRevision::ZERO,
        }
    }

    fn left(store: &[(Bytes, SavedValue)], damaged: Vec<Damaged>) -> Vec<Bytes> {
        partition_by_backup_capacity(store.iter().cloned().collect(), damaged)
            .1
            .into_iter()
            .map(|one| one.before.key)
            .collect()
    }

    #[test]
    fn full_backup_store_prevents_reverting_edits_but_not_restoring_deleted_keys() {
        let value = SavedValue { bytes: 1, is_replaceable: true };
        let store: Vec<_> = (1..SAVED_KEYS_MAX).map(|n| (Bytes::from(n.to_string()), value)).collect();
        let all = vec![damaged("a", Some(1)), damaged("b", Some(1)), damaged("c", None), damaged("1", Some(1))];
        assert_eq!(left(&store, all), ["b"]);
        let store = [("x".into(), SavedValue { bytes: SAVED_BYTES_MAX - 10, is_replaceable: true })];
        assert_eq!(left(&store, vec![damaged("a", Some(6)), damaged("b", Some(6))]), ["b"]);
    }

    #[test]
    fn edit_is_not_reverted_if_its_backup_would_overwrite_another_or_is_too_large() {
        let store = [("a".into(), SavedValue { bytes: 1, is_replaceable: false })];
        let all = vec![damaged("a", Some(1)), damaged("b", Some(BatchLimits::DEFAULT.bytes))];
        assert_eq!(left(&store, all), ["a", "b"]);
    }
}
