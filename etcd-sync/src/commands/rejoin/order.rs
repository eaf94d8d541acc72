//! Reads the order of the promotions. It guards the role change independently of the command's direction.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::Record;
use etcd_sync_pair::link::role::reclaim;
use etcd_sync_planner::rejoin::{Divergence, PromotionOrder, Refusal, WritesOfBoth};
use etcd_sync_state::direction::ClusterRecord;

use super::context::Rejoin;
use super::state::RejoinState;

impl Rejoin<'_> {
    /// Reads the records of both clusters. Fails if either cannot be read.
    pub async fn read_order(&self) -> Result<PromotionOrder> {
        let Pair { primary, standby, keys } = &self.pair;
        let (new, new_record) = read(primary, keys).await.context("the new primary's record cannot be read")?;
        let (old, old_record) = read(standby, keys).await.context("the old primary's record cannot be read")?;
        Ok(PromotionOrder {
            new_open_run: new_record.open_run.as_ref().map(|run| printable(&run.value)),
            new_promotion: new_record.promotion()?,
            old_promotion: old_record.promotion,
            old_reclaim: reclaim(standby).await.context("the old primary's record cannot be read")?,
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

    /// Reads the order, and returns it if it allows the old primary to become the standby.
    pub async fn checked_order(&self) -> Result<Result<PromotionOrder, Refusal>> {
        let order = self.read_order().await?;
        Ok(order.check(self.options.loser.is_some()).map(|()| order))
    }
}

async fn read(etcd: &Etcd, keys: &StateKeys) -> Result<(ClusterRecord, Record)> {
    let (identity, record) = tokio::try_join!(etcd.identity(), Record::read(etcd, keys))?;
    let role = Role::of_key(record.role.as_ref());
    // Only a primary's promotion can be the last one. If its records cannot be decoded, the order is not known.
    let (checkpoint, promotion): (_, Option<&KeyValue>) = match role {
        Role::Primary => (record.checkpoint()?, record.promotion()?.and(record.promotion.as_ref())),
        _ => (None, None),
    };
    Ok((ClusterRecord::new(identity.cluster_id, role, checkpoint.as_ref(), promotion), record))
}
