//! The refusals that several commands share.

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_model::situation::Obstacle;

/// The reason why a cluster does not become the standby. The command prints advice for the pair's state after it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PairRefusal {
    #[error("{named} is not the promoted cluster, so it cannot be discarded")]
    NotPromoted { named: String },
    #[error(
        "this cluster is already the standby of cluster {recorded}, not of {found}. Check --primary-endpoints and \
         --link"
    )]
    OtherPrimary { recorded: ClusterId, found: ClusterId },
    /// A rejoin has changed the original primary's role.
    #[error(
        "{kept} is already a standby, so it no longer has its own data. Its rejoin has saved that data (see \
         `etcd-sync journal`)"
    )]
    KeptIsStandby { kept: String },
    /// The original primary has handed over to a third cluster.
    #[error(
        "{kept} is no longer the primary: run {run} switched over from it to another cluster. Finish or abandon that \
         run with the configuration of its pair (see `etcd-sync journal`)"
    )]
    KeptWasReplaced { kept: String, run: String },
    #[error("{kept} has the unknown role \"{role}\". Find out who wrote it, then delete the key /etcd-sync/role there")]
    UnknownRole { kept: String, role: String },
    /// The promoted cluster, which the text describes, has no checkpoint of this link.
    #[error(
        "the {0} has no record of this pair. Pass the --link that its synchronizer used (`etcd-sync status` on the {0} \
         lists all pairs)"
    )]
    OtherLink(&'static str),
    #[error(
        "the scope differs from the one that the {0} was synchronized with, so the clusters cannot be compared. Use \
         the same --prefix, --plain-prefix, --rule, --exclude-namespace, --include-namespace, --live-volumes and \
         --defer (one --config file works for all commands). If those settings are lost or no longer exist, pass \
         --accept-other-scope"
    )]
    OtherScope(&'static str),
    #[error("{kept} has no keys to synchronize, so the promoted cluster has the only copy of the data")]
    KeptIsEmpty { kept: String },
    /// The kept cluster shares no data with the original primary.
    #[error(
        "{kept} is not the original primary, or it was rebuilt: {evidence}, and no value is equal on both clusters"
    )]
    KeptWasRebuilt { kept: String, evidence: String },
    /// The kept cluster may have been restored.
    #[error(
        "the history of {kept} is not the one that was synchronized ({evidence}). If it was restored from a backup, \
         the promoted cluster may have the only copy of newer data. To drop it anyway, pass \
         --accept-other-history"
    )]
    OtherHistory { kept: String, evidence: String },
    /// The preflight failed, so the copy would pause immediately.
    #[error("{0}")]
    Preflight(String),
}

impl PairRefusal {
    /// Classifies the refusal, to select the advice that follows it.
    pub fn obstacle(&self) -> Obstacle {
        match self {
            PairRefusal::KeptIsEmpty { .. } | PairRefusal::KeptWasRebuilt { .. } => Obstacle::OldPrimaryReplaced,
            PairRefusal::NotPromoted { .. } | PairRefusal::KeptIsStandby { .. } | PairRefusal::OtherHistory { .. } => {
                Obstacle::Roles
            }
            _ => Obstacle::Unspecified,
        }
    }
}
