//! Objects whose owners will not be on the standby.
//!
//! Source: `attemptToDeleteItem` in kubernetes/pkg/controller/garbagecollector. If none of an object's owners exists,
//! the garbage collector deletes the object. If some exist, it only removes the references to the absent ones.

use std::collections::HashSet;

use bytes::Bytes;

use super::report::ConflictCollector;
use super::uid::Uid;
use super::{Kind, Limits};
use etcd_sync_core::object::Owner;

#[derive(Debug, Default)]
pub(super) struct Owners {
    uids: HashSet<Uid>,
    filtered: HashSet<Uid>,
    uids_max: usize,
    waiting: Vec<Waiting>,
    waiting_max: usize,
    /// Number of known UIDs when `waiting` was last pruned.
    uids_at_last_prune: usize,
    /// Some UIDs were dropped, so an owner's absence cannot be proved.
    uids_overflowed: bool,
    waiting_overflowed: bool,
}

/// A dependent with owners that have not been scanned yet.
#[derive(Debug)]
struct Waiting {
    key: Bytes,
    owners: usize,
    unseen: Vec<(Uid, String)>,
}

impl Owners {
    pub fn new(limits: Limits) -> Self {
        Owners { uids_max: limits.uids, waiting_max: limits.entries, ..Owners::default() }
    }

    /// Records the UID of an object that will exist on the standby.
    pub fn add_existing_uid(&mut self, uid: &str) {
        if self.uids.len() < self.uids_max {
            self.uids.insert(Uid::of(uid));
        } else {
            self.uids_overflowed = true;
        }
    }

    pub fn add_filtered_uid(&mut self, uid: &str) {
        self.filtered.insert(Uid::of(uid));
    }

    /// Records a synchronized object.
    pub fn add_synchronized(&mut self, key: &Bytes, owners: &[Owner]) {
        let unseen = owners.iter().map(|owner| (Uid::of(&owner.uid), owner));
        let unseen = unseen.filter(|(uid, _)| !self.uids.contains(uid));
        let unseen: Vec<_> = unseen.map(|(uid, owner)| (uid, format!("{} {}", owner.kind, owner.name))).collect();
        if unseen.is_empty() {
            return;
        }
        if self.waiting.len() >= self.waiting_max {
            self.prune_resolved();
        }
        if self.waiting.len() < self.waiting_max {
            self.waiting.push(Waiting { key: key.clone(), owners: owners.len(), unseen });
        } else {
            self.waiting_overflowed = true;
        }
    }

    pub fn finish(&mut self, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        if self.uids_overflowed {
            let limit = self.uids_max;
            gaps.push(format!("More than {limit} objects were found, so the owners of some were not checked."));
            return;
        }
        if self.waiting_overflowed {
            let limit = self.waiting_max;
            gaps.push(format!(
                "More than {limit} objects come before their owners: the owners of some were not checked."
            ));
        }
        self.waiting.sort_by(|a, b| a.key.cmp(&b.key));
        for Waiting { key, owners, unseen } in &self.waiting {
            let absent: Vec<&str> =
                unseen.iter().filter(|(uid, _)| !self.uids.contains(uid)).map(|(_, name)| name.as_str()).collect();
            let kind = match absent.len() {
                0 => continue,
                some if some < *owners => Kind::OwnerReferenceAbsent,
                _ if unseen.iter().all(|(uid, _)| self.filtered.contains(uid)) => continue,
                _ => Kind::OwnerAbsent,
            };
            found.add(kind, key, &[], format!("absent: {}", absent.join(", ")));
        }
    }

    /// Drops dependents whose owners have all been seen. Runs only after many new UIDs, to amortize the cost.
    fn prune_resolved(&mut self) {
        if self.uids.len() < self.uids_at_last_prune + self.waiting_max / 8 {
            return;
        }
        self.uids_at_last_prune = self.uids.len();
        let uids = &self.uids;
        self.waiting.retain(|waiting| waiting.unseen.iter().any(|(uid, _)| !uids.contains(uid)));
    }
}
