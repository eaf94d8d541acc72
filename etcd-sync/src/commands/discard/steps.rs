//! The steps of a discard. The copy and the final comparison are those of `rejoin`.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common_runtime::Shutdown;
use common_text::count;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::WAITING_KEYS_MAX;
use etcd_sync_model::journal::{Command, Details, Run, SkipReason, State as RunState, Step, StepOutcome};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::record::role::role;

use super::flags::DiscardConfig;
use super::plan::{DiscardPlan, SavedLink, check_kept};
use super::state::State;
use super::tally::PlanBuilder;
use super::waiting::move_to_waiting;
use super::{runs, writers};
use crate::commands::rejoin::context::Rejoin;
use crate::commands::rejoin::differences::SaveResult;
use crate::commands::rejoin::plan::RejoinResult;
use crate::commands::rejoin::steps::{EntryPoint, RejoinSteps, unless_interrupted};
use crate::output::site::Site;
use crate::saved::backup::Backup;
use crate::switch::Steps;
use crate::switch::journal::Journal;
use crate::switch::role::DemotedPrimary;
use crate::switch::steps::clear_demoted;

/// The result of the step `save`.
struct Prepared {
    saved: SaveResult,
    /// The number of saved keys that the copy will delete.
    deletions: u64,
    to_wait: Vec<Bytes>,
}

/// The steps of one attempt.
pub struct DiscardSteps<'a> {
    shared: &'a Rejoin<'a>,
    options: &'a DiscardConfig,
    state: &'a State,
    stop: &'a Shutdown,
    backup: Backup,
    /// The confirmed plan, if the attempt begins before the role change.
    plan: Option<&'a DiscardPlan>,
    prepared: Option<Prepared>,
    /// The discarded cluster as it was read. Every write requires its role to be unchanged.
    decided: ClusterSnapshot,
    copy: RejoinSteps<'a>,
}

impl<'a> DiscardSteps<'a> {
    pub fn new(
        shared: &'a Rejoin<'a>,
        options: &'a DiscardConfig,
        state: &'a State,
        stop: &'a Shutdown,
        from: EntryPoint<'a>,
        backup: Backup,
    ) -> Self {
        let copy = RejoinSteps::new(shared, &state.rejoin_state, stop, from, backup.clone());
        let decided = state.rejoin_state.old.clone();
        DiscardSteps { shared, options, state, stop, backup, plan: None, prepared: None, decided, copy }
    }

    /// Adds the input of the steps before the role change.
    pub fn starting_with(self, plan: &'a DiscardPlan) -> Self {
        DiscardSteps { plan: Some(plan), ..self }
    }

    /// Compares again, because both clusters may have changed since the plan, and saves the differences.
    async fn save(&mut self) -> Result<StepOutcome> {
        let plan = self.plan.context("this run is already past the save step")?;
        let state = &self.state.rejoin_state;
        let planned = &plan.differences;
        let mut builder = PlanBuilder::new(self.shared, state, planned.divergence).await?;
        let count = |key: &_| builder.add(key);
        let saved = self.shared.save(state, planned.divergence, &self.backup, planned.to_save(), count).await?;
        let done = &mut self.copy.done;
        done.file = saved.file.clone();
        done.saved = saved.keys;
        let PlanBuilder { plan, to_wait, .. } = builder;
        if let Err(refusal) =
            check_kept(&self.state.history, &plan.differences, self.shared.options.accept_other_history)
        {
            return Ok(StepOutcome::failed(Details::Refused, refusal.to_string()));
        }
        ensure!(
            plan.objects_to_defer == to_wait.len() as u64,
            "more than {WAITING_KEYS_MAX} objects would wait. Delete some of them, or narrow the scope"
        );
        self.prepared = Some(Prepared { saved, deletions: plan.differences.deletions(), to_wait });
        Ok(done.save_outcome())
    }

    async fn return_to_waiting(&mut self) -> Result<StepOutcome> {
        let Prepared { saved, to_wait, .. } = self.prepared.as_ref().context("the values were not saved yet")?;
        let operation = self.shared.become_standby(&self.state.rejoin_state);
        self.decided = operation.prepare(&self.decided).await?;
        let role = self.decided.role_entry.as_ref();
        // End the programs before their objects disappear.
        operation.stop_programs(role_unchanged(&self.shared.pair.keys, role)).await?;
        // Record the local keys first, because moving them makes them look like a synchronizer's writes.
        self.shared.prepare_ledger(role, &saved.kept_local_keys).await?;
        operation.begin_hiding(to_wait, role_unchanged(&self.shared.pair.keys, role)).await?;
        Ok(match move_to_waiting(&self.shared.pair, role, to_wait).await? {
            0 => StepOutcome::skipped(Details::ReturnedToWaiting { objects: 0 }, "no live object must wait"),
            moved => {
                let message = format!("{} waiting again", count(moved, "object"));
                StepOutcome::done(Details::ReturnedToWaiting { objects: moved }, message)
            }
        })
    }

    async fn take_role(&mut self, journal: &mut Journal) -> Result<StepOutcome> {
        let Prepared { saved, deletions, .. } = self.prepared.take().context("the values were not saved yet")?;
        let Rejoin { config, pair, .. } = self.shared;
        let state = &self.state.rejoin_state;
        let (_, promoted_at) = self.state.discarded.promotion.as_ref().context("the promotion is not recorded")?;
        self.check_kept_role().await?;
        let rejoining = saved.record(state);
        let saved_link = SavedLink {
            link: config.link.clone(),
            run: journal.run().id.clone(),
            promoted_at: *promoted_at,
            rejoining: rejoining.clone(),
            resync: state.resync(&config.scope, deletions),
        };
        // Record this link in the journal before reading the other links. If two links are discarded concurrently, at
        // least one then sees the other.
        journal.note(serde_json::to_value(&saved_link)?).await?;
        let runs::OtherLinks { saved: links, unsaved } = runs::other_links(pair, *promoted_at).await?;
        let discarded = self.state.discarded.name();
        if let Some(next) = unsaved.first() {
            let message = format!(
                "all pairs share the role, and these are not saved yet: {}. Run `etcd-sync discard --cluster \
                 {discarded}` with the configuration of each (--link {next}), or remove it with `etcd-sync unlink`",
                unsaved.join(", ")
            );
            return Ok(StepOutcome::failed(Details::LinksNotSaved { links: unsaved }, message));
        }
        let others: Vec<String> = links.iter().map(|other| other.link.clone()).collect();
        let change = saved_link.take_role(&links).with_writes(self.mark_promotion_undone().await?);
        self.shared.commit_role(state, &self.decided, &change).await?;
        self.copy.role_changed(rejoining, saved.recorder);
        let mut done = format!("{discarded} is now the standby of cluster {}", state.clusters[1]);
        if !others.is_empty() {
            done += &format!(". Repeat this command for the other pairs to finish their runs: {}", others.join(", "));
        }
        Ok(StepOutcome::done(Details::BecameStandby { primary: state.clusters[1] }, done))
    }

    /// Fails if a rejoin of the kept cluster has begun since the plan. A rejoin makes the same check on this cluster,
    /// and each command opens its run before it checks. So the two clusters never both become standbys.
    async fn check_kept_role(&self) -> Result<()> {
        let pair = &self.shared.pair;
        let open = Journal::open(&pair.primary, &pair.keys, None).await?;
        let role = role(&pair.primary).await.context("the primary's role cannot be read")?;
        let is_rejoining = open.is_some_and(|journal| journal.run().command == Command::Rejoin);
        if is_rejoining || (role != self.state.kept.role && !matches!(role, Role::None | Role::Primary)) {
            bail!("another command has begun to change the primary's role. Check `etcd-sync status`");
        }
        Ok(())
    }

    /// The write that records in the journal that the promotion is reversed.
    async fn mark_promotion_undone(&self) -> Result<Option<Op>> {
        let Some(Run { id, link, .. }) = self.state.promotion_run() else { return Ok(None) };
        let keys = StateKeys::new(link);
        // Read the run again, because this command may have abandoned it.
        let run = Journal::all(&self.shared.pair.standby, &keys).await?.into_iter().find(|run| run.id == *id);
        Ok(run.filter(|run| run.state != RunState::Open).map(|run| Op::Put {
            key: keys.journal_entry(id),
            value: Run { state: RunState::Undone, ..run }.encode(),
            lease: 0,
        }))
    }

    async fn clear_demotion(&self) -> Result<StepOutcome> {
        let pair = &self.shared.pair;
        let role = role(&pair.primary).await.context("the primary's role cannot be read")?;
        // Ignore open runs. An open run is a new switchover, whose demotion mark must stay.
        let mut ended = runs::all(pair).await?;
        ended.retain(|run| run.state != RunState::Open);
        let Some(token) = runs::own_demotion(&role, &ended) else {
            let message = "the primary has no demotion mark from this promotion";
            return Ok(StepOutcome::skipped(Details::Skipped { reason: SkipReason::NotDemoted }, message));
        };
        let Rejoin { config, encryption, .. } = self.shared;
        clear_demoted(DemotedPrimary { config, pair, encryption }, token).await?;
        let site = Site::primary(config);
        let message =
            format!("{} is no longer marked as demoted. Start its writers if they are stopped", site.or("the primary"));
        Ok(StepOutcome::done(Details::DemotionCleared, message))
    }
}

impl AsMut<RejoinResult> for DiscardSteps<'_> {
    fn as_mut(&mut self) -> &mut RejoinResult {
        &mut self.copy.done
    }
}

impl Steps for DiscardSteps<'_> {
    async fn recover_outcome(&mut self, step: Step, journal: &mut Journal) -> Result<Option<StepOutcome>> {
        self.copy.recover_outcome(step, journal).await
    }

    async fn execute(&mut self, step: Step, journal: &mut Journal) -> Result<StepOutcome> {
        let stop = self.stop;
        match step {
            Step::StopWriters => {
                unless_interrupted(stop, writers::stop_writers(self.shared, self.options, &journal.run().id)).await
            }
            Step::Save => unless_interrupted(stop, Box::pin(self.save())).await,
            Step::ReturnToWaiting => unless_interrupted(stop, Box::pin(self.return_to_waiting())).await,
            Step::TakeRole => unless_interrupted(stop, Box::pin(self.take_role(journal))).await,
            Step::ClearDemotion => unless_interrupted(stop, Box::pin(self.clear_demotion())).await,
            Step::Converge | Step::Prove => self.copy.execute(step, journal).await,
            _ => bail!("{} is not a step of this command", step.name()),
        }
    }

    async fn close(&mut self) -> Result<()> {
        self.copy.close().await
    }
}
