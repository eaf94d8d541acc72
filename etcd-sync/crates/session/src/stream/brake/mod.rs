//! The brake pauses the stream before a mass deletion reaches the standby.
//!
//! Deletions are counted before they are written. So are deletion marks, because the standby's controllers act on them
//! at once. A Namespace or CRD counts with all its contents on the standby, and nothing is written while those are
//! read. When a limit is exceeded, the session ends, and a later one receives the changes again from the checkpoint.
//!
//! Changes count by arrival time. Deletions from an outage of the link therefore count as simultaneous, as they would
//! be on the standby. A copy uses the deletion limits instead.

mod queries;
mod rules;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::approval::{Evidence, Topic};
use etcd_sync_core::object::Header;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::NAMESPACES;

use self::queries::Container;
use crate::brake::{BrakeLimits, BrakeState, Query, WINDOW_MS, crd_objects_directory, directory_of};
use crate::commit::Changes;
use crate::feed::PrimaryFeed;
use crate::losses::LossPolicy;
use crate::shared::Shared;
use crate::{Ended, SessionRefusal, Start};

/// The brake of one session.
#[derive(Debug, Default)]
pub(crate) struct Brake {
    pub(super) counted: BrakeState,
    /// Arrival time and revision of the last approved deletion.
    last_approved: (u64, PrimaryRevision),
    /// Namespaces and CRDs whose contents must be counted. The first is in progress.
    containers: VecDeque<Container>,
    /// Reads of the standby that are not sent yet.
    queries: VecDeque<Query>,
    in_flight: usize,
    /// One remaining object for each resource directory.
    survivors: BTreeMap<Bytes, Bytes>,
    /// Directories that are being searched for a remaining object.
    searched: BTreeSet<Bytes>,
    /// The standby's key count, and when it was read.
    size: Size,
    /// A deletion was counted since the last check of the limits.
    needs_check: bool,
    /// The latest revision contains a counted deletion.
    open_revision_has_deletion: bool,
}

#[derive(Debug, Default)]
struct Size {
    at_ms: Option<u64>,
    keys: u64,
    pending_reads: usize,
}

impl Brake {
    /// Continues the previous session's count. If the brake was engaged, it has been approved, so the count is reset.
    pub(super) fn new(now_ms: u64, counted: BrakeState) -> Self {
        Brake {
            counted: if counted.stopped.is_some() { counted.after_approval() } else { counted },
            last_approved: (now_ms, PrimaryRevision::ZERO),
            ..Brake::default()
        }
    }

    /// The state for the next session. Uncounted Namespaces and CRDs are omitted, because their events are delivered
    /// again.
    pub(crate) fn state_for_next_session(&self, scope: &Scope) -> BrakeState {
        let mut counted = self.counted.clone();
        for container in &self.containers {
            counted.unmark(&container.key);
            counted.remove_terminating(&container.contents_id);
            counted.window.forget(&container.key, scope);
        }
        counted
    }

    /// Keeps an engaged brake on until its exact evidence is approved, across restarts, leader changes and compactions.
    pub(crate) fn require_approval(limits: &BrakeLimits, start: &Start) -> Result<(), SessionRefusal> {
        if limits.is_off() {
            return Ok(());
        }
        let primary = start.primary_cluster;
        let approval = start.history.approval_for(Topic::Brake, primary, start.now.unix_ms);
        let is_approved =
            |evidence: &Evidence| approval.is_some_and(|approval| approval.matches(Topic::Brake, evidence));
        if let Some(SessionRefusal::Brake { evidence, losses }) = &start.carried.brake.stopped {
            return if is_approved(evidence) {
                Ok(())
            } else {
                Err(SessionRefusal::Brake { evidence: evidence.clone(), losses: losses.clone() })
            };
        }
        let request = start.history.approval_request.as_ref();
        match request.filter(|request| request.topic == Topic::Brake && request.primary == primary) {
            Some(request) if !is_approved(&request.evidence) => {
                let losses = Box::new(request.losses.clone().unwrap_or_default());
                Err(SessionRefusal::Brake { evidence: request.evidence.clone(), losses })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn on_put(&mut self, policy: &LossPolicy<'_>, kv: &KeyValue, header: Option<&Header>) {
        if policy.ctx.config.brake.is_off() {
            return;
        }
        self.counted.record_resource(&policy.ctx.scope, &kv.key);
        if header.is_some_and(|header| header.deleting) {
            if self.counted.mark(&kv.key) && !policy.standby.ledger.contains(&kv.key) {
                self.count_deletion(policy, &kv.key, PrimaryRevision(kv.mod_revision), true);
            }
            return;
        }
        if self.counted.unmark(&kv.key) {
            self.counted.window.forget(&kv.key, &policy.ctx.scope);
        }
        if kv.create_revision == kv.mod_revision {
            self.counted.remove_terminating(&kv.key);
            crd_objects_directory(&policy.ctx.scope, &kv.key)
                .iter()
                .for_each(|contents_id| self.counted.remove_terminating(contents_id));
            self.counted.window.create(&kv.key, policy.ctx.now.ms, &policy.ctx.scope);
        }
    }

    pub(super) fn on_delete(&mut self, policy: &LossPolicy<'_>, key: &Bytes, revision: PrimaryRevision) {
        // Local keys are not deleted.
        if policy.ctx.config.brake.is_off() || policy.standby.ledger.contains(key) {
            return;
        }
        let was_marked = self.counted.unmark(key);
        if is_namespace(&policy.ctx.scope, key) && !self.containers.iter().any(|container| container.key == *key) {
            self.counted.remove_terminating(key);
        }
        if was_marked {
            self.use_approval(policy, key, revision);
        } else {
            self.count_deletion(policy, key, revision, false);
        }
    }

    /// Counts a deletion or a deletion mark.
    fn count_deletion(&mut self, policy: &LossPolicy<'_>, key: &Bytes, revision: PrimaryRevision, is_mark: bool) {
        let scope = &policy.ctx.scope;
        if scope.expects_surplus(key) {
            return;
        }
        let directory = directory_of(scope, key);
        if let Some(directory) = directory
            && self.survivors.get(directory) == Some(key)
        {
            self.survivors.remove(directory);
        }
        self.needs_check = true;
        self.open_revision_has_deletion = true;
        let is_counted = self.counted.is_terminating(scope, key, |_| false);
        match (self.use_approval(policy, key, revision), is_counted) {
            (true, _) => self.counted.window.record_approved_deletion(key, policy.ctx.now.ms, scope),
            (false, true) => {}
            (false, false) => self.counted.window.record_deletion(key, revision, policy.ctx.now.ms, scope),
        }
        let marked_namespace = || (is_mark && is_namespace(scope, key)).then(|| key.clone());
        if let Some(contents_id) = crd_objects_directory(scope, key).or_else(marked_namespace) {
            self.counted.add_terminating(&contents_id);
            self.containers.push_back(Container::new(key, contents_id, revision, is_mark));
        }
    }

    /// Returns whether the approval covers the key. If so, records this deletion as the last approved one, which delays
    /// the removal of the approval.
    fn use_approval(&mut self, policy: &LossPolicy<'_>, key: &[u8], revision: PrimaryRevision) -> bool {
        let approval = policy.history.approval.as_ref().filter(|approval| approval.topic == Topic::Brake);
        let is_accepted = approval.is_some_and(|approval| approval.covers(&policy.ctx.scope, key));
        if is_accepted {
            self.last_approved = (policy.ctx.now.ms, revision);
        }
        is_accepted
    }

    /// Checks the limits after the events of a watch response.
    pub(super) fn on_events_end(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        if self.needs_check && self.can_check_limits(&shared.feed) {
            self.check_limits(shared)?;
        }
        self.open_revision_has_deletion &= !shared.feed.revision_complete;
        Ok(())
    }

    /// Whether writes must wait. A revision with deletions is counted completely before it is written, if it fits in
    /// memory.
    pub(super) fn blocks_writes(&self, feed: &PrimaryFeed) -> bool {
        self.is_reading() || (self.open_revision_has_deletion && !self.can_check_limits(feed))
    }

    fn is_reading(&self) -> bool {
        self.in_flight > 0 || !self.queries.is_empty() || !self.containers.is_empty()
    }

    fn can_check_limits(&self, feed: &PrimaryFeed) -> bool {
        feed.revision_complete || !feed.has_room()
    }

    /// Deletes the approval if it has expired, or if its deletions are applied and none has arrived for a minute.
    /// Returns whether a transaction was sent. Call it only while none is in flight.
    pub(super) fn try_delete_approval(&mut self, shared: &mut Shared) -> bool {
        let Some(approval) = shared.history.approval.as_ref().filter(|approval| approval.topic == Topic::Brake) else {
            return false;
        };
        let (at_ms, revision) = self.last_approved;
        let is_used = shared.ctx.now.ms >= at_ms + WINDOW_MS
            && shared.is_idle()
            && shared.standby.checkpoint.revision >= revision;
        if !is_used && approval.is_valid(shared.standby.checkpoint.primary, shared.ctx.now.unix_ms) {
            return false;
        }
        shared.history.approval = None;
        let ops = vec![Op::Delete { key: shared.ctx.fence.keys.approval.clone() }];
        shared.committer().commit(Changes { ops, ..Changes::default() });
        true
    }
}

fn is_namespace(scope: &Scope, key: &[u8]) -> bool {
    scope.split(key).is_some_and(|(_, relative)| relative.starts_with(NAMESPACES.as_bytes()))
}
