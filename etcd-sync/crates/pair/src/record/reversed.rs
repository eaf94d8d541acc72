//! Detects replication in the opposite direction. If both clusters run a synchronizer, the primary's waits until the
//! roles change.

use common_etcd::Error;
use etcd_sync_core::link::role::Role;

use super::snapshot::read_snapshot;
use crate::pair::Pair;

/// Whether the configured primary is really a standby of the configured standby, with a running synchronizer.
pub async fn is_replicating_in_reverse(pair: &Pair) -> Result<bool, Error> {
    let Pair { primary: other, standby: this, keys } = pair;
    let (role, record) = tokio::try_join!(super::role::role(this), read_snapshot(other, keys))?;
    let Ok(Some(checkpoint)) = record.checkpoint.get() else { return Ok(false) };
    let is_reversed = role != Role::Standby && record.role() == Role::Standby;
    if !is_reversed || record.candidates.is_empty() {
        return Ok(false);
    }
    Ok(checkpoint.primary == this.identity().await?.cluster_id)
}
