//! The steps of an undo.

use std::future::pending;
use std::pin::Pin;

use anyhow::{Context, Result, bail};
use common_text::count;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_model::journal::{
    Command, Details, Place, Run, SkipReason, State, Step, StepOutcome, StepStatus, VolumePods,
};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::record::role_change::Committed;
use futures_util::future::{LocalBoxFuture, MaybeDone, maybe_done};
use serde::Deserialize;

use super::context::{Undo, UndoFacts};
use super::dns::restore_dns;
use super::old_primary::{check_data, read_old_primary};
use super::plan::{ChangedKey, Promoted, UndoRefusal, old_role};
use crate::kubernetes::volumes;
use crate::output::refuse;
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::switch::Steps;
use crate::switch::journal::Journal;
use crate::switch::role::{BecomeStandby, DemotedPrimary};
use crate::switch::steps::clear_without_waking;

/// The state of one attempt.
pub(super) struct UndoSteps<'a> {
    undo: &'a Undo<'a>,
    facts: &'a UndoFacts,
    operation: BecomeStandby<'a>,
    /// The values that the undo removes, as read after the confirmation.
    to_save: Vec<(KeyValue, Reason)>,
    /// The snapshot that fences the role change.
    decided: Option<ClusterSnapshot>,
    /// Stops the new standby's programs. It starts with the DNS step, so that neither waits for the other.
    stopping: MaybeDone<LocalBoxFuture<'a, Result<()>>>,
    /// The work that a step has left to the operator.
    tasks: Vec<ManualTask>,
}

impl<'a> UndoSteps<'a> {
    pub fn new(undo: &'a Undo<'a>, run: &Run, facts: &'a UndoFacts) -> Self {
        let Undo { config, pair, encryption, .. } = undo;
        let operation = BecomeStandby { config, pair, encryption, rules: &facts.rules };
        let was_blocked = was_demoted(run);
        let wake_old_primary = async move {
            if was_blocked {
                DemotedPrimary { config, pair, encryption }.wake_workloads().await;
            }
        };
        let stopping: LocalBoxFuture<'a, _> =
            Box::pin(async move { tokio::join!(operation.stop_programs(is_standby(&pair.keys)), wake_old_primary).0 });
        let stopping = maybe_done(stopping);
        UndoSteps { undo, facts, operation, to_save: vec![], decided: None, stopping, tasks: vec![] }
    }

    /// The tasks that remain after the role change of `run`, until the old primary serves the users again.
    pub async fn manual_tasks(self, run: &Run) -> Vec<ManualTask> {
        let Undo { config, pair, .. } = self.undo;
        let primary = Site::primary(config);
        let old_primary = primary.or("the old primary");
        let start = format!("Start {old_primary}'s API servers if they were stopped.");
        let mut tasks = Vec::from_iter(was_demoted(run).then(|| ManualTask::urgent(start)));
        let with_volumes = run.note(Step::TakeRole).and_then(|note| VolumePods::deserialize(note).ok());
        let stop_pods =
            volumes::new_standby_tasks(config, pair, with_volumes.unwrap_or_else(VolumePods::unknown)).await;
        let uncordon = volumes::cordons(config, &pair.primary).await.uncordon_task(old_primary);
        tasks.extend(stop_pods.into_iter().chain(uncordon).map(ManualTask::into_urgent));
        tasks.extend(self.tasks);
        tasks.push(ManualTask::later(format!(
            "Restart the clients that connected to {} after the promotion. They may wait for revisions that \
             {old_primary} has not reached.",
            Site::standby(config).or("this cluster")
        )));
        tasks
    }

    async fn save(&mut self) -> Result<StepOutcome> {
        self.decided = Some(self.operation.prepare(&self.facts.record).await?);
        Ok(match self.undo.save(&self.to_save).await? as u64 {
            0 => SkipReason::NothingToSave.into(),
            values => {
                let message = format!("{} saved in etcd", count(values, "value"));
                StepOutcome::done(Details::Saved { values, place: Place::Etcd }, message)
            }
        })
    }

    async fn old_role(&self, promoted: &Promoted) -> Result<Role> {
        old_role(read_old_primary(&self.undo.pair).await, promoted.promotion.primary).or_else(refuse)
    }

    async fn clear_demotion(&self, promoted: &Promoted) -> Result<StepOutcome> {
        let Undo { config, pair, encryption, .. } = self.undo;
        let Role::Demoted { token } = self.old_role(promoted).await? else {
            return Ok(SkipReason::NotDemoted.into());
        };
        clear_without_waking(DemotedPrimary { config, pair, encryption }, &token).await?;
        Ok(StepOutcome::done(Details::DemotionCleared, "the old primary is no longer marked as demoted"))
    }

    async fn take_role(&self, promoted: &Promoted, journal: &mut Journal) -> Result<StepOutcome> {
        let Undo { config, pair, .. } = self.undo;
        let Promoted { promotion, checkpoint, .. } = promoted;
        // The pods end after the role change, so a later attempt could not find them.
        journal.note(serde_json::to_value(volumes::pods_with_volumes(config, pair).await)?).await?;
        self.old_role(promoted).await?;
        // Read the run again, because this command may have abandoned it.
        let undone = self.undo.read_run(&promotion.run).await?.map(|run| Run { state: State::Undone, ..run });
        let key = pair.keys.journal_entry(&promotion.run);
        let mark_undone = undone.map(|run| Op::Put { key, value: run.encode(), lease: 0 });
        let change = RoleChange::revert_promotion(&pair.keys, &journal.run().id, checkpoint, self.operation.rules)
            .with_writes(mark_undone);
        let decided = self.decided.as_ref().context("the values were not saved yet")?;
        match self.operation.commit(decided, &change).await? {
            Committed::Applied(_) => Ok(StepOutcome::done(
                Details::BecameStandby { primary: promotion.primary },
                "this cluster is the standby again",
            )),
            Committed::Outdated => refuse(UndoRefusal::Changed),
        }
    }

    async fn restore_dns(&mut self, run: &Run) -> Result<StepOutcome> {
        let planned = run.plan.iter().find(|planned| planned.step == Step::RestoreDns).context("DNS is not planned")?;
        let stop_programs = async {
            (&mut self.stopping).await;
            pending().await
        };
        let restore = restore_dns(
            self.undo.config,
            self.undo.options.dns.clone(),
            self.facts.promoting_run.as_ref(),
            &planned.action,
        );
        let (outcome, task) = tokio::select! {
            restored = Box::pin(restore) => restored,
            never = stop_programs => never,
        };
        self.tasks.extend(task);
        if !outcome.is_finished() {
            // The run stops here, but the programs must stop too.
            self.restore_holds().await;
        }
        Ok(outcome)
    }

    async fn restore_holds(&mut self) -> StepOutcome {
        (&mut self.stopping).await;
        let Some(Err(error)) = Pin::new(&mut self.stopping).take_output() else {
            return StepOutcome::done(Details::GuardsRestored, "the guards are in place");
        };
        self.tasks.push(ManualTask::urgent(format!(
            "{} still acts: {error:#}. The synchronizer tries again. Start it, and wait for \"Start Sync update\" in \
             its log.",
            Site::standby(self.undo.config).or("This cluster")
        )));
        StepOutcome::warned(Details::MessageOnly, format!("{error:#}"))
    }
}

impl Steps for UndoSteps<'_> {
    // Both clusters may have changed during the prompt. A refusal here leaves no unfinished run.
    async fn check_preconditions(&mut self) -> Result<()> {
        let Some(promoted) = &self.facts.promoted else { return Ok(()) };
        let Undo { config, options, pair, .. } = self.undo;
        if !options.confirm.yes {
            Box::pin(check_data(config)).await?;
        }
        let written =
            self.undo.written(promoted.revision, self.facts.record.revision, &self.facts.effects.written).await?;
        let is_by_user = |one: &&ChangedKey| !one.is_by_controller();
        if !written.iter().filter(is_by_user).eq(self.facts.effects.written.iter().filter(is_by_user)) {
            return refuse(UndoRefusal::WrittenMeanwhile);
        }
        self.to_save = self.undo.values_to_save(promoted.revision, &written).await?;
        // Keep an unfinished run of another command from changing the roles later.
        match Journal::open(&pair.standby, &pair.keys, None).await? {
            Some(mut journal) if journal.run().command != Command::Undo => journal.abandon().await,
            _ => Ok(()),
        }
    }

    async fn recover_outcome(&mut self, step: Step, _: &mut Journal) -> Result<Option<StepOutcome>> {
        let is_done = step == Step::TakeRole && self.facts.promoted.is_none();
        Ok(is_done
            .then(|| StepOutcome::done(Details::EarlierAttempt, "an earlier attempt made this cluster the standby")))
    }

    async fn execute(&mut self, step: Step, journal: &mut Journal) -> Result<StepOutcome> {
        match (step, &self.facts.promoted) {
            (Step::Save, Some(_)) => self.save().await,
            (Step::ClearDemotion, Some(promoted)) => self.clear_demotion(promoted).await,
            (Step::TakeRole, Some(promoted)) => self.take_role(promoted, journal).await,
            (Step::RestoreDns, _) => self.restore_dns(journal.run()).await,
            (Step::RestoreHolds, _) => Ok(self.restore_holds().await),
            _ => bail!("{} is not a step of this attempt", step.name()),
        }
    }
}

/// Whether the old primary has a demotion mark, or had one until an earlier attempt.
fn was_demoted(run: &Run) -> bool {
    let is_planned = run.plan.iter().any(|planned| planned.step == Step::ClearDemotion && !planned.is_skipped());
    let mut executions = run.steps.iter().filter(|record| record.step == Step::ClearDemotion);
    is_planned || executions.any(|record| record.status() != Some(StepStatus::Skipped))
}
