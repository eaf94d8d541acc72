//! Makes a cluster that was the primary a standby, which acts on nothing outside itself.

use std::slice::from_ref;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use common_etcd::{Etcd, WriteError};
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::guards::Readers;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::guards::{Guards, HeldLeases};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::local_keys;
use etcd_sync_pair::record::role_change::{Committed, commit, migrated};

use crate::switch::retry::with_retries;

const NOT_STOPPED: &str = "the programs of the new standby have not stopped";

/// The operation for `pair.standby`, which was the primary.
#[derive(Clone, Copy)]
pub struct BecomeStandby<'a> {
    pub config: &'a Config,
    pub pair: &'a Pair,
    pub encryption: &'a Encryption,
    /// The rules with which the standby begins.
    pub rules: &'a PodRules,
}

impl BecomeStandby<'_> {
    /// Returns the snapshot that fences all writes until the role changes.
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

    /// Sets all guards while `fence` is true. It returns when no program that could miss its objects acts any more.
    pub async fn stop_programs(&self, fence: Compare) -> Result<()> {
        let BecomeStandby { config, pair, encryption, rules } = *self;
        if !config.scope.has_kubernetes() {
            return Ok(());
        }
        let guards = &Guards::new(&pair.standby, &pair.keys, encryption, &config.scope);
        let fence = from_ref(&fence);
        // The gate and the block must not depend on an answer of the primary.
        let set =
            || async { Box::pin(guards.set_objects(&guards.scope_for(&config.scope, rules).await?, fence)).await };
        with_retries(set).await.context(NOT_STOPPED)?;
        stop_programs(guards, &pair.primary, &config.scope, rules, fence).await
    }

    /// The programs that would miss objects, and that the operator has not allowed.
    pub async fn readers(&self) -> Result<Readers> {
        let BecomeStandby { config, pair, encryption, rules } = *self;
        let guards = &Guards::new(&pair.standby, &pair.keys, encryption, &config.scope);
        let read = async {
            let scope = guards.scope_beside(&pair.primary, &config.scope, rules).await?;
            guards.readers(&scope, &local_keys(&pair.standby, &pair.keys).await?).await
        };
        Box::pin(read).await.context("the permissions of the new standby's programs cannot be read")
    }

    /// Prepares the cluster for the waiting of the live objects with these keys, while `fence` is true.
    pub async fn begin_hiding(&self, keys: &[Bytes], fence: Compare) -> Result<()> {
        const NOT_BEGUN: &str = "the objects cannot begin to wait (none are lost; run this command again)";
        let BecomeStandby { config, pair, encryption, rules } = *self;
        let guards = &Guards::new(&pair.standby, &pair.keys, encryption, &config.scope);
        let scope = &guards.scope_for(&config.scope, rules).await.context(NOT_BEGUN)?;
        let hiding = &Box::pin(guards.plan_hiding(scope, keys.to_vec(), Vec::new())).await.context(NOT_BEGUN)?;
        ensure!(hiding.readers.0.is_empty(), "{}", hiding.readers);
        with_retries(|| Box::pin(guards.begin_hiding(scope, hiding, from_ref(&fence)))).await.context(NOT_BEGUN)
    }
}

/// Sets the remaining guards of a cluster that has the gate and the block, and that `primary` replaces.
pub(super) async fn stop_programs(
    guards: &Guards<'_>,
    primary: &Etcd,
    scope: &Scope,
    rules: &PodRules,
    fence: &[Compare],
) -> Result<()> {
    let set = || async {
        let scope = Box::pin(guards.scope_beside(primary, scope, rules)).await?;
        Box::pin(guards.record_origins(&scope, fence)).await?;
        Box::pin(guards.set(&scope, HeldLeases::OfBoth(primary), fence)).await
    };
    with_retries(set).await.context(NOT_STOPPED)
}

/// The pods that end when the standby of `pair` gets these rules, for a plan.
pub async fn ending_pods(scope: &Scope, pair: &Pair, encryption: &Encryption, rules: &PodRules) -> Result<PodList> {
    let guards = Guards::new(&pair.standby, &pair.keys, encryption, scope);
    let read = async { guards.pods(&guards.scope_beside(&pair.primary, scope, rules).await?).unwanted().await };
    Box::pin(read).await.context("the pods that would end cannot be read")
}
