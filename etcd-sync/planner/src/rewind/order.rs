//! The order in which earlier values are written: CRDs, namespaces, other objects, workloads, volumes.

use std::collections::HashSet;

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::{Scope, content};

use super::object::{self, VOLUMES};
use crate::restore::packing::pack;
use crate::restore::{Item, ItemBatch, order};

/// The size of a batch of unrelated keys. It leaves room in a transaction for the guards and markers.
const BATCH_KEYS: usize = 120;

/// Batches that must be written before those of the next stage. Each batch should be one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// Indexes of the values.
    pub batches: Vec<ItemBatch>,
    /// The batches may be written in any order.
    pub is_unordered: bool,
    /// The garbage collector must first observe the previous stage. See [`crate::restore::GENERATION_DELAY`].
    pub needs_delay: bool,
}

pub fn stages(scope: &Scope, keyring: &Keyring, values: &[KeyValue]) -> Vec<Stage> {
    let headers: Vec<Option<Header>> =
        values.iter().map(|kv| object::header(scope, keyring, &kv.key, &kv.value)).collect();
    let owners: HashSet<String> = headers.iter().flat_map(|header| object::owner_uids(header.as_ref())).collect();
    let [mut crds, mut namespaces, mut unrelated, mut childless, mut related, mut volumes] = [const { Vec::new() }; 6];
    for (index, (KeyValue { key, .. }, header)) in values.iter().zip(&headers).enumerate() {
        let is_related =
            header.as_ref().is_some_and(|header| owners.contains(&header.uid) || !content::owners(header).is_empty());
        match object::name(scope, key) {
            _ if object::is_crd(scope, key) => crds.push(index),
            _ if object::is_namespace(scope, key) => namespaces.push(index),
            // A controller creates this account as soon as it sees the namespace, so both share a transaction.
            Some(name) if (name.group, name.resource, name.name) == (None, "serviceaccounts", "default") => {
                namespaces.push(index)
            }
            // A volume without its claim would be released and destroyed.
            _ if object::directory(scope, key) == VOLUMES => volumes.push(index),
            // Workloads come after the claims and configuration that they use, or their controllers would create new ones.
            _ if is_related => related.push(index),
            _ if content::may_own(scope, key) => childless.push(index),
            _ => unrelated.push(index),
        }
    }
    let namespace_of =
        |index: &usize| object::name(scope, &values[*index].key).map(|name| name.namespace.unwrap_or(name.name));
    namespaces.sort_by_key(|index| (namespace_of(index), !object::is_namespace(scope, &values[*index].key)));
    let namespaces =
        namespaces.chunk_by(|one, other| namespace_of(one) == namespace_of(other)).map(<[_]>::to_vec).collect();
    let items: Vec<Item> =
        related.iter().map(|&index| Item::new(&values[index], headers[index].as_ref(), false)).collect();
    let generations =
        order(&items, &Vec::from_iter(0..items.len())).into_iter().enumerate().map(|(number, families)| {
            let batches =
                pack(&items, families).into_iter().map(|batch| batch.into_iter().map(|item| related[item]).collect());
            Stage {
                batches: batches.collect(),
                is_unordered: false,
                needs_delay: number > 0 || (childless.is_empty() && !crds.is_empty()),
            }
        });
    let unordered = |batches| Stage { batches, is_unordered: true, needs_delay: false };
    let chunks = |indexes: &[usize]| unordered(indexes.chunks(BATCH_KEYS).map(<[_]>::to_vec).collect());
    let workloads = Stage { needs_delay: !crds.is_empty(), ..chunks(&childless) };
    let stages = [chunks(&crds), unordered(namespaces), chunks(&unrelated), workloads].into_iter().chain(generations);
    stages.chain([chunks(&volumes)]).filter(|stage| !stage.batches.is_empty()).collect()
}
