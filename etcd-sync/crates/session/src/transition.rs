//! Stage transitions, and the state that a copy passes to its sweep.

use std::collections::HashSet;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyValue};
use etcd_sync_core::link::history::Witness;
use etcd_sync_core::revision::PrimaryRevision;

use super::key_sets::KeySets;
use crate::batch::{LiveAction, Write};
use crate::classify::Change;
use crate::shared::Shared;

/// Observations that the copy passes to the sweep, and each round of the sweep to the next.
#[derive(Debug, Default)]
pub(super) struct CopyFindings {
    /// The newest change seen in scope, which becomes the witness of the final checkpoint.
    pub(super) newest_change: Option<Witness>,
    /// The standby's keys whose object on the primary is filtered by content. The sweep treats them as surplus.
    pub(super) leaving_scope: HashSet<Bytes>,
    pub(super) key_sets: KeySets,
    /// Some keys may need a repair, so an audit must follow.
    pub(super) audit_due: bool,
}

impl CopyFindings {
    /// The write for a watched change, or `None` if it is filtered. `is_unresolved` says that the sweep has yet to
    /// determine the origin of a key that gets a lease.
    pub(super) fn write_for(&mut self, shared: &Shared, change: Change, is_unresolved: bool) -> Option<Write> {
        match change {
            Change::Put(kv, _) => {
                self.leaving_scope.remove(&kv.key);
                Some(Write::Put { key: kv.key, value: kv.value })
            }
            // The origin of the live object is determined at the end of the sweep.
            Change::Wait(kv, _) => Some(Write::Wait { key: kv.key, value: kv.value, live: LiveAction::Keep }),
            Change::Delete(key) if self.leaving_scope.contains(&key) => {
                shared.standby.delete_waiting(&shared.ctx.scope, key)
            }
            Change::Delete(key) => Some(Write::Delete { key }),
            Change::Filtered => None,
            Change::LeavesScope(kv) => self.on_leaving_scope(shared, kv, is_unresolved),
        }
    }

    /// Handles an object that leaves the scope. If its key is not classified yet, the sweep treats it as surplus.
    fn on_leaving_scope(&mut self, shared: &Shared, kv: KeyValue, is_unresolved: bool) -> Option<Write> {
        let is_leased = kv.lease != 0;
        // A queued put will make the key a synchronized one. No page shows that put yet, so check the queue.
        let is_put = matches!(shared.feed.batcher.newest(&kv.key), Some(Write::Put { .. }));
        if !is_put && (!is_leased || is_unresolved) {
            self.leaving_scope.insert(Bytes::copy_from_slice(&kv.key));
        } else if is_leased {
            // The commit skips this deletion if the key is local.
            return Some(Write::Delete { key: kv.key });
        }
        shared.standby.delete_waiting(&shared.ctx.scope, kv.key)
    }

    /// Records a watched change of a key in scope.
    pub(super) fn on_change(&mut self, event: &Event, is_newer_than_its_page: bool) {
        self.update_newest(event.key(), PrimaryRevision(event.revision()), event.value());
        if is_newer_than_its_page {
            self.key_sets.on_change(event);
        }
    }

    /// Records a change in scope, from a page or the watch, as a witness candidate.
    pub(super) fn update_newest(&mut self, key: &Bytes, revision: PrimaryRevision, value: Option<&[u8]>) {
        let newest = self.newest_change.as_ref().map_or(0, |newest| newest.revision.get());
        if revision > PrimaryRevision(newest) {
            // Pages do not show deletions, so this may not be the last change.
            self.newest_change = Witness::new(key, revision, value, false).or(self.newest_change.take());
        }
    }
}

/// The stage to enter next.
#[derive(Debug)]
pub(super) enum NextStage {
    Stay,
    Plan,
    Copy,
    Sweep(CopyFindings),
    /// Start streaming. `audit_due` requests a comparison of all keys. `watching` means that the standby's watch is
    /// open.
    Stream {
        audit_due: bool,
        watching: bool,
    },
}
