//! Stores the reason for a pause in the standby, for `status` and the monitor.

use common_etcd::Etcd;
use common_runtime::Shutdown;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::state::Condition;
use tracing::warn;

pub struct ConditionKey<'a> {
    pub standby: &'a Etcd,
    pub fence: &'a Fence,
    pub holder: &'a str,
}

impl ConditionKey<'_> {
    /// Stores the reason for the pause, and the approval request if there is one. Without a new request, a stored one
    /// stays until replication continues.
    pub async fn write(
        &self,
        reason: PauseReason,
        why: &str,
        request: Option<&ApprovalRequest>,
        stop: &mut Shutdown,
    ) -> bool {
        let condition =
            Condition { reason, paused: why.to_owned(), since_ms: now_ms(), holder: self.holder.to_owned() };
        let value = serde_json::to_vec(&condition).unwrap_or_default().into();
        let mut changes = vec![Op::Put { key: self.fence.keys.condition.clone(), value, lease: 0 }];
        let key = self.fence.keys.approval_request.clone();
        changes.extend(request.map(|request| Op::Put { key, value: request.encode(), lease: 0 }));
        self.commit(changes, stop).await
    }

    /// Deletes the reason and the approval request.
    pub async fn clear(&self, stop: &mut Shutdown) -> bool {
        let keys = [&self.fence.keys.condition, &self.fence.keys.approval_request];
        self.commit(keys.map(|key| Op::Delete { key: key.clone() }).to_vec(), stop).await
    }

    /// Commits under the fence, so a promoted standby is not changed. Returns false if the write must be retried.
    async fn commit(&self, changes: Vec<Op>, stop: &mut Shutdown) -> bool {
        let keys = &self.fence.keys;
        let standby = vec![is_standby(keys)];
        // Also allow the write without a role key, because a link that was paused before its first sync has none.
        let never_ran = vec![Compare::absent(keys.role.clone()), Compare::absent(keys.checkpoint.clone())];
        for mut compares in [standby, never_ran] {
            compares.push(self.fence.is_leader());
            let txn = Txn { compares, success: changes.clone(), failure: vec![] };
            let written = tokio::select! {
                // An unresponsive standby must not block the shutdown.
                () = stop.requested() => return false,
                written = self.standby.txn(txn) => written,
            };
            match written {
                Ok(reply) if !reply.succeeded => {}
                Ok(_) => return true,
                Err(failure) => {
                    warn!(error = %failure, "cannot record the pause reason on the standby");
                    return false;
                }
            }
        }
        // The cluster was promoted or the leader has changed, so a retry is pointless.
        true
    }
}
