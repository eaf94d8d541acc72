//! The step `promote`: one transaction makes the standby the primary and blocks the synchronizers of all its links.

use anyhow::{Context as _, Result};
use common_runtime::clock::now_ms;
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::journal::{Details, LateWrites, Loss, Run, Step, StepOutcome};
use etcd_sync_model::promotion::{Consent, Risks};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::damage::Scanner;

use super::compare::{ComparedRevisions, compared_revisions};
use super::demote::demoted_by;
use super::since::{check_no_new_deletions, deleted_since, written_since};
use super::takeover::Takeover;
use crate::checks::liveness::position::record_with_checkpoint;
use crate::output::refuse;
use crate::output::site::Site;
use crate::switch::Context;
use crate::switch::account::{add_live_revision, ledgers};
use crate::switch::journal::Journal;
use crate::switch::plan::promotion::Unaccepted;
use crate::switch::plan::{SwitchRefusal, decide};
use crate::switch::role::{PromotionRequest, existing_promotion_outcome};

/// Promotes a standby that has caught up, unless keys in scope changed after the comparison, or the old primary has
/// its role back.
pub async fn promote_for_switchover(context: &Context<'_>, journal: &mut Journal) -> Result<StepOutcome> {
    let ComparedRevisions { primary: verified, standby } =
        compared_revisions(journal).context("the journal has no result of the comparison")?;
    let run = journal.run();
    let has_demoted = run.outcome(Step::MarkPrimaryDemoted).is_some_and(|outcome| outcome.details == Details::Demoted);
    let mut takeover = Takeover::new(&context.pair);
    let outcome = context
        .become_primary()
        .promote(
            PromotionRequest::new(PromotionKind::Switchover, &run.id),
            async |record: &ClusterSnapshot, checkpoint: &Checkpoint| {
                decide::check_drained(checkpoint, verified).or_else(refuse)?;
                takeover.on_attempt(record).await;
                // The old primary may have been reclaimed while the sites could not reach each other.
                if has_demoted && demoted_by(&context.pair).await?.as_ref() != Some(&run.id) {
                    return refuse(SwitchRefusal::NoLongerDemoted);
                }
                if let Some(what) = written_since(context, verified).await? {
                    return refuse(SwitchRefusal::WrittenAfterComparison {
                        primary: Site::primary(context.config),
                        what,
                    });
                }
                match deleted_since(context, standby).await? {
                    None => Ok(()),
                    Some(key) => refuse(SwitchRefusal::DeletedAfterComparison { key }),
                }
            },
        )
        .await;
    takeover.release().await;
    Ok(warn_of_late_writes(context, verified, outcome?).await)
}

/// Adds a warning if the old primary accepted writes between the last check and the promotion. These writes are lost.
async fn warn_of_late_writes(
    context: &Context<'_>,
    verified: PrimaryRevision,
    mut outcome: StepOutcome,
) -> StepOutcome {
    let Details::Promoted { late_writes, .. } = &mut outcome.details else { return outcome };
    let warning = match written_since(context, verified).await {
        Ok(None) => {
            *late_writes = LateWrites::Absent;
            return outcome;
        }
        Ok(Some(lost)) => {
            *late_writes = LateWrites::Found;
            format!(
                "The old primary accepted writes after the comparison ({lost}). They are missed here; \
                 `etcd-sync rejoin` finds and saves them"
            )
        }
        Err(error) => format!("The old primary could not be checked for writes after the comparison ({error:#})"),
    };
    StepOutcome::warned(outcome.details, format!("{}. {warning}", outcome.message))
}

/// Promotes a standby whose primary is down, and updates the loss report.
pub async fn promote_for_failover(
    context: &Context<'_>,
    scanner: &mut Scanner<'_>,
    journal: &mut Journal,
) -> Result<StepOutcome> {
    check_no_new_deletions(context, scanner, journal).await?;
    let id = journal.run().id.clone();
    let accepted = journal.run().accepted.clone();
    let live_primary = accepted.live_primary;
    let mut takeover = Takeover::new(&context.pair);
    let outcome = context
        .become_primary()
        .promote(
            PromotionRequest { needs_silence: !live_primary, ..PromotionRequest::new(PromotionKind::Failover, &id) },
            async |record: &ClusterSnapshot, checkpoint: &Checkpoint| {
                let risks = Risks { phase: checkpoint.phase, ..Risks::of_primary(None) };
                if let Err(objection) = risks.decide(Consent { unchecked: accepted.unchecked, ..Consent::default() }) {
                    return refuse(SwitchRefusal::Risk {
                        risk: Unaccepted { objection, declined: None },
                        primary: Site::primary(context.config),
                    });
                }
                if live_primary {
                    takeover.on_attempt(record).await;
                    if takeover.has_stopped_synchronizer() {
                        check_no_new_deletions(context, scanner, journal).await?;
                    }
                    return Ok(());
                }
                context.ensure_still_down(record, &accepted).await
            },
        )
        .await;
    takeover.release().await;
    let outcome = outcome?;
    record_final_loss(context, journal).await?;
    Ok(outcome)
}

/// Returns the outcome of a promotion that an interrupted attempt made but did not record. The steps that prepare it
/// are then not repeated.
pub async fn promoted_already(context: &Context<'_>, journal: &mut Journal) -> Result<Option<StepOutcome>> {
    let Some(record) = promoted_by(context, journal.run()).await? else { return Ok(None) };
    record_final_loss(context, journal).await?;
    let outcome = existing_promotion_outcome(&record, &journal.run().id)?;
    Ok(Some(match compared_revisions(journal) {
        Some(verified) => warn_of_late_writes(context, verified.primary, outcome).await,
        None => outcome,
    }))
}

/// Whether the run has already promoted the standby.
pub async fn is_promoted(context: &Context<'_>, run: &Run) -> Result<bool> {
    Ok(run.is_finished(Step::Promote) || promoted_by(context, run).await?.is_some())
}

/// The link's record, if this run has promoted the standby.
async fn promoted_by(context: &Context<'_>, run: &Run) -> Result<Option<ClusterSnapshot>> {
    if run.last(Step::Promote).is_none() {
        return Ok(None);
    }
    let record = context.record().await?;
    let is_from_this_run = record.promotion.get()?.is_some_and(|promotion| promotion.run == run.id);
    Ok((record.role() == Role::Primary && is_from_this_run).then_some(record))
}

/// Stores the final loss report after a failover's promotion.
pub(super) async fn record_final_loss(context: &Context<'_>, journal: &mut Journal) -> Result<()> {
    let (record, checkpoint) = record_with_checkpoint(&context.pair).await?;
    let is_from_this_run =
        |promotion: Promotion| promotion.run == journal.run().id && promotion.how == PromotionKind::Failover;
    if record.promotion.get()?.is_some_and(is_from_this_run) {
        let mut account = journal.run().account();
        let position = Loss::new(&checkpoint, record.primary_contact, now_ms());
        let planned = account.position.replace(position);
        // Keep the monitor's earlier result instead of querying it again.
        if let Some(seen) = planned.and_then(|position| position.compared) {
            account.add_primary_revision(seen.revision, seen.at_ms);
        }
        if journal.run().accepted.live_primary {
            add_live_revision(&mut account, &context.pair, checkpoint.primary).await;
        }
        // Read the ledgers again, because the synchronizer may have reverted and saved more edits.
        let mut ledgers = ledgers(&context.pair, &mut account).await;
        // The scan before the promotion has already reported the unrepaired keys.
        ledgers.damaged.clear();
        account.add_ledgers(&ledgers);
        journal.update(|run| run.set_account(account)).await?;
    }
    Ok(())
}
