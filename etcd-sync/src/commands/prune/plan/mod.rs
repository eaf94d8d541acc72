//! Plans `prune`: selects surplus keys, finds the side effects, and builds the delete transactions.

mod report;
mod select;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::{Compare, Op, Txn, TxnReply};
use etcd_sync_core::link::fence::{NotStandby, ensure_standby, is_standby};
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_core::object::Header;
use etcd_sync_core::object::object_key::{namespace_of, resource_of};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::compare::check::SurplusReason;
use etcd_sync_session::families::generations;
use serde::{Serialize, Serializer};

pub use self::report::PruneTally;
use super::flags::Selection;

/// A surplus key and its metadata, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    #[serde(serialize_with = "serialize_key")]
    pub key: Bytes,
    /// The reason why only the standby has the key.
    #[serde(rename = "origin")]
    pub reason: SurplusReason,
    /// The key is deleted only if it still has this revision.
    pub mod_revision: Revision,
    /// The size of the key and its value.
    #[serde(skip)]
    pub size_bytes: usize,
    /// `None` if the value is not an object, or cannot be decrypted or decoded.
    #[serde(skip)]
    pub header: Option<Header>,
}

impl Candidate {
    pub fn new(kv: &KeyValue, reason: SurplusReason, header: Option<Header>) -> Self {
        // Copy the key, because a slice would keep the whole response in memory.
        let key = Bytes::copy_from_slice(&kv.key);
        Candidate { key, reason, mod_revision: kv.mod_revision, size_bytes: kv.key.len() + kv.value.len(), header }
    }

    /// The UIDs of its owners.
    fn owners(&self) -> Vec<String> {
        self.header.iter().flat_map(content::owners).map(|owner| owner.uid).collect()
    }

    fn age_s(&self, now_s: i64) -> Option<u64> {
        let created = self.header.as_ref()?.created?;
        Some(u64::try_from(now_s - created).unwrap_or(0))
    }
}

/// The comparison on which a plan is based.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedAt {
    pub link: String,
    pub primary_revision: PrimaryRevision,
    pub standby_revision: StandbyRevision,
    /// The total number of surplus keys, including those that the comparison did not list.
    pub surplus: u64,
    /// Now, in Unix seconds.
    #[serde(skip)]
    pub now_s: i64,
}

/// The keys to delete, and the side effects.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PrunePlan {
    #[serde(flatten)]
    pub at: PlannedAt,
    /// The keys to delete, owners before dependents.
    pub keys: Vec<Row>,
    /// Their number.
    pub selected: u64,
    /// The number of matching keys that are skipped because their age is unknown.
    pub age_unknown: u64,
    /// Keys given with `--key` that are not surplus.
    pub not_surplus: Vec<String>,
    pub warnings: Vec<Warning>,
    /// The keys of the other objects without a copy that the garbage collector will delete.
    pub dependents: Vec<String>,
}

/// One key to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    #[serde(flatten)]
    pub candidate: Candidate,
    pub age_seconds: Option<u64>,
    /// The object's kind, or its resource if the value cannot be decoded. Empty for plain keys.
    pub kind: String,
    /// Empty if the key has no namespace.
    pub namespace: String,
}

/// A side effect of the deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Warning {
    pub kind: WarningKind,
    pub text: &'static str,
    pub keys: Vec<WarnedKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WarnedKey {
    pub key: String,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum WarningKind {
    /// An owner whose dependents the garbage collector will delete.
    Owner,
    /// A namespace whose content stays.
    Namespace,
    /// A CRD whose custom resources stay.
    Definition,
    /// A claim whose volume may be destroyed.
    Claim,
    /// An object whose finalizers will not run.
    Finalizers,
}

impl PrunePlan {
    /// Applies `selection` to the surplus keys.
    pub fn new(candidates: Vec<Candidate>, selection: &Selection, scope: &Scope, at: PlannedAt) -> PrunePlan {
        let not_surplus = selection.unmatched_keys(&candidates);
        let mut selected = Vec::new();
        let mut others = Vec::new();
        let mut age_unknown = 0;
        for candidate in candidates {
            // Never delete a filtered key, unless its namespace was deleted.
            let is_prunable = scope.in_scope(&candidate.key) || candidate.reason == SurplusReason::Orphan;
            let fits = is_prunable && selection.matches(scope, &candidate);
            let old = selection.is_old(&candidate, at.now_s);
            age_unknown += u64::from(fits && old.is_none());
            if fits && old == Some(true) { selected.push(candidate) } else { others.push(candidate) }
        }
        let uid =
            |candidate: &Candidate| candidate.header.as_ref().map(|header| header.uid.clone()).unwrap_or_default();
        let ownership = Vec::from_iter(selected.iter().map(|candidate| (uid(candidate), candidate.owners())));
        let generation = generations(&ownership);
        let warnings = report::warnings(scope, &selected, &others);
        let mut rows: Vec<(u32, Row)> = generation
            .into_iter()
            .zip(selected.into_iter().map(|candidate| Row::new(scope, candidate, at.now_s)))
            .collect();
        // Owners come before their dependents. The sort is stable, so the keys at each ownership depth stay in key
        // order.
        rows.sort_by_key(|(generation, _)| *generation);
        let keys = Vec::from_iter(rows.into_iter().map(|(_, row)| row));
        PrunePlan { at, selected: keys.len() as u64, keys, age_unknown, not_surplus, warnings, dependents: Vec::new() }
    }
}

/// Builds the transaction that deletes a key and its ledger entry, if the key is unchanged since it was saved.
///
/// Each key has its own transaction, so one changed key does not fail the others. The checkpoint is not compared,
/// because it moves constantly and says nothing about these keys.
pub fn deletion_txn(keys: &StateKeys, key: &Bytes, mod_revision: Revision) -> Txn {
    Txn {
        compares: vec![is_standby(keys), Compare::ModRevision { key: key.clone(), revision: mod_revision }],
        success: vec![Op::Delete { key: key.clone() }, Op::Delete { key: keys.local_entry(key) }],
        failure: vec![Op::Get { key: keys.role.clone() }, Op::Get { key: key.clone() }],
    }
}

/// The result of pruning one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PruneResult {
    Deleted,
    /// Another client deleted the key first.
    Gone,
    /// The key is kept, because it changed after the plan was made.
    Changed,
    /// The key is kept, because the primary has it now.
    OnPrimary,
}

impl PruneResult {
    /// Interprets the reply to [`deletion_txn`]. Fails if the cluster is no longer a standby.
    pub fn from_reply(reply: &TxnReply) -> Result<PruneResult, NotStandby> {
        if reply.succeeded {
            return Ok(PruneResult::Deleted);
        }
        let get = |index: usize| reply.gets.get(index).and_then(Option::as_ref);
        ensure_standby(get(0).map(|role| &role.value[..]))?;
        Ok(if get(1).is_some() { PruneResult::Changed } else { PruneResult::Gone })
    }
}

/// The reason why nothing is pruned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PruneRefusal {
    #[error("pair {link} has never synchronized into this standby: check --standby-endpoints and --link")]
    NeverSynchronized { link: String },
    #[error(transparent)]
    Role(#[from] NotStandby),
    #[error(
        "nothing was deleted, because surplus keys cannot be identified reliably while replication is paused. A \
         running `etcd-sync run` continues as soon as the cause is fixed. Cause: {why}"
    )]
    Paused { why: String },
    #[error(
        "the first sync is not complete, so the surplus keys are not known yet; wait until `etcd-sync status` shows \
         streaming"
    )]
    FirstSync,
    #[error("{count} keys exceed --deletion-limit {limit}: review the plan, then pass --accept-deletions {count}")]
    TooMany { count: u64, limit: u64 },
}

/// Checks that the cluster is a standby whose first sync is complete, and that replication is not paused.
pub fn may_prune(
    link: &str,
    role: Option<&[u8]>,
    paused: Option<&str>,
    phase: Option<Phase>,
) -> Result<(), PruneRefusal> {
    let Some(phase) = phase else { return Err(PruneRefusal::NeverSynchronized { link: link.to_owned() }) };
    ensure_standby(role)?;
    match paused {
        Some(why) => Err(PruneRefusal::Paused { why: why.to_owned() }),
        None if phase == Phase::FirstSync => Err(PruneRefusal::FirstSync),
        None => Ok(()),
    }
}

impl Row {
    fn new(scope: &Scope, candidate: Candidate, now_s: i64) -> Row {
        let relative = scope.split(&candidate.key).map(|(_, relative)| relative);
        let resource = relative.and_then(resource_of).map(printable).unwrap_or_default();
        let namespace = relative.and_then(namespace_of).map(printable).unwrap_or_default();
        let kind = candidate.header.as_ref().map_or(resource, |header| header.kind.clone());
        Row { age_seconds: candidate.age_s(now_s), candidate, kind, namespace }
    }
}

fn serialize_key<S: Serializer>(key: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&printable(key))
}
