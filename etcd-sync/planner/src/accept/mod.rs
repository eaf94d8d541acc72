//! Plans `accept`: the losses that an approval causes, and the transaction that stores it.

mod text;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::{Compare, Op, Txn, TxnReply};
use etcd_sync_core::link::approval::{
    ALL_NAMESPACES, Approval, ApprovalRequest, EarlierApproval, Evidence, GROUPS_MAX, Group, Topic,
};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::provenance::{Origin, OriginBounds};
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Phase, StateKeys};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::content::{self, Kinds, NAMESPACES};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_session::{crd_objects_directory, directory_of};

use crate::prune::{NotStandby, ensure_standby};

pub use text::{AcceptResult, AfterApproval, name};

/// The reason why `accept` approved nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Role(#[from] NotStandby),
    /// The command runs in a pod, and the values do not fit in the standby's etcd.
    #[error(
        "the values cannot be saved in the standby's etcd, because there are too many. A file in this pod would be \
         lost with the pod. Use `--backup -` and redirect stdout to a file (`kubectl exec … -- etcd-sync accept \
         --yes --backup - > saved.jsonl`), or use --backup FILE on a persistent volume"
    )]
    InPod,
    /// Stdout is a terminal, and the saved values may contain secrets.
    #[error("`--backup -` would show the saved values on the terminal: redirect stdout to a file")]
    Terminal,
    #[error(
        "the pending approval is for a primary with cluster id {asked}, but --primary-endpoints point to cluster \
         {found}. Check the endpoints. If the primary was replaced, a running synchronizer requests a new approval \
         within seconds"
    )]
    OtherPrimary { asked: String, found: String },
    #[error("no approval is pending any more; see `etcd-sync status`")]
    Withdrawn,
    #[error("the pending approval changed; run the command again to see the new one")]
    RequestChanged,
}

/// How a key of the standby would be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Deleted,
    /// Deleted, unless the standby's history shows that the key is local.
    Undecided,
    /// Replaced by the primary's value.
    Replaced,
}

/// Decides whether a key of the standby would be lost.
#[derive(Debug)]
pub struct LossClassifier<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    /// The kinds that the primary's CRDs define.
    pub kinds: Kinds,
    /// Revisions that distinguish local keys from synchronized ones.
    pub origin_bounds: OriginBounds,
    /// The ledger of local keys.
    pub local: HashSet<Bytes>,
    /// Synchronized keys that other clients changed on the standby.
    pub edited: HashSet<Bytes>,
    pub replaced: Replaced,
    /// Set if deletion marks count as losses. The standby's controllers delete marked objects.
    pub terminating: Option<Terminating>,
}

/// Namespaces and CRDs that are being deleted, together with their contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terminating {
    namespaces: HashSet<Vec<u8>>,
    directories: HashSet<Bytes>,
}

impl Terminating {
    /// Adds the object if it is a Namespace or CRD with a deletion mark.
    pub fn add_if_marked(&mut self, scope: &Scope, keyring: &Keyring, primary: &KeyValue) {
        if is_marked(keyring, primary) {
            self.add(scope, &primary.key);
        }
    }

    /// Adds a Namespace or CRD that the primary has marked or deleted.
    pub fn add(&mut self, scope: &Scope, key: &[u8]) {
        let Some((_, relative)) = scope.split(key) else { return };
        match crd_objects_directory(scope, key) {
            Some(directory) => drop(self.directories.insert(directory)),
            None if relative.starts_with(NAMESPACES.as_bytes()) => {
                self.namespaces.extend(namespace_of(relative).map(<[u8]>::to_vec));
            }
            None => {}
        }
    }

    fn contains(&self, scope: &Scope, key: &[u8]) -> bool {
        let namespace = scope.split(key).and_then(|(_, relative)| namespace_of(relative));
        namespace.is_some_and(|namespace| self.namespaces.contains(namespace))
            || directory_of(scope, key).is_some_and(|directory| self.directories.contains(directory))
    }
}

fn is_marked(keyring: &Keyring, kv: &KeyValue) -> bool {
    content::header(keyring, kv).is_some_and(|header| header.deleting)
}

/// Selects the differing values that count as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// All values, because the revisions of the two histories cannot be compared.
    All,
    /// Values of keys that the primary has recreated since this revision.
    Recreated(Revision),
    /// Values that the primary last changed at or before `floor`, so that older data replaces newer data.
    ByOlder {
        floor: Revision,
        /// Ignore keys that other clients edited on the standby, because a repair is not a loss.
        unedited_only: bool,
    },
}

impl Replaced {
    pub fn of(request: &ApprovalRequest, checkpoint: &Checkpoint) -> Self {
        // If the checkpoint's revision is only partly applied, use the revision before it.
        let floor = checkpoint.revision - Revision::from(checkpoint.offset > 0);
        let is_same = checkpoint.primary == request.primary && floor > 0 && checkpoint.phase != Phase::FirstSync;
        match request.topic {
            Topic::Deletions | Topic::Brake if is_same => Replaced::ByOlder { floor, unedited_only: true },
            Topic::Unproved if is_same => Replaced::ByOlder { floor, unedited_only: false },
            _ => Replaced::All,
        }
    }
}

impl LossClassifier<'_> {
    /// Classifies a key in scope. Returns `None` if its value is not lost.
    pub fn classify(&self, standby: &KeyValue, primary: Option<&KeyValue>) -> Option<Loss> {
        if let Some(terminating) = &self.terminating
            && (terminating.contains(self.scope, &standby.key) || primary.is_some_and(|kv| is_marked(self.keyring, kv)))
        {
            return Some(Loss::Deleted);
        }
        let Some(primary) = primary else {
            let in_ledger = self.local.contains(&standby.key);
            return match self.origin_bounds.origin(in_ledger, standby.create_revision, standby.mod_revision) {
                Origin::Local => None,
                Origin::Synchronized => Some(Loss::Deleted),
                Origin::NeedsLookup => Some(Loss::Undecided),
            };
        };
        let counts_as_lost = match self.replaced {
            Replaced::All => true,
            Replaced::Recreated(since) => primary.create_revision > since,
            Replaced::ByOlder { floor, unedited_only } => {
                primary.mod_revision <= floor && (!unedited_only || self.is_untouched(standby))
            }
        };
        let is_replaced = counts_as_lost
            && standby.value != primary.value
            && !content::is_filtered(self.scope, &self.kinds, self.keyring, primary);
        is_replaced.then_some(Loss::Replaced)
    }

    /// Checks the scope by key and lease, without the content.
    pub fn is_in_scope(&self, kv: &KeyValue) -> bool {
        self.scope.decide_kv(kv) == Decision::InScope
    }

    fn is_untouched(&self, standby: &KeyValue) -> bool {
        standby.mod_revision <= self.origin_bounds.seen
            && !self.edited.contains(&standby.key)
            && !self.local.contains(&standby.key)
    }
}

/// Keys of one group that would be lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// Includes keys that may turn out to be local.
    pub deleted: u64,
    pub replaced: u64,
}

/// An approval request, and the losses if it is approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub link: String,
    pub request: ApprovalRequest,
    /// Whether the clusters were compared. False if the approval cannot remove anything.
    pub compared: bool,
    /// The link's first sync is not complete, so the replaced values are the standby's own.
    pub is_first_sync: bool,
    /// Time (Unix milliseconds) and author of an existing valid approval.
    pub approved: Option<(u64, String)>,
    /// Now, in Unix milliseconds.
    pub now_ms: u64,
    total: Count,
    undecided: u64,
    bytes: u64,
    groups: BTreeMap<Group, Count>,
    first: Vec<(String, Loss)>,
}

impl Plan {
    pub fn new(link: &str, request: ApprovalRequest, now_ms: u64) -> Plan {
        Plan {
            link: link.to_owned(),
            request,
            compared: false,
            is_first_sync: false,
            approved: None,
            now_ms,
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
            self.first.push((printable(&standby.key), loss));
        }
    }

    /// How many values would be lost.
    pub fn count(&self) -> u64 {
        self.total.deleted + self.total.replaced
    }

    /// The text that the operator must type to confirm.
    pub fn confirmation(&self) -> String {
        match self.count() {
            0 => text::name(self.request.topic).to_owned(),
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

    /// The groups that the approval covers: those found now and those listed in the request. If there are more than
    /// [`GROUPS_MAX`], each group is widened to its resource in all namespaces.
    pub fn covered(&self) -> BTreeSet<Group> {
        let groups: BTreeSet<Group> = self.all_groups().into_keys().cloned().collect();
        if groups.len() <= GROUPS_MAX {
            return groups;
        }
        let widen_group = |Group { resource, .. }: Group| Group { resource, namespace: ALL_NAMESPACES.into() };
        groups.into_iter().map(widen_group).collect()
    }

    /// Builds the approval. `earlier` is the stored one that it replaces.
    pub fn approval(&self, mark: Option<RaftMark>, earlier: Option<&Approval>, by: &str) -> Approval {
        let ApprovalRequest { topic, evidence, primary, .. } = self.request.clone();
        Approval {
            format: Approval::FORMAT,
            losses_max: None,
            resync: false,
            earlier: self.earlier(earlier),
            topic,
            evidence,
            primary,
            primary_raft: mark,
            groups: self.covered().into_iter().collect(),
            given_ms: self.now_ms,
            by: by.to_owned(),
        }
    }

    fn earlier(&self, earlier: Option<&Approval>) -> Vec<EarlierApproval> {
        let Some(earlier) = earlier.filter(|given| given.is_valid(&self.request.primary, self.now_ms)) else {
            return vec![];
        };
        let last = EarlierApproval { topic: earlier.topic, evidence: earlier.evidence.clone() };
        let mut all: Vec<EarlierApproval> = earlier.earlier.iter().cloned().chain([last]).collect();
        all.retain(|previous| previous.topic != self.request.topic);
        all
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

/// Builds the transaction that stores an encoded approval, if the request still has `request_revision`. `has_role` is
/// false until the cluster's first session starts.
pub fn approval_txn(keys: &StateKeys, has_role: bool, request_revision: Revision, value: Bytes) -> Txn {
    let absent = |key: &Bytes| Compare::CreateRevision { key: key.clone(), revision: 0 };
    let mut compares = match has_role {
        true => vec![is_standby(keys)],
        false => vec![absent(&keys.role), absent(&keys.checkpoint)],
    };
    compares.push(Compare::ModRevision { key: keys.approval_request.clone(), revision: request_revision });
    let gets = [&keys.role, &keys.approval_request, &keys.checkpoint];
    Txn {
        compares,
        success: vec![Op::Put { key: keys.approval.clone(), value, lease: 0 }],
        failure: gets.map(|key| Op::Get { key: key.clone() }).to_vec(),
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
pub fn txn_outcome(
    reply: &TxnReply,
    shown: &ApprovalRequest,
    decode: fn(&[u8]) -> Result<ApprovalRequest, BadRecord>,
) -> Result<TxnOutcome, Refusal> {
    if reply.succeeded {
        return Ok(TxnOutcome::Stored);
    }
    let get = |index: usize| reply.gets.get(index).and_then(Option::as_ref);
    let role = get(0).map(|role| &role.value[..]);
    check_role(role, get(2).is_some())?;
    let Some(found) = get(1) else { return Err(Refusal::Withdrawn) };
    match decode(&found.value) {
        Ok(now) if is_same_request(&now, shown) => {
            Ok(TxnOutcome::RequestedAgain { revision: found.mod_revision, has_role: role.is_some() })
        }
        _ => Err(Refusal::RequestChanged),
    }
}

/// Whether two requests are for the same incident. Their replica, time and counted losses may differ.
pub fn is_same_request(one: &ApprovalRequest, other: &ApprovalRequest) -> bool {
    // The primary's Raft position advances with every write. A second restore is still noticed, because the approval
    // has the position at which its losses were counted.
    let has_same_evidence = match (&one.evidence, &other.evidence) {
        (Evidence::PrimaryRaft { .. }, Evidence::PrimaryRaft { .. }) => true,
        (one, other) => one.is_same_incident(other),
    };
    one.topic == other.topic && has_same_evidence && one.primary == other.primary
}

#[cfg(test)]
mod tests;
