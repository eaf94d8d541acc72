//! Looks for pods that run on a standby in spite of its pod block.

use std::time::{Duration, Instant};

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::situation::Defect;
use etcd_sync_model::snapshot::ClusterSnapshot;

use crate::guards::Guards;

/// A server reuses a result for this time.
const CACHE_TTL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct UnwantedPodsCache {
    last: Option<(Instant, Option<Defect>)>,
}

impl UnwantedPodsCache {
    /// The defect of a standby that has, or may have, a pod that its block should refuse.
    pub(super) async fn read(
        &mut self,
        standby: &Etcd,
        keys: &StateKeys,
        record: &ClusterSnapshot,
        scope: &Scope,
        encryption: impl Fn() -> Encryption,
    ) -> Result<Option<Defect>, Error> {
        if scope.kubernetes_prefixes().next().is_none() {
            return Ok(None);
        }
        if let Some((_, found)) = self.last.filter(|(read_at, _)| read_at.elapsed() < CACHE_TTL) {
            return Ok(found);
        }
        let Some(checkpoint) = record.known_checkpoint() else { return Ok(None) };
        if !checkpoint.pods.is_decided {
            return Ok(Some(Defect::IncompleteGuards));
        }
        // During a change of the guards, the synchronizer itself ends the pods, or pauses.
        if checkpoint.pods.is_restarting || !checkpoint.pods.has_block() {
            return Ok(None);
        }
        // A Pod that cannot be decrypted counts as unwanted.
        let encryption = &encryption();
        let guards = Guards::new(standby, keys, encryption, scope);
        let scope = &guards.scope_for(scope, &checkpoint.pods).await?;
        let found = guards.pods(scope).has_unwanted().await?.then_some(Defect::BlockedPods);
        self.last = Some((Instant::now(), found));
        Ok(found)
    }
}
