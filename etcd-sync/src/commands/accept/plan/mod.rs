//! Plans `accept`: the losses that an approval causes, and the transaction that stores it.

mod text;

use std::collections::BTreeMap;

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::TxnReply;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Group, is_same_request};
use etcd_sync_core::link::fence::{NotStandby, ensure_standby};
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::approval::Grant;
use etcd_sync_model::recovery::losses::Loss;
use serde::Serialize;

pub use text::{AcceptResult, AfterApproval, PlanJson};

/// The reason why `accept` approved nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcceptRefusal {
    #[error(transparent)]
    Role(#[from] NotStandby),
    #[error(
        "the pending approval is for a primary with cluster id {asked}, but --primary-endpoints point to cluster \
         {found}. Check the endpoints. If the primary was replaced, a running synchronizer requests a new approval \
         within seconds"
    )]
    OtherPrimary { asked: ClusterId, found: ClusterId },
    #[error("no approval is pending any more; see `etcd-sync status`")]
    Withdrawn,
    #[error("the pending approval changed; run the command again to see the new one")]
    RequestChanged,
}

/// Keys of one group that would be lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// Includes keys that may turn out to be local.
    pub deleted: u64,
    pub replaced: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct LostKey {
    key: String,
    loss: &'static str,
}

/// An approval request, and the losses if it is approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptPlan {
    pub link: String,
    pub request: ApprovalRequest,
    /// The link's first sync is not complete, so the replaced values are the standby's own.
    pub is_first_sync: bool,
    /// The standby's revision before the comparison.
    pub standby_revision: StandbyRevision,
    /// Time (Unix milliseconds) and author of an existing valid approval.
    pub approved: Option<(UnixMs, String)>,
    pub now_ms: UnixMs,
    /// The keys of the other objects without a copy that the garbage collector would delete.
    pub dependents: Vec<String>,
    total: Count,
    undecided: u64,
    bytes: u64,
    groups: BTreeMap<Group, Count>,
    first: Vec<LostKey>,
}

impl AcceptPlan {
    pub fn new(link: &str, request: ApprovalRequest, now_ms: UnixMs) -> AcceptPlan {
        AcceptPlan {
            link: link.to_owned(),
            request,
            is_first_sync: false,
            standby_revision: StandbyRevision::ZERO,
            approved: None,
            now_ms,
            dependents: Vec::new(),
            total: Count::default(),
            undecided: 0,
            bytes: 0,
            groups: BTreeMap::new(),
            first: Vec::new(),
        }
    }

    /// Counts a key that would be lost. The first `keys_max` keys are also listed.
    pub fn add(&mut self, scope: &Scope, standby: &KeyValue, loss: Loss, keys_max: usize) {
        let group = self.groups.entry(Group::of(scope, &standby.key)).or_default();
        for count in [group, &mut self.total] {
            match loss {
                Loss::Deleted | Loss::Undecided => count.deleted += 1,
                Loss::Replaced => count.replaced += 1,
            }
        }
        self.undecided += u64::from(loss == Loss::Undecided);
        self.bytes += standby.value.len() as u64;
        if self.first.len() < keys_max {
            let loss = if loss == Loss::Replaced { "replaced" } else { "deleted" };
            self.first.push(LostKey { key: printable(&standby.key), loss });
        }
    }

    /// How many values would be lost.
    pub fn count(&self) -> u64 {
        self.total.deleted + self.total.replaced
    }

    /// The text that the operator must type to confirm.
    pub fn confirmation(&self) -> String {
        match self.count() {
            0 => self.request.topic.name().to_owned(),
            count => count.to_string(),
        }
    }

    /// Each group with its current count and the count in the request.
    fn all_groups(&self) -> BTreeMap<&Group, (Count, u64)> {
        let mut all: BTreeMap<&Group, (Count, u64)> =
            self.groups.iter().map(|(group, count)| (group, (*count, 0))).collect();
        for (group, &reported) in self.request.losses.iter().flat_map(|losses| &losses.groups) {
            all.entry(group).or_default().1 = reported;
        }
        all
    }

    /// Builds the approval for the groups that were found now. `earlier` is the stored one that it replaces.
    pub fn approval(&self, mark: Option<RaftMark>, earlier: Option<&Approval>, by: &str) -> Approval {
        let grant = Grant { request: &self.request, primary_raft: mark, earlier, by, now_ms: self.now_ms };
        Approval { standby_revision: Some(self.standby_revision), ..grant.approval(self.groups.keys().cloned()) }
    }
}

/// Refuses unless the cluster is a standby or has never been linked. `ran` means that a checkpoint exists.
pub fn check_role(role: Option<&[u8]>, ran: bool) -> Result<(), NotStandby> {
    match role {
        // If replication was refused before the link's first session, no role has been written yet.
        None if !ran => Ok(()),
        role => ensure_standby(role),
    }
}

/// Outcome of the transaction from [`approval_txn`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnOutcome {
    Stored,
    /// The same request was stored again, for example by a new leader. Retry with these values.
    RequestedAgain {
        revision: Revision,
        has_role: bool,
    },
}

/// Interprets the reply to [`approval_txn`]. Fails if the role or the request has changed since it was `shown`.
pub fn txn_outcome(reply: &TxnReply, shown: &ApprovalRequest) -> Result<TxnOutcome, AcceptRefusal> {
    if reply.succeeded {
        return Ok(TxnOutcome::Stored);
    }
    let get = |index: usize| reply.gets.get(index).and_then(Option::as_ref);
    let role = get(0).map(|role| &role.value[..]);
    check_role(role, get(2).is_some())?;
    let Some(found) = get(1) else { return Err(AcceptRefusal::Withdrawn) };
    match ApprovalRequest::decode(&found.value) {
        Ok(now) if is_same_request(&now, shown) => {
            Ok(TxnOutcome::RequestedAgain { revision: found.mod_revision, has_role: role.is_some() })
        }
        _ => Err(AcceptRefusal::RequestChanged),
    }
}

#[cfg(test)]
mod tests;
