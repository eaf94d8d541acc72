//! The last check before a rejoin changes a role: it must not demote the cluster that became the primary last.

use etcd_sync_core::link::reclaim::StoredReclaim;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_model::observation::ObservedCluster;

use super::{RejoinRefusal, role_text};

/// The records that show which cluster became the primary last. `old` is the cluster that would become the standby.
#[derive(Clone, Debug)]
pub struct PromotionOrder {
    pub old: ObservedCluster,
    pub new: ObservedCluster,
    pub old_reclaim: Option<StoredReclaim>,
    pub new_promotion: Option<Promotion>,
    /// The ID of the unfinished run of `new`.
    pub new_open_run: Option<String>,
}

impl PromotionOrder {
    /// Whether `undo --reclaim` on the old primary has overridden the promotion of the new one.
    pub fn is_reclaimed(&self) -> bool {
        let records = self.old_reclaim.as_ref().zip(self.new_promotion.as_ref());
        records.is_some_and(|(reclaim, promotion)| reclaim.overrides(promotion))
    }

    /// Refuses unless `new` is the primary, and became it last. After a reclaim, the operator decides instead.
    pub fn check(&self, is_loser_named: bool) -> Result<(), RejoinRefusal> {
        if self.new.role() != Role::Primary {
            return Err(RejoinRefusal::NotPromoted { found: role_text(&self.new.role()) });
        }
        if let Some(run) = &self.new_open_run {
            return Err(RejoinRefusal::UnfinishedRun { run: run.clone() });
        }
        let is_old_later = if self.is_reclaimed() {
            !is_loser_named
        } else {
            let is_promoted = self.old.role() == Role::Primary && self.old.record.promotion.exists();
            is_promoted && self.old.is_promoted_later(&self.new) != Ok(false)
        };
        if is_old_later { Err(RejoinRefusal::PromotedLast) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use common_text::UnixMs;
    use etcd_sync_core::etcd::cluster_id::ClusterId;
    use etcd_sync_core::etcd::kv::KeyValue;
    use etcd_sync_core::link::fact::Fact;
    use etcd_sync_core::link::fixture::checkpoint;
    use etcd_sync_core::link::reclaim::Reclaim;
    use etcd_sync_core::link::role::PromotionKind;
    use etcd_sync_core::link::state::Checkpoint;
    use etcd_sync_core::revision::PrimaryRevision;
    use etcd_sync_model::snapshot::ClusterSnapshot;

    use super::*;
    use crate::fixture::failover;

    fn promoted(id: u64, copied: i64, revision: i64) -> ObservedCluster {
        let entry = || {
            Some(KeyValue {
                key: "key".into(),
                value: "primary".into(),
                create_revision: 1,
                mod_revision: revision,
                lease: 0,
            })
        };
        let last = Checkpoint { primary: ClusterId(3 - id), revision: PrimaryRevision(copied), ..checkpoint() };
        let record = ClusterSnapshot {
            role_entry: entry(),
            promotion: Fact::decode(entry(), |_| Ok(failover("run", last.primary, last.revision, UnixMs(1)))),
            checkpoint: Fact::decode(entry(), |_| Ok(last)),
            ..ClusterSnapshot::default()
        };
        ObservedCluster { id: ClusterId(id), record, open_run: None }
    }

    fn order(old: ObservedCluster, new: ObservedCluster) -> PromotionOrder {
        let failover = failover("second", old.id, PrimaryRevision(60), UnixMs(1));
        let new_promotion = Some(Promotion { how: PromotionKind::Switchover, ..failover });
        PromotionOrder { old, new, old_reclaim: None, new_promotion, new_open_run: None }
    }

    #[test]
    fn cluster_that_was_promoted_last_is_not_demoted_even_if_it_is_named() {
        let first = promoted(1, 10, 50);
        let second = promoted(2, 60, 90);
        for is_loser_named in [false, true] {
            assert_eq!(order(first.clone(), second.clone()).check(is_loser_named), Ok(()));
            assert_eq!(order(second.clone(), first.clone()).check(is_loser_named), Err(RejoinRefusal::PromotedLast));
        }
    }

    #[test]
    fn reclaimed_cluster_is_demoted_only_if_it_is_named() {
        let reclaimed = |run: &str, revision| PromotionOrder {
            old_reclaim: Some(StoredReclaim { reclaim: Reclaim::new(run, "ada", UnixMs(1)), revision }),
            ..order(promoted(1, 10, 50), promoted(2, 60, 90))
        };
        for order in [reclaimed("second", 61), reclaimed("abandoned", 61)] {
            assert_eq!((order.check(false), order.check(true)), (Err(RejoinRefusal::PromotedLast), Ok(())));
        }
        // The promoted cluster had copied the revision of this reclaim, so its promotion is the later event.
        assert_eq!(reclaimed("earlier", 55).check(false), Ok(()));
    }
}
