//! Decides about one key from its own values.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::reverted::Marker;
use etcd_sync_core::link::waiting::waits;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{Header, job};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Reason, Scope};
use etcd_sync_model::recovery::adjust::Adjustment;
use etcd_sync_model::recovery::relations::{self, Group};
use etcd_sync_model::recovery::{object, real};
use etcd_sync_undo_log::Blob;

use super::summary::Earlier;
use super::{Section, State};
use crate::write_back::Selection;
use crate::write_back::decodable::is_undecodable;
use crate::write_back::hazard::{self, Hazard};

/// The resources that a fleet's hub derives from Subscriptions. A child would refuse an earlier value as a lost write, whereas it
/// accepts what the hub derives from the restored Subscription.
const FLEET_DEPLOYMENTS: [&[u8]; 2] = [b"apps.clusternet.io/descriptions", b"apps.clusternet.io/helmreleases"];
/// The label of such an object that a hub has derived. No hub would recreate one that a user has written.
const SUBSCRIPTION_LABEL: &str = "apps.clusternet.io/subs.name";

/// A value that a source offers for a key.
#[derive(Clone, Debug, Default)]
pub struct Candidate {
    pub key: Bytes,
    /// `None` if the value is not known.
    pub earlier: Option<Blob>,
    /// The destination's value now.
    pub current: Option<KeyValue>,
    /// The value just before the key's deletion, if the source knows it. See [`Candidate::needs_last`].
    pub last: Option<Bytes>,
    pub at_until: AtUntil,
    /// See [`etcd_sync_undo_log::EarlierValue::is_uncertain`].
    pub is_uncertain: bool,
    pub origin: Origin,
    /// Set if the value is an edit on the destination that a repair has reverted.
    pub marker: Option<Marker>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The primary itself has deleted or replaced the value.
    #[default]
    Primary,
    /// A saved value that a failover or a rewind has lost. No controller has seen its deletion.
    LostWrite,
    /// A saved value that is not known to be a lost write.
    OtherValue,
    /// A value of any age, and of any key.
    Snapshot(SnapshotValue),
}

/// The facts about a value from a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotValue {
    pub has_lease: bool,
    /// The object must not return even to the cluster that had it.
    pub is_transient: bool,
    /// The snapshot is of another cluster, which may still use its disks and machines.
    pub is_of_running_cluster: bool,
    /// The value has the encryption that the live cluster's configuration prescribes, instead of its own.
    pub is_encrypted_again: bool,
    pub adjustment: Option<Adjustment>,
}

/// The state of a key at the moment of `--until`.
#[derive(Clone, Debug, Default)]
pub enum AtUntil {
    /// The key has not changed since.
    #[default]
    AsNow,
    /// The key has not changed, unless the primary has written it after this revision.
    UnknownAfter(PrimaryRevision),
    AbsentOrUnknown,
    Value(Blob),
}

/// The operator's choices, and the link's settings.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    pub selection: &'a Selection,
    pub revert_edits: bool,
    /// Saved values that are no lost writes return to absent keys even without a selection.
    pub takes_other_values: bool,
    /// The destination is a standby.
    pub is_standby: bool,
    /// The standby's values of these kinds may be older than the earlier moment.
    pub paused: &'a Paused,
    pub now_ms: UnixMs,
}

#[derive(Clone, Debug)]
pub struct Item {
    pub earlier: Arc<Earlier>,
    pub(super) is_present: bool,
    /// The destination's value, only if a later step needs it. A planned item always has it, unless the key is absent.
    pub current: Option<KeyValue>,
    pub state: State,
    /// The confirmations that the key needs.
    pub sections: Vec<Section>,
    /// The key of the object that explains the state.
    pub because_of: Option<Bytes>,
    pub(super) memberships: Vec<Group>,
    pub(super) is_uncertain: bool,
    /// The object is a claim whose volume the primary no longer has.
    pub(super) lacks_volume: bool,
    /// Deleting the present object would destroy its contents, or a real resource.
    pub(super) is_irreplaceable: bool,
    /// The earlier value brings back a deleted object or an uninstalled release.
    pub(super) revives: bool,
    pub(super) snapshot: Option<SnapshotValue>,
    /// Set if the value is a reverted edit, and the key has not changed since the repair.
    marker: Option<Marker>,
    /// The object's owners are not known. Only a standby gets such an object.
    pub is_undecryptable: bool,
}

impl Candidate {
    /// Whether a plan reads [`Candidate::last`] of this key.
    pub fn needs_last(scope: &Scope, key: &[u8]) -> bool {
        matches!(object::directory(scope, key), object::VOLUMES | b"cronjobs")
    }
}

impl Item {
    /// Returns `None` if there is nothing to restore.
    pub fn new(options: Options<'_>, candidate: Candidate) -> io::Result<Option<Item>> {
        let earlier = object::key_value(&candidate.key, &candidate.earlier.clone().unwrap_or_default().load()?);
        let at_until = if let AtUntil::Value(value) = &candidate.at_until { value.load()? } else { Bytes::new() };
        Ok(Item::decide(options, candidate, earlier, &at_until))
    }

    fn decide(mut options: Options<'_>, mut candidate: Candidate, earlier: KeyValue, at_until: &Bytes) -> Option<Item> {
        let Options { scope, keyring, is_standby, .. } = options;
        let is_unchanged =
            |marker: &Marker| candidate.current.as_ref().is_some_and(|kv| marker.matches(scope.profiles(), &kv.value));
        let marker = candidate.marker.clone().filter(is_unchanged);
        // Such an edit is the last thing that users did to the key, so it needs neither a flag nor a section.
        if marker.is_some() {
            candidate.origin = Origin::LostWrite;
            options.revert_edits = true;
        }
        let key = &candidate.key;
        let snapshot = if let Origin::Snapshot(value) = candidate.origin { Some(value) } else { None };
        if candidate.origin == Origin::Primary && content::is_filtered(scope, &Kinds::for_copies(), keyring, &earlier) {
            return None;
        }
        let summary = Arc::new(Earlier::new(scope, keyring, &earlier, candidate.earlier.clone().unwrap_or_default()));
        let header = &summary.outline.header;
        let current = candidate.current.as_ref();
        let now = current.and_then(|kv| object::header(scope, keyring, key, &kv.value));
        let last = current.cloned().or(candidate.last.as_ref().map(|value| object::key_value(key, value)));
        let values = Values { options, candidate: &candidate, earlier: &earlier, at_until, header, now: &now };
        let mut memberships = relations::memberships(scope, keyring, &earlier, header.as_ref());
        // The policy at the time of the deletion decides whether the disk still exists.
        if let Some(last) = last.as_ref().filter(|_| object::directory(scope, key) == object::VOLUMES) {
            memberships = relations::memberships(scope, keyring, last, header.as_ref());
        }
        if candidate.origin == Origin::LostWrite && object::directory(scope, key) == object::VOLUMES {
            memberships.push(Group::Volume(key.clone()));
        }
        let state = if is_standby { values.state_on_standby() } else { values.state_by_origin()? };
        let is_needed = |current: &&KeyValue| match state {
            State::ToRevert | State::Terminating => true,
            State::Same if current.value != earlier.value => true,
            _ => object::directory(scope, key) == object::CLAIMS,
        };
        // Slices would keep their whole response in memory.
        let copy = |kv: &KeyValue| KeyValue { key: key.clone(), value: Bytes::copy_from_slice(&kv.value), ..*kv };
        Some(Item {
            state,
            sections: if is_standby || marker.is_some() { Vec::new() } else { values.sections(last.as_ref()) },
            is_undecryptable: is_standby && scope.split(key).is_some() && keyring.decrypt(key, &earlier.value).is_err(),
            marker,
            revives: current.is_none() || values.is_uninstalled_now(),
            is_irreplaceable: current.is_some_and(|kv| {
                object::is_container(scope, key)
                    || real::is_real(scope, keyring, key, &kv.value)
                    || hazard::deletes_claims(scope, keyring, kv, &earlier)
            }),
            is_uncertain: candidate.is_uncertain,
            is_present: current.is_some(),
            current: current.filter(is_needed).map(copy),
            earlier: Arc::clone(&summary),
            because_of: None,
            memberships,
            lacks_volume: false,
            snapshot,
        })
    }

    pub fn header(&self) -> Option<&Header> {
        self.earlier.outline.header.as_ref()
    }

    pub fn is_planned(&self) -> bool {
        matches!(self.state, State::ToRestore | State::ToRevert)
    }

    pub(super) fn adjustment(&self) -> Option<Adjustment> {
        self.snapshot?.adjustment
    }

    /// Whether the garbage collector could delete the restored object again.
    pub fn may_be_collected(&self) -> bool {
        self.state == State::Restored && (self.has_owners() || self.is_undecryptable)
    }

    /// Whether the item is a reverted edit, and `found` is the value of the repair apart from its status.
    pub fn is_reverted_to(&self, scope: &Scope, found: &KeyValue) -> bool {
        self.marker.as_ref().is_some_and(|marker| marker.matches(scope.profiles(), &found.value))
    }

    pub fn is_reverted_edit(&self) -> bool {
        self.marker.is_some()
    }

    pub fn has_owners(&self) -> bool {
        object::owner_uids(self.header()).next().is_some()
    }

    /// The state of a restored item, given the primary's value a little later. A finalizer keeps a deleted object's key.
    pub fn state_if_found(&self, scope: &Scope, keyring: &Keyring, found: &KeyValue) -> State {
        match object::header(scope, keyring, &found.key, &found.value).zip(self.header()) {
            Some((now, earlier)) if now.uid != earlier.uid => State::Recreated,
            Some((now, _)) if now.deleting => State::Vanished,
            _ => State::Restored,
        }
    }
}

/// A candidate with its decoded values.
#[derive(Clone, Copy)]
struct Values<'a> {
    options: Options<'a>,
    candidate: &'a Candidate,
    earlier: &'a KeyValue,
    /// The bytes of [`AtUntil::Value`].
    at_until: &'a Bytes,
    header: &'a Option<Header>,
    /// The header of the primary's present value.
    now: &'a Option<Header>,
}

impl Values<'_> {
    /// A standby serves no users, but nothing on it is overwritten, and nothing may act.
    fn state_on_standby(self) -> State {
        let Values { options: Options { scope, .. }, candidate, earlier, header, .. } = self;
        match &candidate.current {
            _ if !scope.in_scope(&earlier.key) => State::OutOfScope,
            Some(current) if current.value == earlier.value => State::Same,
            Some(_) if candidate.marker.is_some() => State::AwaitsPromotion,
            Some(_) => State::Differs,
            None if waits(scope, &earlier.key, header.as_ref()) => State::Waits,
            None => State::ToRestore,
        }
    }

    /// Adds the rules for a snapshot, whose values no link has filtered.
    fn state_by_origin(self) -> Option<State> {
        let Values { options: Options { scope, keyring, revert_edits, .. }, candidate, earlier, .. } = self;
        let state = self.state()?;
        let Origin::Snapshot(value) = candidate.origin else { return Some(state) };
        let SnapshotValue { has_lease, is_transient, is_of_running_cluster, .. } = value;
        let current = candidate.current.as_ref();
        let if_wanted = |omitted| (current.is_none() || revert_edits).then_some(omitted);
        match state {
            _ if has_lease || current.is_some_and(|kv| kv.lease != 0) => if_wanted(State::Leased),
            // Only the selection of its namespace is missing.
            State::OutOfScope if matches!(scope.decide(&earlier.key), Decision::Out(Reason::ExcludedNamespace(_))) => {
                if_wanted(State::ExcludedNamespace)
            }
            _ if is_transient => if_wanted(State::Transient),
            State::OutOfScope => if_wanted(State::ClusterLocal),
            _ if content::is_filtered(scope, &Kinds::default(), keyring, earlier) => if_wanted(State::ClusterLocal),
            State::ToRestore | State::ToRevert if is_undecodable(scope, keyring, earlier) => Some(State::Undecodable),
            State::ToRestore | State::ToRevert
                if is_of_running_cluster && real::is_real(scope, keyring, &earlier.key, &earlier.value) =>
            {
                Some(State::OtherCluster)
            }
            state => Some(state),
        }
    }

    fn state(self) -> Option<State> {
        let Values { options, candidate, earlier, .. } = self;
        let Options { scope, keyring, revert_edits, paused, .. } = options;
        // A plan accounts for every saved value.
        let is_saved = matches!(candidate.origin, Origin::LostWrite | Origin::OtherValue);
        let unchanged = is_saved.then_some(State::Same);
        let key = &earlier.key;
        let is_known = candidate.earlier.is_some();
        let was_terminating = self.header.as_ref().is_some_and(|header| {
            header.deleting
                || (relations::is_release_record(scope, key) && header.label("status") == Some("uninstalling"))
        });
        let state = match &candidate.current {
            current if !is_known && (current.is_none() || revert_edits) => State::EarlierValueUnknown,
            _ if !is_known => State::Edited,
            Some(current) if current.value == earlier.value => return unchanged,
            _ if !scope.in_scope(key) => State::OutOfScope,
            _ if is_saved && content::is_filtered(scope, &Kinds::for_copies(), keyring, earlier) => State::OutOfScope,
            _ if was_terminating => State::WasTerminating,
            _ if self.is_derived_by_hub() => return None,
            _ if self.header.as_ref().is_some_and(|header| paused.covers(scope, key, header)) => State::PausedKind,
            Some(current) if let Some(state) = self.state_of_existing(current) => state,
            Some(_) => return unchanged,
            None if self.has_changed_later() => State::ChangedLater,
            None if self.is_expired_job() => State::Expired,
            None => State::ToRestore,
        };
        let is_unselected = candidate.origin == Origin::OtherValue && options.selection.is_empty();
        Some(match candidate.current {
            _ if is_unselected && !options.takes_other_values => State::NotLost,
            Some(_) if is_unselected => State::Differs,
            _ => state,
        })
    }

    fn is_derived_by_hub(self) -> bool {
        FLEET_DEPLOYMENTS.contains(&object::directory(self.options.scope, &self.earlier.key))
            && self.header.as_ref().is_some_and(|header| header.label(SUBSCRIPTION_LABEL).is_some())
    }

    /// The state of a key that the primary still has. Returns `None` if only controllers' fields differ.
    fn state_of_existing(self, current: &KeyValue) -> Option<State> {
        let Values { options: Options { scope, keyring, revert_edits, .. }, earlier, header, now, .. } = self;
        Some(match Drift::between(scope, keyring, &current.key, &earlier.value, &current.value) {
            _ if now.as_ref().is_some_and(|now| now.deleting) => State::Terminating,
            // `Drift` ignores the reference to one of several owners, which the garbage collector removes with that owner.
            Drift::Status if object::have_same_owners(header.as_ref(), now.as_ref()) => return None,
            Drift::OtherObject => State::Recreated,
            _ if matches!(self.candidate.at_until, AtUntil::AbsentOrUnknown) => State::ChangedLater,
            _ if !revert_edits && !self.is_uninstalled_now() => State::Edited,
            _ if self.has_changed_later() => State::ChangedLater,
            _ if real::destroys(scope, keyring, current, Some(&earlier.value)) => State::Destructive,
            _ if self.is_expired_job() => State::Unsafe(Hazard::JobProgressed),
            _ => hazard::of_revert(scope, keyring, current, earlier).map_or(State::ToRevert, State::Unsafe),
        })
    }

    /// Whether the key has changed again after `--until`. A new status and the end of a deletion do not count.
    fn has_changed_later(self) -> bool {
        let Options { scope, keyring, .. } = self.options;
        let Candidate { key, current, at_until, .. } = self.candidate;
        let then = match at_until {
            AtUntil::AsNow => return false,
            AtUntil::UnknownAfter(known) => {
                return current.as_ref().is_some_and(|kv| PrimaryRevision(kv.mod_revision) > *known);
            }
            AtUntil::AbsentOrUnknown => return true,
            AtUntil::Value(_) => self.at_until,
        };
        match current {
            Some(current) => Drift::between(scope, keyring, key, then, &current.value) != Drift::Status,
            None => object::header(scope, keyring, key, then)
                .is_none_or(|then| !then.deleting && !relations::is_uninstalled(scope, key, &then)),
        }
    }

    /// Whether the key is the record that `helm uninstall --keep-history` leaves.
    fn is_uninstalled_now(self) -> bool {
        self.now.as_ref().is_some_and(|now| relations::is_uninstalled(self.options.scope, &self.earlier.key, now))
    }

    fn is_expired_job(self) -> bool {
        let Options { scope, keyring, now_ms, .. } = self.options;
        object::directory(scope, &self.earlier.key) == b"jobs"
            && hazard::expiry_of_job(keyring, self.earlier).is_some_and(|expiry| expiry <= now_ms.seconds())
    }

    /// `last` is the newest known value of the key.
    fn sections(self, last: Option<&KeyValue>) -> Vec<Section> {
        let Values { options: Options { scope, keyring, .. }, earlier, .. } = self;
        let directory = object::directory(scope, &earlier.key);
        let runs_again = match directory {
            b"jobs" => !keyring.decrypt(&earlier.key, &earlier.value).is_ok_and(|plain| job::has_ended(&plain)),
            b"cronjobs" => match last {
                Some(last) => hazard::repeats_run(keyring, earlier, last),
                // A snapshot does not show the runs that came after it.
                None => matches!(self.candidate.origin, Origin::Snapshot(_)),
            },
            _ => false,
        };
        let grants_access =
            scope.profiles().grants_access(directory) && !relations::is_release_record(scope, &earlier.key);
        let sections = [
            grants_access.then_some(Section::Credentials),
            runs_again.then_some(Section::Jobs),
            (self.candidate.origin == Origin::OtherValue).then_some(Section::OtherValues),
        ];
        sections.into_iter().flatten().collect()
    }
}
