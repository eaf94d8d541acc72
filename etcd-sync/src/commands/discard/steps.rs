//! The steps of a discard up to its copy.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common_text::count;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::WAITING_KEYS_MAX;
use etcd_sync_model::journal::{Command, Details, Run, SkipReason, State as RunState, Step, StepOutcome};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role::role;

use super::flags::DiscardArgs;
use super::plan::{DiscardFacts, SavedLink, Tally};
use super::waiting::move_to_waiting;
use super::{runs, writers};
use crate::output::site::Site;
use crate::switch::journal::Journal;
use crate::switch::rejoin::plan::{check_kept, own_demotion};
use crate::switch::rejoin::{Attempt, OwnSteps, Rejoin, all_runs};
use crate::switch::role::DemotedPrimary;
use crate::switch::steps::clear_demoted;

pub struct DiscardSteps<'a> {
    args: &'a DiscardArgs,
    facts: &'a DiscardFacts,
    /// The number of saved keys that the copy will delete, and the objects that must wait. The step `save` finds both.
    deletions: u64,
    to_wait: Vec<Bytes>,
}

impl OwnSteps for DiscardSteps<'_> {
    async fn execute(&mut self, step: Step, attempt: &mut Attempt<'_>, journal: &mut Journal) -> Result<StepOutcome> {
        match step {
            Step::StopWriters => Box::pin(writers::stop_writers(attempt.rejoin, self.args, &journal.run().id)).await,
            Step::Save => Box::pin(self.save(attempt)).await,
            Step::ReturnToWaiting => Box::pin(self.return_to_waiting(attempt)).await,
            Step::TakeRole => Box::pin(self.take_role(attempt, journal)).await,
            Step::ClearDemotion => Box::pin(clear_demotion(attempt.rejoin)).await,
            _ => bail!("{} is not a step of this command", step.name()),
        }
    }
}

impl<'a> DiscardSteps<'a> {
    pub fn new(args: &'a DiscardArgs, facts: &'a DiscardFacts) -> Self {
        DiscardSteps { args, facts, deletions: 0, to_wait: Vec::new() }
    }

    async fn save(&mut self, attempt: &mut Attempt<'_>) -> Result<StepOutcome> {
        let clusters = &self.facts.state.clusters;
        let divergence = attempt.planned()?.divergence;
        let mut tally = Tally::new(clusters.rules.apply(&attempt.rejoin.config.scope));
        let differences = attempt.save(|key| tally.add(key, &divergence)).await?;
        if let Err(refusal) = check_kept(clusters, &differences, self.args.shared.accept_other_history) {
            return Ok(StepOutcome::failed(Details::Refused, refusal.to_string()));
        }
        ensure!(
            tally.objects_to_defer == tally.to_wait.len() as u64,
            "more than {WAITING_KEYS_MAX} objects would wait. Delete some of them, or narrow the scope"
        );
        self.deletions = differences.deletions();
        self.to_wait = tally.to_wait;
        Ok(attempt.done.save_outcome())
    }

    async fn return_to_waiting(&self, attempt: &mut Attempt<'_>) -> Result<StepOutcome> {
        let pair = &attempt.rejoin.pair;
        let operation = attempt.become_standby();
        attempt.decided = operation.prepare(&attempt.decided).await?;
        let role = attempt.decided.role_entry.as_ref();
        // End the programs before their objects disappear.
        operation.stop_programs(role_unchanged(&pair.keys, role)).await?;
        // Record the local keys first, because moving them makes them look like a synchronizer's writes.
        attempt.record_local_keys().await?;
        operation.begin_hiding(&self.to_wait, role_unchanged(&pair.keys, role)).await?;
        Ok(match move_to_waiting(pair, role, &self.to_wait).await? {
            0 => StepOutcome::skipped(Details::ReturnedToWaiting { objects: 0 }, "no live object must wait"),
            moved => {
                let message = format!("{} waiting again", count(moved, "object"));
                StepOutcome::done(Details::ReturnedToWaiting { objects: moved }, message)
            }
        })
    }

    async fn take_role(&self, attempt: &mut Attempt<'_>, journal: &mut Journal) -> Result<StepOutcome> {
        let Rejoin { config, pair, .. } = attempt.rejoin;
        let promoted_at = attempt.planned()?.divergence.revision;
        self.check_kept_role(pair).await?;
        let (rejoining, resync) = attempt.role_records(self.deletions)?;
        let run = journal.run().id.clone();
        let saved_link = SavedLink { link: config.link.clone(), run, promoted_at, rejoining, resync };
        // Record this link in the journal before reading the other links. If two links are discarded concurrently, at
        // least one then sees the other.
        journal.note(serde_json::to_value(&saved_link)?).await?;
        let runs::OtherLinks { saved: links, unsaved } = runs::other_links(pair, promoted_at).await?;
        let discarded = self.facts.state.clusters.old.address();
        if let Some(next) = unsaved.first() {
            let message = format!(
                "all pairs share the role, and these are not saved yet: {}. Run `etcd-sync discard --cluster \
                 {discarded}` with the configuration of each (--link {next}), or remove it with `etcd-sync unlink`",
                unsaved.join(", ")
            );
            return Ok(StepOutcome::failed(Details::LinksNotSaved { links: unsaved }, message));
        }
        let change = saved_link.take_role(&links).with_writes(self.mark_promotion_undone(pair).await?);
        let mut outcome = attempt.commit_role(&change, discarded).await?;
        if !links.is_empty() {
            let others = Vec::from_iter(links.into_iter().map(|other| other.link)).join(", ");
            outcome.message += &format!(". Repeat this command for the other pairs to finish their runs: {others}");
        }
        Ok(outcome)
    }

    /// Fails if a rejoin of the kept cluster has begun since the plan. A rejoin makes the same check on this cluster,
    /// and each command opens its run before it checks. So the two clusters never both become standbys.
    async fn check_kept_role(&self, pair: &Pair) -> Result<()> {
        let open = Journal::open(&pair.primary, &pair.keys, None).await?;
        let role = role(&pair.primary).await.context("the primary's role cannot be read")?;
        let is_rejoining = open.is_some_and(|journal| journal.run().command == Command::Rejoin);
        if is_rejoining || (role != self.facts.state.clusters.new.role && !matches!(role, Role::None | Role::Primary)) {
            bail!("another command has begun to change the primary's role. Check `etcd-sync status`");
        }
        Ok(())
    }

    /// The write that records in the journal that the promotion is reversed.
    async fn mark_promotion_undone(&self, pair: &Pair) -> Result<Option<Op>> {
        let Some(Run { id, link, .. }) = self.facts.promotion_run() else { return Ok(None) };
        let keys = StateKeys::new(link);
        // Read the run again, because this command may have abandoned it.
        let run = Journal::all(&pair.standby, &keys).await?.into_iter().find(|run| run.id == *id);
        Ok(run.filter(|run| run.state != RunState::Open).map(|run| Op::Put {
            key: keys.journal_entry(id),
            value: Run { state: RunState::Undone, ..run }.encode(),
            lease: 0,
        }))
    }
}

async fn clear_demotion(Rejoin { config, pair, encryption, .. }: &Rejoin<'_>) -> Result<StepOutcome> {
    let role = role(&pair.primary).await.context("the primary's role cannot be read")?;
    // Ignore open runs. An open run is a new switchover, whose demotion mark must stay.
    let mut ended = all_runs(&pair.standby).await?;
    ended.retain(|run| run.state != RunState::Open);
    let Some(token) = own_demotion(&role, &ended) else {
        let message = "the primary has no demotion mark from this promotion";
        return Ok(StepOutcome::skipped(Details::Skipped { reason: SkipReason::NotDemoted }, message));
    };
    clear_demoted(DemotedPrimary { config, pair, encryption }, token).await?;
    let site = Site::primary(config);
    let message =
        format!("{} is no longer marked as demoted. Start its writers if they are stopped", site.or("the primary"));
    Ok(StepOutcome::done(Details::DemotionCleared, message))
}
