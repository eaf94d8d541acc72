//! Makes a cluster that was the primary a standby, which acts on nothing outside itself.

use std::slice::from_ref;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use common_etcd::{Etcd, WriteError};
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::guards::gate::Gates;
use etcd_sync_pair::guards::holds::{GuardError, Holds, Keeper};
use etcd_sync_pair::guards::pods::Pods;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role_change::{Committed, commit, migrated};
use tracing::warn;

use super::with_retries;

/// The operation for `pair.standby`, which was the primary.
#[derive(Clone, Copy)]
pub struct BecomeStandby<'a> {
    pub config: &'a Config,
    pub pair: &'a Pair,
    pub encryption: &'a Encryption,
    /// The guards with which the standby begins.
    pub guards: &'a Guards,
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

    /// Sets the gate while `guard` is true. On a passive link, also ends the copied pods and holds the controllers. It
    /// returns when no program that could miss its objects acts any more.
    pub async fn stop_programs(&self, guard: Compare) -> Result<()> {
        let guard = from_ref(&guard);
        let scope = self.guards.apply(&self.config.scope);
        let pods = Pods { etcd: &self.pair.standby, scope: &scope, encryption: self.encryption };
        self.set_gate_and_block(pods, guard).await?;
        if self.guards.mode.is_acting() {
            // The demotion has set holds if the link was passive then.
            let holds = Holds { etcd: pods.etcd, keys: &self.pair.keys, encryption: pods.encryption };
            let released = with_retries(|| Box::pin(holds.release(guard))).await;
            return released.map(drop).context("the holds of the new standby cannot be released");
        }
        let hold = || async { Box::pin(self.keeper(guard).hold_former_primary(&self.pair.primary)).await };
        let (held, ended) = tokio::join!(with_retries(hold), with_retries(|| Box::pin(pods.end(guard))));
        held.context("the controllers of the new standby cannot be held")?;
        ended.context("the pods of the new standby have not ended")
    }

    /// Like [`BecomeStandby::stop_programs`], for a cluster whose objects stay live for now. It does not wait.
    pub(super) async fn guard_stopped(&self, guard: Compare) -> Result<()> {
        let guard = from_ref(&guard);
        let scope = self.guards.apply(&self.config.scope);
        let pods = Pods { etcd: &self.pair.standby, scope: &scope, encryption: self.encryption };
        self.set_gate_and_block(pods, guard).await?;
        if self.guards.mode.is_acting() {
            return Ok(());
        }
        let hold = || async { Box::pin(self.keeper(guard).hold_stopped_primary(&self.pair.primary)).await };
        with_retries(hold).await.context("the controllers cannot be held")?;
        with_retries(|| Box::pin(pods.void(guard))).await.context("the Pods cannot be deleted")
    }

    async fn set_gate_and_block(&self, pods: Pods<'_>, guard: &[Compare]) -> Result<()> {
        let gates = Gates::new(pods.etcd, &self.pair.keys, pods.encryption, pods.scope);
        match with_retries(|| Box::pin(gates.set(guard))).await {
            // A link can run without the keys, and its rejoin must then work too.
            Err(error @ GuardError::UnencryptableGate) => {
                warn!(%error, "the new standby has no gate kube-public/etcd-sync");
            }
            Err(error) => return Err(error).context("the gate of the new standby cannot be set"),
            Ok(_) => {}
        }
        let applied = with_retries(|| Box::pin(pods.apply_block(guard))).await;
        applied.map(drop).context("the pods of the new standby cannot be blocked")
    }

    fn keeper(&self, guard: &[Compare]) -> Keeper {
        let Pair { standby, keys, .. } = self.pair;
        Keeper::new(
            standby.clone(),
            keys.clone(),
            Arc::clone(&self.config.scope),
            self.encryption.clone(),
            guard.to_vec(),
        )
    }
}

/// The pods that end when `etcd` gets these guards, for a plan.
pub async fn ending_pods(config: &Config, etcd: &Etcd, encryption: &Encryption, guards: &Guards) -> Result<PodList> {
    if !guards.pods.has_block() {
        return Ok(PodList::default());
    }
    let pods = Pods { etcd, scope: &guards.apply(&config.scope), encryption };
    Box::pin(pods.unwanted()).await.context("the pods that would end cannot be read")
}
