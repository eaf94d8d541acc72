//! The standby's keys that have a lease.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;

use crate::standby::StandbyState;

/// Records leased foreign keys as local. They are out of scope now, but would look synchronized if they lost their
/// lease.
pub(super) fn record_leased(scope: &Scope, state: &mut StandbyState, standby: &[KeyValue]) {
    for kv in standby.iter().filter(|kv| kv.lease != 0) {
        let is_synchronized = state.origins.own.contains(StandbyRevision(kv.create_revision))
            || state.origins.revision_bounds.origin(false, kv) == Origin::Synchronized;
        if !is_synchronized && scope.in_scope(&kv.key) {
            state.ledger.add(kv.key.clone(), StandbyRevision::ZERO, StandbyRevision::ZERO);
        }
    }
}
