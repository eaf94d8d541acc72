//! Approves a request of the brake without the operator, if every deleted key exists on the primary again.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, is_same_request};
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::recovery::approval::{Grant, approval_txn};
use etcd_sync_model::recovery::losses::{Loss, Replaced};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::compare::losses::LossScan;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::write::{SaveOutcome, save_in_etcd};
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};

use super::Daemon;

impl Daemon {
    /// Saves the affected values and writes the approval, which continues with a resync. Returns their number.
    pub(super) async fn approve(&self, fence: &Fence, request: &ApprovalRequest) -> Result<usize> {
        let mut stop = self.stop.clone();
        tokio::select! {
            () = stop.requested() => bail!("the process is stopping"),
            approved = self.save_and_approve(fence, request) => approved,
        }
    }

    async fn save_and_approve(&self, fence: &Fence, request: &ApprovalRequest) -> Result<usize> {
        let record = read_snapshot(&self.standby, &self.keys).await?;
        let is_recorded = record.approval_request.get()?.is_some_and(|recorded| is_same_request(&recorded, request));
        let request_revision = record
            .approval_request
            .entry()
            .filter(|_| is_recorded)
            .context("the pending approval is not recorded on the standby")?
            .mod_revision;
        let mark = self.primary.raft_reading().await?.as_ref().map(RaftMark::of);
        let primary = self.primary.identity().await?.cluster_id;
        ensure!(primary == request.primary, "the primary has changed");
        let values = match record.checkpoint.get()? {
            Some(checkpoint) => self.affected_values(&record, &checkpoint, request).await?,
            None => Vec::new(),
        };
        if !values.is_empty() {
            let save_outcome =
                save_in_etcd(&self.pair(), &is_standby(&self.keys), &values.iter().collect::<Vec<_>>()).await?;
            ensure!(save_outcome == SaveOutcome::Done, "the affected values could not be saved on the standby");
        }
        let earlier = record.approval.known();
        let grant =
            Grant { request, primary_raft: mark, earlier: earlier.as_ref(), by: &self.run.holder, now_ms: now_ms() };
        // Do not approve whole groups of keys, because their size is unbounded.
        let approval = Approval { groups: Vec::new(), resync: true, ..grant.approval([]) };
        let mut txn = approval_txn(&self.keys, record.role_entry.is_some(), request_revision, approval.encode());
        txn.compares.push(fence.is_leader());
        ensure!(self.standby.txn(txn).await?.succeeded, "the pending approval, the role or the leader has changed");
        Ok(values.len())
    }

    /// The standby's values that the approval would delete or replace.
    async fn affected_values(
        &self,
        record: &ClusterSnapshot,
        checkpoint: &Checkpoint,
        request: &ApprovalRequest,
    ) -> Result<Vec<KeyValue>> {
        let pair = self.pair();
        let mut scan = LossScan::begin(&pair, &self.scope, &self.encryption, record, Some(checkpoint), request).await?;
        scan.set_replaced(Replaced::Recreated(checkpoint.applied()));
        let mut values = Vec::new();
        let mut bytes = 0;
        let collect = |kv: &KeyValue, loss: Loss| {
            ensure!(loss == Loss::Replaced, "{} is still deleted on the primary", printable(&kv.key));
            bytes += kv.value.len() as u64;
            // Copy the bytes, because a slice would keep the whole response in memory.
            values.push(KeyValue {
                key: Bytes::copy_from_slice(&kv.key),
                value: Bytes::copy_from_slice(&kv.value),
                ..*kv
            });
            ensure!(
                values.len() as u64 <= SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX,
                "the standby can save at most {SAVED_KEYS_MAX} values and {} MiB",
                SAVED_BYTES_MAX >> 20
            );
            Ok(())
        };
        scan.losses(collect).await?;
        Ok(values)
    }
}
