//! A pair that has the synchronizer on both sides: on the one that serves users it waits until the roles change.

use common_etcd::Error;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::cluster_id_text;

use super::pair::Pair;
use super::record::Record;

/// Whether the cluster that is named as the primary is the standby of the one that is named as the standby, and a synchronizer runs there: the
/// roles are the other way round, and all is well.
///
/// # Errors
/// One of them cannot be read.
pub async fn is_followed(pair: &Pair) -> Result<bool, Error> {
    let Pair { primary: other, standby: this, keys } = pair;
    let (role, record) = tokio::try_join!(super::role::role(this), Record::read(other, keys))?;
    let Ok(Some(checkpoint)) = record.checkpoint() else { return Ok(false) };
    let turned = role != Role::Standby && Role::of_key(record.role.as_ref()) == Role::Standby;
    if !turned || record.candidates.is_empty() {
        return Ok(false);
    }
    Ok(checkpoint.primary == cluster_id_text(this.identity().await?.cluster_id))
}
