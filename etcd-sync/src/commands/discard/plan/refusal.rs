use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_model::situation::Obstacle;

/// The reason why nothing is discarded. The command prints advice for the pair's state after it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiscardRefusal {
    #[error("both sides are the same etcd cluster (ID {cluster}). Check --primary-endpoints and --standby-endpoints")]
    SameCluster { cluster: ClusterId },
    #[error(
        "name the cluster to discard with --cluster, because after a real failover this command would drop the \
         production data"
    )]
    NotNamed,
    #[error(
        "--cluster {name} does not identify exactly one cluster of this pair. Pass an endpoint or the ID of {} or {}",
        clusters[0], clusters[1]
    )]
    UnknownName {
        name: String,
        /// The endpoints and IDs of both clusters.
        clusters: [String; 2],
    },
    #[error("{named} is not the promoted cluster, so it cannot be discarded")]
    NotPromoted { named: String },
    /// The named cluster is the standby of a third one.
    #[error(
        "the named cluster is already the standby of cluster {recorded}, not of {found}. Check --primary-endpoints \
         and --link"
    )]
    OtherPrimary {
        /// The primary's ID in the named cluster's checkpoint.
        recorded: ClusterId,
        /// The ID of the other configured cluster.
        found: ClusterId,
    },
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
    KeptWasReplaced {
        kept: String,
        /// The run ID in the demotion mark.
        run: String,
    },
    #[error("{kept} has the unknown role \"{role}\". Find out who wrote it, then delete the key /etcd-sync/role there")]
    UnknownRole { kept: String, role: String },
    /// The promoted cluster has no checkpoint of this link.
    #[error(
        "the promoted cluster has no record of this pair. Pass the --link that its synchronizer used (`etcd-sync \
         status` lists all pairs)"
    )]
    OtherLink,
    #[error("the promoted cluster's key /etcd-sync/promotion cannot be read. Run the release that wrote it")]
    NoPromotion,
    /// The scope has changed since the promotion.
    #[error(
        "the scope differs from the one that the promoted cluster was synchronized with, so the clusters cannot be \
         compared. Use the same configuration as its synchronizer did. If its settings are lost or no longer exist, \
         pass --accept-other-scope"
    )]
    OtherScope,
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

impl DiscardRefusal {
    /// Classifies the refusal, to select the advice that follows it.
    pub fn obstacle(&self) -> Obstacle {
        match self {
            DiscardRefusal::KeptIsEmpty { .. } | DiscardRefusal::KeptWasRebuilt { .. } => Obstacle::OldPrimaryReplaced,
            DiscardRefusal::NotNamed
            | DiscardRefusal::UnknownName { .. }
            | DiscardRefusal::NotPromoted { .. }
            | DiscardRefusal::KeptIsStandby { .. }
            | DiscardRefusal::OtherHistory { .. } => Obstacle::Roles,
            DiscardRefusal::SameCluster { .. }
            | DiscardRefusal::OtherPrimary { .. }
            | DiscardRefusal::KeptWasReplaced { .. }
            | DiscardRefusal::UnknownRole { .. }
            | DiscardRefusal::OtherLink
            | DiscardRefusal::NoPromotion
            | DiscardRefusal::OtherScope
            | DiscardRefusal::Preflight(_) => Obstacle::Unspecified,
        }
    }
}
