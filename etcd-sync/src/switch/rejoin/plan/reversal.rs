//! Decides whether a promoted cluster may drop its writes, for `discard` and `undo`. The *kept* cluster is the new one.

use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_model::journal::Run;

use super::classify::Divergence;
use super::clusters::{Clusters, History, StartingPoint};
use super::differences::Differences;
use super::refusal::PairRefusal;

/// Decides where a discard starts, or refuses. `runs` are those in the discarded cluster.
pub fn start_of_discard(clusters: &Clusters, runs: &[Run]) -> Result<StartingPoint, PairRefusal> {
    let Clusters { old: discarded, new, .. } = clusters;
    if discarded.role == Role::Standby {
        return clusters.start_of_standby();
    }
    if discarded.role != Role::Primary || new.is_promoted_after(discarded) {
        return Err(PairRefusal::NotPromoted { named: discarded.address().to_owned() });
    }
    let kept = new.address().to_owned();
    match &new.role {
        Role::Standby => return Err(PairRefusal::KeptIsStandby { kept }),
        Role::Demoted { token } if own_demotion(&new.role, runs).is_none() => {
            return Err(PairRefusal::KeptWasReplaced { kept, run: token.clone() });
        }
        Role::Other(role) => return Err(PairRefusal::UnknownRole { kept, role: role.clone() }),
        Role::None | Role::Primary | Role::Demoted { .. } => {}
    }
    // A primary with a checkpoint always has a promotion, even if that is not recorded.
    let (Some(_), Some((promotion, promoted_at))) = (&discarded.checkpoint, &discarded.promotion) else {
        return Err(PairRefusal::OtherLink("promoted cluster"));
    };
    if !clusters.same_scope {
        return Err(PairRefusal::OtherScope("promoted cluster"));
    }
    Ok(StartingPoint::Diverged(Divergence { revision: *promoted_at, offset: 0, promoted: promotion.revision }))
}

/// The token of the kept cluster's demotion mark, if the mark is from one of `runs` or was set by hand.
pub fn own_demotion<'a>(role: &'a Role, runs: &[Run]) -> Option<&'a str> {
    let Role::Demoted { token } = role else { return None };
    (Promotion::is_unjournaled(token) || runs.iter().any(|run| run.id == *token)).then_some(token)
}

/// Checks that the kept cluster still has the original primary's data. A rebuilt etcd can have the old cluster ID.
///
/// # Errors
/// It is empty or rebuilt, or its history differs and the operator has not accepted that.
pub fn check_kept(clusters: &Clusters, found: &Differences, accept_other_history: bool) -> Result<(), PairRefusal> {
    let kept = clusters.new.endpoints.join(", ");
    if found.same + found.overwrites() + found.creations() == 0 {
        return Err(PairRefusal::KeptIsEmpty { kept });
    }
    let History { difference, has_witness, has_recorded_keys } = clusters.history.clone();
    let shares_data = has_recorded_keys || found.same > 0;
    let evidence = match difference {
        None if has_witness || shares_data => return Ok(()),
        None => "it has none of the recorded keys, and no value is equal on both clusters".to_owned(),
        Some(evidence) if !shares_data => return Err(PairRefusal::KeptWasRebuilt { kept, evidence }),
        Some(evidence) => evidence,
    };
    if accept_other_history { Ok(()) } else { Err(PairRefusal::OtherHistory { kept, evidence }) }
}
