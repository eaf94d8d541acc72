//! The task that keeps all guards of a standby, and removes a gate that a promotion has left.

mod holds;

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_pair::guards::{GuardError, Guards};
use etcd_sync_pair::pair::Pair;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use self::holds::HoldLoop;
use crate::context::TaskContext;

/// Time between two checks that the gate and the block are unchanged.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two readings of the namespaces, which the block names if they are exempt.
const NAMESPACES_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two searches for expired trial pods.
const TRIAL_PODS_INTERVAL: Duration = Duration::from_secs(20);

/// The guards of a session, which apply before its checkpoint is stored.
pub(super) struct SessionGuards {
    pub rules: PodRules,
    pub primary: ClusterId,
    /// The rules allow pods that were refused.
    pub must_wake: bool,
}

/// The time of the last full check, and the objects that it found correct.
type Checked = Option<(Instant, Vec<KeyValue>)>;

impl TaskContext {
    /// Without a session, the task follows the standby's record.
    pub(super) async fn keep_guards(self, session: Option<SessionGuards>) {
        let session = session.as_ref();
        if !self.scope.has_kubernetes() {
            return self.health.set(|state| state.holds = Some(0));
        }
        tokio::join!(
            self.keep_objects(session),
            Box::pin(self.keep_holds(session)),
            Box::pin(self.wake_workloads(session)),
            Box::pin(self.delete_trial_pods())
        );
    }

    fn guards(&self) -> Guards<'_> {
        Guards::new(&self.pair.standby, &self.pair.keys, &self.encryption, &self.scope)
    }

    /// Whether a session has accepted these settings. Until then, they may await the operator's decision, and only a
    /// session looks for the workloads that they would stop.
    fn is_current(&self, checkpoint: &Checkpoint) -> bool {
        checkpoint.pods.is_decided && self.scope.matches(&checkpoint.scope)
    }

    /// Keeps the holds from the moment at which the cluster is a standby with a checkpoint or a session.
    async fn keep_holds(&self, session: Option<&SessionGuards>) {
        let primary = loop {
            if let Some(session) = session {
                break Some(session.primary);
            }
            match self.read_record().await {
                // Without a current checkpoint, no hold is added, but those that are in place must not expire.
                Ok([role, Some(stored)]) if Role::of_key(role.as_ref()) == Role::Standby => {
                    let checkpoint = Checkpoint::read(Some(&stored)).known().filter(|found| self.is_current(found));
                    break checkpoint.map(|checkpoint| checkpoint.primary);
                }
                Ok(_) => return,
                Err(error) => debug!(%error, "cannot read whether the pair has holds"),
            }
            sleep(INTERVAL).await;
        };
        let keeper = self.guards().keeper(&self.scope, &self.fence.leads_standby());
        HoldLoop { keeper, task: self }.run(primary).await;
    }

    async fn wake_workloads(&self, session: Option<&SessionGuards>) {
        let Some(session) = session.filter(|session| session.must_wake) else { return };
        self.guards().wake_workloads(&self.scope, &session.rules, &self.fence.leads_standby()).await;
    }

    async fn delete_trial_pods(&self) {
        loop {
            sleep(TRIAL_PODS_INTERVAL).await;
            if let Err(error) = self.guards().delete_expired_trial_pods(&self.scope, &self.fence.leads_standby()).await
            {
                debug!(%error, "cannot delete the trial pods that a drill has left");
            }
        }
    }

    async fn keep_objects(&self, session: Option<&SessionGuards>) {
        let mut checked = None;
        let mut logged = None;
        loop {
            match Box::pin(self.check_guards(session, &mut checked)).await {
                // The term ends after a promotion.
                Ok(()) | Err(GuardError::Fenced) => logged = None,
                // The election and the sessions report an etcd that does not answer.
                Err(GuardError::Etcd(error)) if error.is_transient() => debug!(%error, "cannot check the guards"),
                Err(error) => {
                    if logged.replace(error.to_string()) != logged {
                        warn!(%error, "cannot keep the standby's gate and pod block; retrying");
                    }
                }
            }
            sleep(INTERVAL).await;
        }
    }

    async fn check_guards(&self, session: Option<&SessionGuards>, checked: &mut Checked) -> Result<(), GuardError> {
        let [role, checkpoint] = self.read_record().await?;
        let checkpoint = Checkpoint::read(checkpoint.as_ref());
        match (Role::of_key(role.as_ref()), session) {
            (Role::Primary, _) => self.remove_old_gate(StandbyRevision(role.map_or(0, |role| role.mod_revision))).await,
            (_, Some(session)) => self.restore_guards(Some(&session.rules), checked).await,
            // The first attempt at a session raises the format.
            (Role::Standby, None) if checkpoint.has_earlier_format() => Ok(()),
            (Role::Standby, None) => {
                let checkpoint = checkpoint.known().filter(|found| self.is_current(found));
                self.restore_guards(checkpoint.as_ref().map(|checkpoint| &checkpoint.pods), checked).await
            }
            (Role::None | Role::Demoted { .. } | Role::Other(_), None) => Ok(()),
        }
    }

    /// Restores the gate and the block. Without `rules`, the block stays as it was found.
    async fn restore_guards(&self, rules: Option<&PodRules>, checked: &mut Checked) -> Result<(), GuardError> {
        let guards = self.guards();
        let found = guards.stored_objects().await?;
        let is_correct = |(at, correct): &(Instant, _)| *correct == found && at.elapsed() < NAMESPACES_INTERVAL;
        if self.quota.is_exhausted() || checked.as_ref().is_some_and(is_correct) {
            return Ok(());
        }
        let fence = &self.fence.leads_standby();
        let has_written = match rules {
            Some(rules) => guards.restore(&guards.scope_for(&self.scope, rules).await?, fence).await?,
            None => {
                let known = checked.as_ref().map_or(&[][..], |(_, objects)| objects);
                guards.restore_deleted(known, fence).await? | guards.write_gates(&self.scope, fence).await?
            }
        };
        if has_written {
            info!(
                "wrote the gate or the pod block again, because it was changed or the exempt namespaces have changed"
            );
        } else {
            *checked = Some((Instant::now(), found));
        }
        Ok(())
    }

    /// A promotion by hand leaves the gate. A newer one is intended: an operator sets it on a former primary until the
    /// rejoin.
    async fn remove_old_gate(&self, promoted_at: StandbyRevision) -> Result<(), GuardError> {
        let Pair { standby, keys, .. } = &self.pair;
        let guards = self.guards();
        if !guards.has_gate_from_before(promoted_at).await? || guards.read().await?.stops_programs() {
            return Ok(());
        }
        if standby.count(&KeyRange::prefix(&keys.waiting_prefix)).await?.0 == 0 {
            guards.lift(&[is_primary(keys), Compare::absent(keys.open_run.clone())]).await?;
            info!("removed the gate kube-public/etcd-sync, because this cluster is the primary");
        }
        Ok(())
    }

    /// The role and the checkpoint.
    async fn read_record(&self) -> Result<[Option<KeyValue>; 2], Error> {
        let Pair { standby, keys, .. } = &self.pair;
        let mut found = standby.get_all([keys.role.clone(), keys.checkpoint.clone()]).await?.gets.into_iter();
        Ok([found.next().flatten(), found.next().flatten()])
    }
}
