//! Applying the primary's changes between pages: everything compared is written, and only reads of the primary are in flight.

use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyValue};
use etcd_sync_core::scope::Decision;

use super::overlay::Overlay;
use super::{Copying, Reading};
use crate::batch::{Live, Write};
use crate::examine::{Change, decide, is_key_in_scope, member};
use crate::shared::Shared;
use crate::trail::Next;
use crate::{Ended, Note};

/// The overlay may grow to this fraction of the buffer for families.
const OVERLAY_FRACTION: usize = 6;

impl Copying {
    /// Applies the changes kept so far, in order; later ones wait for the next time. Gives what comes next while it is at it,
    /// or when all pages are done; `None` when pages may be read again.
    pub(super) fn settle(&mut self, shared: &mut Shared) -> Result<Option<Next>, Ended> {
        if self.settling.is_none() {
            if self.overlay.bytes() > shared.ctx.config.buffered_bytes_max / OVERLAY_FRACTION {
                if !self.walk.at_rest() {
                    self.reading = Reading::Standby;
                    return Ok(None);
                }
                self.walk.reopen_streams();
                self.overlay = Overlay::default();
            }
            self.reading = Reading::Primary;
            self.settling = Some(shared.out.stats.received_revision);
            self.queue_kept(shared)?;
        }
        let finished = self.walk.finished();
        let caught_up = self.settling >= Some(self.newest_page);
        if finished && caught_up && self.complete && self.is_watching {
            // What is queued goes on through the sweep, which judges no key that a waiting change writes.
            self.queue_kept(shared)?;
            let (written, equal) = (self.outbox.written(), shared.out.stats.equal);
            shared.out.note(Note::Copied { written, equal });
            return Ok(Some(Next::Sweep(std::mem::take(&mut self.trail))));
        }
        if shared.try_commit_batch() {
            return Ok(Some(Next::Stay));
        }
        self.settled = self.settling.take().unwrap_or(self.settled);
        self.pages.merge_older(self.settled);
        if caught_up {
            let was_complete = self.complete;
            self.release(shared, finished);
            if self.complete && !was_complete && self.outbox.is_empty() {
                // No response is due, so the sweep would wait for the next tick.
                return self.settle(shared);
            }
        }
        // No page may come by while an owner that it holds is read or written, nor while too much is buffered.
        if !self.owners.are_due()
            && (self.owners.is_empty() || self.outbox.is_empty())
            && !self.is_full(&shared.ctx.config)
            && !self.release_due
        {
            self.reading = Reading::Both;
        }
        Ok(None)
    }

    /// With the changes up to the newest page applied, an owner of what is buffered is buffered too, or written, or its page
    /// is still to come: families may be written.
    fn release(&mut self, shared: &mut Shared, finished: bool) {
        if finished {
            self.complete = true;
            self.release_families(shared, 0);
        } else if self.release_due {
            self.release_families(shared, 0);
            if self.families.is_empty() {
                self.release_due = false;
                self.outbox.enqueue_wait();
            }
        } else if self.is_full(&shared.ctx.config) {
            self.release_families(shared, shared.ctx.config.buffered_bytes_max / 2);
        }
    }

    /// Hands the changes kept so far to the batcher, without those that pages already hold or will hold.
    fn queue_kept(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        let scope = Arc::clone(&shared.ctx.scope);
        let (kept, complete) = self.kept.take();
        let any = !kept.is_empty();
        for event in kept {
            let (revision, decision) = (event.revision(), decide(&scope, &event));
            let concerns = self.concerns(&event);
            if is_key_in_scope(decision) {
                self.trail.on_change(&event, concerns);
                // What the standby has by now may come from pages newer than this.
                shared.history.update_recent(&event, 0, shared.ctx.now.ms);
                if self.walk.is_requested(event.key()) {
                    if let Event::Put(kv) = &event {
                        self.trail.key_sets.look_for_leases(&scope, std::slice::from_ref(kv));
                    }
                    self.overlay.add(&event);
                }
            }
            let write = if concerns {
                // What was buffered of it is older, and goes either way.
                self.families.remove(event.key());
                self.write_for(shared, event, decision)?
            } else {
                None
            };
            shared.feed.batcher.push(revision, write);
        }
        if any && complete {
            shared.feed.batcher.end_revision();
        }
        Ok(())
    }

    /// Whether a change is not in the pages read so far and not going to be in a later one.
    fn concerns(&self, event: &Event) -> bool {
        !self.walk.is_pending(event.key()) && self.pages.are_older_than(event)
    }

    /// The write for a change between pages; `None` also when it is buffered with its family.
    fn write_for(&mut self, shared: &mut Shared, event: Event, decision: Decision<'_>) -> Result<Option<Write>, Ended> {
        let change = shared.classifier().classify_change(event, decision)?;
        shared.loss_guard().on_change(&change)?;
        Ok(match change {
            Change::Put(kv, header) => {
                self.trail.leaving_scope.remove(&kv.key);
                let header = header.filter(|_| !self.complete);
                match header.and_then(|header| member(&shared.ctx.scope, &kv, &header)) {
                    Some(member) => {
                        self.families.buffer(member);
                        None
                    }
                    None => Some(Write::Put { key: kv.key, value: kv.value }),
                }
            }
            Change::Wait(kv) => {
                // Whose the live key is, the sweep decides.
                Some(Write::Wait { key: kv.key, value: kv.value, live: Live::Stays })
            }
            Change::Delete(key) if self.trail.leaving_scope.contains(&key) => {
                shared.standby.forget(&shared.ctx.scope, key)
            }
            Change::Delete(key) => Some(Write::Delete { key }),
            Change::Filtered => None,
            Change::LeavesScope(kv) => self.on_leaving_scope(shared, kv),
        })
    }

    /// It is not known yet whose the standby's key is: the sweep decides.
    fn on_leaving_scope(&mut self, shared: &Shared, kv: KeyValue) -> Option<Write> {
        // What a waiting change writes is ours once it is written, and no page will show it.
        let is_put = matches!(shared.feed.batcher.newest(&kv.key), Some(Write::Put { .. }));
        match is_put {
            true if kv.lease != 0 => return Some(Write::Delete { key: kv.key }),
            true => {}
            false => drop(self.trail.leaving_scope.insert(Bytes::copy_from_slice(&kv.key))),
        }
        shared.standby.forget(&shared.ctx.scope, kv.key)
    }
}
