//! The order in which a copy walks the scope.

use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, NAMESPACES};

use crate::standby::StandbyState;

/// The ranges in the order of a copy, and the number of those at their start that must be on the standby before the next
/// one starts: volumes, CRDs, then namespaces. Volumes are first, because none may be live when its claim changes.
pub(crate) fn ranges(scope: &Scope, standby: &StandbyState) -> (Vec<KeyRange>, usize) {
    let volumes = if scope.has_live_volumes() { vec![] } else { scope.ranges_below(VOLUMES) };
    let first = [volumes, scope.ranges_below(CRDS), scope.ranges_below(NAMESPACES)].concat();
    let rest = standby.ranges(scope).into_iter().flat_map(|range| range.without(&first));
    (first.iter().cloned().chain(rest).collect(), first.len())
}
