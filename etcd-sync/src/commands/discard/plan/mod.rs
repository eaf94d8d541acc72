//! A promoted cluster drops its own writes and becomes the standby of the original primary again.
//!
//! The *discarded* cluster is the promoted one, and the *kept* cluster is the original primary. The keys are compared as
//! in a [rejoin](crate::commands::rejoin::plan), with the discarded cluster in the place of the old primary.

mod changes;
mod refusal;
mod role;
#[cfg(test)]
mod tests;
mod text;

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::history::HistoryComparison;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::observation::PromotionEvidence;

use crate::commands::rejoin::plan::{self, Divergence, StartingPoint};

pub use self::changes::{DiscardPlan, PlanJson, WritesSincePromotion, planned_after_role_change};
pub use self::refusal::DiscardRefusal;
pub use self::role::{SavedLink, return_to_waiting};
pub use self::text::{dns_reminder, status_text};

/// The state of one cluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub endpoints: Vec<String>,
    pub id: ClusterId,
    pub revision: Revision,
    pub role: Role,
    /// The promotion as it applies to this link, and this cluster's revision at that moment.
    pub promotion: Option<(Promotion, StandbyRevision)>,
    pub checkpoint: Option<Checkpoint>,
    /// The record of the cluster's last change to the standby role.
    pub rejoining: Option<Rejoining>,
}

/// The input of [`decide`].
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The cluster that the operator named.
    pub discarded: &'a Cluster,
    pub kept: &'a Cluster,
    /// The kept cluster's demotion mark, if it has one, is from a switch to the discarded cluster.
    pub is_own_demotion: bool,
    /// The discarded cluster was synchronized with the configured scope.
    pub same_scope: bool,
}

/// Evidence on whether the kept cluster has the history that was synchronized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum History {
    Same,
    /// There is no evidence either way.
    Unknown,
    Other {
        /// The reason, for display.
        evidence: String,
        /// Some recorded keys are unchanged, as after a restore from a backup.
        has_recorded_keys: bool,
    },
}

impl Cluster {
    pub fn name(&self) -> String {
        self.endpoints.first().cloned().unwrap_or_else(|| self.id.to_string())
    }

    /// Whether `name` is this cluster's ID, in hexadecimal or decimal, or a list of its endpoints.
    pub fn is_named(&self, name: &str) -> bool {
        fn address(endpoint: &str) -> &str {
            let endpoint = endpoint.trim();
            endpoint.split_once("://").map_or(endpoint, |(_, address)| address).trim_end_matches('/')
        }
        let is_endpoint = |one: &str| self.endpoints.iter().any(|own| address(own).eq_ignore_ascii_case(address(one)));
        name.parse() == Ok(self.id) || name.parse() == Ok(self.id.0) || name.split(',').all(is_endpoint)
    }

    /// Whether this cluster has the role primary from a promotion that `other` has not superseded.
    fn is_last_promoted(&self, other: &Cluster) -> bool {
        self.role == Role::Primary && !(other.promotion.is_some() && other.evidence().is_later_than(self.evidence()))
    }

    fn evidence(&self) -> PromotionEvidence<'_> {
        let promotion = self.promotion.as_ref().map(|(promotion, revision)| (promotion.at_ms, *revision));
        PromotionEvidence { id: self.id, checkpoint: self.checkpoint.as_ref(), promotion }
    }
}

/// Finds the configured cluster that `--cluster` names. Fails unless exactly one matches.
pub fn select(name: Option<&str>, clusters: Sides<&Cluster>) -> Result<Side, DiscardRefusal> {
    let Sides { primary, standby } = clusters;
    if primary.id == standby.id {
        return Err(DiscardRefusal::SameCluster { cluster: primary.id });
    }
    let name = name.ok_or(DiscardRefusal::NotNamed)?;
    let describe = |cluster: &Cluster| format!("{} (ID {})", cluster.endpoints.join(", "), cluster.id);
    match (primary.is_named(name), standby.is_named(name)) {
        (true, false) => Ok(Side::Primary),
        (false, true) => Ok(Side::Standby),
        _ => Err(DiscardRefusal::UnknownName { name: name.to_owned(), clusters: [primary, standby].map(describe) }),
    }
}

/// Decides where the discard starts, or refuses.
pub fn decide(facts: Facts<'_>) -> Result<StartingPoint, DiscardRefusal> {
    let Facts { discarded, kept, .. } = facts;
    let kept_id = kept.id;
    if discarded.role == Role::Standby {
        return match (&discarded.rejoining, &discarded.checkpoint) {
            (_, Some(checkpoint)) if checkpoint.primary != kept_id => {
                Err(DiscardRefusal::OtherPrimary { recorded: checkpoint.primary, found: kept_id })
            }
            (Some(rejoining), _) if rejoining.primary == kept_id && !rejoining.done => {
                Ok(StartingPoint::RoleChanged(rejoining.clone()))
            }
            (_, checkpoint) => {
                Ok(StartingPoint::Standby(checkpoint.as_ref().map_or(Phase::FirstSync, |found| found.phase)))
            }
        };
    }
    if !discarded.is_last_promoted(kept) {
        return Err(DiscardRefusal::NotPromoted { named: discarded.name() });
    }
    match &kept.role {
        Role::Standby => return Err(DiscardRefusal::KeptIsStandby { kept: kept.name() }),
        Role::Demoted { token } if !facts.is_own_demotion => {
            return Err(DiscardRefusal::KeptWasReplaced { kept: kept.name(), run: token.clone() });
        }
        Role::Other(role) => return Err(DiscardRefusal::UnknownRole { kept: kept.name(), role: role.clone() }),
        Role::None | Role::Primary | Role::Demoted { .. } => {}
    }
    if discarded.checkpoint.is_none() {
        return Err(DiscardRefusal::OtherLink);
    }
    let Some((promotion, promoted_at)) = &discarded.promotion else { return Err(DiscardRefusal::NoPromotion) };
    if !facts.same_scope {
        return Err(DiscardRefusal::OtherScope);
    }
    Ok(StartingPoint::Diverged(Divergence { revision: *promoted_at, offset: 0, promoted: promotion.revision }))
}

/// Classifies the kept cluster's history. `witness` is whether it still has the last synchronized change, and
/// `recorded` is the result of checking the keys in the history record.
pub fn classify_history(
    kept: &Cluster,
    promotion: &Promotion,
    witness: Option<bool>,
    recorded: &HistoryComparison,
    has_recorded_keys: bool,
) -> History {
    let found = kept.id;
    let evidence = if found != promotion.primary {
        format!("its cluster ID is {found} instead of {}", promotion.primary)
    } else if PrimaryRevision(kept.revision) < promotion.revision {
        format!("it is at revision {}, but revision {} was already synchronized", kept.revision, promotion.revision)
    } else if witness == Some(false) {
        "it does not have the last change that was synchronized".to_owned()
    } else if let HistoryComparison::Different(evidence) = recorded {
        evidence.to_string()
    } else if witness == Some(true) || has_recorded_keys {
        return History::Same;
    } else {
        return History::Unknown;
    };
    History::Other { evidence, has_recorded_keys }
}

/// Checks that the kept cluster still has the original primary's data. A rebuilt etcd can have the old cluster ID.
///
/// # Errors
/// It is empty or rebuilt, or its history differs and the operator has not accepted that.
pub fn check_kept(
    history: &History,
    differences: &plan::RejoinPlan,
    accept_other_history: bool,
) -> Result<(), DiscardRefusal> {
    let kept = differences.endpoints[1].clone();
    if differences.same + differences.overwrites() + differences.creations() == 0 {
        return Err(DiscardRefusal::KeptIsEmpty { kept });
    }
    let shares_values = differences.same > 0;
    let evidence = match history {
        History::Same => return Ok(()),
        History::Unknown if shares_values => return Ok(()),
        History::Unknown => "it has none of the recorded keys, and no value is equal on both clusters".to_owned(),
        History::Other { evidence, has_recorded_keys: false } if !shares_values => {
            return Err(DiscardRefusal::KeptWasRebuilt { kept, evidence: evidence.clone() });
        }
        History::Other { evidence, .. } => evidence.clone(),
    };
    if accept_other_history { Ok(()) } else { Err(DiscardRefusal::OtherHistory { kept, evidence }) }
}
