//! Stage transitions, and the state that a copy passes to its sweep.

use std::collections::HashSet;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::history::Witness;
use etcd_sync_core::revision::PrimaryRevision;

use super::key_sets::KeySets;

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
