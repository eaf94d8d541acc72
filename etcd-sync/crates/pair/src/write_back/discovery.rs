//! Finds out how long the garbage collector may still need to watch the kinds of new CRDs.
//!
//! etcd has no timestamps, so the age of a CRD is measured in the renewals of an API server's lease. The result is the same
//! whichever call or run has written the CRD.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use futures_util::TryStreamExt;

use crate::cluster::api_servers::{RENEWAL_INTERVAL, is_running, newest_lease};
use crate::cluster::read::get_at;

/// The garbage collector discovers kinds every 30 seconds, and then starts their watches.
const DISCOVERY_TIME: Duration = Duration::from_secs(40);

/// The time until the garbage collector surely watches the kinds of the CRDs with these keys. Zero if no API server runs,
/// because a collector discovers all kinds when it starts.
pub async fn time_to_discover(
    etcd: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
    crds: &[Bytes],
) -> Result<Duration, Error> {
    if crds.is_empty() || !is_running(etcd, scope, encryption, 0).await? {
        return Ok(Duration::ZERO);
    }
    let reads = crds.iter().map(|key| ReadRange::single(key.clone(), true, 0)).collect();
    let pages: Vec<_> = etcd.read_many(reads).try_collect().await?;
    let newest = pages.iter().flat_map(|page| &page.kvs).map(|crd| crd.create_revision).max();
    let Some(created) = newest else { return Ok(Duration::ZERO) };

    // The first renewal may have followed the creation at once, so only the intervals between renewals count.
    let is_later = |lease: &KeyValue| lease.mod_revision > created;
    let mut left = DISCOVERY_TIME;
    let mut lease = newest_lease(etcd, scope).await?.filter(is_later);
    while !left.is_zero()
        && let Some(renewal) = lease
    {
        lease = match get_at(etcd, renewal.key, renewal.mod_revision - 1).await {
            Err(Error::Compacted { .. }) => None,
            earlier => earlier?.filter(is_later),
        };
        if lease.is_some() {
            left = left.saturating_sub(RENEWAL_INTERVAL);
        }
    }
    Ok(left)
}
