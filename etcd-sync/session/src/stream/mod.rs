//! Steady state: the primary's changes in their order, the checkpoint moving with each transaction.

mod audit;
mod brake;
mod children;
mod namesakes;
mod send;

use etcd_sync_core::scope::content;
use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyValue, Revision, printable};
use etcd_sync_core::link::fence::{Fenced, other_role};
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::format;
use etcd_sync_core::link::provenance::{ForeignChange, Tracker};
use etcd_sync_core::link::question::Topic;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::{Decision, Scope};

use self::audit::{Audit, Schedule};
use self::brake::Brake;
use self::children::Children;
use self::namesakes::Namesakes;
use crate::batch::{Batch, Write};
use crate::brake::{BrakeLimits, Counted};
use crate::catch_up::{Backlog, CatchUp};
use crate::examine::{Change, decide, is_key_in_scope};
use crate::feed::PrimaryFeed;
use crate::foreign::RepairHandler;
use crate::output::Output;
use crate::replay::Replay;
use crate::shared::Shared;
use crate::standby::{StandbyState, wait};
use crate::{Ended, Note, QUEUED_EVENTS_MAX, Refusal, Start, Stats};

/// The stage of live updates. It follows both watches.
#[derive(Debug)]
pub(super) struct Streaming {
    tracker: Tracker,
    pub(super) replay: Replay,
    audit: Option<Audit>,
    audits: Schedule,
    pub(super) brake: Brake,
    pub(super) namesakes: Namesakes,
    pub(super) children: Children,
    /// Taken from the batcher, but not to be sent before the tracker has caught up.
    deferred: Option<Batch>,
    /// Changes up to here come again only to recognize the primary's history by.
    resumed_at: Revision,
    /// No change in scope lies between the witness and the record.
    witness_is_last: bool,
    /// Foreign creations up to here must be known before anything is deleted.
    known_from: Revision,
    is_after_copy: bool,
    /// When nothing was under way last.
    drained_ms: u64,
    /// When the checkpoint was last sent to another revision.
    moved_ms: u64,
    /// What was to be followed when the session began; a copy leaves none.
    backlog: Option<Backlog>,
}

impl Streaming {
    fn new(shared: &Shared, counted: Counted) -> Self {
        let mut replay = Replay::default();
        for key in shared.standby.healing.lost() {
            // The record holds fewer than the limit.
            let _ = replay.add_lost(&key, shared.ctx.now.ms);
        }
        Streaming {
            brake: Brake::new(shared.ctx.now.ms, counted),
            namesakes: Namesakes::new(shared.feed.batcher.revision()),
            children: Children::new(&shared.ctx, &shared.standby.ledger),
            tracker: Tracker::new(shared.standby.checkpoint.seen),
            replay,
            audit: None,
            audits: Schedule::default(),
            deferred: None,
            resumed_at: 0,
            witness_is_last: false,
            known_from: shared.pipeline.last_commit_revision,
            is_after_copy: false,
            drained_ms: 0,
            moved_ms: 0,
            backlog: None,
        }
    }

    /// Goes on behind the record: opens both watches.
    pub(super) fn resume(shared: &mut Shared, witness_recognized: bool, counted: Counted, keys_counted: bool) -> Self {
        let mut streaming = Streaming::new(shared, counted);
        let (from, until, least) =
            (shared.standby.checkpoint.revision, shared.feed.primary_revision, shared.ctx.config.backlog_least);
        streaming.backlog = Some(Backlog::new(shared.feed.catch_up, from, until, least, keys_counted));
        let (revision, offset) = (shared.standby.checkpoint.revision, shared.standby.checkpoint.offset);
        shared.out.stats.received_revision = shared.standby.checkpoint.applied();
        let from = match (offset, &shared.standby.checkpoint.witness) {
            (0, Some(witness)) if witness_recognized => {
                // From the witness on: what the primary delivers up to the checkpoint was never applied here.
                (streaming.resumed_at, streaming.witness_is_last) = (revision, witness.last);
                witness.revision + 1
            }
            (0, _) => revision + 1,
            _ => revision,
        };
        shared.out.watch(&shared.ctx, Side::Primary, from);
        shared.out.watch(&shared.ctx, Side::Standby, shared.standby.checkpoint.seen + 1);
        streaming
    }

    /// The copy is complete and its record written; the primary's watch goes on as it is.
    pub(super) fn after_copy(shared: &mut Shared, audit_due: bool, watching: bool) -> Self {
        // Used up with the copy; the brake's goes on.
        shared.history.acceptance.take_if(|answer| answer.topic != Topic::Brake || answer.resync);
        shared.losses.forget_all();
        shared.feed.catch_up = CatchUp::default();
        let mut streaming = Streaming::new(shared, Counted::default());
        shared.schema.kinds_known = true;
        if audit_due {
            streaming.begin_audit(&shared.ctx, &shared.standby);
        }
        if !watching {
            shared.out.watch(&shared.ctx, Side::Standby, shared.standby.checkpoint.seen + 1);
        }
        streaming.is_after_copy = true;
        shared.out.note(Note::Streaming { revision: shared.standby.checkpoint.revision });
        streaming
    }

    /// Whether an operator must answer before anything is written.
    pub(super) fn must_be_answered(limits: &BrakeLimits, start: &Start) -> Result<(), Refusal> {
        Brake::must_be_answered(limits, start)
    }

    /// What the brake has counted.
    pub(super) fn counted(&self, scope: &Scope) -> Counted {
        self.brake.counted(scope)
    }

    /// What was learnt about following a backlog.
    pub(super) fn catch_up(&self, feed: &PrimaryFeed) -> CatchUp {
        self.backlog.as_ref().map_or(feed.catch_up, Backlog::known)
    }

    /// The primary's watch broke.
    pub(super) fn on_watch_broke(&mut self, stats: &Stats) {
        if let Some(backlog) = &mut self.backlog {
            backlog.on_watch_broke(stats.received_revision);
        }
    }

    /// Whether more changes of the standby may be given now.
    pub(super) fn wants_standby_events(&self, standby: &StandbyState) -> bool {
        // What waits for more of the standby's history must not keep that history away.
        (standby.ledger.unwritten() < QUEUED_EVENTS_MAX && standby.edited.unwritten() < QUEUED_EVENTS_MAX)
            || !standby.ledger.is_settled(self.tracker.seen())
            || self.namesakes.is_clearing()
    }

    /// Nothing waits for the tracker.
    pub(super) fn is_idle(&self) -> bool {
        self.deferred.is_none()
    }

    /// The primary's watch stands: only now is it certain that the history behind the record is still there.
    pub(super) fn on_opened(&self, standby: &StandbyState, out: &mut Output) {
        out.note(Note::Streaming { revision: standby.checkpoint.revision });
    }

    /// Changes of the primary have come.
    pub(super) fn on_events(&mut self, shared: &mut Shared, events: Vec<Event>, complete: bool) -> Result<(), Ended> {
        shared.update_received_from(&events, complete);
        if let Some(backlog) = &mut self.backlog {
            backlog.on_received(shared.out.stats.events, shared.out.stats.received_revision)?;
        }
        let scope = Arc::clone(&shared.ctx.scope);
        let committed = shared.pipeline.last_commit_revision;
        self.brake.on_events_begin(&shared.ctx);
        for event in events {
            let (revision, decision) = (event.revision(), decide(&scope, &event));
            if revision <= self.resumed_at {
                if decision == Decision::InScope {
                    self.judge_redelivered(&event)?;
                }
                continue;
            }
            if is_key_in_scope(decision) {
                shared.history.update_recent(&event, committed, shared.ctx.now.ms);
            }
            let write = match shared.classifier().classify_change(event, decision)? {
                Change::Put(kv, header) => {
                    self.brake.on_put(&shared.loss_policy(), &kv, header.as_deref());
                    if kv.create_revision == kv.mod_revision {
                        self.namesakes.on_created(&scope, &kv.key, revision);
                    }
                    Some(Write::Put { key: kv.key, value: kv.value })
                }
                Change::Wait(kv) => {
                    let header = content::header(&shared.ctx.config.keyring, &kv);
                    self.brake.on_put(&shared.loss_policy(), &kv, header.as_ref());
                    Some(wait(kv))
                }
                Change::Delete(key) => Some(Write::Delete { key }),
                // Whether it is on record as local is checked when its turn comes.
                Change::LeavesScope(kv) if kv.lease != 0 => Some(Write::Delete { key: kv.key }),
                // What was mirrored of it stays as it is until the primary deletes it: a same-name object created
                // independently, which the standby's controllers make as often as the primary's, must never be taken for it.
                Change::LeavesScope(kv) => shared.standby.forget(&shared.ctx.scope, kv.key),
                Change::Filtered => None,
            };
            if decision == Decision::InScope && matches!(write, None | Some(Write::Forget { .. })) {
                shared.feed.filtered_at = revision;
            }
            if let Some(Write::Delete { key }) = &write {
                self.brake.on_delete(&shared.loss_policy(), key, revision);
            }
            shared.feed.batcher.push(revision, write);
        }
        if complete {
            shared.feed.batcher.end_revision();
        }
        self.brake.on_events_end(shared)
    }

    /// Changes of the standby have come, our own among them.
    pub(super) fn on_standby_events(
        &mut self,
        shared: &mut Shared,
        events: &[Event],
        previous: Vec<Option<KeyValue>>,
        complete: bool,
    ) -> Result<(), Ended> {
        let keys = &shared.ctx.fence.keys;
        for event in events.iter().filter(|event| *event.key() == keys.role) {
            let role = match event {
                Event::Put(kv) => Some(&kv.value[..]),
                // The role was restored before this session's start or last commit, which both checked it.
                Event::Delete { revision, .. } if *revision < shared.pipeline.last_commit_revision => continue,
                Event::Delete { .. } => None,
            };
            if let Some(found) = other_role(role) {
                return Err(Ended::Fenced(Fenced::Role { found }));
            }
        }
        self.children.on_standby_events(&shared.ctx, events);
        let committed = shared.pipeline.last_commit_revision;
        let previous = previous.into_iter().chain(std::iter::repeat(None));
        let (scope, ledger) = (&shared.ctx.scope, &mut shared.standby.ledger);
        for change in self.tracker.observe(events.iter().zip(previous), complete, scope, keys, ledger, committed) {
            self.on_foreign(&mut shared.repair(), change)?;
        }
        for repaired in self.tracker.take_repaired() {
            shared.repair().on_repaired(&repaired);
        }
        let keys = &shared.ctx.fence.keys;
        // Another replica came up: who restarted it wants everything checked.
        let (prefix, own) = (&keys.leader_prefix, &shared.ctx.fence.leader_key);
        let joined = |event: &Event| matches!(event, Event::Put(kv) if kv.key.starts_with(prefix) && kv.create_revision == kv.mod_revision);
        for event in events.iter().filter(|event| joined(event) && event.key() != own) {
            shared.schema.skew.format = shared.schema.skew.format.min(format::read_by(event.key()));
            self.want_audit();
        }
        shared.standby.guard_ledger()
    }

    /// Somebody else did something to a key in scope.
    fn on_foreign(&mut self, repair: &mut RepairHandler<'_>, change: ForeignChange) -> Result<(), Ended> {
        // What is live where a value waits is the standby's own.
        if change.is_creation() || repair.standby.waiting.holds(&change.key) {
            return Ok(());
        }
        if change.now.is_some() {
            return repair.on_foreign_edit(change);
        }
        if let Some(kv) = &change.previous
            && let Some(finished) = Finished::of(&repair.ctx.scope, &repair.ctx.config.keyring, &kv.key, &kv.value)
        {
            // Put back, it would run again: it waits for the promotion.
            repair.standby.drop_damage(&change.key);
            repair.standby.finished.insert(Bytes::copy_from_slice(&change.key), finished);
            repair.standby.edited.add_edited_again(change.key.clone(), change.revision);
            return self.replay.add_lost(&change.key, repair.ctx.now.ms);
        }
        let times = self.replay.times(&change.key, repair.ctx.now.ms);
        repair.on_foreign_deletion(&change.key, change.revision, times);
        self.replay.add_lost(&change.key, repair.ctx.now.ms)
    }

    /// The standby's watch is complete up to `revision`.
    pub(super) fn on_standby_progress(&mut self, revision: Revision) {
        self.tracker.progress(revision);
    }

    /// A change in scope at or before the checkpoint, delivered again from the witness on. It was never applied here.
    fn judge_redelivered(&self, event: &Event) -> Result<(), Ended> {
        let (revision, key) = (event.revision(), printable(event.key()));
        match (self.witness_is_last, event) {
            (true, _) => {
                let evidence = format!("it changed {key} at revision {revision}, which was never applied here");
                Err(Ended::Refused(Refusal::OtherHistory { evidence }))
            }
            // A copy meets no deletions, and what its content has filtered is not told apart here.
            (false, Event::Delete { .. }) => Ok(()),
            (false, Event::Put(_)) => Err(Ended::Again {
                force_copy: true,
                why: "the primary delivered an unknown change that is older than the checkpoint",
            }),
        }
    }

    /// Keys that are lost and not back yet.
    pub(super) fn lost(&self) -> Vec<Bytes> {
        self.replay.keys().cloned().collect()
    }
}
