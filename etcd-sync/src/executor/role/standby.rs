//! Makes a cluster that was the primary a standby, which acts on nothing outside itself.

use std::slice::from_ref;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use common_etcd::WriteError;
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_pair::link::gate::Gates;
use etcd_sync_pair::link::holds::{HoldError, Keeper};
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::role_change::{Committed, commit, migrated};
use etcd_sync_state::role_change::RoleChange;
use etcd_sync_state::snapshot::ClusterSnapshot;
use tracing::warn;

use super::with_retries;

/// The operation for `pair.standby`, which was the primary.
#[derive(Clone, Copy)]
pub struct BecomeStandby<'a> {
    pub config: &'a Config,
    pub pair: &'a Pair,
    pub encryption: &'a Encryption,
    /// The link holds the standby's controllers.
    pub is_passive: bool,
}

impl BecomeStandby<'_> {
    /// Migrates the roles of an earlier release. Returns the snapshot that guards all writes until the role changes.
    pub async fn prepare(&self, decided: &ClusterSnapshot) -> Result<ClusterSnapshot> {
        let prepared = migrated(&self.pair.standby, &self.pair.keys, decided).await?;
        prepared.ok_or_else(|| anyhow!("another client changed this cluster's role"))
    }

    /// Changes the role, unless the cluster differs from the snapshot of [`BecomeStandby::prepare`].
    pub async fn commit(&self, prepared: &ClusterSnapshot, change: &RoleChange) -> Result<Committed> {
        match commit(&self.pair.standby, prepared, change).await {
            Ok(committed) => Ok(committed),
            Err(WriteError::NotApplied(error)) => Err(error).context("the role could not be changed"),
            Err(WriteError::Unknown(error)) => Err(error).context(
                "the role change may not have been applied. Check `etcd-sync status`, then run this command again",
            ),
        }
    }

    /// Sets the gate while `guard` is true. On a passive link, also holds the controllers, and waits until they have
    /// stepped down.
    pub async fn stop_controllers(&self, guard: Compare) -> Result<()> {
        let BecomeStandby { config, pair, encryption, is_passive } = *self;
        let gates = Gates::new(&pair.standby, &pair.keys, encryption, &config.scope);
        match with_retries(|| Box::pin(gates.set(from_ref(&guard)))).await {
            // A link can run without the keys, and its rejoin must then work too.
            Err(error @ HoldError::UnencryptableGate) => {
                warn!(%error, "the new standby has no gate kube-public/etcd-sync");
            }
            Err(error) => return Err(error).context("the gate of the new standby cannot be set"),
            Ok(_) => {}
        }
        if !is_passive {
            return Ok(());
        }
        let hold = || async {
            let scope = Arc::clone(&config.scope);
            let mut keeper =
                Keeper::new(pair.standby.clone(), pair.keys.clone(), scope, encryption.clone(), vec![guard.clone()]);
            Box::pin(keeper.hold_former_primary(&pair.primary)).await
        };
        with_retries(hold).await.map(drop).context("the controllers of the new standby cannot be held")
    }
}
