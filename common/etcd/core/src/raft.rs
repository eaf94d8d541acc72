//! Readings of the position of a member's raft log.

use crate::kv::Revision;

/// One status of a member: both numbers are read one after the other, the revision first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// Its newest revision.
    pub revision: Revision,
    /// The last log entry that it has applied.
    pub applied_index: u64,
}

/// Two statuses of one member, one after the other, behind a linearizable read over the same connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftReading {
    /// The member's id.
    pub member: u64,
    /// The first status.
    pub first: RaftStatus,
    /// The second one.
    pub second: RaftStatus,
}

impl RaftReading {
    /// D is at least this.
    pub fn lower(&self) -> i64 {
        self.first.applied_index as i64 - self.second.revision
    }

    /// D is at most this.
    pub fn upper(&self) -> i64 {
        self.second.applied_index as i64 - self.first.revision
    }
}
