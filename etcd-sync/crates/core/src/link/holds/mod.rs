//! Holds: Leases on the standby whose holder is no process, so that the controllers there stay followers.
//!
//! Each hold has a [`HoldRecord`] in the link's state, which is written in the same transaction. The records name the
//! holds to restore while the primary is down, and those to release at the promotion.

mod changes;
mod fault;
mod select;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use crate::revision::StandbyRevision;

pub use self::changes::{Change, Planner, Renewal, Unencryptable, release, renew};
pub use self::fault::{HoldFault, HoldFaultRecord};
pub use self::select::{HOLDS_MAX, RETENTION_MS, Selection, Source, select};
use crate::etcd::kv::{KeyValue, Revision, printable};
use crate::object::encryption::Keyring;
use crate::object::lease::Lease;

/// The `holderIdentity` of every hold.
pub const HOLDER: &str = "etcd-sync-hold";
/// The label of every hold.
pub const LABEL: &str = "etcd-sync.io/hold";
/// The command that releases all holds without etcd-sync.
pub const RELEASE_COMMAND: &str = "kubectl delete leases --all-namespaces -l etcd-sync.io/hold";
/// The `leaseDurationSeconds` of a hold: 63 years, which fits the field's 32 bits.
pub const DURATION_SECONDS: u64 = 2_000_000_000;
/// Time between renewals. client-go before 0.27 takes a Lease that has not changed for the program's own Lease
/// duration, usually 15 s.
pub const RENEWAL_INTERVAL_MS: u64 = 3_000;
/// Time between renewals of a hold that no controller reads. They keep its `renewTime` ahead, and its encryption key
/// current.
pub const IDLE_RENEWAL_INTERVAL_MS: u64 = 120_000;

/// The stored state of one hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HoldRecord {
    /// Since when the primary lacks the Lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub absent_since_ms: Option<UnixMs>,
    /// The hold has replaced a leader, which may act for this many seconds. A process that finds this field waits for
    /// the whole time, so that no clocks of different machines are compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step_down_seconds: Option<u64>,
    /// A controller has taken the hold once, so it has a reader even if its namespace has no pod.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_taken: bool,
}

/// A Lease and its record on the standby, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slot {
    pub record: Option<HoldRecord>,
    /// The record's `mod_revision`, or 0.
    pub record_revision: Revision,
    /// `None` if the Lease is absent or cannot be read.
    pub lease: Option<Lease>,
    /// The Lease's `mod_revision`, or 0 if it is absent.
    pub lease_revision: Revision,
}

/// Slots by the keys of their Leases.
pub type Slots = BTreeMap<Bytes, Slot>;

impl Slot {
    /// A record that cannot be decoded counts as an empty one, because its key alone names the hold.
    pub fn set_record(&mut self, stored: &KeyValue) {
        self.record = Some(serde_json::from_slice(&stored.value).unwrap_or_default());
        self.record_revision = stored.mod_revision;
    }

    pub fn set_lease(&mut self, keyring: &Keyring, stored: &KeyValue) {
        self.lease = decode(keyring, stored);
        self.lease_revision = stored.mod_revision;
    }

    /// Whether the Lease is a hold. One that cannot be decrypted counts as a hold unless it was written after
    /// `promoted_at`, the revision at which the cluster became the primary.
    pub fn is_hold(&self, promoted_at: Option<StandbyRevision>) -> bool {
        match &self.lease {
            Some(lease) => is_own(lease),
            None => {
                self.lease_revision > 0
                    && promoted_at.is_none_or(|revision| StandbyRevision(self.lease_revision) < revision)
            }
        }
    }
}

/// Whether a stored value is a hold.
pub fn is_hold(keyring: &Keyring, stored: &KeyValue) -> bool {
    decode(keyring, stored).as_ref().is_some_and(is_own)
}

/// The name of a hold or another namespaced object as `NAMESPACE/NAME`, for display.
pub fn name(key: &[u8]) -> String {
    let (namespace, name) = namespace_and_name(key);
    format!("{namespace}/{name}")
}

fn namespace_and_name(key: &[u8]) -> (String, String) {
    let mut segments = key.rsplit(|&byte| byte == b'/').map(printable);
    let name = segments.next().unwrap_or_default();
    (segments.next().unwrap_or_default(), name)
}

fn decode(keyring: &Keyring, stored: &KeyValue) -> Option<Lease> {
    Lease::decode(&keyring.decrypt(&stored.key, &stored.value).ok()?)
}

/// Whether etcd-sync is the holder.
///
/// The label proves nothing, because a controller that takes a hold keeps it.
fn is_own(lease: &Lease) -> bool {
    lease.holder == HOLDER
}
