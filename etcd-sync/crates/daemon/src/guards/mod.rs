//! Changes the standby's guards before a session, and keeps them while this replica is the leader.
//!
//! The task that keeps them is independent of sessions, because the guards matter most while replication is paused or
//! the primary is down.

mod fault;
mod primary;
mod task;

use std::iter::successors;

use common_etcd::Error;
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::guards::GuardChange;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::guards::{GuardError, Guards, HeldLeases};
use etcd_sync_pair::saved::write::SYNCHRONIZER;
use tokio::task::JoinSet;
use tracing::info;

use self::task::SessionGuards;
use crate::Daemon;
use crate::drive::{SessionOutcome, restart};

impl Daemon {
    /// Starts the task at the beginning of a term, from the standby's record alone.
    pub(super) fn resume_guards(&mut self, fence: &Fence) {
        self.start_guard_task(fence, None);
    }

    /// Restarts the task if the encryption keys were reloaded, because no session starts while the primary is down.
    pub(super) fn renew_guard_keys(&mut self, fence: &Fence) {
        if std::mem::take(&mut self.guard_task_has_old_keys) {
            self.resume_guards(fence);
        }
    }

    /// Makes the change, for a session that begins in `phase`. `recorded` are the rules of the stored checkpoint.
    pub(super) async fn change_guards(
        &mut self,
        fence: &Fence,
        change: &GuardChange,
        recorded: Option<&PodRules>,
        phase: Phase,
    ) -> Result<(), SessionOutcome> {
        if !self.scope.has_kubernetes() {
            return Ok(());
        }
        let pair = &self.pair();
        let encryption = &self.encryption.clone();
        let scope = &change.apply(&self.scope);
        let guards = Guards::new(&pair.standby, &pair.keys, encryption, scope);
        let leads = &fence.leads_standby();
        guards.record_origins(scope, leads).await.map_err(outcome)?;
        // Replace the task, because each session has its own rules, a new client of the primary and the current keys.
        self.guard_task.shutdown().await;
        let is_set = guards.set_objects(scope, leads).await;
        let rules = change.rules.clone();
        let must_wake = recorded.is_some_and(|recorded| *recorded != rules) && !rules.is_restarting;
        self.start_guard_task(fence, Some(SessionGuards { rules, primary: self.primary_cluster, must_wake }));
        is_set.map_err(outcome)?;
        guards.begin_hiding(scope, &change.hiding, leads).await.map_err(outcome)?;
        if !change.hiding.definitions.is_empty() {
            // This session has read the waiting objects already, and would copy the CRDs again.
            return Err(restart("CRDs have begun to wait"));
        }
        if recorded != Some(&change.rules) {
            log_rules(&change.rules);
        }
        let removal = &Removal { removed: change.hiding.keys.iter().cloned().collect(), ..Removal::default() };
        let is_standby = &is_standby(&pair.keys);
        Box::pin(Dependents { pair, scope, encryption }.save(removal, is_standby, SYNCHRONIZER))
            .await
            .map_err(failure)?;
        let leases = HeldLeases::OfPrimary(&pair.primary);
        if change.ends_pods {
            guards.set(scope, leases, leads).await.map_err(outcome)?;
        } else if phase != Phase::Streaming {
            // The copy may bring the workload of a controller that has no hold yet.
            guards.keeper(scope, leads).hold_controllers(leases).await.map_err(outcome)?;
        }
        Ok(())
    }

    fn start_guard_task(&mut self, fence: &Fence, session: Option<SessionGuards>) {
        self.guard_task = JoinSet::from_iter([Box::pin(self.task_context(fence).keep_guards(session))]);
    }
}

fn log_rules(rules: &PodRules) {
    if rules.is_restarting {
        info!("blocking all copied pods on the standby until its objects are in place");
    } else if rules.has_block() {
        let run_namespaces = rules.run_namespaces.join(",");
        info!(run_namespaces, "blocking copied pods on the standby until the promotion");
    } else {
        info!("all copied pods run on the standby");
    }
}

pub(super) fn failure(error: impl std::error::Error + 'static) -> SessionOutcome {
    let mut causes = successors(error.source(), |cause| cause.source());
    match causes.find_map(|cause| cause.downcast_ref::<Error>()) {
        Some(cause) => SessionOutcome::Failed(cause.clone()),
        None => SessionOutcome::Paused(PauseReason::Failed, common_text::causes(&error)),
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
        GuardError::NoSpace(_) => failure(error),
        GuardError::PodsRunning(_) => SessionOutcome::Paused(PauseReason::PodsRunning, error.to_string()),
        // The next session finds out whether the role or the leader has changed.
        GuardError::Fenced => restart("the guards could not be written"),
        GuardError::Contended => restart("other clients keep changing the objects of the guards"),
    }
}
