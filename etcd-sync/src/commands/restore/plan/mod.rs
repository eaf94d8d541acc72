//! Decides which saved keys `restore` writes, and builds the transactions.

pub mod origins;

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::{NotStandby, ensure_standby, is_primary, is_standby};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::{Decision, Scope, content};
use etcd_sync_model::saved::fingerprint;
use serde::Serialize;

use crate::output::text::{HOW_TO_LIST, counts_by_resource, is_counted};
use crate::write_back::plan;

/// The reason why nothing is restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreRefusal {
    #[error(transparent)]
    Role(#[from] NotStandby),
    #[error("another client changed this cluster's role; run the command again")]
    RoleChanged,
    #[error(
        "the keys were saved from cluster {saved}, but this standby is cluster {found}: check --standby-endpoints, or \
         pass --accept-other-cluster"
    )]
    OtherCluster { saved: ClusterId, found: ClusterId },
    #[error(
        "pair {link} has never synchronized into this standby: check --standby-endpoints and --link, or start \
         `etcd-sync run` first"
    )]
    NeverSynchronized { link: String },
    #[error(
        "{} is not complete, so the standby does not have all of the primary's keys yet; wait until `etcd-sync \
         status` shows streaming, then run the command again",
        phase.name()
    )]
    Copying { phase: Phase },
    #[error(
        "these are writes that users lost in a switch, and a standby would not pass them on to its primary. To put \
         them on the primary, run:\n  etcd-sync rewind restore --from {from}"
    )]
    LostWrites {
        /// The value of `--from`, quoted for a shell.
        from: String,
    },
}

/// A saved key without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    pub key: Bytes,
    fingerprint: [u8; 32],
    has_owners: bool,
    undecryptable: bool,
    /// Whether the object must not be live on a standby.
    pub waits: bool,
}

impl Item {
    /// `header` is `None` unless the value is a readable object.
    pub fn new(kv: &KeyValue, header: Option<&Header>, undecryptable: bool) -> Item {
        Item {
            key: kv.key.clone(),
            fingerprint: fingerprint(&kv.value),
            has_owners: header.is_some_and(|header| !content::owners(header).is_empty()),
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
        self.has_owners || self.undecryptable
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
    /// A check for a serving primary has failed.
    #[serde(untagged)]
    Skipped(plan::State),
}

impl State {
    /// Whether the key has or will have the saved value.
    pub fn is_good(self) -> bool {
        matches!(self, State::Absent | State::Reverted | State::Restored | State::Same)
    }

    pub fn text(self) -> &'static str {
        match self {
            State::Skipped(reason) => reason.text(),
            State::Absent => "to restore",
            State::Reverted => "to restore: an edit that was reverted while the primary was silent",
            State::AwaitsPromotion => "skipped: a reverted edit; restore it after this cluster is promoted",
            State::Restored => "restored",
            State::Same => "already present with the same value",
            State::Differs => {
                "skipped: present with a different value; on a primary, use `rewind restore --from` with --revert-edits"
            }
            State::Older => "skipped: an older value of a key that was saved again; it stays saved",
            State::OnPrimary => "skipped: the primary has the key, so the synchronizer copies it",
            State::OutOfScope => "refused: not in scope with the current flags (--prefix, --rule, ...)",
            State::Waits => {
                "refused: the standby's controllers would act on it, and could destroy a real volume; restore it on \
                 the primary with `etcd-sync rewind restore --from`"
            }
            State::Vanished => {
                "restored, but deleted again: this cluster's garbage collector still treats its owner as deleted; \
                 restart its kube-controller-manager, then run the command again"
            }
        }
    }
}

/// Adds the fence of `restore` to a transaction. On a standby, it also adds the keys to the ledger of local keys.
pub fn fenced(keys: &StateKeys, into_primary: bool, mut txn: Txn) -> Txn {
    if into_primary {
        txn.compares.push(is_primary(keys));
    } else {
        let entry = |put: &Op| Op::Put { key: keys.local_entry(put.key()), value: Bytes::new(), lease: 0 };
        txn.success.extend(Vec::from_iter(txn.success.iter().map(entry)));
        txn.compares.push(is_standby(keys));
    }
    txn
}

/// Fails if the cluster's role has changed since the plan.
pub fn check_role(into_primary: bool, role: Option<&KeyValue>) -> Result<(), RestoreRefusal> {
    if !into_primary {
        return Ok(ensure_standby(role.map(|role| &role.value[..]))?);
    }
    if Role::of_key(role) == Role::Primary { Ok(()) } else { Err(RestoreRefusal::RoleChanged) }
}

/// The saved keys, grouped by state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreTally {
    states: BTreeMap<State, Vec<String>>,
    undecryptable: u64,
}

impl RestoreTally {
    pub fn new<'a>(keys: impl Iterator<Item = (&'a Item, State)>) -> RestoreTally {
        let mut report = RestoreTally::default();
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

    /// Whether no key was skipped, refused or deleted again.
    pub fn is_good(&self) -> bool {
        self.states.keys().all(|state| state.is_good())
    }

    /// Renders at most `limit` keys of each state. Without a limit, a large report counts them by kind.
    pub fn text(&self, scope: &Scope, limit: Option<usize>) -> String {
        const INDENT: &str = "             ";
        let all_keys = self.states.values().map(Vec::len).sum();
        let mut text = String::new();
        let mut hint = "";
        for (state, keys) in &self.states {
            text.push_str(&format!("{:>9}  {}\n", keys.len(), state.text()));
            if is_counted(limit, all_keys, keys.len()) {
                text += &counts_by_resource(scope, keys.iter().map(String::as_bytes), INDENT);
                hint = HOW_TO_LIST;
                continue;
            }
            let shown = limit.unwrap_or(usize::MAX).min(keys.len());
            keys[..shown].iter().for_each(|key| text.push_str(&format!("{INDENT}{key}\n")));
            if keys.len() > shown {
                text.push_str(&format!("{INDENT}… and {} more (--limit 0 shows all)\n", keys.len() - shown));
            }
        }
        text += hint;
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

    pub fn json(&self) -> Vec<StateJson<'_>> {
        let states = self.states.iter().map(|(state, keys)| StateJson { state, count: keys.len(), keys });
        states.collect()
    }
}

/// The keys with one state in a JSON document.
#[derive(Serialize)]
pub struct StateJson<'a> {
    state: &'a State,
    count: usize,
    keys: &'a [String],
}

#[cfg(test)]
mod tests;
