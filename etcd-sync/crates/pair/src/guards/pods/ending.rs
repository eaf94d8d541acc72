//! Ends the pods that the block would refuse, so that no program sees its objects disappear.

use std::time::Duration;

use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::pods::{PodList, UnwantedPod, is_blocked};
use etcd_sync_core::scope::pods::PODS;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::Pods;
use crate::cluster::api_servers;
use crate::guards::GuardError;
use crate::guards::holds::commit_each;

/// The time until every API server obeys a new block. Each reloads its policies once a second.
const BLOCK_DELAY: Duration = Duration::from_secs(3);
/// The minimum pause between two readings of the pods.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The longest grace period that one attempt waits for.
const GRACE_SECONDS_MAX: u64 = 120;
/// The time that a kubelet gets in addition to the grace period.
const KUBELET_MARGIN: Duration = Duration::from_secs(20);
/// Passes in which other clients may change the Pods that are being deleted.
const TRIES: usize = 5;

impl Pods<'_> {
    /// Ends the unwanted pods while `fence` is true, and waits until they are gone. The block must be set. Without an
    /// API server, no kubelet can be told, so this is the same as [`Pods::void`].
    pub(in crate::guards) async fn end(&self, fence: &[Compare]) -> Result<(), GuardError> {
        if !self.scope.pod_rules().has_block() {
            return Ok(());
        }
        if !self.has_api_server().await? {
            return self.void(fence).await;
        }
        sleep(BLOCK_DELAY).await;
        let keyring = &self.encryption.keyring;
        let mut deadline = None;
        // The agents of the network and the storage end last, because a kubelet needs them to end the other pods.
        let mut ends_agents = false;
        while self.has_api_server().await? {
            let began = Instant::now();
            let is_due = move |pod: &UnwantedPod| ends_agents || !pod.is_node_agent();
            let (pods, _) = self.change_each(fence, is_due, |pod| pod.graceful_deletion(keyring, now_ms())).await?;
            if pods.is_empty() && ends_agents {
                return Ok(());
            } else if pods.is_empty() {
                ends_agents = true;
                deadline = None;
                continue;
            }
            if let Some(name) = pods.unreadable {
                return Err(GuardError::UnreadablePod(name));
            }
            let deadline = *deadline.get_or_insert_with(|| {
                info!(pods = pods.count, first = pods.first.first(), "waiting for the standby's copied pods to end");
                began + Duration::from_secs(pods.grace_seconds.min(GRACE_SECONDS_MAX)) + KUBELET_MARGIN
            });
            if began >= deadline {
                return Err(GuardError::PodsRunning(pods));
            }
            sleep(POLL_INTERVAL.max(began.elapsed())).await;
        }
        self.void(fence).await
    }

    /// Deletes the unwanted Pods of a cluster whose API servers are stopped. Their processes survive until an API
    /// server returns, but it then refuses their tokens.
    async fn void(&self, fence: &[Compare]) -> Result<(), GuardError> {
        for _ in 0..TRIES {
            let (pods, is_complete) = self.change_each(fence, |_| true, |pod| Some(pod.deletion())).await?;
            if !pods.is_empty() {
                info!(pods = pods.count, first = pods.first.first(), "deleted the Pods of copied workloads in etcd");
            }
            if is_complete {
                return Ok(());
            }
        }
        Err(GuardError::PodsRunning(self.unwanted().await?))
    }

    pub(in crate::guards) async fn has_api_server(&self) -> Result<bool, GuardError> {
        Ok(api_servers::is_running(self.etcd, self.scope, self.encryption, 0).await?)
    }

    /// Applies a write to each unwanted pod that is due. Returns these pods, and `false` if another client has changed one first.
    async fn change_each(
        &self,
        fence: &[Compare],
        is_due: impl Fn(&UnwantedPod) -> bool,
        write: impl Fn(&UnwantedPod) -> Option<Op>,
    ) -> Result<(PodList, bool), GuardError> {
        let mut list = PodList::default();
        let mut is_complete = true;
        let mut batches = self.batches(PODS, is_blocked);
        while let Some(mut batch) = batches.next_unwanted().await? {
            batch.retain(&is_due);
            batch.iter().for_each(|pod| list.add(pod));
            let change = |pod: &UnwantedPod| Some(Change::if_unchanged(pod.revision(), write(pod)?));
            let changes: Vec<Change> = batch.iter().filter_map(change).collect();
            is_complete &= commit_each(self.etcd, fence, changes).await?;
        }
        Ok((list, is_complete))
    }
}
