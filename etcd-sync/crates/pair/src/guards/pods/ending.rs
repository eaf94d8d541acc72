//! Ends the pods that the block would refuse, so that no program sees its objects disappear.

use std::time::Duration;

use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::pods::{PodList, UnwantedPod};
use futures_util::{StreamExt, TryStreamExt};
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
/// The time that a kubelet gets in addition to the grace period, and after the last pod that has ended.
const KUBELET_MARGIN: Duration = Duration::from_secs(20);
/// Passes in which other clients may change the Pods that are being deleted.
const TRIES: usize = 5;
/// The batches that are written while the next ones are read.
const WRITES_AT_ONCE: usize = 8;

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
        let mut fewest = u64::MAX;
        // The agents of the network and the storage end last, because a kubelet needs them to end the other pods.
        let mut ends_agents = false;
        while self.has_api_server().await? {
            let began = Instant::now();
            let is_due = move |pod: &UnwantedPod| ends_agents || !pod.is_node_agent();
            let write = |pod: &UnwantedPod| pod.graceful_deletion(keyring, now_ms());
            let (pods, _) = Pods { census: None, ..*self }.change_each(fence, is_due, write).await?;
            if pods.is_empty() && ends_agents {
                return Ok(());
            } else if pods.is_empty() {
                ends_agents = true;
                deadline = None;
                fewest = u64::MAX;
                continue;
            }
            if let Some(name) = pods.unreadable {
                return Err(GuardError::UnreadablePod(name));
            }
            // The time counts from the end of a pass, which takes minutes in a large cluster.
            let deadline = deadline.get_or_insert_with(|| {
                info!(pods = pods.count, first = pods.first.first(), "waiting for the standby's copied pods to end");
                Instant::now() + Duration::from_secs(pods.grace_seconds.min(GRACE_SECONDS_MAX)) + KUBELET_MARGIN
            });
            if pods.count < fewest {
                fewest = pods.count;
                *deadline = (Instant::now() + KUBELET_MARGIN).max(*deadline);
            }
            if began >= *deadline {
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
        Err(GuardError::PodsRunning(Pods { census: None, ..*self }.unwanted().await?))
    }

    pub(in crate::guards) async fn has_api_server(&self) -> Result<bool, GuardError> {
        Ok(api_servers::is_running(self.etcd, self.scope, self.encryption, 0).await?)
    }

    /// Applies a write to each unwanted pod that is due. Returns these pods, and `false` if another client has changed one first.
    async fn change_each(
        &self,
        fence: &[Compare],
        is_due: impl Fn(&UnwantedPod) -> bool + Sync,
        write: impl Fn(&UnwantedPod) -> Option<Op> + Sync,
    ) -> Result<(PodList, bool), GuardError> {
        let mut list = PodList::default();
        let commit = |mut batch: Vec<UnwantedPod>| {
            batch.retain(&is_due);
            batch.iter().for_each(|pod| list.add(pod));
            let change = |pod: &UnwantedPod| Some(Change::if_unchanged(pod.revision(), write(pod)?));
            commit_each(self.etcd, fence, batch.iter().filter_map(change).collect())
        };
        let batches = self.all_unwanted().err_into::<GuardError>();
        let mut commits = batches.map_ok(commit).try_buffer_unordered(WRITES_AT_ONCE).boxed();
        let mut is_complete = true;
        while let Some(is_applied) = commits.try_next().await? {
            is_complete &= is_applied;
        }
        drop(commits);
        Ok((list, is_complete))
    }
}
