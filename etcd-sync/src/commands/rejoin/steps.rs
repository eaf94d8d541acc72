//! Executes the steps of a rejoin, and passes the result of each to the next.

use anyhow::{Context, Result, bail};
use common_runtime::Shutdown;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_model::journal::{Details, Step, StepOutcome};
use serde_json::json;

use super::context::Rejoin;
use super::converge::Synchronizer;
use super::differences::SaveResult;
use super::late_writes::WriteRecorder;
use super::plan::{RejoinPlan, RejoinResult, recovered_outcome};
use super::state::RejoinState;
use crate::output::site::Site;
use crate::saved::backup::Backup;
use crate::switch::Steps;
use crate::switch::journal::Journal;

/// The point at which an attempt starts.
pub enum EntryPoint<'a> {
    /// At the first step.
    Plan(&'a RejoinPlan),
    /// At the first step, for `discard`. The caller saves the values, changes the role, and then calls
    /// [`RejoinSteps::role_changed`].
    Caller,
    /// After the role change, which an earlier attempt made.
    Role(&'a Rejoining),
    /// After the last step, which an earlier attempt did not record. Holds the reason for skipping the steps.
    End(&'a str),
}

pub struct RejoinSteps<'a> {
    rejoin: &'a Rejoin<'a>,
    state: &'a RejoinState,
    stop: &'a Shutdown,
    from: EntryPoint<'a>,
    /// The destination of the saved values.
    backup: Backup,
    saved: Option<SaveResult>,
    recorder: Option<WriteRecorder>,
    rejoining: Option<Rejoining>,
    synchronizer: Option<Synchronizer>,
    pub done: RejoinResult,
}

impl<'a> RejoinSteps<'a> {
    pub fn new(
        rejoin: &'a Rejoin<'a>,
        state: &'a RejoinState,
        stop: &'a Shutdown,
        from: EntryPoint<'a>,
        backup: Backup,
    ) -> Self {
        let rejoining = match &from {
            EntryPoint::Role(rejoining) => Some((*rejoining).clone()),
            EntryPoint::Plan(_) | EntryPoint::Caller | EntryPoint::End(_) => None,
        };
        let mut done = RejoinResult {
            display_names: rejoin.display_names(),
            standby: Site::standby(rejoin.config),
            ..RejoinResult::default()
        };
        if let Some(rejoining) = &rejoining {
            done.saved = rejoining.saved;
            done.file = (!rejoining.file.is_empty()).then(|| rejoining.file.clone());
        }
        RejoinSteps {
            rejoin,
            state,
            stop,
            from,
            backup,
            saved: None,
            recorder: None,
            rejoining,
            synchronizer: None,
            done,
        }
    }

    /// Continues after the role change. `recorder` has watched the cluster since its values were saved.
    pub fn role_changed(&mut self, rejoining: Rejoining, recorder: WriteRecorder) {
        self.done.role_changed = true;
        self.rejoining = Some(rejoining);
        self.recorder = Some(recorder);
    }

    async fn save(&mut self) -> Result<StepOutcome> {
        let EntryPoint::Plan(plan) = &self.from else { bail!("this run is already past the save step") };
        let saved = self.rejoin.save(self.state, plan.divergence, &self.backup, plan.to_save(), |_| ()).await?;
        self.done.file = saved.file.clone();
        self.done.saved = saved.keys;
        self.saved = Some(saved);
        Ok(self.done.save_outcome())
    }

    async fn take_role(&mut self, run: &str) -> Result<StepOutcome> {
        let EntryPoint::Plan(plan) = &self.from else { bail!("this run has already changed the role") };
        let saved = self.saved.take().context("the values were not saved yet")?;
        let rejoining = match self.rejoin.take_role(self.state, &saved, plan.deletions(), run).await? {
            Ok(rejoining) => rejoining,
            Err(refusal) => return Ok(StepOutcome::failed(Details::Refused, refusal.to_string())),
        };
        self.role_changed(rejoining, saved.recorder);
        let [old, new] = &self.state.clusters;
        let message = format!("cluster {old} is now the standby of cluster {new}");
        Ok(StepOutcome::done(Details::BecameStandby { primary: *new }, message))
    }

    async fn converge(&mut self, journal: &mut Journal) -> Result<StepOutcome> {
        let rejoin = self.rejoin;
        let stop = self.stop;
        let rejoining = self.rejoining.as_ref().context("the role was not changed yet")?;
        let recorder = match self.recorder.take() {
            Some(recorder) => recorder,
            None => rejoin.record_writes(&self.backup, self.state.clusters[0], rejoining.from + 1),
        };
        let mut synchronizer = None;
        let hold_and_copy = async {
            rejoin.become_standby(self.state).stop_programs(is_standby(&rejoin.pair.keys)).await?;
            rejoin.converge(synchronizer.insert(Synchronizer::start(rejoin, stop)?)).await
        };
        let copy = unless_interrupted(stop, Box::pin(hold_and_copy));
        // Report other clients' writes even if the copy fails.
        let (converged, late_writes) = match recorder.record_during(copy, || rejoin.standby_revision()).await {
            Ok(results) => results,
            Err(error) => {
                let others = rejoin.other_candidates().await?;
                if let Some(synchronizer) = synchronizer {
                    synchronizer.stop().await?;
                }
                return Err(if others.is_empty() {
                    error
                } else {
                    error.context(format!(
                        "the synchronizer {} is still copying{}, and overwrites values that cannot be saved. Stop it \
                         now (kubectl scale deployment etcd-sync --replicas=0 in its namespace, or stop its service)",
                        others.join(", "),
                        Site::standby(rejoin.config).after("to")
                    ))
                });
            }
        };
        let done = &mut self.done;
        if let Some(backup) = &late_writes.backup {
            let stored = backup.store(&rejoin.pair, &is_standby(&rejoin.pair.keys)).await;
            // If the values could not be moved into etcd, they are lost with the pod.
            done.is_later_file_ephemeral = stored.is_err();
            done.later_file = Some(stored.unwrap_or_else(|_| backup.unstored_location()).name().to_owned());
        }
        done.later_saved = late_writes.written;
        done.later_deleted = late_writes.deleted;
        done.compacted_range = late_writes.compacted_range;
        if converged.is_err() && done.later_file.is_some() {
            journal.note(json!({ "laterSavedIn": done.later_file, "laterSaved": done.later_saved })).await?;
        }
        (done.revision, done.synchronizer) = converged?;
        self.synchronizer = synchronizer;
        Ok(self.done.converge_outcome())
    }

    async fn prove(&mut self, journal: &mut Journal) -> Result<StepOutcome> {
        let rejoining = self.rejoining.as_ref().context("the role was not changed yet")?;
        let comparison = self.rejoin.run_final_comparison().await?;
        let outcome = comparison.step_outcome(self.done.display_names);
        self.done.final_comparison = Some(comparison);
        // A later attempt with nothing left to do reads the result from this note.
        journal.note(serde_json::to_value(&outcome)?).await?;
        self.rejoin.finish(rejoining).await?;
        Ok(outcome)
    }
}

impl AsMut<RejoinResult> for RejoinSteps<'_> {
    fn as_mut(&mut self) -> &mut RejoinResult {
        &mut self.done
    }
}

impl Steps for RejoinSteps<'_> {
    async fn recover_outcome(&mut self, step: Step, journal: &mut Journal) -> Result<Option<StepOutcome>> {
        Ok(match &self.from {
            EntryPoint::Plan(_) | EntryPoint::Caller => None,
            EntryPoint::Role(rejoining) => recovered_outcome(rejoining, step),
            EntryPoint::End(_) if step == Step::Prove => {
                let stored_note = journal.run().note(step).cloned().and_then(|note| serde_json::from_value(note).ok());
                let unknown = "no comparison is recorded; run `etcd-sync check --deep`";
                Some(stored_note.unwrap_or_else(|| StepOutcome::warned(Details::EarlierAttempt, unknown)))
            }
            EntryPoint::End(reason) => Some(StepOutcome::skipped(Details::EarlierAttempt, *reason)),
        })
    }

    async fn execute(&mut self, step: Step, journal: &mut Journal) -> Result<StepOutcome> {
        let stop = self.stop;
        let run = journal.run().id.clone();
        match (step, &self.from) {
            (Step::FindDivergence, EntryPoint::Plan(plan)) => Ok(plan.divergence_outcome()),
            (Step::Save, _) => unless_interrupted(stop, Box::pin(self.save())).await,
            (Step::TakeRole, _) => unless_interrupted(stop, Box::pin(self.take_role(&run))).await,
            (Step::Converge, _) => Box::pin(self.converge(journal)).await,
            (Step::Prove, _) => unless_interrupted(stop, Box::pin(self.prove(journal))).await,
            _ => bail!("{} is not a step of this attempt", step.name()),
        }
    }

    // Stops the embedded synchronizer, which releases its leadership.
    async fn close(&mut self) -> Result<()> {
        match self.synchronizer.take() {
            Some(synchronizer) => synchronizer.stop().await,
            None => Ok(()),
        }
    }
}

/// Runs `work`, and cancels it on a shutdown signal.
pub async fn unless_interrupted<T>(stop: &Shutdown, work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut stop = stop.clone();
    tokio::select! {
        () = stop.requested() => bail!("interrupted. Run this command again to continue"),
        done = work => done,
    }
}
