//! The fence around every write: role, leader epoch and checkpoint, compared in the transaction itself.

use bytes::Bytes;

use crate::etcd::kv::{Event, KeyValue, printable};
use crate::etcd::request::{Compare, Op, Txn, TxnReply};
use crate::link::state::{ROLE_PRIMARY, ROLE_STANDBY, StateKeys};
use crate::revision::StandbyRevision;

/// The compare in every write to a standby. It fails after the promotion.
pub fn is_standby(keys: &StateKeys) -> Compare {
    Compare::Value { key: keys.role.clone(), value: Bytes::from_static(ROLE_STANDBY) }
}

/// The compare that guards the activation of waiting objects.
pub fn is_primary(keys: &StateKeys) -> Compare {
    Compare::Value { key: keys.role.clone(), value: Bytes::from_static(ROLE_PRIMARY) }
}

/// The operation that marks a command's transaction as the synchronizer's own, so that it is not treated as a foreign
/// change.
pub fn mark(keys: &StateKeys) -> Op {
    Op::Put { key: keys.copied.clone(), value: Bytes::from_static(MARK), lease: 0 }
}

/// Whether a command wrote this marker with [`mark`]. Sessions write different values.
pub fn is_command(event: &Event) -> bool {
    matches!(event, Event::Put(kv) if kv.value == MARK)
}

const MARK: &[u8] = b"{}";

/// Formats the role for an error message, or returns `None` if it is "standby".
pub fn other_role(role: Option<&[u8]>) -> Option<String> {
    match role {
        Some(role) if role == ROLE_STANDBY => None,
        Some(role) => Some(format!("\"{}\"", printable(role))),
        None => Some("no role at all".into()),
    }
}

/// The conditions under which a leader's transactions are applied.
#[derive(Clone, Debug)]
pub struct Fence {
    pub keys: StateKeys,
    pub leader_key: Bytes,
    /// Creation revision of `leader_key`.
    pub epoch: StandbyRevision,
}

/// Why a fenced transaction was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fenced {
    #[error(
        "the role of this standby is no longer \"standby\" (found {found}). It was promoted, so replication cannot \
         write to it. This is expected after a switch. `etcd-sync status` shows how to restore replication"
    )]
    Role {
        /// The value of the role key, formatted for display.
        found: String,
    },
    #[error("this replica is no longer the leader: its lease expired or was revoked")]
    Epoch,
    /// The checkpoint is not the one expected: a transaction with unknown outcome was applied after all.
    #[error("the checkpoint changed after this transaction was prepared")]
    Checkpoint,
}

impl Fence {
    /// A fenced transaction. `checkpoint` is the value it must find (`None`: the key must not exist).
    pub fn txn(&self, checkpoint: Option<&Bytes>, success: Vec<Op>) -> Txn {
        let checkpoint = match checkpoint {
            Some(value) => Compare::Value { key: self.keys.checkpoint.clone(), value: value.clone() },
            None => Compare::absent(self.keys.checkpoint.clone()),
        };
        let compares = vec![is_standby(&self.keys), self.is_leader(), checkpoint];
        // Read only the keys that `diagnose` needs, to keep the response small.
        let failure = vec![Op::Get { key: self.keys.role.clone() }, Op::Get { key: self.leader_key.clone() }];
        Txn { compares, success, failure }
    }

    /// The compare that fails once this replica has lost the leadership.
    pub fn is_leader(&self) -> Compare {
        Compare::CreateRevision { key: self.leader_key.clone(), revision: self.epoch.get() }
    }

    /// The compares that fail once this replica has lost the leadership, or the cluster is no longer a standby.
    pub fn leads_standby(&self) -> Vec<Compare> {
        vec![is_standby(&self.keys), self.is_leader()]
    }

    /// Finds out which compare of a [`Fence::txn`] failed.
    pub fn diagnose(&self, reply: &TxnReply) -> Fenced {
        let get = |index: usize| -> Option<&KeyValue> { reply.gets.get(index).and_then(Option::as_ref) };
        if let Some(found) = other_role(get(0).map(|role| &role.value[..])) {
            return Fenced::Role { found };
        }
        match get(1) {
            Some(leader) if StandbyRevision(leader.create_revision) == self.epoch => Fenced::Checkpoint,
            _ => Fenced::Epoch,
        }
    }
}

/// A write was refused because the cluster is not a standby.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this cluster's role must be \"standby\", but is {found}. The cluster was promoted, or it is the wrong cluster, \
     so this command does not change it. Check --standby-endpoints and --link"
)]
pub struct NotStandby {
    /// The actual role, for display.
    pub found: String,
}

/// Checks that the value of the role key is `standby`.
pub fn ensure_standby(role: Option<&[u8]>) -> Result<(), NotStandby> {
    other_role(role).map_or(Ok(()), |found| Err(NotStandby { found }))
}
