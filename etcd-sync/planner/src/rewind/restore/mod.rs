//! `etcd-sync rewind restore`: decides which earlier values are written to the live primary.
//!
//! [`Plan::new`] selects the objects. [`Plan::check`] then tests them against the primary's other objects.

mod check;
mod text;

use std::collections::HashSet;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{Header, job};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use serde::Serialize;

pub use self::check::{PrimaryFacts, Refusal};
use super::{Selection, object, real};

/// The name of Helm's Secrets. They record a release, and grant no access.
const HELM_RELEASE: &str = "sh.helm.release.v1.";

/// A key that may differ between the earlier moment and the primary.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub key: Bytes,
    /// `None` if the standby lacked its copy, so that the value is not known.
    pub earlier: Option<Bytes>,
    /// The primary's value now.
    pub current: Option<KeyValue>,
    /// See [`etcd_sync_undo_log::EarlierValue::is_uncertain`].
    pub is_uncertain: bool,
}

/// The planned action or the result for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    ToRestore,
    ToRevert,
    Restored,
    Reverted,
    /// The object was edited, and `--revert-edits` is not set.
    Edited,
    /// The operator has declined this object's section.
    Declined,
    /// The object was already being deleted at the earlier moment.
    WasTerminating,
    EarlierValueUnknown,
    /// Reverting the edit would destroy a load balancer, or release a volume.
    Destructive,
    /// The primary has another object of this name.
    Recreated,
    Terminating,
    OwnerGone,
    ContainerGone,
    ClaimGone,
    AddressInUse,
    PausedKind,
    ChangedAfterPlan,
    /// The key was restored, and then deleted again.
    Vanished,
}

/// A group of objects that needs its own confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Section {
    /// Credentials and bindings, which may have been revoked on purpose.
    Credentials,
    /// Jobs that had not finished, and would run again.
    Jobs,
}

#[derive(Clone, Debug)]
pub struct Item {
    /// The earlier value.
    pub earlier: KeyValue,
    pub current: Option<KeyValue>,
    pub state: State,
    pub section: Option<Section>,
    /// The key of the object that explains the state.
    pub because_of: Option<Bytes>,
    header: Option<Header>,
    is_uncertain: bool,
    /// The object is a claim whose volume the primary no longer has.
    lacks_volume: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Sorted by key.
    pub items: Vec<Item>,
    /// The paused resources. Their changes are not recorded, so the items may lack some of their objects.
    pub paused_kinds: Vec<String>,
}

/// The operator's choices, and the link's settings.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    pub selection: &'a Selection,
    pub revert_edits: bool,
    /// The standby's values of these kinds may be older than the earlier moment.
    pub paused: &'a Paused,
}

impl Plan {
    /// Takes the selected candidates, their dependents and contents, and the deleted namespaces and CRDs that they need.
    pub fn new(options: Options<'_>, candidates: Vec<Candidate>) -> Plan {
        let Options { scope, selection, paused, .. } = options;
        let mut others: Vec<Item> =
            candidates.into_iter().filter_map(|candidate| Item::new(options, candidate)).collect();
        let mut items: Vec<Item> = others.extract_if(.., |item| selection.matches(scope, &item.earlier.key)).collect();
        let (mut keys, mut uids, mut known) = (HashSet::new(), HashSet::new(), 0);
        while known < items.len() {
            for item in items[known..].iter().filter(|item| item.state == State::ToRestore) {
                keys.insert(item.earlier.key.clone());
                uids.extend(item.header.as_ref().map(|header| header.uid.clone()));
            }
            known = items.len();
            items.extend(others.extract_if(.., |item| {
                object::containers(scope, &item.earlier.key).any(|container| keys.contains(&container))
                    || object::owner_uids(item.header.as_ref()).any(|uid| uids.contains(&uid))
            }));
        }
        let planned = items.iter().filter(|item| item.is_planned());
        let needed: HashSet<Bytes> = planned.flat_map(|item| object::containers(scope, &item.earlier.key)).collect();
        items.extend(others.into_iter().filter(|item| item.current.is_none() && needed.contains(&item.earlier.key)));
        items.sort_by(|one, other| one.earlier.key.cmp(&other.earlier.key));
        Plan { items, paused_kinds: if paused.lacks_objects() { paused.resources() } else { Vec::new() } }
    }

    /// The items that will be written.
    pub fn planned(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(|item| item.is_planned())
    }

    /// The number of planned items in a section.
    pub fn count(&self, section: Section) -> u64 {
        self.planned().filter(|item| item.section == Some(section)).count() as u64
    }

    /// Whether every selected object has or gets its earlier value, unless the operator has decided otherwise.
    pub fn is_complete(&self) -> bool {
        self.paused_kinds.is_empty() && self.items.iter().all(|item| item.state <= State::Declined)
    }
}

impl Item {
    /// Returns `None` if there is nothing to restore.
    fn new(options: Options<'_>, Candidate { key, earlier, current, is_uncertain }: Candidate) -> Option<Item> {
        let Options { scope, keyring, revert_edits, paused, .. } = options;
        let (is_known, earlier) = (earlier.is_some(), earlier.unwrap_or_default());
        let header = object::header(scope, keyring, &key, &earlier);
        let earlier = object::key_value(&key, &earlier);
        if is_known && content::is_filtered(scope, &Kinds::default(), keyring, &earlier) {
            return None;
        }
        let state = match &current {
            _ if !is_known && (current.is_none() || revert_edits) => State::EarlierValueUnknown,
            _ if !is_known => State::Edited,
            Some(current) if current.value == earlier.value => return None,
            _ if header.as_ref().is_some_and(|header| header.deleting) => State::WasTerminating,
            _ if header.as_ref().is_some_and(|header| paused.covers(scope, &key, header)) => State::PausedKind,
            None => State::ToRestore,
            Some(current) => state_of_existing(options, (&earlier, header.as_ref()), current)?,
        };
        let directory = object::directory(scope, &key);
        let is_release = object::name(scope, &key)
            .is_some_and(|name| name.resource == "secrets" && name.name.starts_with(HELM_RELEASE));
        let runs_again = || !keyring.decrypt(&key, &earlier.value).is_ok_and(|plain| job::has_ended(&plain));
        let section = match directory {
            b"jobs" => runs_again().then_some(Section::Jobs),
            _ => (scope.profiles().grants_access(directory) && !is_release).then_some(Section::Credentials),
        };
        Some(Item { earlier, current, state, section, because_of: None, header, is_uncertain, lacks_volume: false })
    }

    pub fn is_planned(&self) -> bool {
        matches!(self.state, State::ToRestore | State::ToRevert)
    }

    /// Whether the garbage collector could delete the object again.
    pub fn has_owners(&self) -> bool {
        object::owner_uids(self.header.as_ref()).next().is_some()
    }

    /// The state of a restored item, given the primary's value a little later. A finalizer keeps a deleted object's key.
    pub fn state_if_found(&self, scope: &Scope, keyring: &Keyring, found: &KeyValue) -> State {
        match object::header(scope, keyring, &found.key, &found.value).zip(self.header.as_ref()) {
            Some((now, earlier)) if now.uid != earlier.uid => State::Recreated,
            Some((now, _)) if now.deleting => State::Vanished,
            _ => State::Restored,
        }
    }

    /// The state after the earlier value was written.
    pub fn written_state(&self) -> State {
        if self.current.is_none() { State::Restored } else { State::Reverted }
    }
}

/// The state of a key that the primary still has. Returns `None` if only controllers' fields differ.
fn state_of_existing(
    Options { scope, keyring, revert_edits, .. }: Options<'_>,
    (earlier, header): (&KeyValue, Option<&Header>),
    current: &KeyValue,
) -> Option<State> {
    let now = object::header(scope, keyring, &current.key, &current.value);
    Some(match Drift::between(scope.profiles(), keyring, &current.key, &earlier.value, &current.value) {
        _ if now.as_ref().is_some_and(|now| now.deleting) => State::Terminating,
        // `Drift` ignores the reference to one of several owners, which the garbage collector removes with that owner.
        Drift::Status if object::owner_uids(header).eq(object::owner_uids(now.as_ref())) => return None,
        Drift::OtherObject => State::Recreated,
        _ if !revert_edits => State::Edited,
        _ if real::destroys(scope, keyring, current, Some(&earlier.value)) => State::Destructive,
        _ => State::ToRevert,
    })
}

/// Writes earlier values, if their keys and the primary's role are as the plan saw them. `role` is the role's key with its
/// `mod_revision`.
pub fn restore_txn(role: &(Bytes, Revision), items: &[&Item]) -> Txn {
    let unchanged = |key: &Bytes, revision| Compare::ModRevision { key: key.clone(), revision };
    let keys =
        items.iter().map(|item| unchanged(&item.earlier.key, item.current.as_ref().map_or(0, |kv| kv.mod_revision)));
    let put = |item: &&Item| Op::Put { key: item.earlier.key.clone(), value: item.earlier.value.clone(), lease: 0 };
    Txn {
        compares: std::iter::once(unchanged(&role.0, role.1)).chain(keys).collect(),
        success: items.iter().map(put).collect(),
        failure: vec![Op::Get { key: role.0.clone() }],
    }
}
