//! The transactions of a discard.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::mark;
use etcd_sync_core::link::rejoining::{Rejoining, Resync, role_unchanged};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::role_change::RoleChange;
use serde::{Deserialize, Serialize};

/// A link whose differences are saved, so that the role may change.
///
/// All links of a cluster share its role, and each synchronizer resumes when the role is standby. The role therefore
/// changes only when every link is saved. Until then, this value is the note of the step `take-role` in the link's run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SavedLink {
    pub link: String,
    /// The run that saved the differences.
    pub run: String,
    /// The revision of the promotion that is discarded.
    pub promoted_at: StandbyRevision,
    /// The record to write with the role.
    pub rejoining: Rejoining,
    #[serde(flatten)]
    pub resync: Resync,
}

impl SavedLink {
    /// Makes the cluster the standby of this link and of the `others`. It applies only if no run was abandoned.
    pub fn take_role(&self, others: &[SavedLink]) -> RoleChange {
        let own = RoleChange::rejoin(&StateKeys::new(&self.link), &self.run, &self.rejoining, &self.resync);
        others.iter().fold(own, |change, SavedLink { link, run, rejoining, resync, .. }| {
            change.with_rejoin_of(&StateKeys::new(link), run, rejoining, resync)
        })
    }
}

/// Moves live objects to their waiting entries. It applies only if the role and the objects are unchanged.
pub fn return_to_waiting(keys: &StateKeys, role: Option<&KeyValue>, live: &[KeyValue]) -> Txn {
    let mut compares = vec![role_unchanged(keys, role)];
    let mut success = vec![mark(keys)];
    for KeyValue { key, value, mod_revision, .. } in live {
        compares.push(Compare::ModRevision { key: key.clone(), revision: *mod_revision });
        success.push(Op::Put { key: keys.waiting_entry(key), value: value.clone(), lease: 0 });
        success.push(Op::Delete { key: key.clone() });
    }
    Txn { compares, success, failure: Vec::new() }
}
