//! Changes of a cluster's role. Every change has the same fence: it applies only if the role, the checkpoint, the
//! promotion, the reclaim and the open run are still those of the snapshot on which it was decided.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::reclaim::{RECLAIM, Reclaim};
use etcd_sync_core::link::rejoining::{Rejoining, Resync};
use etcd_sync_core::link::role::{DEMOTED, Promotion};
use etcd_sync_core::link::state::{Checkpoint, Phase, ROLE_PRIMARY, ROLE_STANDBY, StateKeys};
use etcd_sync_core::scope::pods::PodRules;

use crate::snapshot::ClusterSnapshot;

/// The writes of one role change, without their fence.
#[derive(Clone, Debug)]
pub struct RoleChange {
    keys: Box<StateKeys>,
    /// The writes that no other process changes soon. They show whether a change with an unknown outcome was applied.
    marks: Vec<Op>,
    writes: Vec<Op>,
    /// Election keys. The role alone blocks all replicas, so those that do not fit into the transaction may stay.
    leaders: Vec<Bytes>,
    open_run: OpenRun,
    conditions: Vec<Compare>,
}

/// The unfinished run that the link must have.
#[derive(Clone, Debug)]
enum OpenRun {
    /// The run that makes the change. An abandoned run must not change the role.
    Own(String),
    /// The command has no run, and another one could change the role later.
    None,
    AsInSnapshot,
}

impl RoleChange {
    /// Makes a standby the primary. That blocks the synchronizers of all links, even those that still run. Their
    /// election keys (`leaders`) are deleted too, so that each loses its epoch.
    pub fn promote(keys: &StateKeys, promotion: &Promotion, leaders: Vec<Bytes>) -> RoleChange {
        let marks = vec![put(&keys.role, ROLE_PRIMARY), put(&keys.promotion, promotion.encode())];
        let open_run = match &promotion.run[..] {
            Promotion::BY_UNINSTALLATION | Promotion::BY_HAND => OpenRun::None,
            run => OpenRun::Own(run.to_owned()),
        };
        RoleChange { leaders, open_run, ..RoleChange::new(keys, marks) }.with_writes([delete(&keys.condition)])
    }

    /// Makes a demoted cluster the primary again, and records why.
    pub fn reclaim(keys: &StateKeys, reclaim: &Reclaim) -> RoleChange {
        RoleChange::new(keys, vec![put(&keys.role, ROLE_PRIMARY), put(&RECLAIM.into(), reclaim.encode())])
    }

    /// Marks a primary as demoted by `run`.
    pub fn demote(keys: &StateKeys, run: &str) -> RoleChange {
        RoleChange::new(keys, vec![put(&keys.role, format!("{DEMOTED}{run}"))])
    }

    /// Undoes [`RoleChange::demote`]. A cluster that was promoted or reclaimed had the role primary, and others had none.
    pub fn clear_demotion(keys: &StateKeys, demoted: &ClusterSnapshot) -> RoleChange {
        let had_role = demoted.promotion.exists() || demoted.reclaim.exists();
        RoleChange::new(keys, vec![if had_role { put(&keys.role, ROLE_PRIMARY) } else { delete(&keys.role) }])
    }

    /// Makes a promoted cluster the standby again, for the run of an undo. It starts with a resync from its last `checkpoint`.
    pub fn revert_promotion(keys: &StateKeys, run: &str, checkpoint: &Checkpoint, rules: &PodRules) -> RoleChange {
        let next = Checkpoint { phase: Phase::Resync, writes: checkpoint.writes + 1, ..checkpoint.clone() };
        let next = rules.record_in(next);
        let change = RoleChange { open_run: OpenRun::Own(run.to_owned()), ..RoleChange::to_standby(keys) };
        change.with_writes([put(&keys.checkpoint, next.encode()), delete(&keys.verdict)])
    }

    /// Makes the cluster the standby of a new primary, for the run of a rejoin or a discard.
    pub fn rejoin(keys: &StateKeys, run: &str, rejoining: &Rejoining, resync: &Resync) -> RoleChange {
        let mut change = RoleChange { open_run: OpenRun::Own(run.to_owned()), ..RoleChange::to_standby(keys) };
        change.marks.push(put(&keys.rejoin, rejoining.encode()));
        change.with_writes(start_resync(keys, rejoining, resync))
    }

    /// Lets another link, whose own `run` has saved its differences, rejoin in the same change.
    pub fn with_rejoin_of(self, other: &StateKeys, run: &str, rejoining: &Rejoining, resync: &Resync) -> RoleChange {
        let change = self.with_condition(is_open(other, run)).with_writes([put(&other.rejoin, rejoining.encode())]);
        change.with_writes(start_resync(other, rejoining, resync))
    }

    /// Deletes the position of another link, which must rejoin separately.
    pub fn with_reset_of(self, other: &StateKeys) -> RoleChange {
        self.with_writes(forget_primary(other)).with_writes([delete(&other.checkpoint), delete(&other.rejoin)])
    }

    /// Removes a link's scope and checkpoint, and with `ends_role` the standby's role. `scope` is the stored scope.
    pub fn unlink(keys: &StateKeys, scope: Option<&KeyValue>, ends_role: bool) -> RoleChange {
        let removed = [&keys.scope, &keys.checkpoint].into_iter().chain(ends_role.then_some(&keys.role));
        let mut change = RoleChange::new(keys, removed.map(delete).collect());
        change.conditions.push(unchanged(&keys.scope, scope));
        change
    }

    /// Adds writes to the same transaction.
    pub fn with_writes(mut self, writes: impl IntoIterator<Item = Op>) -> RoleChange {
        self.writes.extend(writes);
        self
    }

    /// Adds a fact that only this decision has read.
    pub fn with_condition(mut self, condition: Compare) -> RoleChange {
        self.conditions.push(condition);
        self
    }

    /// The puts and deletions whose results prove that this change was applied.
    pub fn marks(&self) -> &[Op] {
        &self.marks
    }

    pub fn leaders(&self) -> &[Bytes] {
        &self.leaders
    }

    /// All writes, with the deletions of these election keys.
    pub fn ops(&self, leaders: &[Bytes]) -> Vec<Op> {
        self.marks.iter().chain(&self.writes).cloned().chain(leaders.iter().map(delete)).collect()
    }

    /// The transaction, which fails unless the cluster is as in `decided`. It deletes these of [`RoleChange::leaders`].
    pub fn txn(&self, decided: &ClusterSnapshot, leaders: &[Bytes]) -> Txn {
        let keys = &self.keys;
        let open_run = match &self.open_run {
            OpenRun::Own(run) => is_open(keys, run),
            OpenRun::None => unchanged(&keys.open_run, None),
            OpenRun::AsInSnapshot => unchanged(&keys.open_run, decided.open_run.as_ref()),
        };
        let compares = [
            unchanged(&keys.role, decided.role_entry.as_ref()),
            unchanged(&keys.checkpoint, decided.checkpoint.entry()),
            unchanged(&keys.promotion, decided.promotion.entry()),
            unchanged(&RECLAIM.into(), decided.reclaim.entry()),
            open_run,
        ];
        Txn { compares: [&compares[..], &self.conditions].concat(), success: self.ops(leaders), failure: Vec::new() }
    }

    fn new(keys: &StateKeys, marks: Vec<Op>) -> RoleChange {
        RoleChange {
            keys: Box::new(keys.clone()),
            marks,
            writes: Vec::new(),
            leaders: Vec::new(),
            open_run: OpenRun::AsInSnapshot,
            conditions: Vec::new(),
        }
    }

    /// A standby keeps no record of having been the primary.
    fn to_standby(keys: &StateKeys) -> RoleChange {
        RoleChange::new(keys, vec![put(&keys.role, ROLE_STANDBY), delete(&keys.promotion), delete(&RECLAIM.into())])
    }
}

fn start_resync(keys: &StateKeys, rejoining: &Rejoining, resync: &Resync) -> Vec<Op> {
    let checkpoint = put(&keys.checkpoint, resync.checkpoint(rejoining).encode());
    [checkpoint, delete(&keys.verdict)].into_iter().chain(forget_primary(keys)).collect()
}

/// Deletes the keys that describe a link's earlier primary.
fn forget_primary(keys: &StateKeys) -> [Op; 6] {
    let StateKeys { copied, condition, primary_contact, history, approval_request, approval, .. } = keys;
    [copied, condition, primary_contact, history, approval_request, approval].map(delete)
}

/// Compares `key` with its `entry`, or with its absence.
fn unchanged(key: &Bytes, entry: Option<&KeyValue>) -> Compare {
    Compare::ModRevision { key: key.clone(), revision: entry.map_or(0, |entry| entry.mod_revision) }
}

fn is_open(keys: &StateKeys, run: &str) -> Compare {
    Compare::Value { key: keys.open_run.clone(), value: run.to_owned().into() }
}

fn put(key: &Bytes, value: impl Into<Bytes>) -> Op {
    Op::Put { key: key.clone(), value: value.into(), lease: 0 }
}

fn delete(key: &Bytes) -> Op {
    Op::Delete { key: key.clone() }
}
