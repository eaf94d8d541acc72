//! The primary's objects that are filtered by their content. Their keys alone do not show that, so their dependents need
//! this list to be filtered too. The leader keeps it in the standby's record.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Decision, Reason, Scope};

/// Maximum number of keys. The dependents of further objects are copied.
pub const FILTERED_OWNERS_MAX: usize = 100_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilteredOwners(BTreeSet<Bytes>);

impl FilteredOwners {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.0.contains(key)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter()
    }

    /// Records the decision by content for an object. Returns whether it is listed now, if that has changed.
    pub fn learn(&mut self, scope: &Scope, key: &[u8], decision: Decision<'_>) -> Option<bool> {
        let is_listed = match decision {
            // These are numerous, and own nothing that could be copied.
            Decision::InScope
            | Decision::Out(
                Reason::ManagedEndpoints
                | Reason::PodAddresses
                | Reason::ElectionLock
                | Reason::CopiedOperator
                | Reason::RewrittenLocally,
            ) => false,
            // The membership in a workload cluster follows owners by itself.
            Decision::Out(_) => !scope.depends_on_membership(key),
        };
        self.set(key, is_listed).then_some(is_listed)
    }

    /// Adds or removes a key. Returns whether that changed the list.
    pub fn set(&mut self, key: &[u8], is_listed: bool) -> bool {
        if !is_listed {
            return self.0.remove(key);
        }
        !self.contains(key) && self.0.len() < FILTERED_OWNERS_MAX && self.0.insert(Bytes::copy_from_slice(key))
    }
}

impl FromIterator<Bytes> for FilteredOwners {
    fn from_iter<T: IntoIterator<Item = Bytes>>(keys: T) -> Self {
        FilteredOwners(keys.into_iter().collect())
    }
}
