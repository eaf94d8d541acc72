//! Keeps the list of [filtered owners](etcd_sync_core::scope::filtered_owners), in memory and in the standby's record.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::object::Owner;
use etcd_sync_core::scope::{Decision, content};

use crate::classify::Classifier;

/// How long a deleted owner stays listed. The primary's controllers change its dependents until they are deleted too.
const DELETED_OWNER_MS: u64 = 10 * 60_000;

impl Classifier<'_> {
    /// Records the decision by content for an object. If that is in scope again, so may its dependents be.
    pub(crate) fn learn_filtered(&mut self, key: &[u8], decision: Decision<'_>) {
        let scope = &self.ctx.scope;
        let owners = &mut self.schema.kinds.filtered_owners;
        self.standby.deleted_owners.remove(key);
        let Some(is_listed) = owners.learn(scope, key, decision) else { return };
        self.standby.unwritten_owners.insert(Bytes::copy_from_slice(key), is_listed);
        if !is_listed && self.standby.checkpoint.phase == Phase::Streaming {
            self.standby.unlisted_owners.insert(Bytes::copy_from_slice(key));
        }
    }

    /// Queues the possible dependents of the owners that are in scope again. It waits until the keys that it queued before
    /// have left `queue`, or the first keys would be read again and again.
    pub(crate) fn recheck_filtered_dependents<'k>(&mut self, mut queue: impl Iterator<Item = &'k Bytes>) {
        let (scope, listed) = (&self.ctx.scope, &self.schema.kinds.filtered_owners);
        if self.standby.unlisted_owners.is_empty() || queue.any(|key| listed.contains(key)) {
            return;
        }
        let owners = std::mem::take(&mut self.standby.unlisted_owners);
        let namespaces = BTreeSet::from_iter(owners.iter().map(|key| content::namespace_key(scope, key)));
        let may_be_owned =
            |key: &&Bytes| namespaces.contains(&None) || namespaces.contains(&content::namespace_key(scope, key));
        self.standby.dependents_to_recheck.extend(listed.keys().filter(may_be_owned).cloned());
        // An older read of an owner may still arrive, and list it again.
        self.standby.dependents_to_recheck.extend(owners);
    }

    /// Decides again for an object that was classified before its owners.
    pub(crate) fn is_filtered_with_owners(&mut self, key: &[u8], owners: &[Owner]) -> bool {
        let kinds = &self.schema.kinds;
        let reason =
            (!kinds.filtered_owners.is_empty()).then(|| content::owner_reason(&self.ctx.scope, kinds, key, owners));
        reason.flatten().inspect(|reason| self.learn_filtered(key, Decision::Out(*reason))).is_some()
    }

    /// Notes the deletion of a listed owner, and removes those that were deleted long ago.
    pub(crate) fn on_deleted(&mut self, key: &[u8]) {
        let owners = &mut self.schema.kinds.filtered_owners;
        if !owners.contains(key) {
            return;
        }
        let now_ms = self.ctx.now.ms;
        self.standby.deleted_owners.insert(Bytes::copy_from_slice(key), now_ms);
        for (key, _) in self.standby.deleted_owners.extract_if(.., |_, at_ms| *at_ms + DELETED_OWNER_MS < now_ms) {
            owners.set(&key, false);
            self.standby.unwritten_owners.insert(key, false);
        }
    }

    /// Empties the list for a copy, which classifies every object again.
    pub(crate) fn forget_all_filtered(&mut self) {
        let owners = std::mem::take(&mut self.schema.kinds.filtered_owners);
        self.standby.unwritten_owners.extend(owners.keys().map(|key| (key.clone(), false)));
    }
}
