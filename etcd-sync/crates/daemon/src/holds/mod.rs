//! Keeps the standby's controllers held while this replica is the leader.
//!
//! The task is independent of sessions, because the holds matter most while replication is paused or the primary is
//! down.

mod fault;
mod primary;
mod task;

use std::sync::Arc;

use common_etcd::Error;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::mode::StandbyMode;
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::state::Phase;
use etcd_sync_pair::guards::holds::{GuardError, Holds, Keeper};
use futures_util::future::try_join;
use tokio::task::JoinSet;
use tracing::warn;

use self::task::HoldTask;
use crate::Daemon;
use crate::drive::{SessionOutcome, restart};

/// The facts about a session that is about to run.
#[derive(Clone, Debug)]
pub(super) struct Upcoming {
    /// The guards that the session records.
    pub guards: Guards,
    /// The guards in the stored checkpoint, if there is one.
    pub recorded: Option<Guards>,
    /// The phase with which the session begins.
    pub phase: Phase,
}

impl Daemon {
    /// Starts the tasks for the holds and the pod block at the beginning of a term, from the standby's record alone.
    pub(super) fn resume_guards(&mut self, fence: &Fence) {
        self.hold_task = JoinSet::from_iter([self.hold_task(fence).resume()]);
        self.resume_pod_block(fence);
    }

    /// Restarts the tasks if the encryption keys were reloaded, because no session starts while the primary is down.
    pub(super) fn renew_hold_keys(&mut self, fence: &Fence) {
        if std::mem::take(&mut self.hold_task_has_old_keys) {
            self.resume_guards(fence);
        }
    }

    /// Sets or lifts the pod block and the holds as the session's guards require.
    pub(super) async fn prepare_guards(&mut self, fence: &Fence, session: &Upcoming) -> Result<(), SessionOutcome> {
        self.prepare_pod_block(fence, session).await.map_err(outcome)?;
        match session.guards.mode {
            StandbyMode::Passive => {
                if session.phase != Phase::Streaming {
                    let mut keeper = self.keeper(fence);
                    let stopped = try_join(keeper.hold_controllers(&self.primary), self.end_pods(fence, session));
                    stopped.await.map_err(outcome)?;
                }
                // Replace the task, because each session has a new client of the primary and the current keys.
                self.hold_task = JoinSet::from_iter([self.hold_task(fence).run(Some(self.primary_cluster))]);
            }
            // Even a link without a checkpoint can have holds, from a first sync that ended before its first write.
            StandbyMode::Acting if session.recorded.as_ref().is_none_or(|recorded| !recorded.mode.is_acting()) => {
                self.hold_task.shutdown().await;
                let holds = Holds { etcd: &self.standby, keys: &self.keys, encryption: &self.encryption };
                let released = holds.release(&fence.leads_standby()).await.map_err(outcome)?;
                if released > 0 {
                    warn!(
                        released,
                        "released all holds, because the standby is no longer passive. Its controllers act"
                    );
                }
                self.health.set_holds(Some(0));
            }
            StandbyMode::Acting | StandbyMode::Changing => {}
        }
        Ok(())
    }

    fn keeper(&self, fence: &Fence) -> Keeper {
        let scope = Arc::clone(&self.scope);
        Keeper::new(self.standby.clone(), self.keys.clone(), scope, self.encryption.clone(), fence.leads_standby())
    }

    fn hold_task(&self, fence: &Fence) -> HoldTask {
        HoldTask {
            keeper: self.keeper(fence),
            pair: self.pair(),
            fence: fence.clone(),
            scope: Arc::clone(&self.scope),
            keyring: Arc::clone(&self.encryption.keyring),
            health: Arc::clone(&self.health),
            quota: self.quota.clone(),
        }
    }
}

fn outcome(error: GuardError) -> SessionOutcome {
    match error {
        GuardError::Etcd(Error::Compacted { .. }) => restart("the Leases were compacted while they were read"),
        GuardError::Etcd(error) => SessionOutcome::Failed(error),
        GuardError::Unencryptable(_)
        | GuardError::UnencryptableGate
        | GuardError::UnencryptableBlock
        | GuardError::UnreadablePod(_) => SessionOutcome::Paused(PauseReason::EncryptionConfig, error.to_string()),
        GuardError::PodsRunning(_) => SessionOutcome::Paused(PauseReason::PodsRunning, error.to_string()),
        // The next session finds out whether the role or the leader has changed.
        GuardError::Fenced => restart("the guards could not be written"),
        GuardError::Contended => restart("other clients keep changing the Leases"),
    }
}
