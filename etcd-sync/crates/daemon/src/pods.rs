//! Keeps the standby's pod block while this replica is the leader, and ends the pods before objects begin to wait.
//!
//! As with the holds, the task is independent of sessions, so it also runs during a pause and an outage of the primary.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::Etcd;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::guards::holds::GuardError;
use etcd_sync_pair::guards::pods::{PodBlock, Pods};
use etcd_sync_pair::record::snapshot::read_snapshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use crate::Daemon;
use crate::holds::Upcoming;
use crate::quota::QuotaGuard;

/// Time between two checks that the block is unchanged.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two readings of the namespaces, which the block names if they are exempt.
const NAMESPACES_INTERVAL: Duration = Duration::from_secs(5);

struct BlockTask {
    standby: Etcd,
    fence: Fence,
    scope: Arc<Scope>,
    encryption: Encryption,
    quota: QuotaGuard,
}

impl Upcoming {
    /// Whether the session only records that a block follows, so that no earlier release can promote the standby with it.
    fn announces_block(&self) -> bool {
        self.guards.pods.has_block() && self.recorded.as_ref().is_some_and(|recorded| !recorded.pods.has_block())
    }
}

impl Daemon {
    /// Starts the task at the beginning of a term, from the standby's record alone.
    pub(super) fn resume_pod_block(&mut self, fence: &Fence) {
        self.block_task = JoinSet::from_iter([self.block_task(fence).resume()]);
    }

    /// Sets, changes or lifts the block as the session's guards require.
    pub(super) async fn prepare_pod_block(&mut self, fence: &Fence, session: &Upcoming) -> Result<(), GuardError> {
        let had_block = session.recorded.as_ref().is_some_and(|recorded| recorded.pods.has_block());
        let has_block = session.guards.pods.has_block();
        if session.announces_block() || session.recorded.as_ref().is_some_and(|recorded| recorded.mode.is_acting()) {
            return Ok(());
        }
        self.block_task.shutdown().await;
        let scope = session.guards.apply(&self.scope);
        let pods = Pods { etcd: &self.standby, scope: &scope, encryption: &self.encryption };
        let applied = pods.apply_block(&fence.leads_standby()).await;
        let has_block_changed =
            had_block && session.recorded.as_ref().is_some_and(|old| old.pods != session.guards.pods);
        let must_wake = has_block_changed && !session.guards.pods.is_restarting;
        self.block_task = JoinSet::from_iter([self.block_task(fence).run(session.guards.clone(), must_wake)]);
        if applied? {
            let run_namespaces = session.guards.pods.limited_to().map(|patterns| patterns.join(","));
            match (has_block, session.guards.pods.is_restarting) {
                (true, true) => info!("blocking all copied pods on the standby until its objects are in place"),
                (true, false) => info!(run_namespaces, "blocking copied pods on the standby until the promotion"),
                (false, _) => info!("lifted the pod block, so copied pods run on the standby"),
            }
        }
        Ok(())
    }

    /// Ends the pods that the block refuses, if the session's copy is the first one under this block.
    pub(super) async fn end_pods(&self, fence: &Fence, session: &Upcoming) -> Result<(), GuardError> {
        let Guards { mode, pods: rules } = &session.guards;
        let is_due = match session.phase {
            Phase::FirstSync => rules.has_block(),
            Phase::Resync => rules.is_restarting,
            Phase::Streaming => false,
        };
        if !is_due || !mode.is_passive() || session.announces_block() {
            return Ok(());
        }
        let scope = &session.guards.apply(&self.scope);
        Pods { etcd: &self.standby, scope, encryption: &self.encryption }.end(&fence.leads_standby()).await
    }

    fn block_task(&self, fence: &Fence) -> BlockTask {
        BlockTask {
            standby: self.standby.clone(),
            fence: fence.clone(),
            scope: Arc::clone(&self.scope),
            encryption: self.encryption.clone(),
            quota: self.quota.clone(),
        }
    }
}

impl BlockTask {
    async fn resume(self) {
        loop {
            match read_snapshot(&self.standby, &self.fence.keys).await {
                Ok(record) => {
                    // The checkpoint of a promoted cluster does not have the guards that an undo will set.
                    let is_standby = record.role() == Role::Standby;
                    let Some(checkpoint) = record.checkpoint.known().filter(|_| is_standby) else { return };
                    return self.run(Guards::of(&checkpoint), false).await;
                }
                Err(error) => debug!(%error, "cannot read whether the pair has a pod block"),
            }
            sleep(INTERVAL).await;
        }
    }

    /// Keeps the block of `guards` while the cluster is a standby.
    async fn run(self, guards: Guards, must_wake: bool) {
        let scope = &guards.apply(&self.scope);
        let pods = Pods { etcd: &self.standby, scope, encryption: &self.encryption };
        let guard = self.fence.leads_standby();
        let wake = async {
            if must_wake {
                pods.wake_workloads(&guard).await;
            }
        };
        let keep = async {
            if !guards.mode.is_acting() {
                self.keep(pods).await;
            }
        };
        tokio::join!(wake, keep);
    }

    async fn keep(&self, pods: Pods<'_>) {
        let mut checked = None;
        let mut logged = None;
        loop {
            sleep(INTERVAL).await;
            if self.quota.is_exhausted() {
                continue;
            }
            match self.check(pods, &mut checked).await {
                // The term ends after a promotion, and the mark of an uninstall hook expires.
                Ok(()) | Err(GuardError::Fenced) => logged = None,
                // The election and the sessions report an etcd that does not answer.
                Err(GuardError::Etcd(error)) if error.is_transient() => debug!(%error, "cannot check the pod block"),
                Err(error) => {
                    if logged.replace(error.to_string()) != logged {
                        warn!(%error, "cannot keep the standby's pods blocked; retrying");
                    }
                }
            }
        }
    }

    /// `checked` has the time of the last full check, and the objects that it found correct.
    async fn check(&self, pods: Pods<'_>, checked: &mut Option<(Instant, Vec<KeyValue>)>) -> Result<(), GuardError> {
        let found = PodBlock::new(pods.etcd, pods.scope).read().await?;
        if checked.as_ref().is_some_and(|(at, correct)| *correct == found && at.elapsed() < NAMESPACES_INTERVAL) {
            return Ok(());
        }
        let mut guard = self.fence.leads_standby();
        guard.push(Compare::absent(self.fence.keys.gate_removed.clone()));
        if pods.apply_block(&guard).await? {
            info!("wrote the pod block again, because it was changed or the exempt namespaces have changed");
        } else {
            *checked = Some((Instant::now(), found));
        }
        Ok(())
    }
}
