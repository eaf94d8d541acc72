//! Approves a request of the brake without the operator, if every deleted key exists on the primary again.

use bytes::Bytes;
use common_etcd::{Error, WriteError};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, is_same_request};
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::recovery::approval::{Grant, approval_txn};
use etcd_sync_model::recovery::losses::{Loss, Replaced};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::compare::losses::LossScan;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::write::{SaveError, save_in_etcd};
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};

use super::Daemon;

/// The reason why the brake stays on.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotApproved {
    #[error("the process is stopping")]
    Stopping,
    #[error("the pending approval, the primary, the role or the leader has changed")]
    Changed,
    #[error("{0} is still deleted on the primary")]
    StillDeleted(String),
    #[error("the standby can save at most {SAVED_KEYS_MAX} values and {} MiB", SAVED_BYTES_MAX >> 20)]
    Unsaved,
    #[error(transparent)]
    Save(#[from] SaveError),
    #[error(transparent)]
    BadRecord(#[from] BadRecord),
    #[error(transparent)]
    Read(#[from] Error),
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl Daemon {
    /// Saves the affected values and writes the approval, which continues with a resync. Returns their number.
    pub(super) async fn approve(&self, fence: &Fence, request: &ApprovalRequest) -> Result<usize, NotApproved> {
        let mut stop = self.stop.clone();
        tokio::select! {
            () = stop.requested() => Err(NotApproved::Stopping),
            approved = self.save_and_approve(fence, request) => approved,
        }
    }

    async fn save_and_approve(&self, fence: &Fence, request: &ApprovalRequest) -> Result<usize, NotApproved> {
        let record = read_snapshot(&self.standby, &self.keys).await?;
        let is_recorded = record.approval_request.get()?.is_some_and(|recorded| is_same_request(&recorded, request));
        let request_revision =
            record.approval_request.entry().filter(|_| is_recorded).ok_or(NotApproved::Changed)?.mod_revision;
        let mark = self.primary.raft_reading().await?.as_ref().map(RaftMark::of);
        let primary = self.primary.identity().await?.cluster_id;
        if primary != request.primary {
            return Err(NotApproved::Changed);
        }
        let values = match record.checkpoint.get()? {
            Some(checkpoint) => self.affected_values(&record, &checkpoint, request).await?,
            None => Vec::new(),
        };
        if !values.is_empty() {
            save_in_etcd(&self.pair(), &is_standby(&self.keys), &values.iter().collect::<Vec<_>>()).await?;
        }
        let earlier = record.approval.known();
        let grant =
            Grant { request, primary_raft: mark, earlier: earlier.as_ref(), by: &self.run.holder, now_ms: now_ms() };
        // Do not approve whole groups of keys, because their size is unbounded.
        let approval = Approval { groups: Vec::new(), resync: true, ..grant.approval([]) };
        let mut txn = approval_txn(&self.keys, record.role_entry.is_some(), request_revision, approval.encode());
        txn.compares.push(fence.is_leader());
        self.standby.txn(txn).await?.succeeded.then_some(values.len()).ok_or(NotApproved::Changed)
    }

    /// The standby's values that the approval would delete or replace.
    async fn affected_values(
        &self,
        record: &ClusterSnapshot,
        checkpoint: &Checkpoint,
        request: &ApprovalRequest,
    ) -> Result<Vec<KeyValue>, NotApproved> {
        let pair = self.pair();
        let mut scan = LossScan::begin(&pair, &self.scope, &self.encryption, record, Some(checkpoint), request).await?;
        scan.classifier.replaced = Replaced::Recreated(checkpoint.applied());
        let mut values = Vec::new();
        let mut bytes = 0;
        let collect = |kv: &KeyValue, loss: Loss| {
            if loss != Loss::Replaced {
                return Err(NotApproved::StillDeleted(printable(&kv.key)));
            }
            bytes += kv.value.len() as u64;
            // Copy the bytes, because a slice would keep the whole response in memory.
            values.push(KeyValue {
                key: Bytes::copy_from_slice(&kv.key),
                value: Bytes::copy_from_slice(&kv.value),
                ..*kv
            });
            if values.len() as u64 <= SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX {
                Ok(())
            } else {
                Err(NotApproved::Unsaved)
            }
        };
        scan.all_losses(collect).await?;
        Ok(values)
    }
}
