//! Completes a manual switch, after which the new primary still has the standby role.

use anyhow::{Context, Result, bail};
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::{Checkpoint, cluster_id_text};
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::Record;
use etcd_sync_planner::rejoin::{ManualSwitch, Refusal};
use etcd_sync_state::journal::{Outcome, StepStatus};

use super::context::Rejoin;
use crate::executor::activate::Activation;
use crate::executor::procedure::steps::commit_promotion;
use crate::executor::undo_log::expire_if_promoted;
use crate::output::refuse;

impl Rejoin<'_> {
    /// Detects a new primary that is still this cluster's standby. Refuses if a synchronizer is running there.
    pub async fn detect_manual_switch(&self) -> Result<Option<ManualSwitch>> {
        let Pair { primary: new, standby: old, keys } = &self.pair;
        let record = Record::read(new, keys).await.context(
            "a rejoin needs both clusters, and the etcd of \
             --primary-endpoints cannot be read",
        )?;
        let (Role::Standby, Ok(Some(checkpoint))) = (Role::of_key(record.role.as_ref()), record.checkpoint()) else {
            return Ok(None);
        };
        let old_cluster_id =
            cluster_id_text(old.identity().await.context("the old primary cannot be read")?.cluster_id);
        if checkpoint.primary != old_cluster_id {
            return Ok(None);
        }
        if let Some(leader) = record.candidates.into_iter().next() {
            return refuse(Refusal::StillSynchronized { holder: leader.holder });
        }
        let revision = checkpoint.revision;
        let at_ms = checkpoint.at_ms;
        Ok(Some(ManualSwitch { endpoints: self.config.primary.endpoints().join(", "), revision, at_ms }))
    }

    /// Promotes the new primary, and activates its waiting objects. Refuses if a synchronizer has started there.
    pub async fn promote_switched(&self) -> Result<String> {
        let pair = self.pair.reversed();
        let precondition = async |record: &Record, _: &Checkpoint| match record.candidates.first() {
            Some(leader) => refuse(Refusal::StillSynchronized { holder: leader.holder.clone() }),
            None => Ok(()),
        };
        let promoted = match commit_promotion(&pair, PromotionKind::Failover, Promotion::BY_HAND, precondition).await? {
            Outcome { status: StepStatus::Done, message, .. } => message,
            other => bail!("{}", other.message()),
        };
        let activation_result = Activation {
            etcd: &pair.standby,
            keys: &pair.keys,
            scope: &self.config.scope,
            encryption: &self.encryption,
        }
        .run()
        .await?;
        expire_if_promoted(self.config, &pair.standby).await;
        Ok(format!("{}: {promoted}; {activation_result}", self.config.primary.endpoints().join(", ")))
    }
}
