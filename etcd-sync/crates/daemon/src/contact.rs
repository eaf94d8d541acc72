//! Records the last contact with the primary in the standby's etcd.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_core::revision::PrimaryRevision;
use tokio::time::Instant;

/// Minimum time between two records of the contact, when the record is added to a commit. A failover estimates its data
/// loss from this record.
const IN_COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// Like [`IN_COMMIT_INTERVAL`], for a record that needs its own transaction.
const STANDALONE_INTERVAL: Duration = Duration::from_secs(3);
/// Like [`STANDALONE_INTERVAL`], while the primary is idle.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The contact is added only to commits with fewer operations, so that they fit any `--max-txn-ops`.
const OPS_MAX: usize = 8;

/// Decides when to record the last contact with the primary.
#[derive(Default)]
pub(super) struct ContactRecorder {
    /// The latest contact, if it is not recorded yet.
    pub(super) pending: Option<PrimaryContact>,
    last_write: Option<(Instant, PrimaryRevision)>,
}

impl ContactRecorder {
    /// Adds the contact to a small commit. This avoids a separate transaction, which would add a revision.
    pub(super) fn add_to(&mut self, txn: &mut Txn, fence: &Fence) {
        if txn.success.len() < OPS_MAX {
            txn.success.extend(self.put(fence, IN_COMMIT_INTERVAL));
        }
    }

    /// Whether the pending contact reports stalled replication, which must be recorded even during a copy.
    pub(super) fn is_stalled(&self) -> bool {
        self.pending.as_ref().is_some_and(|contact| contact.stalled)
    }

    /// A transaction that only records the contact, if one is due.
    pub(super) fn txn_if_due(&mut self, fence: &Fence) -> Option<Txn> {
        let is_quiet = self.last_write.map(|(_, revision)| revision) == Some(self.pending.as_ref()?.revision);
        let put = self.put(fence, if is_quiet { IDLE_INTERVAL } else { STANDALONE_INTERVAL })?;
        Some(Txn { compares: fence.leads_standby(), success: vec![put], failure: vec![] })
    }

    fn put(&mut self, fence: &Fence, interval: Duration) -> Option<Op> {
        let contact = self.pending.take_if(|_| self.last_write.is_none_or(|(at, _)| at.elapsed() >= interval))?;
        self.last_write = Some((Instant::now(), contact.revision));
        let value = serde_json::to_vec(&contact).unwrap_or_default().into();
        Some(Op::Put { key: fence.keys.primary_contact.clone(), value, lease: 0 })
    }
}

/// Records the primary's revision while no session runs, so that a failover can estimate its loss. Writes only if the
/// primary's ID is `cluster` and its revision has advanced.
pub(super) async fn record_primary_revision(
    primary: &Etcd,
    standby: &Etcd,
    fence: &Fence,
    cluster: ClusterId,
) -> Result<(), Error> {
    let (identity, (stored, _)) = tokio::try_join!(primary.identity(), standby.get(&fence.keys.primary_contact))?;
    let stored = stored.and_then(|kv| serde_json::from_slice::<PrimaryContact>(&kv.value).ok());
    if identity.cluster_id != cluster || stored.is_some_and(|old| old.revision >= PrimaryRevision(identity.revision)) {
        return Ok(());
    }
    let new = Some(PrimaryContact { revision: PrimaryRevision(identity.revision), at_ms: now_ms(), stalled: false });
    if let Some(txn) = (ContactRecorder { pending: new, last_write: None }).txn_if_due(fence) {
        standby.txn(txn).await.map_err(|failure| failure.error().clone())?;
    }
    Ok(())
}
