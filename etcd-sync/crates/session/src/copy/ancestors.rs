//! Finds the objects whose owners turn out to be filtered after a copy has classified them. Pages come in key order, so a
//! dependent can come first.

use bytes::Bytes;
use etcd_sync_core::object::Owner;
use foldhash::HashMap;

use crate::classify::Classifier;

/// The owners of the objects that are buffered or wait, by the keys of those objects.
#[derive(Debug, Default)]
pub(super) struct Ancestors(HashMap<Bytes, Vec<Owner>>);

impl Ancestors {
    pub(super) fn add(&mut self, key: &[u8], owners: &[Owner]) {
        if !owners.is_empty() {
            self.0.insert(Bytes::copy_from_slice(key), owners.to_vec());
        }
    }

    /// Decides for all objects, once every page is read. Those that wait have no other occasion.
    pub(super) fn decide_all(&mut self, classifier: &mut Classifier<'_>) {
        let mut keys = Vec::from_iter(self.0.keys().cloned());
        keys.sort_unstable();
        for key in keys {
            if let Some(owners) = self.0.remove(&key) {
                self.is_filtered(classifier, &key, &owners);
            }
        }
    }

    /// Decides for a buffered object that is about to be written.
    pub(super) fn is_filtered(&mut self, classifier: &mut Classifier<'_>, key: &Bytes, owners: &[Owner]) -> bool {
        self.0.remove(key);
        if classifier.schema.kinds.filtered_owners.is_empty() {
            return false;
        }
        let kinds = &classifier.schema.kinds;
        let keys = Vec::from_iter(owners.iter().flat_map(|owner| kinds.keys_of(&classifier.ctx.scope, owner, key)));
        for owner in keys {
            // The entry is absent during the recursion, so a cycle ends.
            if let Some(its_owners) = self.0.remove(&owner)
                && !self.is_filtered(classifier, &owner, &its_owners)
            {
                self.0.insert(owner, its_owners);
            }
        }
        classifier.is_filtered_with_owners(key, owners)
    }
}
