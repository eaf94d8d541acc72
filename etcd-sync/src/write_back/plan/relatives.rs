//! Narrows the candidates of a restore before the destination's values are read.

use std::collections::HashSet;

use bytes::Bytes;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object::{self, VOLUMES};
use etcd_sync_model::recovery::relations::{self, Group};

use super::item::Item;
use super::state::State;
use crate::write_back::Selection;

/// The links of a candidate to others, as its earlier value shows them.
pub struct Links {
    key: Bytes,
    leads: Vec<Group>,
    memberships: Vec<Group>,
    /// The destination's value may have other links.
    needs_current: bool,
    /// The key could be restored if it is absent.
    pub is_restorable: bool,
}

impl Links {
    /// `if_absent` is the candidate's item for a destination that lacks its key.
    pub fn new(scope: &Scope, key: &Bytes, if_absent: Option<Item>) -> Links {
        Links {
            key: key.clone(),
            leads: relations::led_by(scope, key, if_absent.as_ref().and_then(Item::header)),
            needs_current: if_absent.is_none() || object::directory(scope, key) == VOLUMES,
            is_restorable: if_absent.as_ref().is_some_and(|item| item.state == State::ToRestore),
            memberships: if_absent.map(|item| item.memberships).unwrap_or_default(),
        }
    }

    /// Whether a plan may take each candidate, whichever values the destination has.
    pub fn may_be_taken(scope: &Scope, selection: &Selection, all: &[Links]) -> Vec<bool> {
        let mut is_taken =
            Vec::from_iter(all.iter().map(|one| one.needs_current || selection.matches(scope, &one.key)));
        let mut groups: HashSet<&Group> = HashSet::new();
        loop {
            let known = groups.len();
            groups.extend(taken(all, &is_taken).flat_map(|one| &one.leads));
            if groups.len() == known {
                break;
            }
            for (one, is_taken) in all.iter().zip(&mut is_taken) {
                *is_taken |= one.memberships.iter().any(|group| groups.contains(group));
            }
        }
        let containers: HashSet<Bytes> =
            taken(all, &is_taken).flat_map(|one| object::containers(scope, &one.key)).collect();
        all.iter().zip(is_taken).map(|(one, is_taken)| is_taken || containers.contains(&one.key)).collect()
    }
}

fn taken<'a>(all: &'a [Links], is_taken: &[bool]) -> impl Iterator<Item = &'a Links> {
    all.iter().zip(is_taken).filter(|(_, is_taken)| **is_taken).map(|(one, _)| one)
}
