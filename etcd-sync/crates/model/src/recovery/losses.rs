//! Finds the keys that the standby would lose if a copy were approved.

use std::collections::HashSet;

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
    /// Adds the object if it is a Namespace or CRD with a deletion mark.
    pub fn add_if_marked(&mut self, scope: &Scope, keyring: &Keyring, primary: &KeyValue) {
        if is_marked(keyring, primary) {
            self.add(scope, &primary.key);
        }
    }

    /// Adds a Namespace or CRD that the primary has marked or deleted.
    pub fn add(&mut self, scope: &Scope, key: &[u8]) {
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
    /// Classifies a key in scope. Returns `None` if its value is not lost.
    pub fn classify(&self, standby: &KeyValue, primary: Option<&KeyValue>) -> Option<Loss> {
        if let Some(terminating) = &self.terminating
            && (terminating.contains(self.scope, &standby.key) || primary.is_some_and(|kv| is_marked(self.keyring, kv)))
        {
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

    /// Checks the scope by key and lease, without the content.
    pub fn is_in_scope(&self, kv: &KeyValue) -> bool {
        self.scope.decide_kv(kv) == Decision::InScope
    }

    fn is_untouched(&self, standby: &KeyValue) -> bool {
        StandbyRevision(standby.mod_revision) <= self.origin_bounds.seen
            && !self.edited.contains(&standby.key)
            && !self.local.contains(&standby.key)
    }
}
