//! The failures of a change of the guards.

use common_etcd::Error;
use etcd_sync_core::link::holds::Unencryptable;
use etcd_sync_core::link::pods::PodList;

use crate::cluster::space::NoSpace;

/// The reason why the holds, the gate or the pods were not changed.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    #[error(transparent)]
    Etcd(#[from] Error),
    #[error(transparent)]
    NoSpace(#[from] NoSpace),
    #[error(transparent)]
    Unencryptable(#[from] Unencryptable),
    #[error(
        "the standby's ConfigMaps are encrypted with an unknown key. Set --encryption-config to the API servers' \
         current file"
    )]
    UnencryptableGate,
    #[error(
        "the standby's pods cannot be blocked, because all its resources are encrypted with an unknown key. Set \
         --encryption-config to the API servers' current file"
    )]
    UnencryptableBlock,
    #[error(
        "these nodes have not ended their pods: {}. No object begins to wait while {} may still run. Wait for a pod \
         that is shutting down. If a node does not answer, power it off, and then delete its pods with `kubectl \
         delete pod --force`. Stopping the API servers of this cluster also ends the wait",
        .0.nodes_text(), .0
    )]
    PodsRunning(PodList),
    #[error(
        "the Pod {0} cannot be read, so it cannot be ended. Set --encryption-config to the API servers' current file, \
         or delete the Pod with kubectl"
    )]
    UnreadablePod(String),
    /// The fence of the write has failed.
    #[error("the role of this cluster or the leader of the pair has changed")]
    Fenced,
    #[error("other clients keep changing the objects of the guards")]
    Contended,
}
