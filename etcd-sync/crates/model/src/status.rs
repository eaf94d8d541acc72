//! The parts of a pair's status that its records do not hold.

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use serde::Serialize;

/// The guards that are in place. They count also after a promotion, which must have lifted them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GuardStatus {
    /// The names of the holds.
    pub holds: Vec<String>,
    pub has_gate: bool,
    pub has_pod_block: bool,
}

/// A [`GuardStatus`] in a JSON document. The default has `null` for each guard, and means that they could not be read.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GuardStatusJson {
    pub holds: Option<usize>,
    pub gate: Option<bool>,
    pub pod_block: Option<bool>,
}

/// The newest revision of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub cluster: ClusterId,
    pub revision: PrimaryRevision,
}

impl Head {
    /// The number of revisions by which this is ahead of a cluster's checkpoint. `None` unless that is its standby.
    pub fn ahead_of(self, checkpoint: &Checkpoint, role: &Role) -> Option<Revision> {
        (*role == Role::Standby && checkpoint.primary == self.cluster).then_some(self.revision - checkpoint.revision)
    }
}

impl GuardStatus {
    pub fn is_empty(&self) -> bool {
        !self.has_gate && !self.stops_programs()
    }

    /// Whether any guard but the gate is in place. Only the gate is obeyed voluntarily.
    pub fn stops_programs(&self) -> bool {
        let GuardStatus { holds, has_gate: _, has_pod_block } = self;
        *has_pod_block || !holds.is_empty()
    }

    /// Adds the guards of another link.
    pub fn add(&mut self, GuardStatus { holds, has_gate, has_pod_block }: GuardStatus) {
        self.holds.extend(holds);
        self.has_gate |= has_gate;
        self.has_pod_block |= has_pod_block;
    }

    pub fn json(&self) -> GuardStatusJson {
        GuardStatusJson {
            holds: Some(self.holds.len()),
            gate: Some(self.has_gate),
            pod_block: Some(self.has_pod_block),
        }
    }
}

/// Explains that a switch to another standby has given a link's source this role.
pub fn former_primary_text(role: &Role) -> String {
    let cause = match role {
        Role::Demoted { token } => format!("a switchover has demoted it (run {token})"),
        _ => "it has become a standby".to_owned(),
    };
    format!(
        "the source of this pair is no longer the primary: {cause}. Set --primary-endpoints to the new primary, unless \
         you are switching to this cluster manually"
    )
}
