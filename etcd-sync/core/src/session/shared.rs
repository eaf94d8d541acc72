//! What every stage of a session needs: the decisions of the operator, the record as the standby holds it, and the ways to
//! have something done.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;

use super::catch_up::CatchUp;
use super::context::Context;
use super::flight::{Behind, Flight};
use super::identity::Identity;
use super::output::Output;
use super::standby::StandbyState;
use super::{QUEUED_BYTES_MAX, QUEUED_EVENTS_MAX, RequestId, SessionConfig, Start, Trust};
use crate::etcd::kv::{Event, Revision};
use crate::link::paused::Skew;
use crate::link::question::{Acceptance, Losses};
use crate::link::state::Checkpoint;
use crate::scope::Scope;
use crate::scope::content::Kinds;
use crate::session::batch::Batcher;
use crate::session::throttle::{Throttle, Window};
use crate::session::walk::PageBudget;

/// State that outlives a stage. Stages borrow it; nothing in it depends on which stage that is.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) skew: Skew,
    pub(super) kinds: Kinds,
    /// All CRDs of the primary were read.
    pub(super) kinds_known: bool,
    /// The primary's newest revision before a copy begins: its watch starts behind it.
    pub(super) primary_revision: Revision,
    /// The primary's watch does not stand inside a revision.
    pub(super) revision_complete: bool,
    /// The newest revision of a change that its key has in scope and its content has not.
    pub(super) filtered_at: Revision,
    /// What the two histories are recognized by.
    pub(super) identity: Identity,
    /// How far the primary's history is proved, for a copy.
    pub(super) trust: Trust,
    /// The operator's answer that this session goes on under.
    pub(super) acceptance: Option<Acceptance>,
    /// The standby was restored into a band, and the mark of that is not used up yet.
    pub(super) in_new_band: bool,
    /// What this copy takes away beside what the answer covers.
    pub(super) losses: Losses,
    /// Mirrored keys that the sweep has met.
    pub(super) mirrored: u64,
    /// Values saved on the standby: keys, and bytes.
    pub(super) saved: (u64, u64),
    /// Values to be saved in the transaction that overwrites them.
    pub(super) saves: HashMap<Bytes, Bytes>,
    /// Changes of the primary on their way into transactions.
    pub(super) batcher: Batcher,
    pub(super) last_commit_ms: u64,
    /// Of those that move the checkpoint.
    pub(super) fastest_commit_ms: u64,
    pub(super) last_commit_revision: Revision,
    pub(super) in_flight: HashMap<RequestId, Flight>,
    /// Sent behind the one that is in flight, in their order.
    pub(super) behind: VecDeque<Behind>,
    /// What the copy's pages of the session before came to.
    pub(super) page_budget: PageBudget,
    /// How a backlog is followed.
    pub(super) catch_up: CatchUp,
    /// Bytes that a copy reads of the primary, and keys that it writes.
    pub(super) copy_reads: Throttle,
    pub(super) copy_writes: Throttle,
    /// Transactions that a copy may have under way.
    pub(super) window: Window,
    pub(super) ctx: Context,
    pub(super) out: Output,
    pub(super) standby: StandbyState,
}

impl Shared {
    pub(super) fn new(
        config: SessionConfig,
        scope: Arc<Scope>,
        mut start: Start,
        checkpoint: Checkpoint,
        trust: Option<Trust>,
    ) -> Self {
        // Resumed, or the lists on record are of the same history.
        let is_same_history = start.history.record.as_ref().is_some_and(|record| record.primary == checkpoint.primary)
            && checkpoint.revision > 0;
        let identity = Identity::new(&start.history, is_same_history, start.now.ms);
        let saved = start.history.saved;
        let answer = start.history.answer(&checkpoint.primary, start.now.unix_ms).cloned();
        let standby = StandbyState::new(&scope, &mut start, checkpoint);
        Shared {
            out: Output::default(),

            copy_reads: Throttle::new(config.copy_bytes_per_second, start.now.ms),
            copy_writes: Throttle::new(config.copy_writes_per_second, start.now.ms),
            window: Window::new(config.in_flight_max),
            skew: start.skew,
            identity,
            trust: trust.unwrap_or(Trust::WHOLE),
            acceptance: answer,
            in_new_band: start.history.is_in_new_band(start.now.unix_ms),
            losses: Losses::default(),
            mirrored: 0,
            saved,
            saves: HashMap::default(),
            batcher: Batcher::resume(standby.checkpoint.revision, standby.checkpoint.offset),
            kinds: start.carried.kinds,
            kinds_known: start.carried.kinds_known,
            primary_revision: start.primary_revision,
            revision_complete: true,
            filtered_at: 0,
            last_commit_ms: 0,
            fastest_commit_ms: u64::MAX,
            last_commit_revision: start.standby_revision,
            in_flight: HashMap::default(),
            behind: VecDeque::new(),
            page_budget: start.carried.page_budget,
            catch_up: start.carried.catch_up,
            standby,
            ctx: Context { config, scope, fence: start.fence, now: start.now },
        }
    }

    /// Whether the copy may read another page now, as far as the operator's limit goes.
    pub(super) fn may_read_page(&mut self) -> bool {
        self.copy_reads.allows(self.ctx.now.ms)
    }

    /// Changes of the primary have come: how far its watch is now.
    pub(super) fn update_received_from(&mut self, events: &[Event], complete: bool) {
        self.out.stats.events += events.len() as u64;
        self.identity.on_events(events, complete);
        self.revision_complete = complete;
        if let Some(last) = events.last() {
            self.out.update_received(if complete { last.revision() } else { last.revision() - 1 });
        }
    }

    /// Whether more changes of the primary may come into memory.
    pub(super) fn has_room(&self) -> bool {
        self.batcher.queued_bytes() < QUEUED_BYTES_MAX && self.batcher.len() < QUEUED_EVENTS_MAX
    }

    /// Everything received is sent and nothing is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.batcher.is_empty()
    }
}
