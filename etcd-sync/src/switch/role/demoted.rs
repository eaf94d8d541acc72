//! Guards a demoted primary, so that nothing acts there if its API servers return before the rejoin.

use anyhow::Result;
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::guards::holds::Holds;
use etcd_sync_pair::guards::pods::Pods;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::addresses::completed;

use super::BecomeStandby;
use super::primary::release;

/// The operations on `pair.primary` while it has a demotion mark.
#[derive(Clone, Copy)]
pub struct DemotedPrimary<'a> {
    pub config: &'a Config,
    pub pair: &'a Pair,
    pub encryption: &'a Encryption,
}

impl DemotedPrimary<'_> {
    /// Sets the gate, the pod block and the holds, and voids the copied pods. A link that is not passive gets only
    /// the gate. All these keys are out of scope, so none counts as a lost write.
    pub async fn guard(&self, demoted: &ClusterSnapshot, guards: &Guards) -> Result<()> {
        let DemotedPrimary { config, pair, encryption } = *self;
        let operation = BecomeStandby { config, pair: &pair.reversed(), encryption, guards };
        operation.guard_stopped(role_unchanged(&pair.keys, demoted.role_entry.as_ref())).await
    }

    /// Records the addresses of the standby, so that `undo --reclaim` has the same evidence as a failover.
    pub async fn record_successor(&self) -> Result<()> {
        let DemotedPrimary { config, pair: Pair { primary, standby, keys }, .. } = *self;
        let key = keys.primary_addresses.clone();
        let (identity, stored, members) =
            tokio::join!(standby.identity(), primary.get(&key), standby.refresh_members());
        let names = config.names();
        // A pod's default address of its API server means nothing in the other cluster.
        let api_server = config.api_servers.standby.as_ref().filter(|server| server.flag.is_some());
        let configured = PrimaryAddresses {
            api_server: api_server.map(|server| server.url.clone()),
            proxy: config.standby.proxy().map(|proxy| proxy.url.to_string()),
            primary_name: names.standby,
            standby_name: names.primary,
            ..PrimaryAddresses::new(identity?.cluster_id, config.standby.endpoints())
        };
        let value = completed(&configured, standby, stored?.0.as_ref()).encode();
        let put = Op::Put { key, value, lease: 0 };
        primary.txn(Txn { compares: vec![], success: vec![put], failure: vec![] }).await?;
        Ok(members?)
    }

    /// Lifts these guards. Call it before the mark is cleared, so that an interrupted command can be repeated. Returns
    /// whether pods were blocked, and [`DemotedPrimary::wake_workloads`] must follow.
    pub async fn lift_guards(&self, demoted: &ClusterSnapshot) -> Result<bool> {
        let DemotedPrimary { config, pair, encryption } = *self;
        let holds = Holds { etcd: &pair.primary, keys: &pair.keys, encryption };
        let guard = [role_unchanged(&pair.keys, demoted.role_entry.as_ref())];
        Ok(release(holds, &config.scope, &guard).await?.had_pod_block)
    }

    pub async fn wake_workloads(&self) {
        let DemotedPrimary { config, pair, encryption } = *self;
        Pods { etcd: &pair.primary, scope: &config.scope, encryption }.wake_workloads(&[]).await;
    }
}
