//! Wakes the workload controllers after the block is lifted. They retry a refused pod after up to 1,000 seconds, but
//! at once when their object is written, even unchanged.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use common_etcd::Error;
use common_text::first;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::waiting::WEBHOOK_DIRECTORIES;
use etcd_sync_core::object::{header, pod};
use etcd_sync_core::scope::pods::{NamespacePods, PODS, WORKLOADS};
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::waking::Waking;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::Pods;
use crate::cluster::read::get_existing;
use crate::cluster::space::{SpaceBudget, growth_by};
use crate::guards::GuardError;
use crate::guards::holds::commit_each;

/// The pause before the first round, because an API server reloads its policies once a second.
const PAUSE_FIRST: Duration = Duration::from_millis(1_200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The time limit while no workload has got a pod, as when no controller runs.
const TIMEOUT_WITHOUT_PODS: Duration = Duration::from_secs(10);
/// The time limit for the backends of webhooks to start.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of workloads that a message names.
const NAMED_MAX: usize = 5;
/// Workloads that are written at once.
const WRITES_AT_ONCE: usize = 25;

impl Pods<'_> {
    /// Wakes the controllers of the workloads that may have pods now, and have none. It repeats that until a new pod
    /// proves that the API server has lifted the block. With webhooks it goes on, because they refuse pods until their
    /// own have started. A failure is only logged, because the controllers also retry by themselves.
    pub(in crate::guards) async fn wake_workloads(&self, fence: &[Compare]) {
        const ADVICE: &str = "On a primary, `etcd-sync activate` wakes their controllers again";
        match Box::pin(self.wake_in_rounds(fence)).await {
            Ok(left) if left.is_empty() => {}
            Ok(left) => {
                let workloads = first(&left, left.len() as u64, NAMED_MAX);
                warn!(
                    workloads,
                    "some workloads have no pod yet. Their events give the reason, such as a webhook that refuses the \
                     pods of its own backend. {ADVICE}"
                );
            }
            Err(error) if matches!(error.downcast_ref(), Some(GuardError::Fenced)) => {}
            Err(error) => warn!(%error, "pods may start up to 17 minutes late. {ADVICE}"),
        }
    }

    /// Returns the workloads that have no pod when a time limit is reached.
    async fn wake_in_rounds(&self, fence: &[Compare]) -> Result<Vec<String>> {
        // kube-controller-manager does not outlive its API server, and starts without back-off.
        if !self.has_api_server().await? {
            return Ok(Vec::new());
        }
        let began = Instant::now();
        let space = &SpaceBudget::for_promotion(self.etcd);
        let mut waking = Waking::default();
        let mut left = self.without_pods().await?;
        // Nothing is written before the API servers have reloaded their policies.
        waking.round(&left.keys().cloned().collect());
        while !left.is_empty() {
            sleep((began.elapsed() / 4).clamp(PAUSE_FIRST, PAUSE_MAX)).await;
            left = self.without_pods().await?;
            let chosen = waking.round(&left.keys().cloned().collect());
            if began.elapsed() >= if waking.has_progressed() { TIMEOUT } else { TIMEOUT_WITHOUT_PODS } {
                // The probes may have missed those that are admitted.
                self.wake(left.values().cloned().collect(), space, fence).await?;
                break;
            }
            self.wake(chosen.iter().map(|uid| left[uid].clone()).collect(), space, fence).await?;
            if waking.has_progressed() && !self.has_webhooks().await? {
                return Ok(Vec::new());
            }
        }
        Ok(left.values().map(|key| printable(key)).collect())
    }

    /// Writes the workloads with these keys again, unchanged.
    async fn wake(&self, keys: Vec<Bytes>, space: &SpaceBudget<'_>, fence: &[Compare]) -> Result<()> {
        for some in keys.chunks(WRITES_AT_ONCE) {
            let workloads = get_existing(self.etcd, some.to_vec(), 0).await?;
            space.admit(growth_by(&workloads)).await?;
            let rewrite = |KeyValue { key, value, mod_revision, lease, .. }| {
                Change::if_unchanged(mod_revision, Op::Put { key, value, lease })
            };
            // Another client's write wakes the controller too.
            commit_each(self.etcd, fence, workloads.into_iter().map(rewrite).collect()).await?;
        }
        Ok(())
    }

    /// The keys of the workloads that want a pod and have none, by UID.
    async fn without_pods(&self) -> Result<BTreeMap<String, Bytes>, Error> {
        let keyring = &self.encryption.keyring;
        let mut owners = HashSet::new();
        let mut pods = self.batches(PODS, may_run);
        while let Some(batch) = pods.next().await? {
            let headers = batch.iter().filter_map(|pod| content::header(keyring, pod)).filter(|pod| !pod.deleting);
            owners.extend(headers.flat_map(|pod| pod.owners).map(|owner| owner.uid));
        }
        let lacks_pods = |stored: &KeyValue| {
            let plain = keyring.decrypt(&stored.key, &stored.value).ok()?;
            let header = header(&plain).ok()?;
            (pod::wants_pods(&header, &plain) && !owners.contains(&header.uid)).then_some(header.uid)
        };
        let mut found = BTreeMap::new();
        for directory in WORKLOADS {
            let mut workloads = self.batches(directory, may_run);
            while let Some(batch) = workloads.next().await? {
                let with_key = |stored: &KeyValue| Some((lacks_pods(stored)?, Bytes::copy_from_slice(&stored.key)));
                found.extend(batch.iter().filter_map(with_key));
            }
        }
        Ok(found)
    }

    async fn has_webhooks(&self) -> Result<bool, Error> {
        for range in WEBHOOK_DIRECTORIES.iter().flat_map(|directory| self.scope.ranges_below(directory)) {
            if self.etcd.count(&range).await?.0 > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether a key is in a synchronized namespace that the block does not cover now.
fn may_run(scope: &Scope, key: &[u8]) -> bool {
    scope.prefix_and_namespace(key).is_some_and(|(prefix, namespace)| {
        scope.namespace_pods(prefix, namespace) != NamespacePods::Local && !scope.blocks_pods(prefix, namespace)
    })
}
