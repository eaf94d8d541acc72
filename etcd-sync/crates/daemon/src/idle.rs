//! Status reporting of a replica that does not replicate: a follower, a paused leader, or one on the primary.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_pair::record::snapshot::read_snapshot;
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::Daemon;
use super::condition::ConditionKey;

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Logs "Start Sync update" once another replica leads and streams, because operators search any pod's log for it.
/// `holder` is this replica.
pub async fn log_when_leader_streams(standby: Etcd, keys: StateKeys, holder: String) {
    // A dead leader stays in the election until its lease expires. So the leader counts as alive only after it has
    // updated the record of its last contact with the primary.
    let mut contact = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(record) = read_snapshot(&standby, &keys).await else { continue };
        let (Some(leader), Some(checkpoint)) = (record.candidates.first(), record.known_checkpoint()) else { continue };
        let found = record.primary_contact.as_ref().map(|contact| contact.at_ms);
        let is_leader_alive = found != *contact.get_or_insert(found);
        let is_replicating =
            is_leader_alive && leader.holder != holder && record.role() == Role::Standby && record.condition.is_none();
        if is_replicating && checkpoint.phase == Phase::Streaming {
            return info!(leader = leader.holder, checkpoint = checkpoint.revision.get(), "Start Sync update");
        }
    }
}

impl Daemon {
    /// Marks this cluster as serving users, which forbids copies into it even if the other cluster fails. Logs that
    /// once.
    pub(super) async fn mark_serving_users(&mut self, fence: &Fence) {
        let mark = Op::Put { key: self.keys.served.clone(), value: Bytes::from_static(b"1"), lease: 0 };
        let unmarked = [&self.keys.role, &self.keys.served].map(|key| Compare::absent(key.clone()));
        let compares = unmarked.into_iter().chain([fence.is_leader()]).collect();
        if let Err(error) = self.standby.txn(Txn { compares, success: vec![mark], failure: vec![] }).await {
            warn!(%error, "cannot record that this cluster serves users; retrying");
        }
        if !self.health.set_serving() {
            info!(
                "this cluster serves users, and the other one is its standby. This synchronizer waits until the roles \
                 change"
            );
        }
    }

    /// Pauses replication. The reason goes to the log, to `/readyz` and, with any approval request, to the standby for
    /// `status`.
    pub(super) async fn pause(
        &mut self,
        fence: &Fence,
        reason: PauseReason,
        why: &str,
        request: Option<&ApprovalRequest>,
    ) {
        if self.health.read(|state| state.paused.as_ref().is_none_or(|(_, known)| known != why)) {
            error!(reason = reason.label(), "paused: {why}");
            if let Some(console) = &self.run.console {
                info!("to see the status, run: {console} etcd-sync status");
            }
            self.recorded_pause = None;
        }
        if self.recorded_pause.as_deref() != Some(why) {
            let condition = ConditionKey { standby: &self.standby, fence, holder: &self.run.holder };
            // A failed write is retried on the next call.
            self.recorded_pause =
                condition.write(reason, why, request, &mut self.stop.clone()).await.then(|| why.to_owned());
        }
        self.health.set_paused(Some((reason.label(), why.to_owned())));
    }
}
