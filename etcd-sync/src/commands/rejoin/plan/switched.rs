//! A switch by hand, after which the new primary still has the standby role. The rejoin's plan then promotes it.

use anyhow::Context;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::promotion::{Alive, Consent, Despite, Risks};
use etcd_sync_model::snapshot::ClusterSnapshot;

use super::RejoinFacts;
use super::refusal::{ManualSwitch, RejoinRefusal};
use crate::commands::rejoin::flags::RejoinArgs;
use crate::output::text::paragraph;
use crate::output::{Answer, Answers, OnRefusal, Question, Stop, Unconfirmed, refuse};
use crate::switch::plan::promotion::obtain_consent;
use crate::switch::rejoin::plan::{Cluster, Clusters};

pub const NOTHING_CHANGED: &str = "nothing was changed";

const MISSED_SHOWN: usize = 10;

/// Returns the `new` primary as the promotion will leave it, if it is still the standby of `old`.
pub fn after_manual_switch(old: &Cluster, new: Cluster) -> Cluster {
    let revision = new.record.revision;
    if follows(&new, old) { new.promoted_by_hand(revision) } else { new }
}

/// Refuses the promotion if a synchronizer has run since the plan.
pub fn check_still_switched(planned: &Cluster, now: &ClusterSnapshot, last: &Checkpoint) -> Result<(), RejoinRefusal> {
    check_no_synchronizer(planned, now)?;
    if planned.checkpoint.as_ref() == Some(last) { Ok(()) } else { Err(RejoinRefusal::CheckpointMoved) }
}

pub fn check_no_synchronizer(new: &Cluster, record: &ClusterSnapshot) -> Result<(), RejoinRefusal> {
    let Some(leader) = record.candidates.first() else { return Ok(()) };
    Err(RejoinRefusal::StillSynchronized { site: new.site.clone(), holder: leader.holder.clone() })
}

impl RejoinFacts {
    /// Whether the new primary has its role only in the plan.
    pub(super) fn needs_promotion(&self) -> bool {
        let new = &self.state.clusters.new;
        new.role != new.record.role()
    }

    /// Says why there is nothing to rejoin, if a working standby follows a cluster that it has never replaced.
    pub(super) fn never_switched(&self) -> Option<String> {
        let Clusters { old, new, .. } = &self.state.clusters;
        // After a switch by hand, the operator's own configuration names the standby as the primary.
        if !self.is_as_configured && old.role == Role::None && new.role == Role::None {
            return Some("there is nothing to rejoin, because replication has not started".into());
        }
        let works_for =
            |standby: &Cluster, primary: &Cluster| follows(standby, primary) && !standby.record.candidates.is_empty();
        // An old primary whose source was promoted has rejoined, or is still doing so.
        let (standby, primary) = match (&old.role, &new.role) {
            (Role::None | Role::Primary, _) if !self.is_as_configured && works_for(new, old) => (new, old),
            (_, Role::None) if works_for(old, new) => (old, new),
            _ => return None,
        };
        Some(format!(
            "there is nothing to rejoin, because {} is the standby of {} and was not promoted. If users were switched to \
             it by hand, stop its synchronizer and run this command again",
            standby.label(),
            primary.label()
        ))
    }

    /// Takes the failover's decision on the promotion.
    pub(super) fn decide_promotion(
        &self,
        args: &RejoinArgs,
        answers: &Answers,
        text: &mut Vec<String>,
    ) -> Result<(), Stop> {
        let new = &self.state.clusters.new;
        let last = new.checkpoint.as_ref().context("the new primary was never synchronized")?;
        // Nothing is unchecked, because the plan compares all keys. It cannot tell a missed key from one that users have
        // deleted since the switch, so only those of the last check are a known loss.
        let missed = self.last_check.as_ref().map_or(0, |check| check.missed);
        let risks = Risks { phase: last.phase, missed, ..Risks::of_primary(Some(Alive::Etcd)) };
        if !args.already_switched {
            let switched = ManualSwitch { name: new.label().to_owned(), revision: last.revision, at_ms: last.at_ms };
            confirm_switch(switched, answers, text)?;
        }
        // The old primary serves. The confirmed switch accepts that, and the plan saves its later writes.
        let consent = Consent {
            despite: Despite::Serving,
            unchecked: args.accept_unchecked,
            missed: args.accept_missing,
            mismatched: None,
        };
        let keys = self.last_check.iter().flat_map(|check| &check.missed_keys).take(MISSED_SHOWN);
        let listed = String::from_iter(keys.map(|key| format!("Missed at the last check: {key}\n")));
        match obtain_consent(&risks, consent, answers, text, |_| listed.clone())? {
            Ok(_) => Ok(()),
            Err(risk) => unchanged(RejoinRefusal::Risk { cluster: new.label().to_owned(), risk }),
        }
    }
}

/// Refuses unless the operator confirms that users have left the old primary.
fn confirm_switch(switched: ManualSwitch, answers: &Answers, text: &mut Vec<String>) -> Result<(), Stop> {
    let warning = format!("WARNING: {switched}.");
    let prompt = paragraph(&warning) + "Type switched if users work on that cluster now, or press Enter to cancel: ";
    let why = match answers.to(Question { prompt, expected: "switched".to_owned() })? {
        Answer::Yes => return Ok(()),
        Answer::DryRun => {
            text.push(paragraph(&format!("{warning} A real run needs your approval or --already-switched.")));
            return Ok(());
        }
        Answer::No(why @ Unconfirmed::OtherAnswer { .. }) => why.to_string(),
        Answer::No(_) => "There is no terminal to confirm this on. Pass --already-switched with --yes".to_owned(),
        Answer::Unattended => "--yes does not confirm this. Pass --already-switched".to_owned(),
    };
    unchanged(RejoinRefusal::NotSwitched { switched, why })
}

fn unchanged(refusal: RejoinRefusal) -> Result<(), Stop> {
    Ok(refuse(refusal).on_refusal(NOTHING_CHANGED)?)
}

/// Whether `cluster` is the standby of `primary`. With a mistyped endpoint, it follows a third cluster.
fn follows(cluster: &Cluster, primary: &Cluster) -> bool {
    let is_source = cluster.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.primary == primary.id);
    cluster.record.role() == Role::Standby && is_source
}
