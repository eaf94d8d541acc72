//! Why a comparison has no verdict.

use common_etcd::Error;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::state::BadRecord;

/// Why a comparison has no verdict.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CheckError {
    /// No link was ever made here.
    #[error(
        "nothing was ever synchronized into this standby (link {link}): start `etcd-sync run` and wait for its first \
         sync, or check --link"
    )]
    NeverSynchronized {
        /// The link's state directory.
        link: String,
    },
    /// The roles are the other way round, and all is well.
    #[error(
        "this cluster is the primary: use the monitor of the other cluster, which is its standby, or swap the \
         primary-* and standby-* settings"
    )]
    Followed,
    /// Nor will there be one, before somebody does what the reason says.
    #[error("nothing was synchronized into this standby yet, because replication is paused: {paused}")]
    NotBegun {
        /// The reason, with what to do.
        paused: String,
    },
    /// It was last synchronized with another scope.
    #[error(
        "this command and the synchronizer have different scopes: use the same --prefix, --plain-prefix, --rule, \
         --exclude-namespace, --include-namespace, --live-volumes and --defer (one --config file serves both), or \
         wait until it has restarted with the new flags"
    )]
    OtherScope,
    /// The primary is not the one it was.
    #[error(
        "the primary's history is not the one that the standby was synchronized from (perhaps it was restored from a \
         backup), so keys cannot be compared: see `etcd-sync status`"
    )]
    OtherHistory,
    /// The standby has a part of one large change.
    #[error(
        "the standby has only part of the primary's large revision {revision}, and the checkpoint did not advance in \
         time: see `etcd-sync status`"
    )]
    Inside {
        /// That revision.
        revision: Revision,
    },
    /// A copy is under way: the standby is not consistent with any revision of the primary.
    #[error(
        "{phase} is under way, so the standby is not consistent with one revision of the primary yet: try again when `etcd-sync status` shows streaming"
    )]
    Copying {
        /// Its name.
        phase: &'static str,
    },
    /// Both are one cluster, or not the recorded pair.
    #[error(
        "the primary is cluster {found}, but the standby was synchronized from cluster {recorded}: check --primary-endpoints"
    )]
    OtherPrimary {
        /// Recorded id.
        recorded: String,
        /// Id found.
        found: String,
    },
    /// The primary compacts its history before it can be read.
    #[error(
        "the primary's history at the checkpoint (revision {revision}) is compacted, and the checkpoint did not \
         advance in time: the synchronizer is far behind or stuck; see `etcd-sync status`"
    )]
    Behind {
        /// The checkpoint's revision.
        revision: Revision,
    },
    /// It serves users now, and the moment of the promotion cannot be read any more.
    #[error(
        "this cluster was promoted, and the history at the promotion is compacted (revision {promoted} here, \
         revision {revision} on the old primary): there is nothing left to compare"
    )]
    Promoted {
        /// The standby's revision of the promotion.
        promoted: Revision,
        /// The checkpoint's revision.
        revision: Revision,
    },
    /// The record is unusable.
    #[error(transparent)]
    Checkpoint(#[from] BadRecord),
    /// A cluster cannot be read.
    #[error(transparent)]
    Store(#[from] Error),
}
