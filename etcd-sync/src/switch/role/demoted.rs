//! Guards a demoted primary, so that nothing acts there if its API servers return before the rejoin.

use std::slice::from_ref;
use std::time::Duration;

use anyhow::{Context, Result};
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::pods::PodCensus;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::guards::{DemotedPair, Guards};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::addresses::completed;
use futures_util::future::{FutureExt, join_all};
use tokio::time::sleep;
use tracing::{info, warn};

use super::standby::stop_programs;
use crate::switch::retry::with_retries;

/// The pause between two looks at the new primary's pod block.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The operations on `pair.primary` while it has a demotion mark.
#[derive(Clone, Copy)]
pub struct DemotedPrimary<'a> {
    pub config: &'a Config,
    pub pair: &'a Pair,
    pub encryption: &'a Encryption,
}

impl DemotedPrimary<'_> {
    /// Sets the guards of all pairs, after the promotion of `run`. Their keys are out of scope, so none counts as a lost
    /// write. Only the gate and the block are set before `released` completes, because the rest deletes every Pod.
    pub async fn guard(
        &self,
        demoted: &ClusterSnapshot,
        run: &str,
        census: Option<&PodCensus>,
        released: impl Future<Output = ()>,
    ) -> Result<()> {
        let DemotedPrimary { config, pair, encryption } = *self;
        let fence = &role_unchanged(&pair.keys, demoted.role_entry.as_ref());
        let read = || async { Ok(Box::pin(DemotedPair::all(pair, &config.scope, encryption)).await?) };
        let all = with_retries(read).await?;
        let released = released.shared();
        let guard_pair = async |one: &DemotedPair| {
            let DemotedPair { pair, scope: settings, rules } = one;
            let guards = one.guards(encryption).with_census(census);
            let scope = &guards.scope_for(settings, rules).await?;
            with_retries(|| guards.record_prefixes(from_ref(fence))).await?;
            with_retries(|| Box::pin(guards.set_objects(scope, from_ref(fence)))).await?;
            released.clone().await;
            let removal = Removal { ends_pods: guards.pods(scope).has_unwanted().await?, ..Removal::default() };
            if removal.ends_pods {
                info!("ending the old primary's pods");
            }
            // The objects that the ending pods own are saved first.
            Box::pin(Dependents { pair: &pair.reversed(), scope, encryption }.save(&removal, fence, run)).await?;
            stop_programs(&guards, &pair.standby, settings, rules, from_ref(fence)).await
        };
        // A failure of one pair must not leave the others without guards.
        join_all(all.iter().map(|one| Box::pin(guard_pair(one)))).await.into_iter().collect()
    }

    /// Waits until the new primary has no pod block.
    pub async fn await_successors_pods(&self) {
        let guards = Guards::new(&self.pair.standby, &self.pair.keys, self.encryption, &self.config.scope);
        while guards.has_whole_block().await.unwrap_or(true) {
            sleep(POLL_INTERVAL).await;
        }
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

    /// Lifts the guards of all pairs. Call it before the mark is cleared, so that an interrupted command can be repeated.
    /// Returns whether pods were blocked, and [`DemotedPrimary::wake_workloads`] must follow.
    pub async fn lift_guards(&self, demoted: &ClusterSnapshot) -> Result<bool> {
        let guards = self.guards();
        let fence = [role_unchanged(&self.pair.keys, demoted.role_entry.as_ref())];
        let lifted = with_retries(|| Box::pin(guards.lift_for_all_links(&fence))).await;
        Ok(lifted
            .context("the guards cannot be lifted, so copied programs do not run (run the command again)")?
            .has_pod_block)
    }

    pub async fn wake_workloads(&self) {
        if let Err(error) = Box::pin(self.guards().wake_for_all_links(&self.config.scope)).await {
            warn!(%error, "cannot find the other pairs, so their pods may start up to 17 minutes late");
        }
    }

    fn guards(&self) -> Guards<'_> {
        Guards::new(&self.pair.primary, &self.pair.keys, self.encryption, &self.config.scope)
    }
}
