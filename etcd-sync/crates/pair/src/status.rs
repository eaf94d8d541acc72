//! Reads the [`PairStatus`], for `etcd-sync status` and the monitor.

use std::time::Duration;

use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::status::{Head, PairStatus, ReadError, StandbyDetails, StandbyStatus};
use futures_util::TryFutureExt;
use futures_util::future::OptionFuture;

use crate::guards::gate::Gates;
use crate::guards::holds::Holds;
use crate::guards::pods::PodBlock;
use crate::pair::Pair;
use crate::record::role::former_primary;
use crate::record::snapshot::read_snapshot;
use crate::undo_log;

/// A primary that takes longer counts as unreachable, so that an outage does not delay the status.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads both clusters. `standby_limit` is the time limit for the standby's record, and again for its other keys.
pub async fn read_status(pair: &Pair, scope: &Scope, encryption: &Encryption, standby_limit: Duration) -> PairStatus {
    let Pair { primary, standby, keys } = pair;
    let holds = Holds { etcd: standby, keys, encryption };
    let gates = Gates::new(standby, keys, encryption, scope);
    let block = PodBlock::new(standby, scope);
    let read_standby = async {
        let read_record = async { tokio::try_join!(read_snapshot(standby, keys), standby.identity()) };
        let (record, identity) = answer_within(standby_limit, read_record).await?;
        let read_guards = async { tokio::try_join!(holds.names(), gates.exist(), block.exists()) };
        let read_reach = undo_log::reach(standby, keys, &record).map_err(|error| ReadError::Failed(error.to_string()));
        let read_reach =
            tokio::time::timeout(standby_limit, read_reach).unwrap_or_else(|_| Err(ReadError::TimedOut(standby_limit)));
        let details = tokio::try_join!(answer_within(standby_limit, read_guards), read_reach);
        let details = details.map(|((holds, has_gate, has_pod_block), rewind)| StandbyDetails {
            holds,
            has_gate,
            has_pod_block,
            rewind,
        });
        Ok(StandbyStatus { cluster: identity.cluster_id, record, details })
    };
    let (standby, identity) = tokio::join!(Box::pin(read_standby), answer_within(ANSWER_TIMEOUT, primary.identity()));
    let primary =
        identity.map(|identity| Head { cluster: identity.cluster_id, revision: PrimaryRevision(identity.revision) });
    let is_followed = primary.is_ok() && standby.as_ref().is_ok_and(|standby| standby.record.role() == Role::Standby);
    let read_source = is_followed.then(|| answer_within(standby_limit, former_primary(pair)));
    PairStatus { standby, primary, former_primary: OptionFuture::from(read_source).await }
}

/// Gives a read a time limit.
pub async fn answer_within<T>(limit: Duration, read: impl Future<Output = Result<T, Error>>) -> Result<T, ReadError> {
    tokio::time::timeout(limit, read).await.map_err(|_| ReadError::TimedOut(limit))?.map_err(read_error)
}

pub(crate) fn read_error(error: Error) -> ReadError {
    match error {
        Error::PermissionDenied { .. } => ReadError::Denied(error.to_string()),
        _ => ReadError::Failed(error.to_string()),
    }
}
