//! The two clusters as they were read, and the point from which a command starts.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::history::{HistoryComparison, Witness};
use etcd_sync_core::link::reclaim::StoredReclaim;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Phase};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::observation::PromotionEvidence;
use etcd_sync_model::snapshot::ClusterSnapshot;

use super::classify::Divergence;
use super::refusal::PairRefusal;
use crate::output::site::Site;

/// One cluster, and its decoded record of the link.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub endpoints: Vec<String>,
    pub site: Site,
    pub id: ClusterId,
    pub role: Role,
    pub checkpoint: Option<Checkpoint>,
    /// A primary's promotion as it applies to this link, and the cluster's revision at that moment.
    pub promotion: Option<(Promotion, StandbyRevision)>,
    pub reclaim: Option<StoredReclaim>,
    /// The record of the cluster's last change to the standby role.
    pub rejoining: Option<Rejoining>,
    pub record: ClusterSnapshot,
}

#[derive(Clone, Debug)]
pub struct Clusters {
    /// The cluster that becomes the standby.
    pub old: Cluster,
    /// The cluster that is copied.
    pub new: Cluster,
    pub history: History,
    /// The promoted cluster was synchronized with the configured scope.
    pub same_scope: bool,
    /// The rules for pods with which the standby begins.
    pub rules: PodRules,
    pub read_ms: UnixMs,
}

/// The evidence on whether the original primary has the history that was synchronized.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The proof that it has another one, for display.
    pub difference: Option<String>,
    /// It has the last synchronized change.
    pub has_witness: bool,
    /// Some keys of the history record are unchanged. They survive a restore that changes the cluster ID.
    pub has_recorded_keys: bool,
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

impl Cluster {
    pub fn new(endpoints: &[String], site: Site, id: ClusterId, record: ClusterSnapshot) -> Result<Self, BadRecord> {
        let role = record.role();
        let checkpoint = match role {
            Role::Standby | Role::Primary => record.checkpoint.get()?,
            // The checkpoint is left from an earlier period, and is replaced unread.
            Role::None | Role::Demoted { .. } | Role::Other(_) => record.checkpoint.known(),
        };
        let promotion = if role == Role::Primary { record.link_promotion()? } else { None };
        let reclaim = record.stored_reclaim()?;
        let rejoining = record.rejoin.known();
        Ok(Cluster { endpoints: endpoints.to_vec(), site, id, role, checkpoint, promotion, reclaim, rejoining, record })
    }

    /// The cluster as if it had been promoted by hand at its `revision`, with its last checkpoint.
    pub fn promoted_by_hand(self, revision: StandbyRevision) -> Cluster {
        let promotion = self.checkpoint.as_ref().map(|checkpoint| Promotion {
            format: Promotion::FORMAT,
            run: Promotion::BY_HAND.to_owned(),
            how: PromotionKind::Failover,
            primary: checkpoint.primary,
            revision: checkpoint.revision,
            offset: checkpoint.offset,
            at_ms: checkpoint.at_ms,
            promoted_revision: None,
        });
        Cluster { role: Role::Primary, promotion: promotion.map(|promotion| (promotion, revision)), ..self }
    }

    /// Adds the promotion of a primary on which only the role key was changed. Its checkpoint has not moved since.
    pub fn with_unrecorded_promotion(self) -> Cluster {
        match self.record.role_entry.as_ref().map(|role| StandbyRevision(role.mod_revision)) {
            Some(revision) if self.role == Role::Primary && self.promotion.is_none() => self.promoted_by_hand(revision),
            _ => self,
        }
    }

    /// The first endpoint.
    pub fn address(&self) -> &str {
        self.endpoints.first().map_or("", String::as_str)
    }

    /// The name, or else the first endpoint.
    pub fn label(&self) -> &str {
        self.site.or(self.address())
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

    /// Whether this cluster's promotion has superseded that of `other`.
    pub fn is_promoted_after(&self, other: &Cluster) -> bool {
        self.promotion.is_some() && self.evidence().is_later_than(other.evidence())
    }

    fn evidence(&self) -> PromotionEvidence<'_> {
        let promotion = self.promotion.as_ref().map(|(promotion, revision)| (promotion.at_ms, *revision));
        PromotionEvidence { id: self.id, checkpoint: self.checkpoint.as_ref(), promotion }
    }
}

impl Clusters {
    /// Decides where a command starts whose old cluster has the standby role.
    pub fn start_of_standby(&self) -> Result<StartingPoint, PairRefusal> {
        let Clusters { old, new, .. } = self;
        match (&old.rejoining, &old.checkpoint) {
            (_, Some(checkpoint)) if checkpoint.primary != new.id => {
                Err(PairRefusal::OtherPrimary { recorded: checkpoint.primary, found: new.id })
            }
            (Some(rejoining), _) if rejoining.primary == new.id && !rejoining.done => {
                Ok(StartingPoint::RoleChanged(rejoining.clone()))
            }
            // Without a checkpoint, nothing was copied yet, so `etcd-sync run` starts the first sync.
            (_, checkpoint) => Ok(StartingPoint::Standby(checkpoint.as_ref().map_or(Phase::FirstSync, |it| it.phase))),
        }
    }
}

impl History {
    /// Classifies the history of the `original` primary. `witness` is the last synchronized change and whether it is
    /// found, unless it is compacted. `recorded` is the result of checking the keys in the history record.
    pub fn of(
        original: &Cluster,
        promotion: &Promotion,
        witness: Option<(&Witness, bool)>,
        recorded: &HistoryComparison,
        has_recorded_keys: bool,
    ) -> History {
        let revision = original.record.revision;
        let difference = if original.id != promotion.primary {
            let keys = if has_recorded_keys { ", although it has keys of that cluster" } else { "" };
            Some(format!("its cluster id is {} instead of {}{keys}", original.id, promotion.primary))
        } else if revision < promotion.revision.reversed() {
            Some(format!("it is at revision {revision}, but revision {} was already synchronized", promotion.revision))
        } else if let Some((witness, false)) = witness {
            Some(format!("its revision {} is not the synchronized change of {}", witness.revision, witness.key))
        } else if let HistoryComparison::Different(evidence) = recorded {
            Some(evidence.to_string())
        } else {
            None
        };
        History { difference, has_witness: matches!(witness, Some((_, true))), has_recorded_keys }
    }
}
