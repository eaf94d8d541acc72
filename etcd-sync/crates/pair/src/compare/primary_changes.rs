//! The keys that the primary changes during a comparison while no synchronizer replicates them.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Etcd, Watch, WatchMessage};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::LISTED_KEYS_MAX;
use tokio::time::timeout;

/// Time limit for the next watch message. A healthy watch reports progress every second.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// A watch that is read only if a compaction moves the comparison to a later revision.
pub struct PrimaryChanges {
    watch: Watch,
    /// The watch is complete up to this revision.
    received: PrimaryRevision,
}

impl PrimaryChanges {
    /// Starts at the primary's current revision. Returns `None` if the primary refuses the watch.
    pub async fn watch(primary: &Etcd, scope: &Scope) -> Option<PrimaryChanges> {
        Some(PrimaryChanges {
            watch: primary.watch_ranges(scope.ranges(), 0).await.ok()?,
            received: PrimaryRevision::ZERO,
        })
    }

    /// Returns the keys in scope that changed since the last call, at least up to `revision`. Returns `None` if the
    /// watch has failed, or if there are too many.
    pub async fn take_until(&mut self, scope: &Scope, revision: PrimaryRevision) -> Option<BTreeSet<Bytes>> {
        let mut keys = BTreeSet::new();
        while self.received < revision && keys.len() <= LISTED_KEYS_MAX {
            self.received = match timeout(CATCH_UP_TIMEOUT, self.watch.next()).await.ok()?.ok()? {
                WatchMessage::Progress { revision } => PrimaryRevision(revision),
                WatchMessage::Events { events, complete, .. } => {
                    let changed = events.iter().map(|event| event.key()).filter(|key| scope.in_scope(key));
                    keys.extend(changed.map(|key| Bytes::copy_from_slice(key)));
                    events
                        .last()
                        .map_or(self.received, |last| PrimaryRevision(last.revision() - Revision::from(!complete)))
                }
            };
        }
        (keys.len() <= LISTED_KEYS_MAX).then_some(keys)
    }
}
