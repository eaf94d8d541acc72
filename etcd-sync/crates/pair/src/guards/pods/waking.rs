//! Wakes the workload controllers after the block is lifted. They retry a refused pod after up to 1,000 seconds, but
//! at once when their object is written, even unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use common_etcd::Etcd;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::waiting::WEBHOOK_DIRECTORIES;
use etcd_sync_core::object::pod::without_refusal;
use etcd_sync_model::workloads::Workload;
use etcd_sync_model::workloads::waking::Waking;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::Pods;
use crate::cluster::read::{get_existing, has_any};
use crate::cluster::space::{SpaceBudget, growth_by};
use crate::guards::GuardError;
use crate::guards::holds::commit_each;
use crate::workloads::WorkloadReader;

/// The pause before the first round, because an API server reloads its policies once a second.
const PAUSE_FIRST: Duration = Duration::from_millis(1_200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The time without a new pod after which the probes count as failed, as when no controller runs.
const PROBE_TIME: Duration = Duration::from_secs(10);
/// The time for the backends of webhooks to start, where no promotion starts them first.
const WEBHOOK_TIME: Duration = Duration::from_secs(120);
/// Workloads that are written at once.
const WRITES_AT_ONCE: usize = 500;

/// Wakes controllers in rounds, within the space that a promotion may use.
pub struct Waker<'a> {
    etcd: &'a Etcd,
    encryption: &'a Encryption,
    fence: &'a [Compare],
    /// `None` after a failure.
    space: Option<SpaceBudget<'a>>,
    waking: Waking,
    began: Instant,
    /// The time of the last round, and the controllers that lacked pods then.
    last_round: Option<(Instant, BTreeSet<String>)>,
    progressed_at: Instant,
    has_woken_all: bool,
}

impl<'a> Waker<'a> {
    /// Call this right after the block has changed.
    pub fn new(etcd: &'a Etcd, encryption: &'a Encryption, fence: &'a [Compare]) -> Self {
        Waker {
            etcd,
            encryption,
            fence,
            space: Some(SpaceBudget::for_promotion(etcd)),
            waking: Waking::default(),
            began: Instant::now(),
            last_round: None,
            progressed_at: Instant::now(),
            has_woken_all: false,
        }
    }

    /// Whether all controllers were woken, and none has got its pods for a while.
    pub fn is_exhausted(&self) -> bool {
        self.has_woken_all || self.space.is_none()
    }

    /// Wakes some of the controllers that lack pods, if a round is due. A failure is only logged, because they also retry
    /// by themselves.
    pub async fn wake(&mut self, lacking: &BTreeMap<String, &Workload>) {
        let keys = self.choose(lacking.keys().cloned().collect()).iter().map(|uid| lacking[uid].key.clone()).collect();
        let Some(space) = &self.space else { return };
        match self.rewrite(keys, space).await {
            Ok(()) => {}
            Err(GuardError::Fenced) => self.space = None,
            Err(error) => {
                warn!(%error, "pods may start up to 17 minutes late. On a primary, `etcd-sync activate` tries again");
                let is_transient = matches!(&error, GuardError::Etcd(error) if error.is_transient());
                if !is_transient {
                    self.space = None;
                }
            }
        }
    }

    fn choose(&mut self, lacking: BTreeSet<String>) -> Vec<String> {
        let pause = (self.began.elapsed() / 4).clamp(PAUSE_FIRST, PAUSE_MAX);
        if self.last_round.as_ref().is_some_and(|(at, _)| at.elapsed() < pause) {
            return Vec::new();
        }
        let chosen = self.waking.round(&lacking);
        // Nothing is written before the API servers have reloaded their policies.
        let Some((_, before)) = self.last_round.replace((Instant::now(), lacking.clone())) else { return Vec::new() };
        if !before.is_subset(&lacking) {
            self.progressed_at = Instant::now();
            self.has_woken_all = false;
        } else if self.progressed_at.elapsed() >= PROBE_TIME && !self.has_woken_all {
            self.has_woken_all = true;
            // The probes may have missed those that are admitted.
            return Vec::from_iter(lacking);
        }
        chosen
    }

    /// Writes the controllers with these keys again.
    async fn rewrite(&self, keys: Vec<Bytes>, space: &SpaceBudget<'_>) -> Result<(), GuardError> {
        let keyring = &self.encryption.keyring;
        let rewrite = |KeyValue { key, value, mod_revision, lease, .. }| {
            let edited = keyring.decrypt(&key, &value).ok().and_then(|plain| without_refusal(&plain));
            let value = edited.and_then(|plain| keyring.encrypt_like((&key, &value), &key, &plain)).unwrap_or(value);
            Change::if_unchanged(mod_revision, Op::Put { key, value, lease })
        };
        for some in keys.chunks(WRITES_AT_ONCE) {
            let workloads = get_existing(self.etcd, some.to_vec(), 0).await?;
            space.admit(growth_by(&workloads)).await?;
            // Another client's write wakes the controller too.
            commit_each(self.etcd, self.fence, workloads.into_iter().map(rewrite).collect()).await?;
        }
        Ok(())
    }
}

impl Pods<'_> {
    /// Wakes the controllers that may have pods now and lack them, for as long as that helps.
    pub(in crate::guards) async fn wake_workloads(&self, fence: &[Compare]) {
        if let Err(error) = Box::pin(self.wake_in_rounds(fence)).await {
            warn!(%error, "cannot read the workloads, so their pods may start up to 17 minutes late");
        }
    }

    async fn wake_in_rounds(&self, fence: &[Compare]) -> Result<(), GuardError> {
        // kube-controller-manager does not outlive its API server, and starts without back-off.
        if !self.has_api_server().await? {
            return Ok(());
        }
        let mut reader = WorkloadReader::new(self.etcd, self.encryption, self.scope.clone());
        let mut waker = Waker::new(self.etcd, self.encryption, fence);
        let webhooks = WEBHOOK_DIRECTORIES.map(|directory| self.scope.ranges_below(directory)).concat();
        let has_webhooks = has_any(self.etcd, webhooks).await?;
        let mut has_warned = false;
        loop {
            let workloads = reader.read().await?;
            let lacking = workloads.lacking_pods();
            if lacking.is_empty() || waker.space.is_none() {
                return Ok(());
            }
            if waker.is_exhausted() {
                let time_left = WEBHOOK_TIME.saturating_sub(waker.began.elapsed());
                let may_be_admitted = has_webhooks
                    && waker.waking.has_progressed()
                    && lacking.values().copied().any(may_wait_for_webhook);
                if !may_be_admitted || time_left.is_zero() {
                    return Ok(());
                }
                if !std::mem::replace(&mut has_warned, true) {
                    warn!(
                        workloads = lacking.len(),
                        "pods are missing, perhaps until the backend of a webhook runs. Their controllers are woken for \
                         up to {}s more",
                        time_left.as_secs()
                    );
                }
            }
            waker.wake(&lacking).await;
            sleep(PAUSE_FIRST).await;
        }
    }
}

/// Whether the status of a controller gives no other reason for its missing pods.
fn may_wait_for_webhook(workload: &Workload) -> bool {
    workload.refusal.is_empty() || workload.refusal.contains("webhook")
}
