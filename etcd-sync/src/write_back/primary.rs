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
use futures_util::TryStreamExt;

/// The timeout for the first request to a cluster that may be permanently lost.
pub const TIMEOUT: Duration = Duration::from_secs(5);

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
    let reads = primary.read_many(keys.map(|key| ReadRange::single(key.clone(), true, 0)).collect());
    let pages: Vec<_> = reads.try_collect().await.map_err(read_error)?;
    let found = pages.into_iter().flat_map(|page| page.kvs).filter(|kv| scope.decide_kv(kv) == Decision::InScope);
    Ok((id, found.map(|kv| kv.key).collect()))
}
