//! The order in which earlier values are written: CRDs, namespaces, other objects, workloads, volumes.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use etcd_sync_core::scope::{Scope, content};

use super::families::{BATCH_KEYS_MAX, GENERATION_DELAY, Item, ItemBatch, order, pack};
use super::object::{self, VOLUMES};

/// The size of a batch of unrelated keys. It leaves room in a transaction for the guards and markers.
const BATCH_KEYS: usize = 120;

/// Batches that must be written before those of the next stage. Each batch should be one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// Indexes of the items.
    pub batches: Vec<ItemBatch>,
    /// The batches may be written in any order.
    pub is_unordered: bool,
    /// The time that the garbage collector needs to observe the previous stages.
    pub delay: Duration,
    /// The keys of the CRDs whose kinds the garbage collector must watch first.
    pub crds: Vec<Bytes>,
}

/// Orders the items with the `wanted` indexes.
pub fn stages(scope: &Scope, items: &[Item], wanted: &[usize]) -> Vec<Stage> {
    let early = owners_of_containers(scope, items, wanted);
    let (first, rest): (Vec<usize>, Vec<usize>) = wanted.iter().partition(|index| early.contains(*index));
    if first.is_empty() || rest.is_empty() {
        return stages_by_kind(scope, items, wanted);
    }
    [stages(scope, items, &first), stages_by_kind(scope, items, &rest)].concat()
}

/// The owners of Namespaces and CRDs, with all that those owners need. They come first, or the garbage collector would
/// delete the container with its contents.
fn owners_of_containers(scope: &Scope, items: &[Item], wanted: &[usize]) -> HashSet<usize> {
    let containers = wanted.iter().copied().filter(|&index| object::is_container(scope, &items[index].key));
    let containers: HashMap<_, usize> = containers.map(|index| (&items[index].key, index)).collect();
    let by_uid: HashMap<&String, usize> = wanted.iter().map(|&index| (&items[index].uid, index)).collect();
    let owners = |index: usize| items[index].owners.iter().filter_map(|uid| by_uid.get(uid).copied());
    let mut pending: Vec<usize> = containers.values().flat_map(|&index| owners(index)).collect();
    let mut found = HashSet::new();
    while let Some(index) = pending.pop() {
        if found.insert(index) {
            pending.extend(owners(index));
            pending.extend(object::containers(scope, &items[index].key).filter_map(|key| containers.get(&key)));
        }
    }
    found
}

fn stages_by_kind(scope: &Scope, items: &[Item], wanted: &[usize]) -> Vec<Stage> {
    let owners: HashSet<&String> = wanted.iter().flat_map(|&index| &items[index].owners).collect();
    let [mut crds, mut namespaces, mut retained, mut unrelated, mut childless, mut related, mut volumes] =
        [const { Vec::new() }; 7];
    for &index in wanted {
        let item = &items[index];
        let key = &item.key;
        let is_related = owners.contains(&item.uid) || !item.owners.is_empty();
        match object::name(scope, key) {
            _ if object::is_crd(scope, key) => crds.push(index),
            _ if object::is_namespace(scope, key) => namespaces.push(index),
            // A controller creates this account as soon as it sees the namespace, so both share a transaction.
            Some(name) if (name.group, name.resource, name.name) == (None, "serviceaccounts", "default") => {
                namespaces.push(index)
            }
            // A claim without its volume would be marked as lost.
            _ if item.is_retained_volume && !is_related => retained.push(index),
            // Any other volume without its claim would be released and destroyed.
            _ if object::directory(scope, key) == VOLUMES => volumes.push(index),
            // Workloads come after the claims and configuration that they use, or their controllers would create new ones.
            _ if is_related => related.push(index),
            _ if content::may_own(scope, key) => childless.push(index),
            _ => unrelated.push(index),
        }
    }
    let namespace_of =
        |index: &usize| object::name(scope, &items[*index].key).map(|name| name.namespace.unwrap_or(name.name));
    namespaces.sort_by_key(|index| (namespace_of(index), !object::is_namespace(scope, &items[*index].key)));
    let namespaces = namespaces.chunk_by(|one, other| namespace_of(one) == namespace_of(other)).map(<[_]>::to_vec);
    let namespaces = pack(items, namespaces, BATCH_KEYS_MAX);
    let after_crds = if crds.is_empty() { Duration::ZERO } else { GENERATION_DELAY };
    let delay = |number: usize| match number {
        0 if childless.is_empty() => after_crds,
        0 => Duration::ZERO,
        _ => GENERATION_DELAY,
    };
    let generations = order(items, &related).into_iter().enumerate().map(|(number, families)| Stage {
        batches: pack(items, families, BATCH_KEYS_MAX),
        is_unordered: false,
        delay: delay(number),
        crds: if number == 0 { crds_of_middle_generations(scope, items, &related) } else { Vec::new() },
    });
    let unordered = |batches| Stage { batches, is_unordered: true, delay: Duration::ZERO, crds: Vec::new() };
    let chunks = |indexes: &[usize]| unordered(pack(items, indexes.iter().map(|&index| vec![index]), BATCH_KEYS));
    let workloads = Stage { delay: after_crds, ..chunks(&childless) };
    let first = [chunks(&crds), unordered(namespaces), chunks(&retained), chunks(&unrelated), workloads];
    first.into_iter().chain(generations).chain([chunks(&volumes)]).filter(|stage| !stage.batches.is_empty()).collect()
}

/// The keys of the CRDs of those `related` items that have an owner, and get a dependent back.
///
/// If the garbage collector sees that dependent before it watches the item's kind, it looks the item up. It then finds
/// the item's owner in its cache of deleted ones, and deletes the item.
fn crds_of_middle_generations(scope: &Scope, items: &[Item], related: &[usize]) -> Vec<Bytes> {
    let related = || related.iter().map(|&index| &items[index]);
    let owners_of_absent: HashSet<&String> =
        related().filter(|item| !item.exists).flat_map(|item| &item.owners).collect();
    let middle = related().filter(|item| !item.owners.is_empty() && owners_of_absent.contains(&item.uid));
    let containers = middle.flat_map(|item| object::containers(scope, &item.key));
    Vec::from_iter(BTreeSet::from_iter(containers.filter(|key| object::is_crd(scope, key))))
}
