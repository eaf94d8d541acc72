//! Keeps the newer objects whose deletion would destroy something outside the cluster.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::link::waiting::volume_of;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::{Scope, content};

use super::{Change, RewindPlan};
use crate::recovery::{object, real};

/// Fills [`RewindPlan::real`] and [`RewindPlan::revived`]. Unless all real objects may be deleted, takes them out of the changes, with
/// their owners, volumes, namespaces and CRDs.
pub(super) fn apply(plan: &mut RewindPlan, scope: &Scope, keyring: &Keyring, destroyed_max: u64) {
    let objects = Objects { scope, keyring };
    let real: Vec<usize> = (0..plan.changes.len()).filter(|&index| objects.destroys(&plan.changes[index])).collect();
    plan.real = real.iter().map(|&index| plan.changes[index].key.clone()).collect();
    if real.len() as u64 > destroyed_max {
        let mut copies = real.iter().filter_map(|&index| plan.changes[index].replaced());
        plan.undecryptable = copies.find(|kv| keyring.decrypt(&kv.key, &kv.value).is_err()).map(|kv| kv.key.clone());
        let kept = objects.with_needed(&plan.changes, real);
        plan.kept = plan.changes.extract_if(.., |change| kept.contains(&change.key)).map(|change| change.key).collect();
    }
    let is_revived = |change: &&Change| {
        let wanted = change.wanted.as_ref().filter(|_| change.stored.copy().is_none());
        wanted.is_some_and(|wanted| real::is_real(scope, keyring, &change.key, &wanted.value))
    };
    plan.revived = plan.changes.iter().filter(is_revived).map(|change| change.key.clone()).collect();
}

struct Objects<'a> {
    scope: &'a Scope,
    keyring: &'a Keyring,
}

impl Objects<'_> {
    fn destroys(&self, change: &Change) -> bool {
        let wanted = change.wanted.as_ref().map(|wanted| &wanted.value);
        let mut present = change.stored.copy().into_iter().chain(change.replaced_local());
        present.any(|present| real::destroys(self.scope, self.keyring, present, wanted))
    }

    /// The keys of the `real` changes, and of all changes that would remove or shrink an object that these need.
    fn with_needed(&self, changes: &[Change], real: Vec<usize>) -> HashSet<Bytes> {
        let by_key: HashMap<&Bytes, usize> =
            changes.iter().enumerate().map(|(index, change)| (&change.key, index)).collect();
        let headers: Vec<Option<Header>> =
            changes.iter().map(|change| self.header(&change.key, &change.replaced()?.value)).collect();
        let by_uid: HashMap<&str, usize> =
            headers.iter().enumerate().filter_map(|(index, header)| Some((&header.as_ref()?.uid[..], index))).collect();
        let is_removed = |index: &usize| {
            changes[*index].wanted.is_none() || changes[*index].replaces_object(self.scope, self.keyring)
        };
        let mut kept = HashSet::new();
        let mut queue = real;
        while let Some(index) = queue.pop() {
            let key = &changes[index].key;
            if !kept.insert(key.clone()) {
                continue;
            }
            // An earlier version of a namespace or CRD keeps its contents, and may be what ends its deletion.
            queue.extend(
                object::containers(self.scope, key).filter_map(|key| by_key.get(&key).copied()).filter(is_removed),
            );
            let Some(header) = &headers[index] else { continue };
            queue.extend(volume_of(self.scope, key, header).and_then(|volume| by_key.get(&volume)));
            // An earlier version of an owner could have fewer replicas, so it keeps its value unless it is being deleted.
            let owners = content::owners(header);
            let owners = owners.iter().filter_map(|owner| by_uid.get(&owner.uid[..]).copied());
            queue.extend(
                owners.filter(|owner| {
                    is_removed(owner) || headers[*owner].as_ref().is_some_and(|header| !header.deleting)
                }),
            );
        }
        kept
    }

    fn header(&self, key: &[u8], value: &Bytes) -> Option<Header> {
        object::header(self.scope, self.keyring, key, value)
    }
}
