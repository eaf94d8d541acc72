//! The results of a walk over both clusters that spare the next one its reads.

use std::collections::HashMap;
use std::hash::BuildHasher;

use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::content::Kinds;

use super::classify::{ClassifiedKey, Divergence, KeyClass};

/// The most equal keys that are remembered, in 21 MB. The values of any others are read again.
const EQUAL_KEYS_MAX: usize = 450_000;

/// With more keys that are not known to be equal, a scan of all values is faster.
const UNKNOWN_KEYS_MAX: usize = 20_000;

pub struct Baseline {
    pub old_kinds: Kinds,
    pub new_kinds: Kinds,
    /// The equal keys, by their hashes.
    equal: HashMap<u64, EqualVersions>,
    /// The number of the new cluster's other keys in the last walk.
    pub unknown: usize,
}

/// The revisions at which both clusters wrote the same value.
struct EqualVersions {
    old: Revision,
    new: Revision,
    value_hash: u64,
    /// See [`ClassifiedKey::is_hidden`].
    is_hidden: bool,
}

impl Baseline {
    pub fn new(old_kinds: Kinds, new_kinds: Kinds) -> Baseline {
        Baseline { old_kinds, new_kinds, equal: HashMap::new(), unknown: 0 }
    }

    /// Whether so few of the new cluster's values are unknown that they should be read by their keys.
    pub fn covers_most_keys(&self) -> bool {
        !self.equal.is_empty() && self.unknown <= UNKNOWN_KEYS_MAX
    }

    /// Whether the same objects are filtered in both walks.
    pub fn filters_like(&self, other: &Baseline) -> bool {
        let is_like = |a: &Kinds, b: &Kinds| a.platform == b.platform && a.filtered_owners == b.filtered_owners;
        is_like(&self.old_kinds, &other.old_kinds) && is_like(&self.new_kinds, &other.new_kinds)
    }

    /// Adds the kinds that each cluster's version of a CRD defines.
    pub fn learn_kinds(&mut self, keyring: &Keyring, old: Option<&KeyValue>, new: Option<&KeyValue>) {
        for (kinds, definition) in [(&mut self.old_kinds, old), (&mut self.new_kinds, new)] {
            if let Some(plain) = definition.and_then(|kv| keyring.decrypt(&kv.key, &kv.value).ok()) {
                kinds.learn(&plain);
            }
        }
    }

    /// Remembers whether a key is equal to its version at `new_revision` of the new cluster.
    pub fn record(&mut self, one: &ClassifiedKey, new_revision: Option<Revision>) {
        match (&one.old, one.class, new_revision) {
            (Some(old), KeyClass::Same { .. }, Some(new)) if self.equal.len() < EQUAL_KEYS_MAX => {
                let value_hash = self.hash(&old.value);
                let versions = EqualVersions { old: old.mod_revision, new, value_hash, is_hidden: one.is_hidden };
                self.equal.insert(self.hash(&old.key), versions);
            }
            (old, ..) => {
                old.as_ref().and_then(|old| self.equal.remove(&self.hash(&old.key)));
                self.unknown += usize::from(new_revision.is_some());
            }
        }
    }

    /// Follows an equal value into the old cluster's waiting `entry` for `key`, unless that has another value.
    pub fn record_waiting(&mut self, key: &[u8], entry: &KeyValue) {
        let value_hash = self.hash(&entry.value);
        if let Some(versions) = self.equal.get_mut(&self.hash(key)).filter(|known| known.value_hash == value_hash) {
            versions.old = entry.mod_revision;
        }
    }

    /// Whether this version of the old cluster's key was equal.
    pub fn has_copy(&self, old: &KeyValue) -> bool {
        self.versions(&old.key, old.mod_revision).is_some()
    }

    /// Whether a key was equal, and has changed on neither cluster. Needs no values.
    pub fn is_equal(&self, new: &KeyValue, old_revision: Revision) -> bool {
        self.versions(&new.key, old_revision).is_some_and(|versions| versions.new == new.mod_revision)
    }

    /// Classifies such a key.
    pub fn unchanged(&self, old: &KeyValue, new: &KeyValue, divergence: &Divergence) -> Option<ClassifiedKey> {
        let versions = self.versions(&old.key, old.mod_revision).filter(|versions| versions.new == new.mod_revision)?;
        let class = KeyClass::Same { later: divergence.is_later(old) };
        Some(ClassifiedKey { is_hidden: versions.is_hidden, ..ClassifiedKey::of_old(class, old.clone()) })
    }

    fn versions(&self, key: &[u8], old_revision: Revision) -> Option<&EqualVersions> {
        self.equal.get(&self.hash(key)).filter(|versions| versions.old == old_revision)
    }

    fn hash(&self, bytes: &[u8]) -> u64 {
        self.equal.hasher().hash_one(bytes)
    }
}
