//! Errors that prevent a comparison.

use common_etcd::Error;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

#[derive(Clone, Debug, thiserror::Error)]
pub enum CheckError {
    #[error(
        "nothing was ever synchronized into this standby (pair {link}): start `etcd-sync run` and wait for its first \
         sync, or check --link"
    )]
    NeverSynchronized {
        /// The link's state directory.
        link: String,
    },
    /// The pair replicates normally, but in the opposite direction.
    #[error(
        "this cluster is the primary: use the monitor of the other cluster, which is its standby, or swap the \
         primary-* and standby-* settings"
    )]
    Reversed,
    /// Replication was paused before the first sync.
    #[error("nothing was synchronized into this standby yet, because replication is paused: {paused}")]
    PausedBeforeFirstSync { paused: String },
    #[error(
        "this command and the synchronizer have different scopes: use the same --prefix, --plain-prefix, --rule, \
         --exclude-namespace, --include-namespace, --live-volumes and --defer (one --config file serves both), or \
         wait until it has restarted with the new flags"
    )]
    OtherScope,
    /// The primary's history differs from the recorded one.
    #[error(
        "the primary's history is not the one that the standby was synchronized from (perhaps it was restored from a \
         backup), so keys cannot be compared: see `etcd-sync status`"
    )]
    OtherHistory,
    #[error(
        "the standby has only part of the primary's large revision {revision}, and the checkpoint did not advance in \
         time: see `etcd-sync status`"
    )]
    PartialRevision { revision: PrimaryRevision },
    #[error(
        "{phase} is under way, so the standby is not consistent with one revision of the primary yet: try again when `etcd-sync status` shows streaming"
    )]
    Copying { phase: &'static str },
    /// The primary's cluster ID differs from the recorded one.
    #[error(
        "the primary is cluster {found}, but the standby was synchronized from cluster {recorded}: check --primary-endpoints"
    )]
    OtherPrimary { recorded: ClusterId, found: ClusterId },
    /// The primary compacts its history before it can be read.
    #[error(
        "the primary's history at the checkpoint (revision {revision}) is compacted, and the checkpoint did not \
         advance in time: the synchronizer is far behind or stuck; see `etcd-sync status`"
    )]
    CheckpointCompacted {
        /// The checkpoint's revision.
        revision: PrimaryRevision,
    },
    /// The standby was promoted, and the revisions of the promotion are compacted.
    #[error(
        "this cluster was promoted, and the history at the promotion is compacted (revision {promoted} here, \
         revision {revision} on the old primary): there is nothing left to compare"
    )]
    Promoted {
        /// The standby's revision of the promotion.
        promoted: StandbyRevision,
        /// The checkpoint's revision.
        revision: PrimaryRevision,
    },
    #[error(transparent)]
    Checkpoint(#[from] BadRecord),
    #[error(transparent)]
    Store(#[from] Error),
}
