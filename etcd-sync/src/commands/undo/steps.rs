//! Lists everything that `undo` changes, for its plan.

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Sides;
use etcd_sync_planner::undo::ChangeKind;

use super::{Promoted, Undo, dns};

/// The changes, in the order in which the command makes them.
pub(super) fn describe(undo: &Undo<'_>, promoted: &Promoted) -> Vec<String> {
    let Sides { primary: old, standby: this } = undo.config.labels();
    let has_kubernetes = promoted.run.as_ref().is_none_or(|run| !run.without_kubernetes);
    let abandon = promoted.record.open_run.as_ref().map(|run| format!("abandon the run {}", printable(&run.value)));
    let steps = [
        abandon,
        (replaced_values(promoted) > 0).then(|| format!("save the changed values in the etcd of {this}")),
        matches!(promoted.old_role, Role::Demoted { .. }).then(|| format!("clear the demotion mark of {old}")),
        Some(format!("make {this} the standby of {old}")),
        has_kubernetes.then(|| format!("restore the holds and the gate of {this}, if it had them as a standby")),
        dns::planned_change(&undo.options.dns, promoted.run.as_ref()),
    ];
    steps.into_iter().flatten().collect()
}

/// The number of values that users wrote since the promotion, and that the primary's values will replace.
pub(super) fn replaced_values(promoted: &Promoted) -> u64 {
    promoted.written.iter().filter(|one| one.kind == ChangeKind::Changed && !one.is_by_controller()).count() as u64
}
