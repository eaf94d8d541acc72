//! Finds the keys that the standby would lose if a copy were approved.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::approval::{ApprovalRequest, Evidence, Topic};
use etcd_sync_core::link::provenance::{Origin, OriginBounds};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content::{self, Kinds, NAMESPACES};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_session::{crd_objects_directory, directory_of};

/// How a key of the standby would be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Deleted,
    /// Deleted, unless the standby's history shows that the key is local.
    Undecided,
    /// Replaced by the primary's value.
    Replaced,
}

/// The values of one key. That of a waiting entry has the key of its object.
#[derive(Clone, Copy)]
pub struct Versions<'a> {
    pub waiting: Option<&'a KeyValue>,
    pub live: Option<&'a KeyValue>,
    pub primary: Option<&'a KeyValue>,
}

impl<'a> Versions<'a> {
    /// Merges lists that are sorted by key.
    pub fn join(waiting: &'a [KeyValue], live: &'a [KeyValue], primary: &'a [KeyValue]) -> Vec<Self> {
        let versions = |key: &Bytes| {
            let find = |kvs: &'a [KeyValue]| kvs.binary_search_by(|kv| kv.key.cmp(key)).ok().map(|index| &kvs[index]);
            Versions { waiting: find(waiting), live: find(live), primary: find(primary) }
        };
        let keys = BTreeSet::from_iter(waiting.iter().chain(live).chain(primary).map(|kv| &kv.key));
        keys.into_iter().map(versions).collect()
    }
}

/// Decides whether a key of the standby would be lost.
#[derive(Debug)]
pub struct LossClassifier<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    /// The kinds that the primary's CRDs define.
    pub kinds: Kinds,
    /// Revisions that distinguish local keys from synchronized ones.
    pub origin_bounds: OriginBounds,
    /// The ledger of local keys.
    pub local: HashSet<Bytes>,
    /// Synchronized keys that other clients changed on the standby.
    pub edited: HashSet<Bytes>,
    pub replaced: Replaced,
    /// Set if deletion marks count as losses. The standby's controllers delete marked objects.
    pub terminating: Option<Terminating>,
}

/// Namespaces and CRDs that are being deleted, together with their contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terminating {
    namespaces: HashSet<Vec<u8>>,
    directories: HashSet<Bytes>,
}

impl Terminating {
    /// Adds a Namespace or CRD that the primary has marked or deleted.
    fn add(&mut self, scope: &Scope, key: &[u8]) {
        let Some((_, relative)) = scope.split(key) else { return };
        match crd_objects_directory(scope, key) {
            Some(directory) => drop(self.directories.insert(directory)),
            None if relative.starts_with(NAMESPACES.as_bytes()) => {
                self.namespaces.extend(namespace_of(relative).map(<[u8]>::to_vec));
            }
            None => {}
        }
    }

    fn contains(&self, scope: &Scope, key: &[u8]) -> bool {
        let namespace = scope.split(key).and_then(|(_, relative)| namespace_of(relative));
        namespace.is_some_and(|namespace| self.namespaces.contains(namespace))
            || directory_of(scope, key).is_some_and(|directory| self.directories.contains(directory))
    }
}

fn is_marked(keyring: &Keyring, kv: &KeyValue) -> bool {
    content::header(keyring, kv).is_some_and(|header| header.deleting)
}

/// Selects the differing values that count as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// All values, because the revisions of the two histories cannot be compared.
    All,
    /// Values of keys that the primary has recreated since this revision.
    Recreated(PrimaryRevision),
    /// Objects whose key has another object on the primary.
    OtherObjects,
    /// Values that the primary last changed at or before `floor`, so that older data replaces newer data.
    ByOlder {
        floor: PrimaryRevision,
        /// Ignore keys that other clients edited on the standby, because a repair is not a loss.
        unedited_only: bool,
    },
}

impl Replaced {
    pub fn of(request: &ApprovalRequest, checkpoint: &Checkpoint) -> Self {
        // If the checkpoint's revision is only partly applied, use the revision before it.
        let floor = checkpoint.revision - Revision::from(checkpoint.offset > 0);
        let is_same = checkpoint.primary == request.primary
            && floor > PrimaryRevision::ZERO
            && checkpoint.phase != Phase::FirstSync;
        match request.topic {
            _ if is_same && matches!(request.evidence, Evidence::Orphans { .. }) => Replaced::OtherObjects,
            Topic::Deletions | Topic::Brake if is_same => Replaced::ByOlder { floor, unedited_only: true },
            Topic::Unproved if is_same => Replaced::ByOlder { floor, unedited_only: false },
            _ => Replaced::All,
        }
    }
}

impl LossClassifier<'_> {
    /// Records the kind that a CRD defines, and whether a CRD or Namespace is terminating.
    pub fn learn(&mut self, Versions { live, primary, .. }: Versions<'_>) {
        let is_crd = |kv: &&KeyValue| content::crd_name(self.scope, &kv.key).is_some();
        if let Some(Ok(plain)) = primary.filter(is_crd).map(|crd| self.keyring.decrypt(&crd.key, &crd.value)) {
            self.kinds.learn(&plain);
        }
        let Some(terminating) = &mut self.terminating else { return };
        match (live.filter(is_crd), primary) {
            (_, Some(marked)) if is_marked(self.keyring, marked) => terminating.add(self.scope, &marked.key),
            (Some(deleted), None) => terminating.add(self.scope, &deleted.key),
            _ => {}
        }
    }

    /// Whether the key belongs to a Namespace or CRD that is known to be terminating.
    pub fn is_terminating(&self, key: &[u8]) -> bool {
        self.terminating.as_ref().is_some_and(|terminating| terminating.contains(self.scope, key))
    }

    /// The value that would be lost. A waiting one takes precedence over a live one, because a key is saved only once.
    pub fn loss<'v>(&self, Versions { waiting, live, primary }: Versions<'v>) -> Option<(&'v KeyValue, Loss)> {
        if let Some(waiting) = waiting
            && let Some(loss) = primary.map_or(Some(Loss::Deleted), |_| self.classify(waiting, primary))
        {
            return Some((waiting, loss));
        }
        let is_in_scope = |kv: &&KeyValue| self.scope.decide_kv(kv) == Decision::InScope;
        let live = live.filter(is_in_scope)?;
        Some((live, self.classify(live, primary.filter(is_in_scope))?))
    }

    /// Classifies a key in scope. Returns `None` if its value is not lost.
    pub fn classify(&self, standby: &KeyValue, primary: Option<&KeyValue>) -> Option<Loss> {
        let has_mark = self.terminating.is_some() && primary.is_some_and(|kv| is_marked(self.keyring, kv));
        if has_mark || self.is_terminating(&standby.key) {
            return Some(Loss::Deleted);
        }
        let Some(primary) = primary else {
            let in_ledger = self.local.contains(&standby.key);
            return match self.origin_bounds.origin(in_ledger, standby) {
                Origin::Local => None,
                Origin::Synchronized => Some(Loss::Deleted),
                Origin::NeedsLookup => Some(Loss::Undecided),
            };
        };
        let counts_as_lost = match self.replaced {
            Replaced::All => true,
            Replaced::OtherObjects => {
                let uid = |kv| content::header(self.keyring, kv).map(|header| header.uid);
                uid(primary) != uid(standby)
            }
            Replaced::Recreated(since) => PrimaryRevision(primary.create_revision) > since,
            Replaced::ByOlder { floor, unedited_only } => {
                PrimaryRevision(primary.mod_revision) <= floor && (!unedited_only || self.is_untouched(standby))
            }
        };
        let is_replaced = counts_as_lost
            && standby.value != primary.value
            && !content::is_filtered(self.scope, &self.kinds, self.keyring, primary);
        is_replaced.then_some(Loss::Replaced)
    }

    fn is_untouched(&self, standby: &KeyValue) -> bool {
        StandbyRevision(standby.mod_revision) <= self.origin_bounds.seen
            && !self.edited.contains(&standby.key)
            && !self.local.contains(&standby.key)
    }
}
