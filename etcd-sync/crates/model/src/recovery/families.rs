//! Orders owners and their dependents.
//!
//! The garbage collector caches deleted owners. Root owners are therefore written in one transaction with their direct
//! dependents, and each further generation follows after a delay.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_session::families::generations;

use super::{object, relations};

/// The maximum number of related keys per transaction. Each can need a compare and two operations.
pub(super) const BATCH_KEYS_MAX: usize = 50;

const BATCH_BYTES_MAX: usize = 1 << 20;

/// The properties of a value that decide its place in the order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Item {
    pub key: Bytes,
    /// The key is known to have a live object.
    pub(super) exists: bool,
    pub(super) bytes: usize,
    pub(super) uid: String,
    pub(super) owners: Vec<String>,
    pub(super) is_retained_volume: bool,
}

impl Item {
    pub fn new(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> Item {
        let header = object::header(scope, keyring, &kv.key, &kv.value);
        Item {
            key: kv.key.clone(),
            exists: false,
            bytes: kv.key.len() + kv.value.len(),
            owners: object::owner_uids(header.as_ref()).collect(),
            uid: header.map(|header| header.uid).unwrap_or_default(),
            is_retained_volume: relations::is_retained_volume(scope, keyring, kv),
        }
    }

    /// Records whether the key has a live object.
    pub fn existing(self, exists: bool) -> Item {
        Item { exists, ..self }
    }
}

/// The indexes of the items that are restored in one transaction.
pub type ItemBatch = Vec<usize>;

/// The time that the garbage collector needs to observe one generation of owners before their dependents are written.
pub const GENERATION_DELAY: Duration = Duration::from_millis(500);

/// Orders the `absent` items into stages of batches. The caller must wait for [`GENERATION_DELAY`] between stages.
pub fn order(items: &[Item], absent: &[usize]) -> Vec<Vec<ItemBatch>> {
    let ownership: Vec<_> = absent.iter().map(|&i| (items[i].uid.clone(), items[i].owners.clone())).collect();
    let generation = generations(&ownership);
    let first: Vec<usize> = (0..absent.len()).filter(|&n| generation[n] <= 1).collect();
    let mut stages = vec![group_owners_with_dependents(items, absent, &first, &generation)];
    let last = generation.iter().copied().max().unwrap_or(0);
    for wanted in 2..=last {
        let in_generation = (0..absent.len()).filter(|&n| generation[n] == wanted);
        stages.push(in_generation.map(|n| vec![absent[n]]).collect());
    }
    stages
}

/// Groups root owners with their direct dependents, roots first, in batches that fit into a transaction.
fn group_owners_with_dependents(
    items: &[Item],
    absent: &[usize],
    members: &[usize],
    generation: &[u32],
) -> Vec<ItemBatch> {
    let item_at = |n: usize| &items[absent[n]];
    let by_uid: BTreeMap<&str, usize> = members
        .iter()
        .filter(|&&n| generation[n] == 0 && !item_at(n).uid.is_empty())
        .map(|&n| (&item_at(n).uid[..], n))
        .collect();
    // Union-find: roots that share a dependent form one family, identified by its lowest index.
    let mut family: Vec<usize> = (0..absent.len()).collect();
    fn find_root(family: &[usize], mut n: usize) -> usize {
        while family[n] != n {
            n = family[n];
        }
        n
    }
    for &n in members {
        for &owner in item_at(n).owners.iter().filter_map(|owner| by_uid.get(&owner[..])) {
            let a = find_root(&family, n);
            let b = find_root(&family, owner);
            family[a.max(b)] = a.min(b);
        }
    }
    let mut grouped: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    members.iter().for_each(|&n| grouped.entry(find_root(&family, n)).or_default().push(n));
    let mut all = Vec::new();
    for mut group in grouped.into_values() {
        group.sort_by_key(|&n| generation[n]);
        all.extend(pack(items, group.into_iter().map(|n| vec![absent[n]]), BATCH_KEYS_MAX));
    }
    all
}

/// Joins consecutive groups as long as they fit into one transaction.
pub(super) fn pack(items: &[Item], groups: impl IntoIterator<Item = ItemBatch>, keys_max: usize) -> Vec<ItemBatch> {
    let mut packed: Vec<ItemBatch> = Vec::new();
    let mut last_bytes = 0;
    for group in groups {
        let bytes: usize = group.iter().map(|&index| items[index].bytes).sum();
        last_bytes += bytes;
        match packed.last_mut() {
            Some(last) if last.len() + group.len() <= keys_max && last_bytes <= BATCH_BYTES_MAX => last.extend(group),
            _ => {
                packed.push(group);
                last_bytes = bytes;
            }
        }
    }
    packed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(key: &str, uid: &str, owners: &[&str]) -> Item {
        let owners = owners.iter().map(|&owner| owner.to_owned()).collect();
        Item { key: key.to_owned().into(), uid: uid.to_owned(), owners, ..Item::default() }
    }

    #[test]
    fn owners_are_restored_with_direct_dependents_and_before_indirect_ones() {
        let items = [
            item("/pod", "p", &["rs"]),
            item("/rs", "rs", &["d"]),
            item("/d", "d", &[]),
            item("/alone", "a", &[]),
            item("/both", "b", &["d", "a"]),
            item("/other", "o", &["elsewhere"]),
            item("/there", "t", &[]),
        ];
        let absent = [0, 1, 2, 3, 4, 5];
        assert_eq!(order(&items, &absent), [vec![vec![2, 3, 1, 4], vec![5]], vec![vec![0]]]);
        assert_eq!(order(&items, &[]), [Vec::<ItemBatch>::new()]);
        // A dependent whose owner exists needs no later stage.
        assert_eq!(order(&items, &[0]), [vec![vec![0]]]);
    }

    #[test]
    fn owner_with_many_dependents_is_restored_in_several_batches_owner_first() {
        let mut items: Vec<Item> = (0..120).map(|i| item(&format!("/c{i}"), &format!("c{i}"), &["root"])).collect();
        items.push(item("/root", "root", &[]));
        let all: Vec<usize> = (0..items.len()).collect();
        let [stage] = &order(&items, &all)[..] else { panic!("more than one stage") };
        assert_eq!(stage.iter().map(Vec::len).collect::<Vec<_>>(), [50, 50, 21]);
        assert_eq!(stage[0][0], 120);
        items.iter_mut().for_each(|item| item.bytes = 400 << 10);
        assert!(order(&items, &all)[0].iter().all(|batch| batch.len() <= 2));
    }

    #[test]
    fn ordering_handles_cycles_and_unknown_owners() {
        let items = [item("/a", "a", &["b"]), item("/b", "b", &["a"]), item("/c", "", &[""])];
        let order = order(&items, &[0, 1, 2]);
        assert_eq!(order.iter().flatten().flatten().count(), 3);
    }
}
