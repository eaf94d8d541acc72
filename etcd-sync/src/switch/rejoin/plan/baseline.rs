//! The results of a walk over both clusters that spare the next one its reads.

use std::collections::HashMap;
use std::hash::BuildHasher;

use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::content::Kinds;

use super::classify::{ClassifiedKey, Divergence, KeyClass};

/// The most equal keys that are remembered, in 13 MB. The values of any others are read again.
const EQUAL_KEYS_MAX: usize = 450_000;

/// With more keys that are not known to be equal, a scan of all values is faster.
const UNKNOWN_KEYS_MAX: usize = 20_000;

pub struct Baseline {
    pub old_kinds: Kinds,
    pub new_kinds: Kinds,
    /// The objects that waited in the new cluster at its promotion, unless that revision is gone. It had them then,
    /// although they were not live.
    pub waited: Waiting,
    /// The revision on the new cluster and [`ClassifiedKey::is_hidden`], by a hash of the key and its revision on the old one.
    equal: HashMap<u64, (Revision, bool)>,
    /// The number of the new cluster's other keys in the last walk.
    pub unknown: usize,
}

impl Baseline {
    pub fn new(old_kinds: Kinds, new_kinds: Kinds) -> Baseline {
        Baseline { old_kinds, new_kinds, waited: Waiting::default(), equal: HashMap::new(), unknown: 0 }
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
        match (one.old.as_ref().map(|old| self.id(old)), one.class, new_revision) {
            (Some(id), KeyClass::Same { .. }, Some(revision)) if self.equal.len() < EQUAL_KEYS_MAX => {
                self.equal.insert(id, (revision, one.is_hidden));
            }
            (id, ..) => {
                id.and_then(|id| self.equal.remove(&id));
                self.unknown += usize::from(new_revision.is_some());
            }
        }
    }

    /// Whether this version of the old cluster's key was equal.
    pub fn has_copy(&self, old: &KeyValue) -> bool {
        self.equal.contains_key(&self.id(old))
    }

    /// Whether a key was equal, and has changed on neither cluster. Needs no values.
    pub fn is_equal(&self, old: &KeyValue, new: &KeyValue) -> bool {
        self.equal.get(&self.id(old)).is_some_and(|(revision, _)| *revision == new.mod_revision)
    }

    /// Classifies such a key.
    pub fn unchanged(&self, old: &KeyValue, new: &KeyValue, divergence: &Divergence) -> Option<ClassifiedKey> {
        let &(_, is_hidden) = self.equal.get(&self.id(old)).filter(|_| self.is_equal(old, new))?;
        let class = KeyClass::Same { later: divergence.is_later(old) };
        let key = old.key.clone();
        Some(ClassifiedKey {
            class,
            key,
            revision: old.mod_revision,
            old: Some(old.clone()),
            is_hidden,
            ..Default::default()
        })
    }

    fn id(&self, old: &KeyValue) -> u64 {
        self.equal.hasher().hash_one((&old.key, old.mod_revision))
    }
}
