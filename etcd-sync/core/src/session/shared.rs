//! What every stage of a session needs: the decisions of the operator, the record as the standby holds it, and the ways to
//! have something done.

use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;

use super::context::Context;
use super::feed::PrimaryFeed;
use super::identity::Identity;
use super::output::Output;
use super::pipeline::Pipeline;
use super::standby::StandbyState;
use super::throttle::CopyPacing;
use super::{SessionConfig, Start, Trust};
use crate::etcd::kv::Event;
use crate::link::paused::Skew;
use crate::link::question::{Acceptance, Losses};
use crate::link::state::Checkpoint;
use crate::scope::Scope;
use crate::scope::content::Kinds;

/// State that outlives a stage. Stages borrow it; nothing in it depends on which stage that is.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) skew: Skew,
    pub(super) kinds: Kinds,
    /// All CRDs of the primary were read.
    pub(super) kinds_known: bool,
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
    pub(super) ctx: Context,
    pub(super) out: Output,
    pub(super) standby: StandbyState,
    pub(super) pacing: CopyPacing,
    pub(super) feed: PrimaryFeed,
    pub(super) pipeline: Pipeline,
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
            pipeline: Pipeline::new(start.standby_revision),
            feed: PrimaryFeed::new(&start, &standby.checkpoint),
            pacing: CopyPacing::new(&config, start.carried.page_budget, start.now.ms),
            out: Output::default(),

            skew: start.skew,
            identity,
            trust: trust.unwrap_or(Trust::WHOLE),
            acceptance: answer,
            in_new_band: start.history.is_in_new_band(start.now.unix_ms),
            losses: Losses::default(),
            mirrored: 0,
            saved,
            saves: HashMap::default(),
            kinds: start.carried.kinds,
            kinds_known: start.carried.kinds_known,
            standby,
            ctx: Context { config, scope, fence: start.fence, now: start.now },
        }
    }

    /// Changes of the primary have come: how far its watch is now.
    pub(super) fn update_received_from(&mut self, events: &[Event], complete: bool) {
        self.out.stats.events += events.len() as u64;
        self.identity.on_events(events, complete);
        self.feed.revision_complete = complete;
        if let Some(last) = events.last() {
            self.out.update_received(if complete { last.revision() } else { last.revision() - 1 });
        }
    }

    /// Everything received is sent and nothing is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.pipeline.in_flight.is_empty() && self.feed.batcher.is_empty()
    }
}
