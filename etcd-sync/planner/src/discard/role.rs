//! The transactions of a discard.

use std::collections::HashSet;

use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::mark;
use etcd_sync_core::link::rejoining::{self, Rejoining, Resync, role_unchanged};
use etcd_sync_core::link::state::StateKeys;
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
    pub promoted_at: Revision,
    /// The record to write with the role.
    pub rejoining: Rejoining,
    #[serde(flatten)]
    pub resync: Resync,
}

/// Makes the cluster the standby of all `links`. It applies only if the role is unchanged and no run was abandoned.
pub fn take_role(links: &[SavedLink], role: Option<&KeyValue>) -> Txn {
    let mut txn = Txn { compares: Vec::new(), success: Vec::new(), failure: Vec::new() };
    for SavedLink { link, run, rejoining, resync, .. } in links {
        let keys = StateKeys::new(link);
        let single = rejoining::become_standby(&keys, &[], role, rejoining, resync);
        txn.compares.extend(single.compares);
        txn.compares.push(Compare::Value { key: keys.open_run, value: run.clone().into_bytes().into() });
        txn.success.extend(single.success);
        // Delete the monitor's last result, because it is from before the promotion.
        txn.success.push(Op::Delete { key: keys.verdict });
    }
    // Remove duplicate writes: all links write the same role and promotion keys, and etcd refuses a transaction that
    // writes a key twice.
    let mut written = HashSet::new();
    txn.success.retain(|op| match op {
        Op::Put { key, .. } | Op::Delete { key } => written.insert(key.clone()),
        _ => true,
    });
    txn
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
