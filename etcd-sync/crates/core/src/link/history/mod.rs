//! Detects that a cluster was restored from a backup. With the same token and members, it keeps its cluster ID and soon
//! has a higher revision than before. The keys that it lacks must not be deleted on the standby without an approval.
//!
//! A history is proved different, proved the same, or unknown ([`HistoryComparison`]). See docs/development/design.md.

mod comparison;
mod raft;
mod recent;
mod record;

pub use self::comparison::{
    HistoryComparison, KeyConflict, KeyState, ObservedKey, ObservedKeys, compare_with_record, unchanged_keys,
};
pub use self::raft::{Contradiction, Observer, RaftMark};
pub use self::recent::Recent;
pub use self::record::{HistoryRecord, Sample};
pub use super::witness::{Witness, content_hash};
pub use crate::etcd::raft::{RaftReading, RaftStatus};
