//! Handles the outcome of a commit in the current stage.

use etcd_sync_core::etcd::request::{Page, TxnReply};
use etcd_sync_core::link::fence::Fenced;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::{Session, Stage};
use crate::batch::Write;
use crate::commit::Changes;
use crate::flight::{Batch, PendingCommit, Purpose, Sent};
use crate::manifest::has_several_changes;
use crate::transition::NextStage;
use crate::{Effect, Ended, Note, ReadFailure, RequestId};

impl Session {
    pub(super) fn on_committed(&mut self, id: RequestId, reply: &TxnReply) -> Result<(), Ended> {
        let shared = &mut self.shared;
        let Some(flight) = shared.pipeline.in_flight.remove(&id) else {
            debug_assert!(false, "each request has only one response");
            return Ok(());
        };
        let revision = StandbyRevision(reply.revision);
        if !reply.succeeded {
            let cause = shared.ctx.fence.diagnose(reply);
            return self.on_refused_commit(id, cause, flight, revision);
        }
        shared.pipeline.last_commit_revision = shared.pipeline.last_commit_revision.max(revision);
        shared.standby.origins.own.forget_until(shared.standby.checkpoint.seen);
        shared.standby.origins.own.add(revision);
        shared.standby.origins.commit_log.release(id, Some(revision));
        shared.out.stats.transactions += 1;
        if let Stage::Sweeping(sweeping) = &mut self.stage {
            sweeping.live.on_applied(&shared.ctx.scope, &shared.standby, flight.writes(), revision);
        }
        match flight {
            PendingCommit::Puts(puts) => {
                shared.pacing.window.on_response(puts.sent_ms, shared.ctx.now.ms);
                shared.repair().on_overwritten(&puts.writes, revision);
                shared.standby.on_applied(&shared.ctx, &shared.schema.kinds, &puts.writes, revision);
                shared.out.count_writes(&shared.ctx, &puts.writes, PrimaryRevision::ZERO);
            }
            PendingCommit::Batch(batch) => {
                let Batch { checkpoint, value, writes, purpose, txn, sent_ms, .. } = *batch;
                shared.pipeline.fastest_commit_ms = shared.pipeline.fastest_commit_ms.min(shared.ctx.now.ms - sent_ms);
                writes.iter().for_each(|write| shared.losses.forget(&shared.standby, write));
                shared.repair().on_overwritten(&writes, revision);
                shared.standby.on_applied(&shared.ctx, &shared.schema.kinds, &writes, revision);
                if matches!(purpose, Purpose::RepairDeletions | Purpose::DeleteConflicts) {
                    shared.standby.on_deletions_recorded(&shared.ctx, &txn.success, revision);
                }
                shared.out.count_writes(&shared.ctx, &writes, checkpoint.revision);
                match (&mut self.stage, purpose) {
                    (Stage::Streaming(streaming), Purpose::RepairDeletions) => {
                        streaming.deletion_repair.on_committed(&shared.ctx, &mut shared.out, &writes)
                    }
                    (Stage::Streaming(streaming), Purpose::Conditional) => streaming.name_conflicts.on_applied(),
                    (_, Purpose::RepairEdits | Purpose::SaveAndRepair) => shared.repair().on_repair_committed(&writes),
                    _ => {}
                }
                shared.standby.checkpoint = checkpoint;
                shared.standby.checkpoint_value = Some(value);
                self.on_checkpoint_moved();
            }
        }
        Ok(())
    }

    /// Handles a commit whose compares failed at `revision`. Either a compared key has changed, or an earlier attempt
    /// was applied.
    fn on_refused_commit(
        &mut self,
        id: RequestId,
        cause: Fenced,
        flight: PendingCommit,
        revision: StandbyRevision,
    ) -> Result<(), Ended> {
        if cause != Fenced::Checkpoint {
            return Err(Ended::Fenced(cause));
        }
        let PendingCommit::Batch(mut batch) = flight else { return Err(Ended::CHECKPOINT_MOVED) };
        let shared = &mut self.shared;
        match (&mut self.stage, batch.purpose) {
            _ if batch.sent == Sent::Pipelined => {
                batch.sent = Sent::Once;
                shared.out.push(Effect::Commit { id, txn: batch.txn.clone() });
                shared.pipeline.in_flight.insert(id, PendingCommit::Batch(batch));
            }
            _ if batch.sent == Sent::Retried => {
                batch.sent = Sent::Refused;
                shared.pipeline.in_flight.insert(id, PendingCommit::Batch(batch));
                shared.out.read_checkpoint(&shared.ctx, id);
            }
            (_, Purpose::RepairEdits) => shared.repair().on_repair_refused(&batch.writes, revision),
            (_, Purpose::SaveAndRepair) => shared.repair().on_saving_refused(&batch.writes),
            (Stage::Sweeping(sweeping), Purpose::Sweep) => sweeping.restart(shared)?,
            (Stage::Streaming(streaming), Purpose::RepairDeletions) => streaming.deletion_repair.end_round(),
            (Stage::Streaming(streaming), Purpose::Conditional) => {
                streaming.on_batch_refused(&shared.ctx, &mut shared.out)
            }
            // The dependents changed after they were read, and will be checked again.
            (Stage::Streaming(_), Purpose::DeleteSurplusDependents) => {}
            // The copy is already gone.
            (Stage::Streaming(_), Purpose::DeleteStale) => {}
            (Stage::Streaming(streaming), Purpose::DeleteConflicts) => {
                streaming.name_conflicts.reread_expected_absent(&shared.ctx, &mut shared.out);
            }
            _ => return Err(Ended::CHECKPOINT_MOVED),
        }
        Ok(())
    }

    /// Handles a commit that failed with an error. If `unknown`, it may have been applied.
    pub(super) fn on_commit_failed(&mut self, id: RequestId, unknown: bool) {
        match (self.shared.pipeline.in_flight.remove(&id), &mut self.stage) {
            (Some(PendingCommit::Puts(puts)), Stage::Copying(copying)) => {
                if !unknown {
                    self.shared.standby.origins.commit_log.release(id, None);
                }
                copying.on_puts_failed(&mut self.shared, puts, unknown);
            }
            (Some(flight @ PendingCommit::Batch(_)), _) => {
                self.shared.pipeline.in_flight.insert(id, flight);
                self.shared.out.read_checkpoint(&self.shared.ctx, id);
            }
            (flight, _) => debug_assert!(false, "{flight:?} failed in another stage"),
        }
    }

    /// Finds out from the stored checkpoint whether a failed commit was applied. Each commit writes a unique checkpoint
    /// value.
    pub(super) fn on_checkpoint_read(&mut self, id: RequestId, result: Result<Page, ReadFailure>) -> Result<(), Ended> {
        let Some(PendingCommit::Batch(batch)) = self.shared.pipeline.in_flight.get_mut(&id) else {
            debug_assert!(false, "the record is read for a commit under way");
            return Ok(());
        };
        let Ok(page) = result else { return Err(Ended::CHECKPOINT_MOVED) };
        let revision = page.revision;
        let found = page.kvs.into_iter().next();
        if let Some(kv) = found.as_ref().filter(|kv| kv.value == batch.value) {
            let applied = TxnReply { succeeded: true, revision: kv.mod_revision, gets: vec![] };
            return self.on_committed(id, &applied);
        }
        if found.map(|kv| kv.value) != self.shared.standby.checkpoint_value {
            return Err(Ended::CHECKPOINT_MOVED);
        }
        if batch.sent == Sent::Refused {
            // The checkpoint is unchanged, so another compare failed.
            let flight = self.shared.pipeline.in_flight.remove(&id);
            return flight.map_or(Ok(()), |flight| {
                self.on_refused_commit(id, Fenced::Checkpoint, flight, StandbyRevision(revision))
            });
        }
        batch.sent = Sent::Retried;
        let txn = batch.txn.clone();
        self.shared.out.push(Effect::Commit { id, txn });
        Ok(())
    }

    /// Advances a stage that was waiting for the checkpoint to be committed.
    fn on_checkpoint_moved(&mut self) {
        let next = match (&self.stage, self.shared.standby.checkpoint.phase) {
            (Stage::Opening { needs_plan: false, .. }, _) => NextStage::Copy,
            (Stage::Opening { needs_plan: true, .. }, _) => NextStage::Plan,
            (Stage::Sweeping(sweeping), Phase::Streaming) => {
                NextStage::Stream { audit_due: sweeping.findings.audit_due, watching: sweeping.watches_standby() }
            }
            _ => NextStage::Stay,
        };
        self.enter(next);
    }

    pub(super) fn on_commit_too_large(&mut self, id: RequestId) -> Result<(), Ended> {
        let shared = &mut self.shared;
        let (writes, moved): (Vec<Write>, _) = match shared.pipeline.in_flight.remove(&id) {
            Some(PendingCommit::Puts(puts)) => (puts.writes, None),
            // A saved value, or the superseded values in the manifest, may have made the transaction too large.
            Some(PendingCommit::Batch(batch))
                if batch.purpose == Purpose::SaveAndRepair
                    || has_several_changes(&shared.ctx.fence.keys, &batch.txn) =>
            {
                return Err(Ended::ShrinkTransactions);
            }
            Some(PendingCommit::Batch(batch)) => (batch.writes, Some(batch.checkpoint)),
            None => {
                debug_assert!(false, "each request has only one response");
                return Ok(());
            }
        };
        shared.standby.origins.commit_log.release(id, None);
        let ([write], true) = (&writes[..], shared.pipeline.pipelined.is_empty()) else {
            return Err(Ended::ShrinkTransactions);
        };
        if let Stage::Streaming(streaming) = &mut self.stage {
            streaming.deletion_repair.on_written(write.key());
        }
        shared.standby.repairs.remove(write.key());
        // Record the key as edited, because any copy on the standby is now outdated.
        let key = write.key().clone();
        let bytes = write.data_bytes() - write.key().len();
        let too_large = TooLarge { value_bytes: bytes as u64 };
        if shared.standby.too_large.insert(key.clone(), too_large) != Some(too_large) {
            shared.standby.edited.upsert_edited(key.clone(), StandbyRevision::ZERO);
        }
        shared.out.stats.too_large += 1;
        shared.out.note(Note::TooLarge { key, bytes });
        if let Some(checkpoint) = moved {
            shared.committer().commit_checkpoint(checkpoint, Changes::default());
        }
        Ok(())
    }
}
