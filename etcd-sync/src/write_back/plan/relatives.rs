//! Narrows the candidates of a restore before the destination's values are read.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object::{self, CLAIMS, VOLUMES};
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

    /// Those of the keys that a plan may take, whichever values they have. An object brings along only others of its
    /// namespace, unless it is cluster-scoped, a claim or a record of Helm.
    pub fn possible_keys(selection: &Selection, scope: &Scope, keys: &BTreeSet<Bytes>) -> BTreeSet<Bytes> {
        let namespace = |key: &Bytes| namespace_of(scope.split(key)?.1).map(<[u8]>::to_vec);
        let mut possible = selection.possible_keys(scope, keys);
        let namespaces: HashSet<Vec<u8>> = possible.iter().filter_map(namespace).collect();
        possible
            .extend(keys.iter().filter(|key| namespace(key).is_some_and(|name| namespaces.contains(&name))).cloned());
        let leads_beyond = |key: &Bytes| {
            scope.split(key).is_some() && object::name(scope, key).is_none_or(|name| name.namespace.is_none())
                || object::directory(scope, key) == CLAIMS
                || relations::is_release_record(scope, key)
        };
        if possible.iter().any(leads_beyond) {
            return keys.clone();
        }
        let containers = Vec::from_iter(possible.iter().flat_map(|key| object::containers(scope, key)));
        possible.into_iter().chain(containers).collect()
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
