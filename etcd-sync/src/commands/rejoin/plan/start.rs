//! Decides where a rejoin starts, from the roles and the histories of both clusters.

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::Step;
use etcd_sync_model::status::GuardStatus;

use super::RejoinFacts;
use super::contest::is_reclaimed;
use super::refusal::RejoinRefusal;
use super::switched::check_no_synchronizer;
use crate::commands::rejoin::flags::RejoinArgs;
use crate::switch::rejoin::plan::{Cluster, Clusters, Divergence, PairRefusal, StartingPoint};

impl RejoinFacts {
    /// Decides where the rejoin starts, or refuses. It needs none of the facts about keys.
    pub fn start(&self, args: &RejoinArgs) -> Result<StartingPoint, RejoinRefusal> {
        let clusters @ Clusters { old, new, .. } = &self.state.clusters;
        if self.needs_promotion() {
            check_no_synchronizer(new, &new.record)?;
        }
        if old.id == new.id {
            return Err(RejoinRefusal::SameCluster { cluster: old.id });
        }
        check_promoted(&new.role)?;
        // Each link rejoins separately, and the first one changes the cluster's role. A later link must therefore still
        // rejoin although the cluster is already a standby.
        let awaits_rejoin = old.checkpoint.is_none()
            && new.checkpoint.is_some()
            && new.promotion.as_ref().is_some_and(|(promotion, _)| promotion.primary == old.id);
        if old.role == Role::Standby && self.needs_promotion() {
            check_promoted(&Role::Standby)?;
        }
        if old.role == Role::Standby && !awaits_rejoin {
            return Ok(clusters.start_of_standby()?);
        }
        let divergence = self.divergence(args)?;
        // Whether the loser must be named is decided after the comparison, which lists the writes of both clusters.
        check_order(old, new, true)?;
        let will_activate = self.has_promotion_steps() && !self.state.run.is_finished(Step::Activate);
        if !(will_activate || self.needs_promotion()) {
            check_guards(new, &self.guards)?;
        }
        Ok(StartingPoint::Diverged(divergence))
    }

    fn divergence(&self, args: &RejoinArgs) -> Result<Divergence, RejoinRefusal> {
        let Clusters { old, new, history, same_scope, .. } = &self.state.clusters;
        if let Role::Other(found) = &old.role {
            return Err(RejoinRefusal::UnknownRole { found: found.clone() });
        }
        let (promotion, promoted_at) = new.promotion.as_ref().ok_or(RejoinRefusal::NoPromotion)?;
        if new.checkpoint.is_none() {
            return Err(PairRefusal::OtherLink("new primary").into());
        }
        // An empty cluster needs no flag, because it has nothing to lose.
        let may_be_other = self.old_is_empty || args.accept_other_cluster;
        if promotion.primary != old.id && !history.has_recorded_keys && !may_be_other {
            return Err(RejoinRefusal::OtherCluster { recorded: promotion.primary, found: old.id });
        }
        if !same_scope {
            return Err(PairRefusal::OtherScope("new primary").into());
        }
        let promoted = promoted_at.reversed();
        match history.difference.clone() {
            None => Ok(Divergence { revision: promotion.revision.reversed(), offset: promotion.offset, promoted }),
            Some(_) if may_be_other || args.shared.accept_other_history => {
                Ok(Divergence { revision: StandbyRevision::ZERO, offset: 0, promoted })
            }
            Some(evidence) => Err(RejoinRefusal::OtherHistory { evidence }),
        }
    }
}

/// Refuses unless `new` is the primary, and became it last. After a reclaim, the operator decides instead. This guards
/// the role change independently of the command's direction.
pub fn check_order(old: &Cluster, new: &Cluster, is_loser_named: bool) -> Result<(), RejoinRefusal> {
    check_promoted(&new.role)?;
    // The domain changes after the promotion, so users may still be on the old primary.
    if let Some(run) = &new.record.open_run {
        return Err(RejoinRefusal::UnfinishedRun { run: printable(&run.value) });
    }
    let is_old_later = if is_reclaimed(old, new) { !is_loser_named } else { old.is_promoted_after(new) };
    if is_old_later { Err(RejoinRefusal::PromotedLast) } else { Ok(()) }
}

/// Refuses the `guards` that are left on the new primary, because no command would look for them after the rejoin. An
/// operator may set the gate by hand.
pub fn check_guards(new: &Cluster, guards: &GuardStatus) -> Result<(), RejoinRefusal> {
    let site = new.site.clone();
    if !guards.holds.is_empty() {
        return Err(RejoinRefusal::HoldsLeft { site, holds: guards.holds.clone() });
    }
    if guards.has_pod_block { Err(RejoinRefusal::PodBlockLeft { site }) } else { Ok(()) }
}

fn check_promoted(role: &Role) -> Result<(), RejoinRefusal> {
    let found = match role {
        Role::Primary => return Ok(()),
        Role::None => "not set".into(),
        Role::Standby => "\"standby\"".into(),
        Role::Demoted { token } => format!("\"demoted:{token}\""),
        Role::Other(other) => format!("\"{other}\""),
    };
    Err(RejoinRefusal::NotPromoted { found })
}
