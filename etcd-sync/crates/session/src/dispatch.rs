//! [`Session`] routes each input to the current stage, and performs the stage transitions.

mod examined;
mod opening;
mod outcome;
mod reads;

use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::paused::{Pause, Skew};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::link::tally::NamespaceCounts;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;

use self::opening::Opening;
use super::brake::BrakeState;
use super::clock::Now;
use super::copy::Copying;
use super::planning::Planning;
use super::refusal::Encrypted;
use super::shared::Shared;
use super::start::{CarryOver, SessionConfig, Start, StartMode, decide_start};
use super::stream::{Brake, Streaming};
use super::sweep::Sweeping;
use super::transition::NextStage;
use super::{Effect, Ended, Input, Note, SessionRefusal, Stats, Trust};

/// Limit on the damaged keys that are counted by namespace, because that runs ten times per second.
const DAMAGED_COUNTED_MAX: usize = 10_000;

/// One leader's replication of one link. It starts from the stored state, and ends when that state must be read again.
#[derive(Debug)]
pub struct Session {
    shared: Shared,
    stage: Stage,
    /// The first checkpoint of a copy, until planning is complete.
    opening: Option<Box<Opening>>,
}

/// Pending work of the streaming stage, which the next session inherits.
#[derive(Clone, Debug, Default)]
struct Unfinished {
    lost: Vec<Bytes>,
    audit: bool,
    brake: BrakeState,
}

#[derive(Debug)]
enum Stage {
    /// The first checkpoint of a copy is being written.
    Opening {
        needs_plan: bool,
        /// Passed to the next session if the checkpoint cannot be written.
        unfinished: Box<Unfinished>,
    },
    Planning(Box<Planning>),
    Copying(Box<Copying>),
    Sweeping(Box<Sweeping>),
    Streaming(Box<Streaming>),
}

impl Session {
    /// Starts a session, unless the stored state or a limit forbids it.
    pub fn begin(config: SessionConfig, scope: Arc<Scope>, mut start: Start) -> Result<Session, SessionRefusal> {
        start.overwrites.prefer_saving(config.deletion_limits, start.history.saved);
        let mode = decide_start(&start, &scope.fingerprint())?;
        start.overwrites.check(config.deletion_limits, start.history.saved)?;
        let scope = Arc::new(start.guards.apply(&scope));
        Brake::require_approval(&config.brake, &start)?;
        let (checkpoint, trust) = match &mode {
            StartMode::Resume(checkpoint) => (checkpoint.clone(), Trust::FULL),
            StartMode::Copy { begin, trust, .. } => (begin.clone(), *trust),
        };
        let witness_recognized = start.witness_recognized == Some(true);
        let is_new_leader = start.carried.audit;
        // An object may have joined a workload cluster between the checkpoint and the read of `start.platform`.
        let audit = is_new_leader || scope.copies_workload_clusters();
        let lost = std::mem::take(&mut start.carried.lost);
        let counted = std::mem::take(&mut start.carried.brake);
        let copied_revision = start.copied_revision;
        let damaged = std::mem::take(&mut start.damaged);
        let keys = start.standby_keys;
        let catch_up = start.carried.catch_up;
        let mut shared = Shared::new(config, Arc::clone(&scope), start, checkpoint, trust);
        // Edits of keys out of scope are not tracked, so their entries would be outdated if the keys returned.
        shared.standby.edited.retain(|key| scope.in_scope(key));
        for (key, damage) in damaged.into_iter().filter(|(key, _)| scope.in_scope(key)) {
            shared.standby.repairs.load(&key, damage, is_new_leader, shared.ctx.now.ms);
        }
        let mut deferred = None;
        let stage = match mode {
            StartMode::Resume(_) => {
                let mut streaming = Streaming::resume(&mut shared, witness_recognized, counted, keys.is_some());
                shared.schema.read_kinds(&shared.ctx, &mut shared.out);
                if audit {
                    streaming.begin_audit(&shared.ctx, &shared.standby);
                }
                for key in lost {
                    // This cannot fail, because the previous session had the same limit.
                    let _ = streaming.deletion_repair.add_lost(&key, shared.ctx.now.ms);
                }
                Stage::Streaming(Box::new(streaming))
            }
            StartMode::Copy { begin, never_synchronized, backlog, is_consistent, .. } => {
                refuse_unreadable(shared.schema.skew.paused.0.values())?;
                if let Some(revisions) = backlog {
                    shared.out.note(Note::LongBacklog { changes: catch_up.changes(revisions), keys });
                }
                shared.out.note(Note::CopyBegan { first: begin.phase == Phase::FirstSync });
                let unfinished = Unfinished { lost, audit, brake: counted };
                let opening = Opening { checkpoint: begin, copied_revision, unfinished };
                if is_consistent {
                    deferred = Some(Box::new(opening));
                    Stage::Planning(Box::new(Planning::new(&scope, &shared.standby, shared.history.trust)))
                } else {
                    opening.commit(&mut shared, !never_synchronized)
                }
            }
        };
        let mut session = Session { shared, stage, opening: deferred };
        if session.checkpoint().pods != session.shared.ctx.pods {
            session.request_checkpoint();
        }
        session.update_stats();
        Ok(session)
    }

    /// Whether all objects are in place after a restart of the pods, so that the next session must let them start.
    pub fn has_placed_objects(&self) -> bool {
        self.shared.ctx.pods.is_restarting && self.checkpoint().phase == Phase::Streaming
    }

    /// Processes one input. An error ends the session.
    pub fn handle(&mut self, now: impl Into<Now>, input: Input) -> Result<(), Ended> {
        let now: Now = now.into();
        self.shared.ctx.now = Now { ms: self.shared.ctx.now.ms.max(now.ms), ..now };
        let mut next = self.shared.pipeline.reorder(input);
        while let Some(input) = next {
            self.on_input(input)?;
            next = self.shared.pipeline.next_in_order();
        }
        self.shared.standby.check_removal(self.shared.ctx.now.ms)?;
        self.advance()?;
        self.update_stats();
        Ok(())
    }

    fn on_input(&mut self, input: Input) -> Result<(), Ended> {
        let shared = &mut self.shared;
        match input {
            Input::Read { id, result } => self.on_read(id, result)?,
            Input::Opened { side: Side::Primary } => self.on_primary_opened(),
            Input::Opened { side: Side::Standby } => {}
            Input::Pause { resource, pause } => shared.schema.pause_kind(&mut shared.out, &resource, pause),
            Input::Tick => self.on_tick(),
            Input::Events { side: Side::Primary, events, complete, .. } => self.on_primary_events(events, complete)?,
            Input::Events { side: Side::Standby, events, previous, complete } => match &mut self.stage {
                Stage::Streaming(streaming) => streaming.on_standby_events(shared, &events, previous, complete)?,
                _ => debug_assert!(false, "the standby's watch is read only while streaming"),
            },
            Input::Progress { side: Side::Primary, revision } => shared.out.update_received(PrimaryRevision(revision)),
            Input::Progress { side: Side::Standby, revision } => match &mut self.stage {
                Stage::Streaming(streaming) => streaming.tracker.progress(StandbyRevision(revision)),
                _ => debug_assert!(false, "the standby's watch is read only while streaming"),
            },
            Input::WatchCompacted { side: Side::Primary } => return Err(Ended::PRIMARY_COMPACTED),
            Input::WatchCompacted { side: Side::Standby } => return Err(Ended::STANDBY_COMPACTED),
            Input::WatchClosed { side } => match (&mut self.stage, side) {
                (Stage::Copying(copying), Side::Primary) => copying.on_watch_closed(shared)?,
                (Stage::Sweeping(sweeping), Side::Standby) => sweeping.watch_standby(&shared.ctx, &mut shared.out),
                (Stage::Sweeping(_), Side::Primary) if shared.feed.revision_complete => {
                    shared.out.watch(&shared.ctx, Side::Primary, (shared.out.stats.received_revision + 1).get());
                }
                (Stage::Streaming(streaming), Side::Primary) => {
                    streaming.on_watch_broke(&shared.out.stats);
                    return Err(Ended::WATCH_BROKE);
                }
                _ => return Err(Ended::WATCH_BROKE),
            },
            Input::Committed { id, reply } => self.on_committed(id, &reply)?,
            Input::CommitTooLarge { id } => self.on_commit_too_large(id)?,
            Input::Raft { side, reading } => shared.history.on_raft(side, &reading)?,
            Input::PrimaryHead { revision, at_ms } => shared.feed.heads.add(revision, at_ms),
            Input::CommitFailed { id, unknown } => self.on_commit_failed(id, unknown),
        }
        Ok(())
    }

    /// The next effect for the driver to perform.
    pub fn poll(&mut self) -> Option<Effect> {
        self.shared.out.next_effect()
    }

    /// Whether the session accepts events of that side now. If not, the driver must not read from the watch.
    pub fn wants_events(&self, side: Side) -> bool {
        match (side, &self.stage) {
            (Side::Standby, Stage::Streaming(streaming)) => streaming.wants_standby_events(&self.shared.standby),
            // The standby's events stay in the watch until streaming starts.
            (Side::Standby, _) => false,
            (Side::Primary, Stage::Copying(copying)) => copying.wants_events(),
            (Side::Primary, Stage::Sweeping(sweeping)) => {
                sweeping.wants_events(&self.shared.feed, &self.shared.out.stats)
            }
            (Side::Primary, _) => self.shared.feed.has_room(),
        }
    }

    /// The last committed checkpoint.
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.shared.standby.checkpoint
    }

    /// The state that the next session inherits.
    pub fn carried(&self) -> CarryOver {
        let Unfinished { lost, audit, brake } = match &self.stage {
            Stage::Streaming(streaming) => Unfinished {
                lost: streaming.deletion_repair.keys().cloned().collect(),
                audit: streaming.is_audit_due(),
                brake: streaming.brake.state_for_next_session(&self.shared.ctx.scope),
            },
            Stage::Sweeping(sweeping) => Unfinished { audit: sweeping.findings.audit_due, ..Unfinished::default() },
            Stage::Opening { unfinished, .. } => (**unfinished).clone(),
            Stage::Planning(_) | Stage::Copying(_) => {
                self.opening.as_ref().map(|opening| opening.unfinished.clone()).unwrap_or_default()
            }
        };
        let page_budget = match &self.stage {
            Stage::Copying(copying) => copying.page_budget(),
            _ => self.shared.pacing.page_budget,
        };
        let catch_up = match &self.stage {
            Stage::Streaming(streaming) => streaming.catch_up(&self.shared.feed),
            _ => self.shared.feed.catch_up,
        };
        CarryOver {
            catch_up,
            primary_reading: None,
            kinds: self.shared.schema.kinds.clone(),
            kinds_known: self.shared.schema.kinds_known,
            lost,
            collisions: self.shared.standby.open_collisions(),
            next_removal_ms: self.shared.standby.own.next_removal_ms,
            audit,
            page_budget,
            brake,
            own: self.shared.standby.origins.own.clone(),
            waiting: Arc::new(self.shared.standby.waiting.clone()),
        }
    }

    /// Whether all initial checks have passed and the session writes data.
    pub fn is_replicating(&self) -> bool {
        !matches!(self.stage, Stage::Opening { .. } | Stage::Planning(_))
    }

    /// Changes [`SessionConfig::undo_log`] for the following commits.
    pub fn write_manifests(&mut self, is_enabled: bool) {
        self.shared.ctx.config.undo_log = is_enabled;
    }

    /// Limits the following batches of the primary's changes, in addition to [`SessionConfig::limits`].
    pub fn limit_batch_bytes(&mut self, bytes_max: Option<usize>) {
        self.shared.feed.batcher.limit_bytes(bytes_max);
    }

    pub fn scope(&self) -> &Scope {
        &self.shared.ctx.scope
    }

    /// The paused kinds and the version skew that causes them.
    pub fn skew(&self) -> &Skew {
        &self.shared.schema.skew
    }

    pub fn stats(&self) -> &Stats {
        &self.shared.out.stats
    }

    /// Whether all received changes are applied and nothing is in flight.
    pub fn is_idle(&self) -> bool {
        let waits = matches!(&self.stage, Stage::Streaming(streaming) if !streaming.is_idle());
        self.shared.is_idle() && !waits
    }

    fn on_tick(&mut self) {
        let shared = &mut self.shared;
        if let Stage::Streaming(streaming) = &self.stage {
            shared.out.stats.repeatedly_deleted = streaming.deletion_repair.repeatedly_deleted(shared.ctx.now.ms);
            let repairs = &shared.standby.repairs;
            let lost = streaming.deletion_repair.keys().map(|key| &key[..]);
            // A deleted key is never reported as contested, however often it was repaired.
            let damaged = repairs.changed(false).chain(lost).take(DAMAGED_COUNTED_MAX);
            let contested = repairs.changed(true).take(DAMAGED_COUNTED_MAX);
            shared.out.stats.damaged = NamespaceCounts::of(&shared.ctx.scope, damaged);
            shared.out.stats.contested = NamespaceCounts::of(&shared.ctx.scope, contested);
        }
        if let Some(note) = shared.out.repair_log.take_summary_if_due(shared.ctx.now.ms) {
            shared.out.note(note);
        }
    }

    fn on_primary_opened(&mut self) {
        let revision = self.checkpoint().revision;
        match &mut self.stage {
            Stage::Copying(copying) => copying.is_watching = true,
            // Only an established watch proves that the history after the checkpoint is not compacted.
            Stage::Streaming(_) => self.shared.out.note(Note::Streaming { revision }),
            // The copy's watch failed, and was re-established only after the sweep started.
            Stage::Sweeping(_) => {}
            _ => debug_assert!(false, "the primary is watched only from the copy on"),
        }
    }

    fn on_primary_events(&mut self, events: Vec<Event>, complete: bool) -> Result<(), Ended> {
        let shared = &mut self.shared;
        match &mut self.stage {
            Stage::Copying(copying) => copying.on_events(shared, events, complete),
            Stage::Sweeping(sweeping) => sweeping.on_events(shared, events, complete)?,
            Stage::Streaming(streaming) => streaming.on_events(shared, events, complete)?,
            _ => debug_assert!(false, "the primary is watched only from the copy on"),
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<(), Ended> {
        let shared = &mut self.shared;
        let next = match &mut self.stage {
            Stage::Opening { .. } => NextStage::Stay,
            Stage::Planning(planning) => planning.advance(shared)?,
            Stage::Copying(copying) => copying.advance(shared)?,
            Stage::Sweeping(sweeping) => {
                sweeping.advance(shared)?;
                NextStage::Stay
            }
            Stage::Streaming(streaming) => {
                streaming.advance(shared);
                NextStage::Stay
            }
        };
        if matches!(next, NextStage::Stay) {
            return Ok(());
        }
        self.enter(next);
        self.advance()
    }

    fn enter(&mut self, next: NextStage) {
        let shared = &mut self.shared;
        if let (Stage::Copying(copying), NextStage::Sweep(_)) = (&self.stage, &next) {
            shared.pacing.page_budget = copying.page_budget();
        }
        let scope = &shared.ctx.scope;
        let standby = &shared.standby;
        self.stage = match next {
            NextStage::Stay => return,
            NextStage::Plan => Stage::Planning(Box::new(Planning::new(scope, standby, shared.history.trust))),
            NextStage::Copy => match self.opening.take() {
                Some(opening) => opening.commit(shared, false),
                None => Stage::Copying(Box::new(Copying::begin(shared))),
            },
            NextStage::Sweep(findings) => Stage::Sweeping(Box::new(Sweeping::new(&standby.ranges(scope), findings))),
            NextStage::Stream { audit_due, watching } => {
                Stage::Streaming(Box::new(Streaming::after_copy(shared, audit_due, watching)))
            }
        };
    }

    fn update_stats(&mut self) {
        let shared = &mut self.shared;
        shared.out.stats.local_keys = shared.standby.ledger.len() as u64;
        if let Stage::Streaming(streaming) = &self.stage {
            // Waiting dependents that are being rechecked do not count as lost.
            let rechecked =
                shared.standby.waiting_dependents.iter().filter(|key| streaming.deletion_repair.contains(key)).count();
            shared.out.stats.lost = (streaming.deletion_repair.len() - rechecked) as u64;
        }
    }
}

/// Refuses to start a copy while a kind is undecryptable. The copy would stop halfway and leave the standby
/// inconsistent.
fn refuse_unreadable<'a>(pauses: impl Iterator<Item = &'a Pause>) -> Result<(), SessionRefusal> {
    for pause in pauses {
        if let Pause::Unreadable { key, problem } = pause {
            let encrypted = Encrypted { key: key.clone().into(), revision: PrimaryRevision::ZERO };
            return Err(SessionRefusal::Undecryptable { key: key.clone(), why: problem.clone(), encrypted });
        }
    }
    Ok(())
}
