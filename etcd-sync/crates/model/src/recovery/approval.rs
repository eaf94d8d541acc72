//! Builds an approval, and the transaction that stores it. `accept` and the daemon's accept flags both grant approvals.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::{
    ALL_NAMESPACES, Approval, ApprovalRequest, EarlierApproval, Evidence, GROUPS_MAX, Group,
};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::state::StateKeys;

/// The decision to approve a request.
pub struct Grant<'a> {
    pub request: &'a ApprovalRequest,
    /// The primary's Raft position when the losses were counted.
    pub primary_raft: Option<RaftMark>,
    /// The stored approval that the new one replaces.
    pub earlier: Option<&'a Approval>,
    /// The user and host, or the flag.
    pub by: &'a str,
    pub now_ms: UnixMs,
}

impl Grant<'_> {
    /// Builds the approval. It covers the groups in `found`, and those that the request lists.
    pub fn approval(self, found: impl IntoIterator<Item = Group>) -> Approval {
        let ApprovalRequest { topic, evidence, primary, .. } = self.request.clone();
        Approval {
            format: Approval::FORMAT,
            resync: false,
            earlier: self.earlier_approvals(),
            groups: self.covered(found).into_iter().collect(),
            topic,
            evidence,
            primary,
            primary_raft: self.primary_raft,
            standby_revision: None,
            given_ms: self.now_ms,
            by: self.by.to_owned(),
        }
    }

    /// If there are more than [`GROUPS_MAX`] groups, each is widened to its resource in all namespaces.
    fn covered(&self, found: impl IntoIterator<Item = Group>) -> BTreeSet<Group> {
        let reported = self.request.losses.iter().flat_map(|losses| losses.groups.keys().cloned());
        let groups: BTreeSet<Group> = found.into_iter().chain(reported).collect();
        if groups.len() <= GROUPS_MAX {
            return groups;
        }
        let widen_group = |Group { resource, .. }: Group| Group { resource, namespace: ALL_NAMESPACES.into() };
        groups.into_iter().map(widen_group).collect()
    }

    fn earlier_approvals(&self) -> Vec<EarlierApproval> {
        let Some(earlier) = self.earlier.filter(|given| given.is_valid(self.request.primary, self.now_ms)) else {
            return vec![];
        };
        let last = EarlierApproval { topic: earlier.topic, evidence: earlier.evidence.clone() };
        let mut all: Vec<EarlierApproval> = earlier.earlier.iter().cloned().chain([last]).collect();
        // The leases would need another approval, which would replace this one.
        let keeps_leases = self.request.evidence == Evidence::EditedAfterApproval;
        let is_kept = |evidence: &Evidence| keeps_leases && matches!(evidence, Evidence::LeasedKeys { .. });
        all.retain(|previous| previous.topic != self.request.topic || is_kept(&previous.evidence));
        all
    }
}

/// Builds the transaction that stores an encoded approval, if the request still has `request_revision`. `has_role` is
/// false until the cluster's first session starts.
pub fn approval_txn(keys: &StateKeys, has_role: bool, request_revision: Revision, value: Bytes) -> Txn {
    let mut compares = if has_role {
        vec![is_standby(keys)]
    } else {
        vec![Compare::absent(keys.role.clone()), Compare::absent(keys.checkpoint.clone())]
    };
    compares.push(Compare::ModRevision { key: keys.approval_request.clone(), revision: request_revision });
    let gets = [&keys.role, &keys.approval_request, &keys.checkpoint];
    Txn {
        compares,
        success: vec![Op::Put { key: keys.approval.clone(), value, lease: 0 }],
        failure: gets.map(|key| Op::Get { key: key.clone() }).to_vec(),
    }
}
