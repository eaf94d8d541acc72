//! Describes the platform's gate.

use etcd_sync_core::link::gate::REMOVE_COMMAND;

/// The line for a command that has removed the gate.
pub const REMOVED: &str = "The gate kube-public/etcd-sync is removed. If this cluster runs Alauda Container Platform, its \
                           controllers manage the workload clusters within two minutes.\n";

/// The problem and the remedy for a promoted cluster that still has the gate.
pub fn left_after_promotion() -> String {
    format!(
        "the platform's controllers take this cluster for a standby. If a discard is unfinished, finish it. Otherwise \
         finish the promotion, or run `etcd-sync activate`. If that is not possible, run: {REMOVE_COMMAND}"
    )
}
