//! Reads the order of the promotions. It guards the role change independently of the command's direction.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::observation::ObservedCluster;
use etcd_sync_pair::observe::read_cluster;
use etcd_sync_pair::pair::Pair;

use super::context::Rejoin;
use super::plan::{Divergence, PromotionOrder, WritesOfBoth};
use super::state::RejoinState;

impl Rejoin<'_> {
    /// Reads the records of both clusters. Fails if either cannot be read.
    pub async fn read_order(&self) -> Result<PromotionOrder> {
        let Pair { primary, standby, keys } = &self.pair;
        let new = read(primary, keys).await.context("the new primary's record cannot be read")?;
        let old = read(standby, keys).await.context("the old primary's record cannot be read")?;
        Ok(PromotionOrder {
            new_open_run: new.record.open_run.as_ref().map(|run| printable(&run.value)),
            new_promotion: new.record.promotion.get()?,
            old_reclaim: old.record.stored_reclaim().context("the old primary's record cannot be read")?,
            old,
            new,
        })
    }

    /// Lists the keys that each cluster has changed since the point of divergence.
    pub async fn writes_of_both(&self, state: &RejoinState, divergence: Divergence) -> Result<WritesOfBoth> {
        let clusters = [&self.config.standby, &self.config.primary];
        let endpoints = clusters.map(|cluster| cluster.endpoints().first().cloned().unwrap_or_default());
        let mut writes = WritesOfBoth { endpoints, ..WritesOfBoth::default() };
        let compared = self.compare(state, divergence, async |page| {
            page.iter().for_each(|one| writes.add(&one.key, one.class, one.new_revision, &divergence));
            Ok(())
        });
        compared.await?;
        Ok(writes)
    }
}

async fn read(etcd: &Etcd, keys: &StateKeys) -> Result<ObservedCluster> {
    let cluster = read_cluster(etcd, keys).await?;
    // Only a primary's promotion can be the last one.
    match cluster.problem().filter(|_| cluster.role() == Role::Primary) {
        Some(problem) => Err(problem.into()),
        None => Ok(cluster),
    }
}
