//! Decides which saved keys are restored and in which order, and builds the transactions.
//!
//! The standby's garbage collector caches deleted owners. As in a repair, root owners are therefore written in one
//! transaction with their direct dependents, and each further generation follows after a delay.

pub mod origins;
pub mod packing;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::etcd::request::{Compare, Op, Txn, TxnReply};
use etcd_sync_core::link::fence::{is_primary, is_standby};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::{Decision, Scope, content};
use etcd_sync_session::families::generations;
use serde::Serialize;
use serde_json::{Value, json};

use crate::prune::{NotStandby, ensure_standby};
use crate::saved::fingerprint;

/// The reason why nothing is restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Role(#[from] NotStandby),
    #[error("another client changed this cluster's role; run the command again")]
    RoleChanged,
    #[error(
        "the keys were saved from cluster {saved}, but this standby is cluster {found}: check --standby-endpoints, or \
         pass --accept-other-cluster"
    )]
    OtherCluster { saved: String, found: String },
    #[error(
        "link {link} has never synchronized into this standby: check --standby-endpoints and --link, or start \
         `etcd-sync run` first"
    )]
    NeverSynchronized { link: String },
    #[error(
        "{} is not complete, so the standby does not have all of the primary's keys yet; wait until `etcd-sync \
         status` shows streaming, then run the command again",
        phase.name()
    )]
    Copying { phase: Phase },
}

/// The maximum number of keys per transaction. Each needs a compare and two operations.
const BATCH_KEYS_MAX: usize = 50;

const BATCH_BYTES_MAX: usize = 1 << 20;

/// A saved key without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    pub key: Bytes,
    fingerprint: [u8; 32],
    bytes: usize,
    uid: String,
    owners: Vec<String>,
    undecryptable: bool,
    /// Whether the object must not be live on a standby.
    pub waits: bool,
}

impl Item {
    /// `header` is `None` unless the value is a readable object.
    pub fn new(kv: &KeyValue, header: Option<&Header>, undecryptable: bool) -> Item {
        let owners = header.map(content::owners).unwrap_or_default();
        Item {
            key: kv.key.clone(),
            fingerprint: fingerprint(&kv.value),
            bytes: kv.key.len() + kv.value.len(),
            uid: header.map_or(String::new(), |header| header.uid.clone()),
            owners: owners.into_iter().map(|owner| owner.uid).collect(),
            undecryptable,
            waits: false,
        }
    }

    /// Whether this is the value that was saved.
    pub fn has_value(&self, value: &[u8]) -> bool {
        fingerprint(value) == self.fingerprint
    }

    /// Whether the object has an owner, or cannot be decrypted and so might have one.
    pub fn may_be_owned(&self) -> bool {
        !self.owners.is_empty() || self.undecryptable
    }

    /// Decides from the current state of both clusters whether the key is restored.
    pub fn state(&self, scope: &Scope, standby: Option<&KeyValue>, on_primary: bool) -> State {
        match (scope.decide(&self.key), standby) {
            (Decision::Out(_), _) => State::OutOfScope,
            (_, Some(kv)) if self.has_value(&kv.value) => State::Same,
            (_, Some(_)) => State::Differs,
            (_, None) if on_primary => State::OnPrimary,
            (_, None) => State::Absent,
        }
    }
}

/// The planned action or the result for a saved key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// The standby lacks the key, so it will be restored.
    Absent,
    /// A reverted edit. The key still has the value that the repair wrote, which will be replaced.
    Reverted,
    /// A reverted edit that can be applied only after the promotion. On a standby, the repair would revert it again.
    AwaitsPromotion,
    #[serde(rename = "put-back")]
    Restored,
    /// The standby already has the saved value.
    Same,
    /// Skipped, because the standby has a different value.
    Differs,
    /// Skipped, because another saved value of the key takes precedence.
    Older,
    /// Skipped, because the primary has the key and the synchronizer copies it.
    OnPrimary,
    /// Not in scope: refused.
    OutOfScope,
    /// The object must not be live on a standby: refused.
    Waits,
    /// The key was restored, and then deleted again.
    Vanished,
}

impl State {
    /// Whether the key has or will have the saved value.
    pub fn is_good(self) -> bool {
        matches!(self, State::Absent | State::Reverted | State::Restored | State::Same)
    }

    pub fn text(self) -> &'static str {
        match self {
            State::Absent => "to restore",
            State::Reverted => "to restore: an edit that was reverted while the primary was silent",
            State::AwaitsPromotion => "skipped: a reverted edit; restore it after this cluster is promoted",
            State::Restored => "restored",
            State::Same => "already present with the same value",
            State::Differs => {
                "skipped: present with a different value; delete the key first to restore the saved value"
            }
            State::Older => "skipped: an older value of a key that was saved again; it stays saved",
            State::OnPrimary => "skipped: the primary has the key, so the synchronizer copies it",
            State::OutOfScope => "refused: not in scope with the current flags (--prefix, --rule, ...)",
            State::Waits => {
                "refused: the standby's controllers would act on it, and could destroy a real volume; restore it on \
                 the primary (docs/troubleshooting.md#restoring-single-keys)"
            }
            State::Vanished => {
                "restored, but deleted again: the standby's garbage collector still treats its owner as deleted; \
                 restart the standby's kube-controller-manager, then run the command again"
            }
        }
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
            let (a, b) = (find_root(&family, n), find_root(&family, owner));
            let (low, high) = (a.min(b), a.max(b));
            family[high] = low;
        }
    }
    let mut grouped: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    members.iter().for_each(|&n| grouped.entry(find_root(&family, n)).or_default().push(n));
    let mut all = Vec::new();
    for mut group in grouped.into_values() {
        group.sort_by_key(|&n| generation[n]);
        let (mut batch, mut bytes) = (ItemBatch::new(), 0);
        for n in group {
            let size = item_at(n).bytes;
            if !batch.is_empty() && (batch.len() >= BATCH_KEYS_MAX || bytes + size > BATCH_BYTES_MAX) {
                all.push(std::mem::take(&mut batch));
                bytes = 0;
            }
            bytes += size;
            batch.push(absent[n]);
        }
        all.push(batch);
    }
    all
}

/// Builds the transaction that restores absent keys into a primary (`into_primary`) or a standby. On a standby, it adds them
/// to the ledger of local keys.
pub fn restore_txn(keys: &StateKeys, into_primary: bool, kvs: &[KeyValue]) -> Txn {
    let absent = kvs.iter().map(|kv| Compare::CreateRevision { key: kv.key.clone(), revision: 0 });
    let put = |kv: &KeyValue| {
        let entry = Op::Put { key: keys.local_entry(&kv.key), value: Bytes::new(), lease: 0 };
        let value = Op::Put { key: kv.key.clone(), value: kv.value.clone(), lease: 0 };
        std::iter::once(value).chain((!into_primary).then_some(entry))
    };
    let failure = [keys.role.clone()].into_iter().chain(kvs.iter().take(1).map(|kv| kv.key.clone()));
    Txn {
        compares: std::iter::once(if into_primary { is_primary(keys) } else { is_standby(keys) })
            .chain(absent)
            .collect(),
        success: kvs.iter().flat_map(put).collect(),
        failure: failure.map(|key| Op::Get { key }).collect(),
    }
}

/// Builds the transaction that deletes the `entry` of a saved value, if it is unchanged. `saved` has the original key.
pub fn delete_saved_txn(keys: &StateKeys, entry: &Bytes, saved: &KeyValue) -> Txn {
    let unchanged = Compare::ModRevision { key: entry.clone(), revision: saved.mod_revision };
    let marker = (*entry == keys.saved_entry(&saved.key)).then(|| keys.reverted_entry(&saved.key));
    let success = std::iter::once(entry.clone()).chain(marker).map(|key| Op::Delete { key }).collect();
    Txn { compares: vec![unchanged], success, failure: vec![] }
}

/// Interprets the reply to [`restore_txn`] for a single key. Fails if the cluster's role has changed.
pub fn state_from_reply(item: &Item, into_primary: bool, reply: &TxnReply) -> Result<State, Refusal> {
    if reply.succeeded {
        return Ok(State::Restored);
    }
    let get = |index: usize| reply.gets.get(index).and_then(Option::as_ref);
    match into_primary {
        true if Role::of_key(get(0)) != Role::Primary => return Err(Refusal::RoleChanged),
        true => {}
        false => ensure_standby(get(0).map(|role| &role.value[..]))?,
    }
    Ok(match get(1) {
        Some(kv) if item.has_value(&kv.value) => State::Same,
        _ => State::Differs,
    })
}

/// The saved keys, grouped by state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    states: BTreeMap<State, Vec<String>>,
    undecryptable: u64,
}

impl Report {
    pub fn new<'a>(keys: impl Iterator<Item = (&'a Item, State)>) -> Report {
        let mut report = Report::default();
        for (item, state) in keys {
            report.undecryptable += u64::from(item.undecryptable && matches!(state, State::Absent | State::Restored));
            report.states.entry(state).or_default().push(printable(&item.key));
        }
        report
    }

    /// The number of restored keys whose owners are unknown, because they cannot be decrypted.
    pub fn undecryptable(&self) -> u64 {
        self.undecryptable
    }

    /// How many keys are in a state.
    pub fn count(&self, state: State) -> u64 {
        self.states.get(&state).map_or(0, |keys| keys.len() as u64)
    }

    /// Whether no key was skipped, refused or deleted again.
    pub fn is_good(&self) -> bool {
        self.states.keys().all(|state| state.is_good())
    }

    /// Renders at most `limit` keys of each state.
    pub fn text(&self, limit: usize) -> String {
        let mut text = String::new();
        for (state, keys) in &self.states {
            text.push_str(&format!("{:>9}  {}\n", keys.len(), state.text()));
            let shown = limit.min(keys.len());
            keys[..shown].iter().for_each(|key| text.push_str(&format!("             {key}\n")));
            if keys.len() > shown {
                text.push_str(&format!("             … and {} more (--limit 0 shows all)\n", keys.len() - shown));
            }
        }
        if self.undecryptable > 0 {
            text.push_str(&format!(
                "Note: {} of these cannot be decrypted, so the owners are unknown. If an object \
                 is restored before its owner, the garbage collector may delete it again. Pass --encryption-config, \
                 and check that its KMS is reachable.\n",
                self.undecryptable
            ));
        }
        text
    }

    pub fn json(&self) -> Value {
        let states =
            self.states.iter().map(|(state, keys)| json!({ "state": state, "count": keys.len(), "keys": keys }));
        states.collect()
    }
}

#[cfg(test)]
mod tests;
