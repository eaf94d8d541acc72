//! Checks whether the primary has a key, just before a command writes or deletes it on the standby.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::read::{read_error, read_within};
use futures_util::stream::{StreamExt, TryStreamExt, iter};

/// The timeout for the first request to a cluster that may be permanently lost.
pub const TIMEOUT: Duration = Duration::from_secs(5);

const READS_AT_ONCE: usize = 128;

/// Whether the primary has the key in scope. A key with a lease is never in scope.
pub async fn on_primary(primary: &Etcd, scope: &Scope, key: &Bytes) -> Result<bool, Error> {
    Ok(primary
        .read(ReadRange::single(key.clone(), true, 0))
        .await?
        .kvs
        .iter()
        .any(|kv| scope.decide_kv(kv) == Decision::InScope))
}

/// Returns the primary's ID, and those of the keys that it has in scope.
pub async fn keys_on_primary(
    primary: &Etcd,
    scope: &Scope,
    keys: impl Iterator<Item = &Bytes>,
) -> Result<(ClusterId, HashSet<Bytes>), ReadError> {
    let id = read_within(TIMEOUT, primary.identity()).await?.cluster_id;
    let find = async |key: &Bytes| on_primary(primary, scope, key).await.map(|is_found| is_found.then(|| key.clone()));
    let found: Vec<Option<Bytes>> =
        iter(keys).map(find).buffered(READS_AT_ONCE).try_collect().await.map_err(read_error)?;
    Ok((id, found.into_iter().flatten().collect()))
}
