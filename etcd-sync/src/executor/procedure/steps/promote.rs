//! The step `promote`: one transaction makes the standby the primary and blocks the synchronizers of all its links.

use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use common_etcd::WriteError;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use common_text::count;
use etcd_sync_compat::roles::promotion_ops;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::fence::other_role;
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role, promote};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_inspect::damage::Scanner;
use etcd_sync_inspect::links::{Link, leaders, links};
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::Record;
use etcd_sync_pair::link::role::migrate;
use etcd_sync_planner::procedure::{Liveness, Refusal, decide};
use etcd_sync_planner::rewind::standby::record as rewind_record;
use etcd_sync_state::journal::{AcceptedRisks, Details, LateWrites, Loss, Outcome, Run, Step};
use etcd_sync_undo_log::Moment;
use tracing::warn;

use super::compare::{ComparedRevisions, compared_revisions};
use super::since::{check_no_new_deletions, deleted_since, written_since};
use super::takeover::Takeover;
use crate::executor::procedure::Context;
use crate::executor::procedure::account::{add_live_revision, ledgers};
use crate::executor::procedure::facts::{record, record_with_checkpoint};
use crate::executor::procedure::journal::Journal;
use crate::executor::procedure::liveness::probe_primary;
use crate::output::refuse;

/// Maximum attempts at the promotion. An attempt fails if the synchronizer updates the checkpoint at the same time.
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(200);

/// Promotes a standby that has caught up, unless keys in scope changed after the comparison.
pub async fn promote_for_switchover(context: &Context<'_>, journal: &mut Journal) -> Result<Outcome> {
    let ComparedRevisions { primary: verified, standby } =
        compared_revisions(journal).context("the journal has no result of the comparison")?;
    let mut takeover = Takeover::new(&context.pair);
    let outcome = commit_promotion(
        &context.pair,
        PromotionKind::Switchover,
        &journal.run().id,
        async |record: &Record, checkpoint: &Checkpoint| {
            decide::check_drained(checkpoint, verified).or_else(refuse)?;
            takeover.on_attempt(record).await;
            if let Some(what) = written_since(context, verified).await? {
                return refuse(Refusal::WrittenAfterComparison { what });
            }
            match deleted_since(context, standby).await? {
                None => Ok(()),
                Some(key) => refuse(Refusal::DeletedAfterComparison { key }),
            }
        },
    )
    .await;
    takeover.release().await;
    Ok(warn_of_late_writes(context, verified, outcome?).await)
}

/// Adds a warning if the old primary accepted writes between the last check and the promotion. These writes are lost.
async fn warn_of_late_writes(context: &Context<'_>, verified: Revision, mut outcome: Outcome) -> Outcome {
    let Details::Promoted { late_writes, .. } = &mut outcome.details else { return outcome };
    let warning = match written_since(context, verified).await {
        Ok(None) => {
            *late_writes = LateWrites::Absent;
            return outcome;
        }
        Ok(Some(lost)) => {
            *late_writes = LateWrites::Found;
            format!(
                "The old primary accepted writes after the comparison ({lost}). They are missing here; \
                 `etcd-sync rejoin` finds and saves them"
            )
        }
        Err(error) => format!("The old primary could not be checked for writes after the comparison ({error:#})"),
    };
    Outcome::warned(outcome.details, format!("{}. {warning}", outcome.message))
}

/// Promotes a standby whose primary is down, and updates the loss report.
pub async fn promote_for_failover(
    context: &Context<'_>,
    scanner: &mut Scanner<'_>,
    journal: &mut Journal,
) -> Result<Outcome> {
    check_no_new_deletions(context, scanner, journal).await?;
    let id = journal.run().id.clone();
    let AcceptedRisks { unchecked, live_primary, serves_nothing, .. } = journal.run().accepted;
    let planned_contact = journal.run().loss.as_ref().and_then(|loss| loss.seen.clone());
    let mut takeover = Takeover::new(&context.pair);
    let outcome = commit_promotion(
        &context.pair,
        PromotionKind::Failover,
        &id,
        async |record: &Record, checkpoint: &Checkpoint| {
            decide::check_phase(checkpoint.phase, unchecked).or_else(refuse)?;
            if live_primary {
                takeover.on_attempt(record).await;
                if takeover.has_stopped_synchronizer() {
                    check_no_new_deletions(context, scanner, journal).await?;
                }
                return Ok(());
            }
            // Check again that the primary is down: this command or the synchronizer may have reached it meanwhile.
            let receiving = record.primary_contact != planned_contact;
            let primary_liveness =
                if receiving { Liveness::Unreachable } else { probe_primary(context.config, &context.pair).await? };
            decide::check_primary_still_down(primary_liveness.evidence(receiving), serves_nothing).or_else(refuse)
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
pub async fn promoted_already(context: &Context<'_>, journal: &mut Journal) -> Result<Option<Outcome>> {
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
async fn promoted_by(context: &Context<'_>, run: &Run) -> Result<Option<Record>> {
    if run.last(Step::Promote).is_none() {
        return Ok(None);
    }
    let record = context.record().await?;
    let is_from_this_run = record.promotion()?.is_some_and(|promotion| promotion.run == run.id);
    Ok((Role::of_key(record.role.as_ref()) == Role::Primary && is_from_this_run).then_some(record))
}

/// Stores the final loss report after a failover's promotion.
pub(super) async fn record_final_loss(context: &Context<'_>, journal: &mut Journal) -> Result<()> {
    let (record, checkpoint) = record_with_checkpoint(&context.pair).await?;
    let is_from_this_run =
        |promotion: Promotion| promotion.run == journal.run().id && promotion.how == PromotionKind::Failover;
    if record.promotion()?.is_some_and(is_from_this_run) {
        let mut account = journal.run().account();
        let position = Loss::new(&checkpoint, record.primary_contact, now_ms());
        let planned = account.position.replace(position);
        // Keep the monitor's earlier result instead of querying it again.
        if let Some(seen) = planned.and_then(|position| position.compared) {
            account.add_primary_revision(seen.revision, seen.at_ms);
        }
        if journal.run().accepted.live_primary {
            add_live_revision(&mut account, &context.pair, &checkpoint.primary).await;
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

/// Promotes the standby, unless this run has done so already. `validate` can refuse the record and its checkpoint. The
/// transaction succeeds only if that checkpoint is unchanged.
pub async fn commit_promotion(
    pair: &Pair,
    how: PromotionKind,
    run: &str,
    validate: impl AsyncFnMut(&Record, &Checkpoint) -> Result<()>,
) -> Result<Outcome> {
    commit_promotion_at(pair, how, run, None, validate).await
}

/// Like [`commit_promotion`]. If the run has rewound the standby to `rewound`, that is the point of divergence. Any other
/// unfinished rewind refuses the promotion, because the role applies to all links.
pub(super) async fn commit_promotion_at(
    pair: &Pair,
    how: PromotionKind,
    run: &str,
    rewound: Option<Moment>,
    mut validate: impl AsyncFnMut(&Record, &Checkpoint) -> Result<()>,
) -> Result<Outcome> {
    let Pair { standby, keys, .. } = pair;
    let mut last_error = "its checkpoint keeps changing".to_owned();
    for _ in 0..TRIES {
        let record = record(pair).await?;
        match Role::of_key(record.role.as_ref()) {
            Role::Standby => {}
            Role::Primary => return existing_promotion_outcome(&record, run),
            Role::None | Role::Demoted { .. } | Role::Other(_) => {
                let found = other_role(record.role.as_ref().map(|role| &role.value[..])).unwrap_or_default();
                let message = format!("the role of this cluster is {found}, not \"standby\"");
                return Ok(Outcome::failed(Details::UnexpectedRole, message));
            }
        }
        let checkpoint = record.checkpoint()?.context("this standby was never synchronized")?;
        validate(&record, &checkpoint).await?;
        let finished = rewound.map(|target| rewind_record::finished(&checkpoint, &record.paused_kinds, target));
        let Checkpoint { primary, revision, offset, phase, .. } = finished.clone().unwrap_or(checkpoint);
        let promotion = Promotion {
            format: Promotion::FORMAT,
            promoted_revision: None,
            run: run.to_owned(),
            how,
            primary,
            revision,
            offset,
            at_ms: now_ms(),
        };
        // Migrate only now, because a replica of an earlier release must be able to drain the primary first.
        migrate(standby).await?;
        let links = links(standby).await?;
        let is_own_rewind = |link: &Link| rewound.is_some() && StateKeys::new(&link.name) == *keys;
        if let Some(link) = links.iter().find(|link| link.is_rewinding && !is_own_rewind(link)) {
            return refuse(Refusal::Rewinding { link: link.name.clone() });
        }
        let leaders = leaders(standby, &links).await?;
        let found = record.checkpoint.as_ref().context("the standby has no checkpoint")?;
        let txn = |leaders: &[Bytes]| {
            let mut txn = promote(keys, found, leaders, &promotion);
            txn.success.extend(promotion_ops(keys, &promotion));
            txn.success.extend(finished.iter().map(|next| Op::Put {
                key: keys.checkpoint.clone(),
                value: next.encode(),
                lease: 0,
            }));
            txn
        };
        // The role alone blocks all replicas, so election keys that do not fit in the transaction need not be deleted.
        match standby.txn_batch(&mut &leaders[..], txn).await.1 {
            Ok(reply) if reply.succeeded => return Ok(promotion_outcome((phase, revision, offset), reply.revision)),
            // The checkpoint has moved, so validate it again.
            Ok(_) => {}
            // The next iteration reads whether the write was applied.
            Err(WriteError::Unknown(error) | WriteError::NotApplied(error)) if error.is_transient() => {
                warn!(%error, "the promotion may not have been applied; checking");
                last_error = error.to_string();
                tokio::time::sleep(retry::jitter(PAUSE)).await;
            }
            Err(failure) => return Err(failure.error().clone()).context("the standby cannot be promoted"),
        }
    }
    let message = format!("the standby was not promoted: {last_error}. Run the same command again");
    Ok(Outcome::failed(Details::RetriesExhausted, message))
}

/// The outcome for a cluster that is already the primary. It is a failure unless this run promoted it.
fn existing_promotion_outcome(record: &Record, run: &str) -> Result<Outcome> {
    let Some(found) = &record.promotion else {
        let message = "the standby has the role primary, but no promotion record. Find out who wrote the role";
        return Ok(Outcome::failed(Details::UnexpectedRole, message));
    };
    let promotion = Promotion::decode(&found.value)?;
    Ok(match promotion.run == run {
        true => {
            // The checkpoint does not change after the promotion.
            let phase = record.checkpoint()?.map_or(Phase::Streaming, |checkpoint| checkpoint.phase);
            promotion_outcome((phase, promotion.revision, promotion.offset), Promotion::promoted_at(found))
        }
        false => {
            let message = format!("the standby was already promoted by run {}", promotion.run);
            Outcome::failed(Details::OtherRun { run: promotion.run }, message)
        }
    })
}

fn promotion_outcome((phase, revision, offset): (Phase, Revision, u64), promoted_at: Revision) -> Outcome {
    let position = match (phase, offset) {
        (Phase::Streaming, 0) => format!("consistent with revision {revision} of the old primary"),
        (Phase::Streaming, _) => {
            let first = count(offset, "change");
            format!(
                "with everything before revision {revision} of the old primary and the first {first} of that revision"
            )
        }
        _ => format!("during a {}, so not consistent with any single revision of the old primary", phase.name()),
    };
    let message = format!("promoted at its revision {promoted_at}, {position}");
    let details = Details::Promoted {
        promoted_revision: promoted_at,
        revision,
        offset,
        phase,
        late_writes: LateWrites::Unchecked,
    };
    Outcome::done(details, message)
}
