//! The streaming stage: applies the primary's changes in order, and moves the checkpoint with each transaction.

mod audit;
mod brake;
mod dependents;
mod name_conflicts;
mod send;

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyValue, Revision, printable};
use etcd_sync_core::link::approval::{Evidence, Topic};
use etcd_sync_core::link::fence::{Fenced, other_role};
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::provenance::{ForeignChange, Tracker};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Decision;
use etcd_sync_undo_log::ChangeKind;

use self::audit::{Audit, Schedule};
pub(super) use self::brake::Brake;
use self::dependents::SurplusDependents;
use self::name_conflicts::NameConflicts;
use crate::batch::{Batch, Write};
use crate::brake::BrakeState;
use crate::catch_up::{Backlog, CatchUp};
use crate::classify::{Change, decide, is_key_in_scope};
use crate::deletion_repair::DeletionRepair;
use crate::feed::PrimaryFeed;
use crate::foreign::RepairHandler;
use crate::manifest::kind_of_put;
use crate::shared::Shared;
use crate::standby::{StandbyState, wait};
use crate::{Ended, Note, QUEUED_EVENTS_MAX, SessionRefusal, Stats};

/// State of the streaming stage, which watches both clusters.
#[derive(Debug, Default)]
pub(super) struct Streaming {
    pub(super) tracker: Tracker,
    pub(super) deletion_repair: DeletionRepair,
    audit: Option<Audit>,
    audits: Schedule,
    pub(super) brake: Brake,
    pub(super) name_conflicts: NameConflicts,
    pub(super) dependents: SurplusDependents,
    /// A batch that must not be sent before the tracker has caught up.
    deferred: Option<Batch>,
    /// Events up to this revision are redelivered only to verify the primary's history.
    resumed_at: PrimaryRevision,
    /// No change in scope lies between the witness and the checkpoint.
    witness_is_last: bool,
    /// The standby's revision at the session's start. Nothing is deleted until the standby's watch reaches it.
    start_revision: StandbyRevision,
    is_after_copy: bool,
    /// The driver has found that the checkpoint's `seen` is outdated.
    pub(super) is_checkpoint_requested: bool,
    /// Time at which the pipeline was last empty.
    drained_ms: u64,
    /// Time at which the checkpoint's revision last advanced.
    moved_ms: u64,
    /// The backlog at the start of the session. There is none after a copy.
    backlog: Option<Backlog>,
}

impl Streaming {
    fn new(shared: &mut Shared, counted: BrakeState) -> Self {
        let mut deletion_repair = DeletionRepair::default();
        for key in shared.standby.repairs.lost() {
            // This cannot fail, because the ledger's limit is lower than the queue's.
            let _ = deletion_repair.add_lost(&key, shared.ctx.now.ms);
        }
        Streaming {
            brake: Brake::new(shared.ctx.now.ms, counted),
            name_conflicts: NameConflicts::new(shared.feed.batcher.revision()),
            dependents: SurplusDependents::new(&shared.ctx, &shared.standby.ledger),
            tracker: Tracker::new(shared.standby.checkpoint.seen),
            deletion_repair,
            start_revision: shared.pipeline.last_commit_revision,
            ..Streaming::default()
        }
    }

    /// Resumes from the checkpoint, and opens both watches.
    pub(super) fn resume(
        shared: &mut Shared,
        witness_recognized: bool,
        counted: BrakeState,
        keys_counted: bool,
    ) -> Self {
        let mut streaming = Streaming::new(shared, counted);
        let revision = shared.standby.checkpoint.revision;
        let offset = shared.standby.checkpoint.offset;
        let until = shared.feed.primary_revision;
        let changes_min = shared.ctx.config.backlog_min;
        streaming.backlog = Some(Backlog::new(shared.feed.catch_up, revision, until, changes_min, keys_counted));
        shared.out.stats.received_revision = shared.standby.checkpoint.applied();
        let from = match (offset, &shared.standby.checkpoint.witness) {
            (0, Some(witness)) if witness_recognized => {
                // Watch from the witness. Any event in scope between it and the checkpoint was never applied here.
                streaming.resumed_at = revision;
                streaming.witness_is_last = witness.last;
                witness.revision + 1
            }
            (0, _) => revision + 1,
            _ => revision,
        };
        shared.out.watch(&shared.ctx, Side::Primary, from.get());
        shared.out.watch(&shared.ctx, Side::Standby, (shared.standby.checkpoint.seen + 1).get());
        streaming
    }

    /// Starts streaming after a complete copy, with the primary's existing watch.
    pub(super) fn after_copy(shared: &mut Shared, audit_due: bool, watching: bool) -> Self {
        // The copy has used up its approval. An approval for the brake stays valid, unless it was for the resync.
        shared.history.approval.take_if(|approval| approval.topic != Topic::Brake || approval.resync);
        shared.losses.forget_all();
        shared.feed.catch_up = CatchUp::default();
        let mut streaming = Streaming::new(shared, BrakeState::default());
        shared.schema.kinds_known = true;
        if audit_due {
            streaming.begin_audit(&shared.ctx, &shared.standby);
        }
        if !watching {
            shared.out.watch(&shared.ctx, Side::Standby, (shared.standby.checkpoint.seen + 1).get());
        }
        streaming.is_after_copy = true;
        shared.out.note(Note::Streaming { revision: shared.standby.checkpoint.revision });
        streaming
    }

    pub(super) fn catch_up(&self, feed: &PrimaryFeed) -> CatchUp {
        self.backlog.as_ref().map_or(feed.catch_up, Backlog::estimate)
    }

    pub(super) fn on_watch_broke(&mut self, stats: &Stats) {
        if let Some(backlog) = &mut self.backlog {
            backlog.on_watch_broke(stats.received_revision);
        }
    }

    /// Whether there is room for more events of the standby.
    pub(super) fn wants_standby_events(&self, standby: &StandbyState) -> bool {
        // Keep reading if pending entries wait for further events, or the session would deadlock.
        (standby.ledger.unwritten() < QUEUED_EVENTS_MAX && standby.edited.unwritten() < QUEUED_EVENTS_MAX)
            || !standby.ledger.is_settled(self.tracker.seen())
            || self.name_conflicts.is_clearing()
    }

    /// Whether no batch is deferred.
    pub(super) fn is_idle(&self) -> bool {
        self.deferred.is_none()
    }

    /// Classifies and queues the primary's events.
    pub(super) fn on_events(&mut self, shared: &mut Shared, events: Vec<Event>, complete: bool) -> Result<(), Ended> {
        shared.update_received_from(&events, complete);
        if let Some(backlog) = &mut self.backlog {
            backlog.on_received(shared.out.stats.events, shared.out.stats.received_revision)?;
        }
        let scope = Arc::clone(&shared.ctx.scope);
        let committed = shared.pipeline.last_commit_revision;
        let deletions = self.redelivered_deletions(&events);
        self.brake.counted.window.expire(shared.ctx.now.ms, &scope);
        for event in events {
            let revision = event.revision();
            let decision = decide(&scope, &event);
            if PrimaryRevision(revision) <= self.resumed_at {
                if decision == Decision::InScope {
                    self.on_redelivered_event(&event, &deletions)?;
                }
                continue;
            }
            if is_key_in_scope(decision) {
                shared.history.update_recent(&event, committed, shared.ctx.now.ms);
            }
            let mut kind = ChangeKind::Updated;
            let write = match shared.classifier().classify_change(event, decision)? {
                Change::Put(kv, header) => {
                    shared.standby.check_collision(&scope, &kv.key, false)?;
                    self.brake.on_put(&shared.loss_policy(), &kv, header.as_deref());
                    kind = kind_of_put(&kv, header.as_deref());
                    if kv.create_revision == kv.mod_revision {
                        self.name_conflicts.on_created(&scope, &kv.key, PrimaryRevision(revision));
                    }
                    Some(Write::Put { key: kv.key, value: kv.value })
                }
                Change::Wait(kv, header) => {
                    shared.standby.check_collision(&scope, &kv.key, true)?;
                    self.brake.on_put(&shared.loss_policy(), &kv, header.as_deref());
                    kind = kind_of_put(&kv, header.as_deref());
                    Some(wait(kv))
                }
                Change::Delete(key) => Some(Write::Delete { key }),
                // The commit skips this deletion if the key is local.
                Change::LeavesScope(kv) if kv.lease != 0 => {
                    kind = ChangeKind::LeftScope;
                    Some(Write::Delete { key: kv.key })
                }
                // Keep the live object until the primary deletes its own. It may be a same-name object that the
                // standby's controllers created independently, which is common.
                Change::LeavesScope(kv) => shared.standby.delete_waiting(&shared.ctx.scope, kv.key),
                Change::Filtered => None,
            };
            if decision == Decision::InScope && matches!(write, None | Some(Write::DeleteWaiting { .. })) {
                shared.feed.filtered_at = PrimaryRevision(revision);
            }
            if let Some(Write::Delete { key }) = &write {
                self.brake.on_delete(&shared.loss_policy(), key, PrimaryRevision(revision));
            }
            shared.feed.batcher.push_change(PrimaryRevision(revision), write, kind);
        }
        if complete {
            shared.feed.batcher.end_revision();
        }
        self.brake.on_events_end(shared)
    }

    /// Handles the standby's events, which include the synchronizer's own writes.
    pub(super) fn on_standby_events(
        &mut self,
        shared: &mut Shared,
        events: &[Event],
        previous: Vec<Option<KeyValue>>,
        complete: bool,
    ) -> Result<(), Ended> {
        let keys = &shared.ctx.fence.keys;
        // Ignore an old change of the role. The session's start or a later commit has checked the role since, so it was
        // set again.
        let is_recent = |event: &&Event| StandbyRevision(event.revision()) >= shared.pipeline.last_commit_revision;
        for event in events.iter().filter(|event| *event.key() == keys.role).filter(is_recent) {
            if let Some(found) = other_role(event.value()) {
                return Err(Ended::Fenced(Fenced::Role { found }));
            }
        }
        self.dependents.on_standby_events(&shared.ctx, events);
        shared.standby.forget_deleted_claims(events);
        let committed = shared.pipeline.last_commit_revision;
        let previous = previous.into_iter().chain(std::iter::repeat(None));
        let scope = &shared.ctx.scope;
        let ledger = &mut shared.standby.ledger;
        for change in self.tracker.observe(events.iter().zip(previous), complete, scope, keys, ledger, committed) {
            self.on_foreign(&mut shared.repair(), change)?;
        }
        for repaired in self.tracker.take_repaired() {
            shared.repair().on_repaired(&repaired);
        }
        let keys = &shared.ctx.fence.keys;
        // A new replica triggers an audit, because operators restart a pod to force a full comparison.
        let prefix = &keys.leader_prefix;
        let own = &shared.ctx.fence.leader_key;
        let joined = |event: &Event| matches!(event, Event::Put(kv) if kv.key.starts_with(prefix) && kv.create_revision == kv.mod_revision);
        if events.iter().any(|event| joined(event) && event.key() != own) {
            self.audits.wanted = true;
        }
        shared.standby.check_limits()
    }

    /// Handles another client's change of a key in scope.
    fn on_foreign(&mut self, repair: &mut RepairHandler<'_>, change: ForeignChange) -> Result<(), Ended> {
        // Both a new key and a live object whose key has a waiting value are local.
        if change.is_creation() {
            repair.standby.on_created(&repair.ctx.scope, &change.key, change.revision);
            return Ok(());
        }
        if repair.standby.waiting.contains(&change.key) {
            return Ok(());
        }
        if change.now.is_some() {
            return repair.on_foreign_edit(change);
        }
        if let Some(kv) = &change.previous
            && let Some(finished) = Finished::of(&repair.ctx.scope, &repair.ctx.config.keyring, &kv.key, &kv.value)
        {
            // A recreated Job would run again, so the repair stores it as a waiting object.
            repair.standby.drop_damage(&change.key);
            repair.standby.finished.insert(Bytes::copy_from_slice(&change.key), finished);
            repair.standby.edited.upsert_edited(change.key.clone(), change.revision);
            return self.deletion_repair.add_lost(&change.key, repair.ctx.now.ms);
        }
        let times = self.deletion_repair.repair_count(&change.key, repair.ctx.now.ms);
        repair.on_foreign_deletion(&change.key, change.revision, times);
        self.deletion_repair.add_lost(&change.key, repair.ctx.now.ms)
    }

    /// The revision of each key's last deletion among the events up to the checkpoint.
    fn redelivered_deletions(&self, events: &[Event]) -> HashMap<Bytes, Revision> {
        let redelivered = events.iter().take_while(|event| PrimaryRevision(event.revision()) <= self.resumed_at);
        let deletions = redelivered.filter(|event| matches!(event, Event::Delete { .. }));
        deletions.map(|event| (event.key().clone(), event.revision())).collect()
    }

    /// Handles an event in scope between the witness and the checkpoint. It was never applied here, so the history may
    /// differ.
    fn on_redelivered_event(&self, event: &Event, deletions: &HashMap<Bytes, Revision>) -> Result<(), Ended> {
        let revision = event.revision();
        let key = printable(event.key());
        match (self.witness_is_last, event) {
            (true, _) => {
                let evidence = Evidence::UnappliedChange { key, revision: PrimaryRevision(revision) };
                Err(Ended::Refused(SessionRefusal::OtherHistory { evidence }))
            }
            // The witness of a copy can be older than a deleted key's changes, which pages do not show.
            (false, Event::Delete { .. }) => Ok(()),
            (false, Event::Put(kv)) if deletions.get(&kv.key).is_some_and(|&deleted| deleted > revision) => Ok(()),
            // A put may have been filtered by content, so it causes only a resync.
            (false, Event::Put(_)) => {
                Err(Ended::resync("the primary delivered an unknown change that is older than the checkpoint"))
            }
        }
    }
}
