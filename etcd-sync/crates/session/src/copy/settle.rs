//! Applies the primary's watched changes between pages, when all compared pages are written and only reads of the
//! primary are in flight.

use std::sync::Arc;

use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Decision;

use super::overlay::Overlay;
use super::{Copying, Reading};
use crate::batch::Write;
use crate::classify::{Change, decide, is_key_in_scope, member};
use crate::shared::Shared;
use crate::transition::NextStage;
use crate::{Ended, Note};

/// The overlay's size limit is that of the family buffer divided by this number.
const OVERLAY_FRACTION: usize = 6;

impl Copying {
    /// Applies the pending changes in order. Changes that arrive meanwhile wait for the next round. Returns `None` once
    /// the walk may continue.
    pub(super) fn apply_pending_changes(&mut self, shared: &mut Shared) -> Result<Option<NextStage>, Ended> {
        if self.apply_target_revision.is_none() {
            if self.overlay.bytes() > shared.ctx.config.buffered_bytes_max / OVERLAY_FRACTION {
                if !self.walk.is_idle() {
                    self.reading = Reading::Standby;
                    return Ok(None);
                }
                self.walk.reopen_streams();
                self.overlay = Overlay::default();
            }
            self.reading = Reading::Primary;
            self.apply_target_revision = Some(shared.out.stats.received_revision);
            self.queue_pending(shared)?;
        }
        let finished = self.walk.finished();
        let caught_up = self.apply_target_revision >= Some(self.newest_page);
        if finished && caught_up && self.complete && self.is_watching {
            // The queue carries over to the sweep, which skips keys that a queued change writes.
            self.queue_pending(shared)?;
            let written = self.outbox.written();
            let equal = shared.out.stats.equal;
            shared.out.note(Note::Copied { written, equal });
            return Ok(Some(NextStage::Sweep(std::mem::take(&mut self.findings))));
        }
        if shared.try_commit_batch() {
            return Ok(Some(NextStage::Stay));
        }
        self.applied_revision = self.apply_target_revision.take().unwrap_or(self.applied_revision);
        self.pages.merge_older(self.applied_revision);
        if caught_up {
            let was_complete = self.complete;
            self.release(shared, finished);
            if self.complete && !was_complete && self.outbox.is_empty() {
                // Continue now. No response is pending, so the sweep would otherwise start only at the next tick.
                return self.apply_pending_changes(shared);
            }
        }
        // The walk stays paused while an owner is read ahead or written, and while the buffer is full.
        if !self.owners.has_pending()
            && (self.owners.is_empty() || self.outbox.is_empty())
            && !self.is_full(&shared.ctx.config)
            && !self.release_due
        {
            self.reading = Reading::Both;
        }
        Ok(None)
    }

    /// Releases families. Requires that all changes up to the newest page are applied, so that each owner is buffered,
    /// written or in an unread page.
    fn release(&mut self, shared: &mut Shared, finished: bool) {
        if finished {
            self.complete = true;
            self.ancestors.decide_all(&mut shared.classifier());
            self.release_families(shared, 0);
        } else if self.release_due {
            self.release_families(shared, 0);
            if self.families.is_empty() {
                self.release_due = false;
                self.outbox.enqueue_barrier();
            }
        } else if self.is_full(&shared.ctx.config) {
            self.release_families(shared, shared.ctx.config.buffered_bytes_max / 2);
        }
    }

    /// Moves the pending changes to the batcher, except those that a page contains or will contain.
    fn queue_pending(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        let scope = Arc::clone(&shared.ctx.scope);
        let (kept, complete) = self.pending.take();
        let has_kept_keys = !kept.is_empty();
        for event in kept {
            let revision = event.revision();
            let decision = decide(&scope, &event);
            // The event's page was already read, and does not contain this change.
            let is_newer = !self.walk.is_pending(event.key()) && self.pages.has_page_older_than(&event);
            if is_key_in_scope(decision) {
                self.findings.on_change(&event, is_newer);
                // Pass no standby revision, because the standby may already have pages that are newer than this event.
                shared.history.update_recent(&event, StandbyRevision::ZERO, shared.ctx.now.ms);
                if self.walk.is_requested(event.key()) {
                    if let Event::Put(kv) = &event {
                        self.findings.key_sets.detect_leases(&scope, std::slice::from_ref(kv));
                    }
                    self.overlay.add(&event);
                }
            }
            let write = if is_newer {
                // The event supersedes any buffered value.
                self.families.remove(event.key());
                self.write_for(shared, event, decision)?
            } else {
                shared.classifier().track_workload_clusters(&event);
                None
            };
            shared.feed.batcher.push(PrimaryRevision(revision), write);
        }
        if has_kept_keys && complete {
            shared.feed.batcher.end_revision();
        }
        Ok(())
    }

    /// The write for a change between pages, or `None` if it is filtered or buffered with its family.
    fn write_for(&mut self, shared: &mut Shared, event: Event, decision: Decision<'_>) -> Result<Option<Write>, Ended> {
        let change = shared.classifier().classify_change(event, decision)?;
        shared.loss_counter().on_change(&change)?;
        if let Change::Put(kv, Some(header)) = &change
            && !self.complete
            && let Some(member) = member(&shared.ctx.scope, kv, header)
        {
            self.findings.leaving_scope.remove(&kv.key);
            self.families.buffer(member);
            return Ok(None);
        }
        // Before the sweep, no key is classified.
        Ok(self.findings.write_for(shared, change, true))
    }
}
