//! Looks for pods that run on a standby in spite of its pod block.

use std::path::Path;
use std::time::{Duration, Instant};

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;

use crate::guards::pods::Pods;
use crate::record::snapshot::read_checkpoint;

/// A server reuses a result for this time.
const CACHE_TTL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct UnwantedPodsCache {
    last: Option<(Instant, bool)>,
}

impl UnwantedPodsCache {
    /// Whether the standby has a pod that its block would refuse.
    pub(super) async fn read(
        &mut self,
        standby: &Etcd,
        keys: &StateKeys,
        scope: &Scope,
        encryption_config: Option<&Path>,
    ) -> Result<bool, Error> {
        if scope.kubernetes_prefixes().next().is_none() {
            return Ok(false);
        }
        if let Some((_, found)) = self.last.filter(|(read_at, _)| read_at.elapsed() < CACHE_TTL) {
            return Ok(found);
        }
        let Some(checkpoint) = read_checkpoint(standby, keys).await?.known() else { return Ok(false) };
        // During a change of the guards, the synchronizer itself ends the pods, or pauses.
        if checkpoint.pods.is_restarting || !checkpoint.pods.has_block() {
            return Ok(false);
        }
        let scope = &Guards::of(&checkpoint).apply(scope);
        // A Pod that cannot be decrypted counts as unwanted.
        let encryption = &Encryption::load(encryption_config).unwrap_or_else(|_| Encryption::none());
        let found = !Pods { etcd: standby, scope, encryption }.unwanted().await?.is_empty();
        self.last = Some((Instant::now(), found));
        Ok(found)
    }
}
