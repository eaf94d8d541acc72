//! The local keys of a cluster that was a standby.

use std::collections::HashSet;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::revision::StandbyRevision;

use super::clusters::Cluster;

/// Recognizes the keys that other clients created on a cluster while it was the standby.
#[derive(Clone, Debug)]
pub struct LocalKeys {
    pub ledger: HashSet<Bytes>,
    /// The cluster's revision before an unfinished first sync began, or 0.
    pub base: StandbyRevision,
    /// The last revision that carries the synchronizer's mark.
    pub last_write: StandbyRevision,
    /// The revision of the promotion.
    pub promoted_at: StandbyRevision,
}

impl LocalKeys {
    /// Only the keys in the ledger.
    pub fn listed(ledger: HashSet<Bytes>) -> LocalKeys {
        let never = StandbyRevision::MAX;
        LocalKeys { ledger, base: StandbyRevision::ZERO, last_write: never, promoted_at: never }
    }

    /// The keys of a promoted cluster.
    pub fn of(cluster: &Cluster, ledger: HashSet<Bytes>) -> LocalKeys {
        LocalKeys {
            ledger,
            base: cluster.checkpoint.as_ref().map_or(StandbyRevision::ZERO, |checkpoint| checkpoint.base),
            last_write: cluster.record.last_write(),
            promoted_at: cluster.promotion.as_ref().map_or(StandbyRevision::MAX, |(_, revision)| *revision),
        }
    }

    /// Whether the key was local at the promotion, and was not created again since.
    pub fn contains(&self, kv: &KeyValue) -> bool {
        let created = kv.create_revision;
        // The ledger lacks the keys that were created after the synchronizer's last write, so those are recognized by
        // their revision.
        let is_local = self.ledger.contains(&kv.key)
            || StandbyRevision(created) <= self.base
            || StandbyRevision(created) > self.last_write;
        is_local && StandbyRevision(created) <= self.promoted_at
    }
}
