//! Plans a rejoin, in which the old primary becomes the standby of the promoted cluster.

mod changes;
mod changes_text;
mod classify;
mod contest;
mod local_keys;
mod order;
mod steps;
mod superseded;
mod terms;
#[cfg(test)]
mod tests;
mod text;

use common_text::{UnixMs, moment};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::guards::Readers;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::situation::Obstacle;

use crate::output::guards::holds::left_after_promotion;
use crate::output::site::Site;

pub use self::changes::{ListedKey, Note, RejoinPlan};
pub use self::classify::{Change, KeyClass, Origin, Pair, classify_key};
pub use self::contest::{WritesOfBoth, WritesOfBothJson};
pub use self::local_keys::LocalKeys;
pub use self::order::PromotionOrder;
pub use self::steps::{recovered_outcome, remaining_steps};
pub use self::superseded::{ReplicatedKeys, may_be_superseded};
pub use self::terms::DisplayNames;
pub use self::text::{FinalComparison, OutcomeJson, RejoinResult, StatusWording};
pub(crate) use text::{KeysJson, keys_json};

/// The point of divergence of the two clusters' histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The last revision of the old primary that the new one applied, or 0 if unknown.
    pub revision: StandbyRevision,
    /// The number of applied changes of `revision`, or 0 if all were applied.
    pub offset: u64,
    /// The new primary's revision at its promotion.
    pub promoted: PrimaryRevision,
}

impl Divergence {
    pub fn is_known(&self) -> bool {
        self.revision > StandbyRevision::ZERO
    }

    /// Whether the old primary last wrote the key after the point of divergence. All keys of a partly applied revision
    /// count as later, because a key does not show whether its change was applied. Values are compared anyway.
    pub fn is_later(&self, kv: &KeyValue) -> bool {
        StandbyRevision(kv.mod_revision) > self.revision
            || (self.offset > 0 && StandbyRevision(kv.mod_revision) == self.revision)
    }
}

/// The observed state of both clusters. `old` and `new` refer to the old and the new primary.
#[derive(Clone, Debug)]
pub struct Facts {
    pub old_cluster: ClusterId,
    pub new_cluster: ClusterId,
    pub old_revision: StandbyRevision,
    pub old_role: Role,
    pub new_role: Role,
    /// The old primary's checkpoint, if it has a readable one.
    pub old_checkpoint: Option<Checkpoint>,
    /// The record that an earlier rejoin wrote in the old primary.
    pub rejoining: Option<Rejoining>,
    /// The promotion as it applies to this link, and the new primary's revision at that moment.
    pub promotion: Option<(Promotion, PrimaryRevision)>,
    /// The new primary's last checkpoint as a standby.
    pub new_checkpoint: Option<Checkpoint>,
    /// Whether the old primary has the last synchronized change. `None` if it is compacted or not recorded.
    pub witness_recognized: Option<bool>,
    /// Whether the old primary has unchanged keys from the history record. They survive a restore that changes the
    /// cluster ID.
    pub keys_recognized: bool,
    /// Whether the new primary was synchronized with the scope that is configured now.
    pub same_scope: bool,
    /// The operator accepts that the old primary's history differs from the synchronized one.
    pub accept_other_history: bool,
    /// The operator confirms that a rebuilt cluster takes the place of the old primary, although it has data.
    pub accept_other_cluster: bool,
    /// The old primary has no role and no keys in scope. Only relevant if its ID or history is not recognized.
    pub old_is_empty: bool,
}

/// The point from which the command starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartingPoint {
    /// The clusters have diverged, and all steps are needed.
    Diverged(Divergence),
    /// An earlier run has changed the role and was interrupted.
    RoleChanged(Rejoining),
    /// The cluster is already the standby, so there is nothing to do.
    Standby(Phase),
}

/// A standby of this cluster that users may have been switched to by hand, without a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManualSwitch {
    pub endpoints: String,
    /// The last revision of this cluster that the standby applied.
    pub revision: StandbyRevision,
    /// The time at which it applied that revision.
    pub at_ms: UnixMs,
}

impl std::fmt::Display for ManualSwitch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ManualSwitch { endpoints, revision, at_ms } = self;
        write!(
            f,
            "the cluster {endpoints} is still a standby of this cluster, but no synchronizer writes to it. It has \
             everything up to revision {revision} (written {}). If users were switched to it by hand, rejoin \
             promotes it first",
            moment(*at_ms)
        )
    }
}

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
    /// The operator did not confirm that users were switched by hand.
    #[error("{switched}. {why}")]
    NotSwitched { switched: ManualSwitch, why: String },
    #[error(
        "the new primary has the role \"primary\" but no promotion record ({key}), so etcd-sync did not promote it \
         and the point of divergence is unknown. If you can discard the data of the old primary, save it with \
         `etcdctl snapshot save`, then start with an empty etcd"
    )]
    NoPromotion { key: String },
    #[error(
        "the new primary has no record of this pair. Pass the --link that its synchronizer used (`etcd-sync status` \
         on the new primary lists all pairs)"
    )]
    OtherLink,
    #[error(
        "this cluster ({found}) is not the old primary: the new primary was a standby of cluster {recorded}. If it \
         was rebuilt to replace the old primary, pass --accept-other-cluster"
    )]
    OtherCluster { recorded: ClusterId, found: ClusterId },
    #[error(
        "this cluster is already the standby of cluster {recorded}, not of {found}. Check --primary-endpoints and \
         --link"
    )]
    OtherPrimary { recorded: ClusterId, found: ClusterId },
    #[error("this cluster has the unknown role {found}. Find out who wrote it, then delete the key {key}")]
    UnknownRole { found: String, key: String },
    #[error(
        "the scope differs from the one that the new primary was synchronized with, so the clusters cannot be \
         compared. Use the same --prefix, --plain-prefix, --rule, --exclude-namespace, --include-namespace, \
         --live-volumes and --defer (one --config file works for all commands). If those settings are lost or no \
         longer exist, pass --accept-other-scope"
    )]
    OtherScope,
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
    #[error("{0}")]
    Readers(Readers),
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
    /// The preflight failed, so the copy would pause immediately.
    #[error("{0}")]
    Preflight(String),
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
            RejoinRefusal::SameCluster { .. }
            | RejoinRefusal::StillSynchronized { .. }
            | RejoinRefusal::NotSwitched { .. }
            | RejoinRefusal::NoPromotion { .. }
            | RejoinRefusal::HoldsLeft { .. }
            | RejoinRefusal::PodBlockLeft { .. }
            | RejoinRefusal::Readers(_)
            | RejoinRefusal::OtherLink
            | RejoinRefusal::OtherPrimary { .. }
            | RejoinRefusal::UnknownRole { .. }
            | RejoinRefusal::OtherScope
            | RejoinRefusal::OtherHistory { .. }
            | RejoinRefusal::Preflight(_) => Obstacle::Unspecified,
        }
    }
}

/// Decides where the rejoin starts, or refuses. `role_key` and `promotion_key` are only for messages.
pub fn decide_start(facts: &Facts, role_key: &str, promotion_key: &str) -> Result<StartingPoint, RejoinRefusal> {
    let old = facts.old_cluster;
    let new = facts.new_cluster;
    if old == new {
        return Err(RejoinRefusal::SameCluster { cluster: old });
    }
    if facts.new_role != Role::Primary {
        return Err(RejoinRefusal::NotPromoted { found: role_text(&facts.new_role) });
    }
    // Each link rejoins separately, and the first one changes the cluster's role. A later link must therefore still
    // rejoin although the cluster is already a standby.
    let awaits_rejoin = facts.old_checkpoint.is_none()
        && facts.new_checkpoint.is_some()
        && facts.promotion.as_ref().is_some_and(|(promotion, _)| promotion.primary == old);
    if facts.old_role == Role::Standby && !awaits_rejoin {
        return match (&facts.rejoining, &facts.old_checkpoint) {
            (Some(rejoining), _) if rejoining.primary == new && !rejoining.done => {
                Ok(StartingPoint::RoleChanged(rejoining.clone()))
            }
            (_, Some(checkpoint)) if checkpoint.primary == new => Ok(StartingPoint::Standby(checkpoint.phase)),
            (_, Some(checkpoint)) => Err(RejoinRefusal::OtherPrimary { recorded: checkpoint.primary, found: new }),
            // Nothing was copied yet, so `etcd-sync run` starts the first sync.
            (_, None) => Ok(StartingPoint::Standby(Phase::FirstSync)),
        };
    }
    if let Role::Other(found) = &facts.old_role {
        return Err(RejoinRefusal::UnknownRole { found: found.clone(), key: role_key.to_owned() });
    }
    let Some((promotion, promoted)) = &facts.promotion else {
        return Err(RejoinRefusal::NoPromotion { key: promotion_key.to_owned() });
    };
    if facts.new_checkpoint.is_none() {
        return Err(RejoinRefusal::OtherLink);
    }
    if promotion.primary != old && !facts.keys_recognized && !facts.old_is_empty && !facts.accept_other_cluster {
        return Err(RejoinRefusal::OtherCluster { recorded: promotion.primary, found: old });
    }
    if !facts.same_scope {
        return Err(RejoinRefusal::OtherScope);
    }
    let divergence =
        Divergence { revision: promotion.revision.reversed(), offset: promotion.offset, promoted: *promoted };
    match other_history(facts, promotion) {
        None => Ok(StartingPoint::Diverged(divergence)),
        // An empty cluster needs no flag, because it has nothing to lose. `accept_other_cluster` counts here too,
        // because a rebuilt etcd can have the old cluster ID.
        Some(_) if facts.accept_other_history || facts.accept_other_cluster || facts.old_is_empty => {
            Ok(StartingPoint::Diverged(Divergence { revision: StandbyRevision::ZERO, offset: 0, ..divergence }))
        }
        Some(evidence) => Err(RejoinRefusal::OtherHistory { evidence }),
    }
}

fn role_text(role: &Role) -> String {
    match role {
        Role::None => "not set".into(),
        Role::Standby => "\"standby\"".into(),
        Role::Primary => "\"primary\"".into(),
        Role::Demoted { token } => format!("\"demoted:{token}\""),
        Role::Other(other) => format!("\"{other}\""),
    }
}

/// Describes the evidence, if any, that the old primary's history differs from the synchronized one.
fn other_history(facts: &Facts, promotion: &Promotion) -> Option<String> {
    let found = facts.old_cluster;
    if promotion.primary != found {
        return Some(format!(
            "its cluster id is {found} instead of {}, although it has keys of that cluster",
            promotion.primary
        ));
    }
    if facts.old_revision < promotion.revision.reversed() {
        return Some(format!(
            "it is at revision {}, but revision {} was already synchronized",
            facts.old_revision, promotion.revision
        ));
    }
    let witness = facts.new_checkpoint.as_ref().and_then(|checkpoint| checkpoint.witness.as_ref())?;
    (facts.witness_recognized == Some(false))
        .then(|| format!("its revision {} is not the synchronized change of {}", witness.revision, witness.key))
}
