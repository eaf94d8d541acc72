//! The parts of the standby's record that are evidence of a loss.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::default_namespace::DefaultObjects;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact, StateKeys};
use etcd_sync_core::link::stored_elsewhere::StoredElsewhere;
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::revision::StandbyRevision;

use crate::compare::check::Basis;
use crate::verdict::{CheckRecord, Keys};

/// The state of the link, as the standby records it.
#[derive(Clone, Debug, Default)]
pub struct LinkState {
    pub is_paused: bool,
    pub approval_request: Option<ApprovalRequest>,
    /// The kinds whose changes are skipped.
    pub paused_kinds: Paused,
    pub default_objects: Fact<DefaultObjects>,
    pub stored_elsewhere: Fact<StoredElsewhere>,
    /// The monitor's last result, if it is still valid.
    pub last_check: Option<CheckRecord>,
    /// The number of differences in that result that have no name, and that replication has probably resolved since.
    pub unexamined: u64,
    /// Another observer's contact with the primary, after the leader's last one.
    pub sighting: Option<PrimaryContact>,
    /// The other links into this standby.
    pub other_links: Vec<String>,
    pub ledgers: Ledgers,
}

impl LinkState {
    /// Removes the differences that replication has resolved from the monitor's last result. `present` has the
    /// modification revision of each listed key that is on the standby now.
    pub fn remove_resolved(&mut self, checkpoint: &Checkpoint, present: &HashMap<String, Revision>) {
        let Some(check) = &mut self.last_check else { return };
        let has_caught_up = check.basis == Basis::Head
            && checkpoint.phase == Phase::Streaming
            && checkpoint.applied() >= check.primary_revision;
        self.unexamined += retain_keys(&mut check.surplus, has_caught_up, |key| present.contains_key(key));
        // A later write alone proves nothing, because it may have changed only the status.
        if has_caught_up {
            let is_unchanged =
                |key: &str| present.get(key).is_some_and(|at| StandbyRevision(*at) <= check.standby_revision);
            self.unexamined += retain_keys(&mut check.mismatched, has_caught_up, is_unchanged);
        }
    }
}

/// Keeps the listed keys that still differ. If replication has caught up and resolved most of them, it also removes the
/// unlisted ones, and returns their number.
fn retain_keys(keys: &mut Keys, has_caught_up: bool, still_differs: impl Fn(&str) -> bool) -> u64 {
    let unlisted = keys.count.saturating_sub(keys.first.len() as u64);
    let resolved = keys.first.extract_if(.., |listed| !still_differs(&listed.key)).count();
    let unexamined = if has_caught_up && resolved > keys.first.len() { unlisted } else { 0 };
    keys.count = keys.first.len() as u64 + unlisted - unexamined;
    unexamined
}

/// The keys that the link's ledgers list. It holds no values.
#[derive(Clone, Debug, Default)]
pub struct Ledgers {
    /// Copies that other clients changed.
    pub damaged: BTreeMap<Bytes, DamageKind>,
    /// Keys that still need a comparison with the primary.
    pub unverified: BTreeSet<Bytes>,
    /// The ledger of edited keys is full, so more copies may be damaged.
    pub is_full: bool,
    /// Keys whose values the standby's etcd rejects.
    pub too_large: BTreeSet<Bytes>,
    /// Keys that other clients created on the standby.
    pub local: BTreeSet<Bytes>,
    /// Keys that are either local, or copies that the primary has deleted.
    pub unknown_origin: BTreeSet<Bytes>,
    /// Keys with a saved value, except the objects that the standby's own installation created.
    pub saved: BTreeSet<Bytes>,
    /// The keys among `saved` whose value is a reverted edit.
    pub reverted: BTreeSet<Bytes>,
}

impl Ledgers {
    /// Adds an entry of the link's record, and ignores entries that are not in the ledger of local or edited keys.
    pub fn add(&mut self, keys: &StateKeys, entry: &KeyValue) {
        // Copy the key, because a slice would keep the whole page in memory.
        let relative_key = |prefix: &Bytes| entry.key.strip_prefix(&prefix[..]).map(Bytes::copy_from_slice);
        if let Some(key) = relative_key(&keys.local_prefix) {
            let keys = if entry.value == UNKNOWN_ORIGIN { &mut self.unknown_origin } else { &mut self.local };
            keys.insert(key);
        } else if let Some(key) = relative_key(&keys.edited_prefix) {
            if key.is_empty() {
                self.is_full = true;
            } else if let Some(damage) = Damage::decode(&entry.value) {
                if damage.needs_comparison() {
                    self.unverified.insert(key);
                } else {
                    self.damaged.insert(key, damage.touch);
                }
            } else if TooLarge::decode(&entry.value).is_some() {
                self.too_large.insert(key);
            }
        }
    }
}
