//! The journal entries for the steps of a rejoin.

use common_text::{count, moment};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::{Action, Command, Details, Place, PlannedStep, SkipReason, Step, StepOutcome};

use super::{DisplayNames, FinalComparison, RejoinPlan, RejoinResult};

impl RejoinPlan {
    /// The planned steps. `file` is where values are saved.
    pub fn steps(&self, file: &str) -> Vec<PlannedStep> {
        let save = match self.to_save() {
            0 => SkipReason::NothingToSave.into(),
            values => Action::Save { values, file: file.to_owned() },
        };
        let role = Action::BecomeStandby { cluster: Some(self.old_cluster), primary: self.new_cluster };
        planned([Action::FindDivergence { revision: Some(self.divergence.revision) }, save, role, self.copy_action()])
    }

    pub(crate) fn copy_action(&self) -> Action {
        Action::Copy { deletions: self.deletions(), overwrites: self.overwrites(), creations: self.creations() }
    }

    /// The outcome of the step `find-divergence`.
    pub fn divergence_outcome(&self) -> StepOutcome {
        let after = match self.divergence.revision {
            StandbyRevision::ZERO => "point of divergence unknown".into(),
            revision => format!("diverged after revision {revision}"),
        };
        let message = format!(
            "{after} (now at {}); on the old primary only: {} written, {} deleted, {} older",
            self.compared_revision, self.unreplicated.count, self.deleted_here.count, self.only_here.count
        );
        let details = Details::Diverged {
            revision: self.divergence.revision,
            compared_revision: self.compared_revision,
            written: self.unreplicated.count,
            deleted: self.deleted_here.count,
            older: self.only_here.count,
        };
        StepOutcome::done(details, message)
    }
}

/// The steps of a run that finds the role changed already.
pub fn remaining_steps(rejoining: &Rejoining) -> Vec<PlannedStep> {
    let role = Action::BecomeStandby { cluster: None, primary: rejoining.primary };
    let save = match rejoining.saved {
        0 => Action::SaveReplaced,
        values => Action::Save { values, file: rejoining.file.clone() },
    };
    planned([Action::FindDivergence { revision: None }, save, role, Action::ResumeCopy])
}

/// Reconstructs the outcome of a step that an interrupted attempt did not record. `None` for steps after the role
/// change.
pub fn recovered_outcome(rejoining: &Rejoining, step: Step) -> Option<StepOutcome> {
    let at = moment(rejoining.at_ms);
    match step {
        Step::FindDivergence | Step::StopWriters | Step::ReturnToWaiting => Some(StepOutcome::done(
            Details::EarlierAttempt,
            format!("done by the attempt that changed the role at {at}"),
        )),
        Step::Save if rejoining.saved == 0 => Some(SkipReason::NothingToSave.into()),
        Step::Save => Some(saved(rejoining.saved, &rejoining.file)),
        Step::TakeRole => {
            let message = format!("changed at {at} by an interrupted attempt");
            Some(StepOutcome::done(Details::BecameStandby { primary: rejoining.primary }, message))
        }
        _ => None,
    }
}

impl RejoinResult {
    pub fn save_outcome(&self) -> StepOutcome {
        match &self.file {
            None => SkipReason::NothingToSave.into(),
            Some(file) => saved(self.saved, file),
        }
    }

    pub fn converge_outcome(&self) -> StepOutcome {
        let DisplayNames { command, target, source } = self.display_names;
        let mut message = format!("caught up to revision {} of the {source}", self.revision);
        if let Some(file) = &self.later_file {
            message += &format!("; {} written during the {command}, saved in {file}", count(self.later_saved, "value"));
        }
        if self.later_deleted > 0 {
            message += &format!("; {} deleted during the {command}", count(self.later_deleted, "key"));
        }
        let details = Details::Converged {
            revision: self.revision,
            saved: self.later_saved,
            place: self.later_file.as_deref().map(Place::from_name),
            deleted: self.later_deleted,
            compacted: self.compacted_range,
        };
        match self.compacted_range {
            None => StepOutcome::done(details, message),
            Some((from, to)) => {
                let message = format!(
                    "{message}; writes to the {target} between revisions {from} and {to} were compacted before they \
                     could be saved"
                );
                StepOutcome::warned(details, message)
            }
        }
    }
}

impl FinalComparison {
    pub fn step_outcome(&self, DisplayNames { source, .. }: DisplayNames) -> StepOutcome {
        match self {
            FinalComparison::Complete { revision, compared } => {
                let message =
                    format!("{} compared at revision {revision} of the {source}, all equal", count(*compared, "key"));
                let details = Details::Equal { revision: *revision, keys: *compared };
                StepOutcome::done(details, message)
            }
            FinalComparison::Differs { revision, missed, mismatched } => {
                let message = format!(
                    "{} missed and {} different at revision {revision} of the {source}; `etcd-sync check --deep` \
                     lists them",
                    count(*missed, "key"),
                    count(*mismatched, "value")
                );
                let details = Details::Different { revision: *revision, missed: *missed, mismatched: *mismatched };
                StepOutcome::warned(details, message)
            }
        }
    }
}

fn saved(values: u64, file: &str) -> StepOutcome {
    let message = format!("{} saved in {file}", count(values, "value"));
    StepOutcome::done(Details::Saved { values, place: Place::from_name(file) }, message)
}

fn planned(actions: [Action; 4]) -> Vec<PlannedStep> {
    let actions = actions.into_iter().chain([Action::Compare]);
    Command::Rejoin.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action }).collect()
}
