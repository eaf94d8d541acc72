//! What every stage of a session needs: the decisions of the operator, the record as the standby holds it, and the ways to
//! have something done.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;

use super::catch_up::CatchUp;
use super::context::Context;
use super::flight::{Behind, Flight};
use super::foreign::Healing;
use super::identity::Identity;
use super::output::Output;
use super::{Ended, QUEUED_BYTES_MAX, QUEUED_EVENTS_MAX, Refusal, RequestId, SessionConfig, Start, Trust};
use crate::etcd::kv::{Event, KeyRange, Revision};
use crate::link::finished::Finished;
use crate::link::ledger::Ledger;
use crate::link::own_revisions::OwnRevisions;
use crate::link::paused::Skew;
use crate::link::provenance::{LOCAL_KEYS_MAX, Moments};
use crate::link::question::{Acceptance, Losses};
use crate::link::state::Checkpoint;
use crate::link::too_large::TooLarge;
use crate::link::waiting::{WAITING_KEYS_MAX, Waiting, kind_of};
use crate::scope::Scope;
use crate::scope::content::Kinds;
use crate::session::batch::Batcher;
use crate::session::throttle::{Throttle, Window};
use crate::session::walk::PageBudget;

/// State that outlives a stage. Stages borrow it; nothing in it depends on which stage that is.
#[derive(Debug)]
pub(super) struct Shared {
    /// The record as the standby holds it, and its value there.
    pub(super) checkpoint: Checkpoint,
    pub(super) checkpoint_value: Option<Bytes>,
    pub(super) ledger: Ledger,
    /// Mirrored keys that others have changed on the standby.
    pub(super) edited: Ledger,
    /// Those of them that are to be put back.
    pub(super) healing: Healing,
    /// Values that the standby refused in this session: what [`Shared::edited`] tells of them.
    pub(super) too_large: BTreeMap<Bytes, TooLarge>,
    /// Jobs that the standby has run and removed.
    pub(super) finished: BTreeMap<Bytes, Finished>,
    /// What waits on the standby.
    pub(super) waiting: Waiting,
    /// Volumes that were on the standby before the link, and that the primary has others for: until they are on the record of local keys.
    pub(super) own_volumes: BTreeSet<Bytes>,
    /// Those keys of it that wait only because what owns them does, or because the standby is done with them.
    pub(super) belongings: BTreeSet<Bytes>,
    /// Those whose owners may be live by now.
    pub(super) released: BTreeSet<Bytes>,
    pub(super) skew: Skew,
    pub(super) moments: Moments,
    /// All that this session wrote and the record of local keys does not cover, and what is known of those before it.
    pub(super) own: OwnRevisions,
    /// Keys whose origin nothing tells, until their entries in that record say so.
    pub(super) of_unknown_origin: BTreeSet<Bytes>,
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
}

impl Shared {
    pub(super) fn new(
        config: SessionConfig,
        scope: Arc<Scope>,
        start: Start,
        checkpoint: Checkpoint,
        trust: Option<Trust>,
    ) -> Self {
        let moments = Moments {
            base: checkpoint.base,
            seen: checkpoint.seen,
            last_write: start.last_write,
            began: start.standby_revision,
        };
        let own = start.own_revisions(&checkpoint);
        let belongings: BTreeSet<Bytes> =
            start.waiting.keys().filter(|key| kind_of(&scope, key).is_none()).cloned().collect();
        // Resumed, or the lists on record are of the same history.
        let is_same_history = start.history.record.as_ref().is_some_and(|record| record.primary == checkpoint.primary)
            && checkpoint.revision > 0;
        let identity = Identity::new(&start.history, is_same_history, start.now.ms);
        let saved = start.history.saved;
        let answer = start.history.answer(&checkpoint.primary, start.now.unix_ms).cloned();
        Shared {
            out: Output::default(),

            copy_reads: Throttle::new(config.copy_bytes_per_second, start.now.ms),
            copy_writes: Throttle::new(config.copy_writes_per_second, start.now.ms),
            window: Window::new(config.in_flight_max),
            edited: Ledger::new(start.edited_keys),
            healing: Healing::default(),
            too_large: BTreeMap::new(),
            finished: start.finished.into_iter().collect(),
            // An owner may have been released while nobody followed.
            released: belongings.clone(),
            own_volumes: BTreeSet::new(),
            belongings,
            waiting: start.waiting,
            skew: start.skew,
            identity,
            trust: trust.unwrap_or(Trust::WHOLE),
            acceptance: answer,
            in_new_band: start.history.is_in_new_band(start.now.unix_ms),
            losses: Losses::default(),
            mirrored: 0,
            saved,
            saves: HashMap::default(),
            batcher: Batcher::resume(checkpoint.revision, checkpoint.offset),
            checkpoint,
            checkpoint_value: start.checkpoint,
            ledger: Ledger::new(start.local_keys),
            moments,
            own,
            of_unknown_origin: BTreeSet::new(),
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
            ctx: Context { config, scope, fence: start.fence, now: start.now },
        }
    }

    /// Whether the standby has run the Job of this UID, and removed it.
    pub(super) fn is_finished(&self, key: &Bytes, uid: &str) -> bool {
        self.finished.get(key).is_some_and(|finished| finished.finished_uid == uid)
    }

    /// What a walk has to read, sorted: not the bulk of what is out of scope, unless something of an earlier scope waits there.
    pub(super) fn ranges(&self) -> Vec<KeyRange> {
        let mut bulk = self.ctx.scope.bulk_out_of_scope();
        bulk.retain(|range| self.waiting.within(range).next().is_none());
        self.ctx.scope.ranges().iter().flat_map(|range| range.without(&bulk)).collect()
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

    /// Refuses to go on when the standby has more keys of its own than a standby may have, or more that wait.
    pub(super) fn guard_ledger(&self) -> Result<(), Ended> {
        if self.ledger.len() > LOCAL_KEYS_MAX {
            return Err(Ended::Refused(Refusal::TooManyLocalKeys { limit: LOCAL_KEYS_MAX }));
        }
        if self.waiting.len() > WAITING_KEYS_MAX {
            return Err(Ended::Refused(Refusal::TooManyWaiting { limit: WAITING_KEYS_MAX }));
        }
        Ok(())
    }
}
