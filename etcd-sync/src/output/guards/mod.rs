//! Describes the guards of a standby, and the programs that run in spite of them.

pub mod controllers;
pub mod gate;
pub mod holds;
pub mod pods;

use etcd_sync_core::link::gate::REMOVE_COMMAND;
use etcd_sync_core::link::holds::RELEASE_COMMAND;
use etcd_sync_core::link::pod_block::LIFT_COMMAND;
use etcd_sync_model::status::GuardStatus;

/// Deletes the copied workloads of one namespace. Deleting the namespace would also delete its Services and claims, and
/// so possibly the primary's load balancers and disks.
const DELETE_WORKLOADS: &str =
    "kubectl delete deployments,statefulsets,daemonsets,replicasets,replicationcontrollers --all --namespace NAME";

/// The notice for guards that outlast their pair, with the way to remove them. Empty if there are none.
pub fn staying_text(guards: &GuardStatus) -> String {
    let GuardStatus { holds, has_gate, has_pod_block } = guards;
    let commands = [(*has_pod_block, LIFT_COMMAND), (*has_gate, REMOVE_COMMAND), (!holds.is_empty(), RELEASE_COMMAND)];
    let commands: String =
        commands.iter().filter(|(is_due, _)| *is_due).map(|(_, line)| format!("  {line}\n")).collect();
    if commands.is_empty() {
        return commands;
    }
    format!(
        "The guards stay, so that no copied program acts on production. To use this cluster for something else, first \
         delete the copied workloads in each copied namespace:\n  {DELETE_WORKLOADS}\nThen lift the guards:\n{commands}"
    )
}
