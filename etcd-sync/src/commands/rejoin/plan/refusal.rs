//! The refusals of a rejoin.

use common_text::{UnixMs, moment};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::promotion::Objection;
use etcd_sync_model::situation::Obstacle;

use crate::output::Unconfirmed;
use crate::output::guards::holds::left_after_promotion;
use crate::output::site::Site;
use crate::switch::plan::promotion::Unaccepted;
use crate::switch::rejoin::plan::PairRefusal;

/// The reason why a rejoin is refused. The command prints advice for the pair's state after it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejoinRefusal {
    #[error(
        "both sides are the same etcd cluster (id {cluster}). Set --primary-endpoints to the new primary and \
         --standby-endpoints to the old primary. If they are, one was rebuilt with the other's peer URL and token, and \
         needs another --initial-cluster-token"
    )]
    SameCluster { cluster: ClusterId },
    #[error("the cluster at --primary-endpoints was not promoted: its role is {found}")]
    NotPromoted { found: String },
    #[error(
        "{} is a standby, and the synchronizer {holder} still writes to it. If users work on that cluster now, \
         uninstall the synchronizer first",
        site.or("the cluster at --primary-endpoints")
    )]
    StillSynchronized { site: Site, holder: String },
    #[error("a synchronizer has written to the new primary since the plan. Run this command again")]
    CheckpointMoved,
    /// The failover's decision objects to the promotion after a switch by hand.
    #[error("{cluster} is not promoted: {}{}", risk.objection, remedy(risk))]
    Risk { cluster: String, risk: Unaccepted },
    /// The operator did not confirm that users were switched by hand.
    #[error("{switched}. {why}")]
    NotSwitched { switched: ManualSwitch, why: String },
    #[error(
        "the new primary has the role \"primary\" but no promotion record (/etcd-sync/promotion), so etcd-sync did not \
         promote it and the point of divergence is unknown. If you can discard the data of the old primary, save it \
         with `etcdctl snapshot save`, then start with an empty etcd"
    )]
    NoPromotion,
    #[error(
        "this cluster ({found}) is not the old primary: the new primary was a standby of cluster {recorded}. If it \
         was rebuilt to replace the old primary, pass --accept-other-cluster"
    )]
    OtherCluster { recorded: ClusterId, found: ClusterId },
    #[error("this cluster has the unknown role {found}. Find out who wrote it, then delete the key /etcd-sync/role")]
    UnknownRole { found: String },
    #[error(
        "the old primary's history is not the one that was synchronized ({evidence}). It may have been restored from \
         a backup. To treat every value that differs as not synchronized and save it, pass --accept-other-history"
    )]
    OtherHistory { evidence: String },
    #[error("run {run} on the new primary is not finished, so users may still be on the old primary")]
    UnfinishedRun { run: String },
    #[error("on {}, {}", site.or("the new primary"), left_after_promotion(holds))]
    HoldsLeft { site: Site, holds: Vec<String> },
    #[error("on {}, {}", site.or("the new primary"), crate::output::guards::pods::left_after_promotion())]
    PodBlockLeft { site: Site },
    #[error(
        "the cluster that would become the standby is the one that became the primary last. Check `etcd-sync status`"
    )]
    PromotedLast,
    #[error(
        "both clusters have been the primary since `undo --reclaim`, so only you know whose writes to drop. Pass \
         --loser {} or --loser {}",
        endpoints[0], endpoints[1]
    )]
    LoserNotNamed { endpoints: [String; 2] },
    #[error(
        "--loser {name} does not name the old primary, {old}. Only after `undo --reclaim` can the promoted cluster \
         be the loser"
    )]
    WrongLoser { name: String, old: String },
    #[error(
        "an application still renews the leases of these keys on {}: {keys}. It would find the new primary's keys \
         there, and may act on them. Stop it or move it, and run this command again. If that is harmless, pass \
         --reviewed locks[:KEY]",
        site.or("the old primary")
    )]
    RenewedLeases { site: Site, keys: LeasedKeys },
    #[error(transparent)]
    Pair(#[from] PairRefusal),
}

impl RejoinRefusal {
    /// Classifies the refusal, to select the advice that follows it.
    pub fn obstacle(&self) -> Obstacle {
        match self {
            RejoinRefusal::OtherCluster { .. } => Obstacle::OldPrimaryReplaced,
            RejoinRefusal::NotPromoted { .. }
            | RejoinRefusal::UnfinishedRun { .. }
            | RejoinRefusal::PromotedLast
            | RejoinRefusal::LoserNotNamed { .. }
            | RejoinRefusal::WrongLoser { .. } => Obstacle::Roles,
            _ => Obstacle::Unspecified,
        }
    }
}

/// A standby of this cluster that users may have been switched to by hand, without a promotion.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster {name} is still a standby of this cluster, but no synchronizer writes to it. It has everything up to \
     revision {revision} (written {}). If users were switched to it by hand, rejoin promotes it first",
    moment(*at_ms)
)]
pub struct ManualSwitch {
    pub name: String,
    /// The last revision of this cluster that the standby applied, and when it did.
    pub revision: PrimaryRevision,
    pub at_ms: UnixMs,
}

fn remedy(risk: &Unaccepted) -> String {
    let back = ". The old primary is unchanged, so you can switch the users back to it";
    match (&risk.objection, &risk.declined) {
        (_, Some(why @ Unconfirmed::OtherAnswer { .. })) => format!("; {why}"),
        (Objection::Missed(missed) | Objection::OtherNumber { missed, .. }, _) => {
            format!("{back}. To continue without these keys, pass --accept-missing {missed}")
        }
        (Objection::Resync, _) => format!("{back}. To continue anyway, pass --accept-unchecked"),
        _ => back.to_owned(),
    }
}
