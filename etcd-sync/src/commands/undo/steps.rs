//! Lists everything that `undo` changes, for its plan.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Sides;
use etcd_sync_dns::plan::list;
use serde::Serialize;

use super::plan::ChangeKind;
use super::{Promoted, Undo, dns};

/// One change that `undo` makes.
#[derive(Debug, Serialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
pub(super) enum UndoStep {
    AbandonRun { run: String },
    Save,
    ClearDemotion,
    TakeRole,
    RestoreHolds,
    EndPods { pods: PodList },
    RestoreDns { domain: String, addresses: BTreeSet<IpAddr> },
}

impl UndoStep {
    /// The line of the plan. `labels` has the names of the old primary and of the promoted cluster.
    pub(super) fn text(&self, labels: &Sides<String>) -> String {
        let Sides { primary: old, standby: this } = labels;
        match self {
            UndoStep::AbandonRun { run } => format!("abandon the run {run}"),
            UndoStep::Save => format!("save the changed values in the etcd of {this}"),
            UndoStep::ClearDemotion => format!("clear the demotion mark of {old}"),
            UndoStep::TakeRole => format!("make {this} the standby of {old}"),
            UndoStep::RestoreHolds => format!("restore the guards that {this} had as a standby"),
            UndoStep::EndPods { pods } => format!("end {pods} on {this}, before any object begins to wait"),
            UndoStep::RestoreDns { domain, addresses } => format!("point {domain} at {} again", list(addresses)),
        }
    }
}

/// The changes, in the order in which the command makes them.
pub(super) fn plan(undo: &Undo<'_>, promoted: &Promoted) -> Vec<UndoStep> {
    let has_kubernetes = promoted.run.as_ref().is_none_or(|run| !run.without_kubernetes);
    let steps = [
        promoted.record.open_run.as_ref().map(|run| UndoStep::AbandonRun { run: printable(&run.value) }),
        (replaced_values(promoted) > 0).then_some(UndoStep::Save),
        matches!(promoted.old_role, Role::Demoted { .. }).then_some(UndoStep::ClearDemotion),
        Some(UndoStep::TakeRole),
        has_kubernetes.then_some(UndoStep::RestoreHolds),
        (!promoted.ending.is_empty()).then(|| UndoStep::EndPods { pods: promoted.ending.clone() }),
        dns::planned_change(&undo.options.dns, promoted.run.as_ref())
            .map(|(domain, addresses)| UndoStep::RestoreDns { domain, addresses }),
    ];
    steps.into_iter().flatten().collect()
}

/// The number of values that users wrote since the promotion, and that the primary's values will replace.
pub(super) fn replaced_values(promoted: &Promoted) -> u64 {
    promoted.written.iter().filter(|one| one.kind == ChangeKind::Changed && !one.is_by_controller()).count() as u64
}
