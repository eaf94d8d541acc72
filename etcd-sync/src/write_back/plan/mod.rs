//! Decides which earlier values are written back.
//!
//! [`WriteBackPlan::new`] selects the objects. For a serving primary, [`WriteBackPlan::check`] then tests them against
//! its other objects.

mod check;
mod item;
mod proof;
mod relatives;
mod state;
mod summary;
mod text;

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use etcd_sync_model::recovery::{object, relations};

pub use self::check::{PrimaryFacts, WriteBackRefusal};
pub use self::item::{AtUntil, Candidate, Item, Options, Origin, SnapshotValue};
pub use self::relatives::Links;
pub use self::state::{Section, State};
pub use self::summary::Sample;
pub use self::text::NO_ADMISSION;

#[derive(Clone, Debug, Default)]
pub struct WriteBackPlan {
    /// Sorted by key.
    pub items: Vec<Item>,
    /// The paused resources. Their changes are not recorded, so the items may lack some of their objects.
    pub paused_kinds: Vec<String>,
    /// The number of deleted keys that the source has, but that are not selected.
    pub unselected: u64,
    /// The names of the volumes whose disks are destroyed as soon as their claims have finished terminating.
    pub endangered_volumes: BTreeSet<String>,
}

impl WriteBackPlan {
    /// Takes the selected items, the objects that were deleted with them, and the namespaces and CRDs that they need.
    pub fn new(options: Options<'_>, mut others: Vec<Item>) -> WriteBackPlan {
        let Options { scope, selection, paused, .. } = options;
        let mut items: Vec<Item> = others.extract_if(.., |item| selection.matches(scope, &item.earlier.key)).collect();
        let mut groups = HashSet::new();
        let mut known = 0;
        while known < items.len() {
            // The contents of a recreated or terminating Namespace or CRD are deleted too.
            let brings_others = |item: &&Item| {
                (item.revives && item.is_planned()) || matches!(item.state, State::Recreated | State::Terminating)
            };
            for item in items[known..].iter().filter(brings_others) {
                groups.extend(relations::led_by(scope, &item.earlier.key, item.header()));
            }
            known = items.len();
            items.extend(others.extract_if(.., |item| item.memberships.iter().any(|group| groups.contains(group))));
        }
        let planned = items.iter().filter(|item| item.is_planned());
        let needed: HashSet<Bytes> = planned.flat_map(|item| object::containers(scope, &item.earlier.key)).collect();
        items.extend(others.extract_if(.., |item| !item.is_present && needed.contains(&item.earlier.key)));
        items.sort_by(|one, other| one.earlier.key.cmp(&other.earlier.key));
        WriteBackPlan {
            items,
            paused_kinds: if paused.lacks_objects() { paused.resources() } else { Vec::new() },
            unselected: others.iter().filter(|item| item.state == State::ToRestore).count() as u64,
            endangered_volumes: BTreeSet::new(),
        }
    }

    #[cfg(test)]
    pub fn of_candidates(options: Options<'_>, candidates: Vec<Candidate>) -> WriteBackPlan {
        let items = candidates.into_iter().filter_map(|candidate| Item::new(options, candidate).unwrap());
        WriteBackPlan::new(options, items.collect())
    }

    /// The items that will be written.
    pub fn planned(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(|item| item.is_planned())
    }

    /// Skips the keys that a standby gets from its primary.
    pub fn skip_on_primary(&mut self, keys: &HashSet<Bytes>) {
        let copied = self.items.iter_mut().filter(|item| item.is_planned() && keys.contains(&item.earlier.key));
        copied.for_each(|item| item.state = State::OnPrimary);
    }

    /// The number of planned items in a section.
    pub fn count(&self, section: Section) -> u64 {
        self.planned().filter(|item| item.sections.contains(&section)).count() as u64
    }

    /// Whether every selected object has or gets its earlier value, unless the operator has decided otherwise.
    pub fn is_complete(&self) -> bool {
        self.paused_kinds.is_empty() && self.items.iter().all(|item| item.state <= State::Declined)
    }
}
