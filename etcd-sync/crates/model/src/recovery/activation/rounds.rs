//! Orders the waiting objects. Rounds follow each other, and the lanes of a round are written concurrently.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::link::waiting::{WaitUntil, kind_of};
use etcd_sync_core::scope::{Scope, content};

use super::Decided;
use crate::recovery::families::{Item, order};

const ROUND_OBJECTS_MAX: usize = 4_000;
/// The objects in one transaction under etcd's default limit. Each needs two compares, and the role needs one.
const LANE_OBJECTS: usize = 63;

/// Objects whose values are in memory at the same time.
#[derive(Debug, PartialEq, Eq)]
pub struct Round {
    pub keys: Vec<Bytes>,
    /// The garbage collector must first observe the owners in earlier rounds.
    pub needs_delay: bool,
}

/// The groups of waiting objects, in the order of their activation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Claim,
    Volume,
    Other,
    /// CRDs come last, so that no program lists a part of their objects.
    Definition,
}

impl Class {
    pub(super) fn of(scope: &Scope, key: &[u8]) -> Class {
        match kind_of(scope, key) {
            Some(WaitUntil::Bound) => Class::Claim,
            Some(WaitUntil::Promotion) => Class::Volume,
            _ if content::crd_name(scope, key).is_some() => Class::Definition,
            _ => Class::Other,
        }
    }
}

/// Orders claims, volumes, the other objects by their ownership level, and CRDs. A round has at most `bytes_max`, unless
/// it is a single object or a small family.
pub fn rounds(scope: &Scope, items: &[Item], bytes_max: usize) -> Vec<Round> {
    let classes = Vec::from_iter(items.iter().map(|item| Class::of(scope, &item.key)));
    let of_class = |class: Class| Vec::from_iter((0..items.len()).filter(|&index| classes[index] == class));
    let singly = |class: Class| Vec::from_iter(of_class(class).into_iter().map(|index| vec![index]));
    let mut stages = vec![singly(Class::Claim), singly(Class::Volume)];
    stages.extend(order(items, &of_class(Class::Other)));
    stages.push(singly(Class::Definition));

    let mut rounds = Vec::new();
    let mut earlier: HashSet<&str> = HashSet::new();
    for stage in stages {
        let members = || stage.iter().flatten().map(|&index| &items[index]);
        let needs_delay = members().flat_map(|item| &item.owners).any(|owner| earlier.contains(owner.as_str()));
        earlier.extend(members().map(|item| item.uid.as_str()));
        let mut round = Round { keys: Vec::new(), needs_delay };
        let mut round_bytes = 0;
        for family in &stage {
            let bytes: usize = family.iter().map(|&index| items[index].bytes).sum();
            let fits = round_bytes + bytes <= bytes_max && round.keys.len() + family.len() <= ROUND_OBJECTS_MAX;
            if !fits && !round.keys.is_empty() {
                rounds.push(round);
                round = Round { keys: Vec::new(), needs_delay: false };
                round_bytes = 0;
            }
            round.keys.extend(family.iter().map(|&index| items[index].key.clone()));
            round_bytes += bytes;
        }
        rounds.extend((!round.keys.is_empty()).then_some(round));
    }
    rounds
}

/// Cuts a round into lanes, but never between an owner and a dependent that follows it.
pub fn lanes(round: &[Decided]) -> Vec<&[Decided]> {
    let positions: HashMap<&str, usize> = round.iter().enumerate().map(|(at, one)| (one.uid.as_str(), at)).collect();
    let mut lanes = Vec::new();
    let mut lane = round.len()..round.len();
    let mut first_owner = usize::MAX;
    for (at, one) in round.iter().enumerate().rev() {
        let owners = one.owners.iter().filter_map(|uid| positions.get(uid.as_str()).copied());
        first_owner = owners.fold(first_owner, usize::min);
        if first_owner < at {
            continue;
        }
        if lane.end - at > LANE_OBJECTS && !lane.is_empty() {
            lanes.push(&round[lane.clone()]);
            lane.end = lane.start;
        }
        lane.start = at;
    }
    lanes.push(&round[lane]);
    lanes.reverse();
    lanes
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;
    use crate::recovery::activation::ActivationDecision;
    use crate::recovery::object::key_value;

    fn item(key: &str, uid: &str, owners: &[&str]) -> Item {
        let owners = owners.iter().map(|&owner| owner.to_owned()).collect();
        Item { key: format!("/registry/{key}").into(), bytes: 10, uid: uid.to_owned(), owners, ..Item::default() }
    }

    #[test]
    fn rounds_keep_the_order_and_the_families_within_their_size() {
        let items = [
            item("apiextensions.k8s.io/customresourcedefinitions/as.example.com", "crd", &[]),
            item("cronjobs/shop/a", "a", &[]),
            item("cronjobs/shop/b", "b", &[]),
            item("jobs/shop/a", "job-a", &["a"]),
            item("jobs/shop/b", "job-b", &["b"]),
            item("persistentvolumes/a", "volume", &[]),
            item("persistentvolumeclaims/shop/a", "claim", &[]),
            item("secrets/shop/a", "secret", &["job-a"]),
        ];
        let round = |indexes: &[usize], needs_delay| Round {
            keys: indexes.iter().map(|&index| items[index].key.clone()).collect(),
            needs_delay,
        };
        let expected = [
            round(&[6], false),
            round(&[5], false),
            round(&[1, 3], false),
            round(&[2, 4], false),
            round(&[7], true),
            round(&[0], false),
        ];
        assert_eq!(rounds(&Scope::new(&ScopeConfig::default()).unwrap(), &items, 30), expected);
    }

    #[test]
    fn lanes_never_separate_a_dependent_from_its_owner() {
        let lengths = |family_size: usize| {
            let decided = |index: usize| Decided {
                kv: key_value(&Bytes::new(), &Bytes::new()),
                decision: ActivationDecision::Activate,
                uid: index.to_string(),
                owners: vec![(index / family_size * family_size).to_string()],
            };
            let round = Vec::from_iter((0..200).map(decided));
            Vec::from_iter(lanes(&round).into_iter().map(<[Decided]>::len))
        };
        assert_eq!(lengths(1), [11, 63, 63, 63]);
        assert_eq!(lengths(20), [20, 60, 60, 60]);
        assert_eq!(lengths(150), [150, 50]);
    }
}
