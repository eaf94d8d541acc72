//! Readings of the position of a member's raft log.

use crate::kv::Revision;

/// One status response. etcd reads the revision first and the index second, not atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The member's current revision.
    pub revision: Revision,
    /// The member's last applied Raft entry.
    pub applied_index: u64,
}

/// Two consecutive status responses of one member, taken after a linearizable read on the same connection. The revision
/// and the index are not read atomically, so two responses are needed to bound their difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftReading {
    pub member: u64,
    pub first: RaftStatus,
    pub second: RaftStatus,
}

impl RaftReading {
    /// Lower bound of the applied index minus the revision.
    pub fn index_offset_min(&self) -> i64 {
        self.first.applied_index as i64 - self.second.revision
    }

    /// Upper bound of the applied index minus the revision.
    pub fn index_offset_max(&self) -> i64 {
        self.second.applied_index as i64 - self.first.revision
    }
}
