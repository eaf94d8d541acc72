//! Builds the writes that set, renew and release holds.

use std::collections::HashMap;

use bytes::Bytes;
use common_text::UnixMs;

use super::{DURATION_SECONDS, HOLDER, HoldRecord, LABEL, Selection, Slot, Slots, is_own, namespace_and_name};
use crate::etcd::kv::{KeyValue, Revision};
use crate::etcd::request::{Compare, Op};
use crate::link::own_object::{encrypt, new_uid};
use crate::link::state::StateKeys;
use crate::object::encryption::Keyring;
use crate::object::lease::Lease;
use crate::revision::StandbyRevision;

/// The Lease duration of most controllers. It is assumed if a Lease states none, or more than [`STEP_DOWN_SECONDS_MAX`].
const STEP_DOWN_SECONDS_DEFAULT: u64 = 15;
/// No election has a longer Lease duration. A longer one belongs to a lock that nobody renews.
const STEP_DOWN_SECONDS_MAX: u64 = 600;
/// A Lease counts as abandoned this long after its end. The margin covers the difference between two clocks.
const CLOCK_MARGIN_SECONDS: u64 = 300;
/// A hold's `renewTime` is this far in the future. The fabric8 client adds its own Lease duration to that time, so it
/// would take a rarely renewed hold at its first read.
const RENEW_TIME_AHEAD_SECONDS: u64 = 3_600;

/// The writes for one hold or pod, which belong in one transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    pub key: Bytes,
    pub compares: Vec<Compare>,
    pub ops: Vec<Op>,
}

impl Change {
    /// One write, which applies only if its key still has this `mod_revision`.
    pub fn if_unchanged(revision: Revision, op: Op) -> Change {
        let key = op.key().clone();
        Change { compares: vec![unchanged(&key, revision)], key, ops: vec![op] }
    }
}

/// The API server encrypts its Leases with a key that this program lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the standby's controllers cannot be held, because its Leases are encrypted with an unknown key. Set \
     --encryption-config to the API servers' current file"
)]
pub struct Unencryptable;

/// The inputs for the value of a hold.
#[derive(Clone, Copy, Debug)]
pub struct Renewal<'a> {
    pub keyring: &'a Keyring,
    /// The Lease that the standby's API server wrote last. Holds are encrypted like it, because one value that the API
    /// server cannot read would stop all elections and heartbeats.
    pub sample: Option<&'a KeyValue>,
    pub now_ms: UnixMs,
}

/// Plans the writes of one process, and times the leaders that step down.
#[derive(Debug, Default)]
pub struct Planner {
    /// When the former leader of each Lease has stepped down, by the monotonic clock.
    step_down_ends_ms: HashMap<Bytes, u64>,
    longest_step_down: Option<u64>,
}

impl Planner {
    /// The writes that set the missing holds, release those that are not selected, and update the records. `slots` must
    /// have every selected key.
    pub fn reconcile(
        &mut self,
        keys: &StateKeys,
        slots: &Slots,
        selection: &Selection,
        renewal: Renewal<'_>,
        monotonic_ms: u64,
    ) -> Result<Vec<Change>, Unencryptable> {
        let is_stepping_down = |slot: &Slot| slot.record.is_some_and(|record| record.step_down_seconds.is_some());
        self.step_down_ends_ms.retain(|key, _| slots.get(key).is_some_and(is_stepping_down));
        self.longest_step_down = None;
        let mut changes = Vec::new();
        for (key, slot) in slots {
            let Some(mut record) = selection.holds.get(key).copied() else {
                changes.extend(release(keys, key, slot, None));
                continue;
            };
            let mut change = Change { key: key.clone(), ..Change::default() };
            if slot.lease.as_ref().is_some_and(is_own) {
                record.step_down_seconds = self.time_step_down(key, record, monotonic_ms);
            } else {
                self.step_down_ends_ms.remove(key);
                let step_down = step_down_seconds(slot, renewal.now_ms.seconds());
                // A leader renews its Lease at any moment, so replace it unconditionally. In any other Lease, a leader
                // may have appeared since the read.
                if step_down.is_none() {
                    change.compares.push(unchanged(key, slot.lease_revision));
                }
                change.ops.push(put_hold(key, slot, renewal)?);
                record.step_down_seconds = step_down.max(record.step_down_seconds);
                record.was_taken |= slot.record.is_some() && step_down.is_some();
            }
            self.longest_step_down = self.longest_step_down.max(record.step_down_seconds);
            if slot.record != Some(record) {
                let entry = keys.hold_entry(key);
                let value = serde_json::to_vec(&record).expect("it has only plain fields").into();
                change.compares.push(unchanged(&entry, slot.record_revision));
                change.ops.push(Op::Put { key: entry, value, lease: 0 });
            }
            changes.extend((!change.ops.is_empty()).then_some(change));
        }
        Ok(changes)
    }

    /// The longest `step_down_seconds` after the last planned changes, or `None` if all leaders have stepped down.
    pub fn longest_step_down(&self) -> Option<u64> {
        self.longest_step_down
    }

    /// The record's `step_down_seconds`, until that time has passed since this process first saw the hold.
    fn time_step_down(&mut self, key: &Bytes, record: HoldRecord, monotonic_ms: u64) -> Option<u64> {
        let seconds = record.step_down_seconds?.min(STEP_DOWN_SECONDS_MAX);
        let end_ms = *self.step_down_ends_ms.entry(key.clone()).or_insert(monotonic_ms + seconds * 1_000);
        (monotonic_ms < end_ms).then_some(seconds)
    }
}

/// The write that renews a Lease, if it is a hold.
pub fn renew(key: &Bytes, slot: &Slot, renewal: Renewal<'_>) -> Result<Option<Change>, Unencryptable> {
    if !slot.lease.as_ref().is_some_and(is_own) {
        return Ok(None);
    }
    let compares = vec![unchanged(key, slot.lease_revision)];
    Ok(Some(Change { key: key.clone(), compares, ops: vec![put_hold(key, slot, renewal)?] }))
}

/// The writes that delete a record and its hold. A Lease that a controller has taken stays. See [`Slot::is_hold`] for
/// `promoted_at`.
pub fn release(keys: &StateKeys, key: &Bytes, slot: &Slot, promoted_at: Option<StandbyRevision>) -> Option<Change> {
    slot.record?;
    let ops = vec![Op::Delete { key: keys.hold_entry(key) }];
    let mut change = Change { key: key.clone(), compares: Vec::new(), ops };
    if slot.is_hold(promoted_at) {
        change.compares.push(unchanged(key, slot.lease_revision));
        change.ops.push(Op::Delete { key: key.clone() });
    }
    Some(change)
}

/// How long the holder of a Lease can act after it has lost the Lease. `None` if there is no leader.
fn step_down_seconds(slot: &Slot, now_seconds: u64) -> Option<u64> {
    let Some(lease) = &slot.lease else { return (slot.lease_revision > 0).then_some(STEP_DOWN_SECONDS_DEFAULT) };
    let stated = lease.duration_seconds.filter(|seconds| *seconds <= STEP_DOWN_SECONDS_MAX);
    let seconds = stated.unwrap_or(STEP_DOWN_SECONDS_DEFAULT);
    let is_abandoned =
        lease.renewed.is_some_and(|renewed| now_seconds.saturating_sub(renewed) > seconds + CLOCK_MARGIN_SECONDS);
    (!lease.holder.is_empty() && !is_abandoned).then_some(seconds)
}

fn put_hold(key: &Bytes, slot: &Slot, renewal: Renewal<'_>) -> Result<Op, Unencryptable> {
    let Renewal { keyring, sample, now_ms } = renewal;
    let (namespace, name) = namespace_and_name(key);
    let existing = slot.lease.as_ref().filter(|lease| !lease.uid.is_empty());
    let hold = Lease {
        namespace,
        name,
        uid: existing.map_or_else(|| new_uid(key, now_ms), |lease| lease.uid.clone()),
        created: existing.map_or(now_ms.seconds(), |lease| lease.created),
        labels: vec![(LABEL.to_owned(), "true".to_owned())],
        holder: HOLDER.to_owned(),
        duration_seconds: Some(DURATION_SECONDS),
        renewed: Some(now_ms.seconds() + RENEW_TIME_AHEAD_SECONDS),
    };
    let value = encrypt(keyring, ("leases", "coordination.k8s.io"), sample, key, hold.encode().into());
    Ok(Op::Put { key: key.clone(), value: value.ok_or(Unencryptable)?, lease: 0 })
}

fn unchanged(key: &Bytes, revision: Revision) -> Compare {
    Compare::ModRevision { key: key.clone(), revision }
}
