//! Reads the status of both clusters, for `etcd-sync status` and the monitor.

use std::time::Duration;

use common_kms::Encryption;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::status::{Head, PrimaryStatus, StandbyStatus};

use crate::guards::Guards;
use crate::pair::Pair;
use crate::read::read_within;
use crate::record::role::former_primary;
use crate::record::snapshot::read_snapshot;
use crate::undo_log;

/// A primary that takes longer counts as unreachable, so that an outage does not delay the status.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads the primary. `limit` applies once it has answered.
pub async fn read_primary_status(pair: &Pair, limit: Duration) -> Result<PrimaryStatus, ReadError> {
    let identity = read_within(ANSWER_TIMEOUT, pair.primary.identity()).await?;
    let head = Head { cluster: identity.cluster_id, revision: PrimaryRevision(identity.revision) };
    Ok(PrimaryStatus { head, former_role: read_within(limit, former_primary(pair)).await })
}

/// Reads the standby. `limit` applies to its record, and again to its other keys.
pub async fn read_standby_status(
    Pair { standby, keys, .. }: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    limit: Duration,
) -> Result<StandbyStatus, ReadError> {
    let read_record = async { tokio::try_join!(read_snapshot(standby, keys), standby.identity()) };
    let (record, identity) = read_within(limit, read_record).await?;
    let guards = Guards::new(standby, keys, encryption, scope);
    let (guards, rewind) =
        tokio::join!(read_within(limit, guards.read()), read_within(limit, undo_log::reach(standby, keys, &record)));
    Ok(StandbyStatus { cluster: identity.cluster_id, record, guards, rewind })
}
