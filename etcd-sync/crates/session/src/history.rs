//! Tracks whether both clusters still have the recorded history, and holds the operator's approval.

use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::approval::{Approval, Evidence, Topic};
use etcd_sync_core::link::history::RaftReading;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::context::Context;
use super::identity::Identity;
use super::{Ended, SessionRefusal, Start, Trust};

/// The evidence for both clusters' histories, and the extent to which the primary's is verified.
#[derive(Debug)]
pub(super) struct HistoryState {
    pub(super) identity: Identity,
    /// Extent to which the primary's history is proved, for a copy.
    pub(super) trust: Trust,
    /// The operator's approval that this session runs under.
    pub(super) approval: Option<Approval>,
    /// The standby was restored with a revision bump, and the marker of that restore is not deleted yet.
    in_new_band: bool,
}

impl HistoryState {
    pub(super) fn new(start: &Start, checkpoint: &Checkpoint, trust: Trust) -> Self {
        let Start { history, now, .. } = start;
        // The session resumes, or the recorded lists belong to the same history.
        let is_same_history = history.record.as_ref().is_some_and(|record| record.primary == checkpoint.primary)
            && checkpoint.revision > PrimaryRevision::ZERO;
        HistoryState {
            identity: Identity::new(history, is_same_history, now.ms),
            trust,
            approval: history.valid_approval(checkpoint.primary, now.unix_ms).cloned(),
            in_new_band: history.is_in_new_band(now.unix_ms),
        }
    }

    /// Ends the session if a reading of a raft log proves another history.
    pub(super) fn on_raft(&mut self, side: Side, reading: &RaftReading) -> Result<(), Ended> {
        let Some(contradiction) = self.identity.observe(side, reading) else { return Ok(()) };
        let evidence = Evidence::PrimaryRaft { contradiction };
        Err(match side {
            Side::Primary => Ended::Refused(SessionRefusal::OtherHistory { evidence }),
            // Restart instead of refusing. The approval request needs the time of the restored checkpoint, which the
            // next session reads.
            Side::Standby => Ended::restart("the standby's Raft log does not match the recorded one"),
        })
    }

    /// The operations that update the history record, if an update is due. It is also due if an approval resumed the
    /// stream without a copy, and the operations then delete that approval. The brake deletes its own approval.
    pub(super) fn take_due_ops(&mut self, ctx: &Context, checkpoint: &Checkpoint) -> Option<Vec<Op>> {
        let approval = self.approval.take_if(|approval| approval.topic != Topic::Brake);
        if !self.identity.is_due(ctx.now.ms) && approval.is_none() && !self.in_new_band {
            return None;
        }
        let mut ops = self.record_ops(ctx, checkpoint);
        ops.extend(approval.map(|_| delete_approval_op(ctx)));
        Some(ops)
    }

    /// The operations that write the history record as of `checkpoint`. They also delete the marker of a revision bump,
    /// because the record now has the standby's new Raft position.
    pub(super) fn record_ops(&mut self, ctx: &Context, checkpoint: &Checkpoint) -> Vec<Op> {
        let consistent = match checkpoint.phase {
            Phase::Streaming => checkpoint.applied(),
            Phase::FirstSync | Phase::Resync if self.trust == Trust::NOTHING => PrimaryRevision::ZERO,
            Phase::FirstSync | Phase::Resync => self.trust.floor,
        };
        let primary = checkpoint.primary;
        let revision = checkpoint.revision;
        let record = self.identity.write(primary, revision, consistent, ctx.now.ms, ctx.now.unix_ms);
        let mut ops = vec![Op::Put { key: ctx.fence.keys.history.clone(), value: record.encode(), lease: 0 }];
        if std::mem::take(&mut self.in_new_band) {
            ops.push(Op::Delete { key: ctx.fence.keys.revision_bump_marker.clone() });
        }
        ops
    }

    /// Records a watch event for a key in scope.
    pub(super) fn update_recent(&mut self, event: &Event, standby_revision: StandbyRevision, now_ms: u64) {
        match event {
            Event::Put(kv) => self.identity.recent.update_put(kv, standby_revision, now_ms),
            Event::Delete { key, revision } => self.identity.recent.update_delete(key, PrimaryRevision(*revision)),
        }
    }

    /// The operation that deletes the approval of a completed copy. An approval for the brake stays for the stream.
    pub(super) fn delete_approval_after_copy(&self, ctx: &Context) -> Option<Op> {
        let used = self.approval.as_ref().is_some_and(|approval| approval.topic != Topic::Brake || approval.resync);
        used.then(|| delete_approval_op(ctx))
    }
}

fn delete_approval_op(ctx: &Context) -> Op {
    Op::Delete { key: ctx.fence.keys.approval.clone() }
}
