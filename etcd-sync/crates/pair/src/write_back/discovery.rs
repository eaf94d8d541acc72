//! Finds out how long the garbage collector may still need to watch the kinds of new CRDs.
//!
//! etcd has no timestamps, so the age of a CRD is measured in the renewals of an API server's lease. The result is the same
//! whichever call or run has written the CRD.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use futures_util::TryStreamExt;

use crate::cluster::api_servers::{RENEWAL_INTERVAL, is_running, leases};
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

    // One lease is proof enough. That of a restarted API server has a short history.
    let mut left = DISCOVERY_TIME;
    for lease in leases(etcd, scope).await? {
        left = left.min(DISCOVERY_TIME.saturating_sub(renewed_for(etcd, lease, created).await?));
        if left.is_zero() {
            break;
        }
    }
    Ok(left)
}

/// The time for which a lease is known to have been renewed after the revision `since`, up to [`DISCOVERY_TIME`]. The first
/// renewal may have followed at once, so only the intervals between renewals count.
async fn renewed_for(etcd: &Etcd, mut lease: KeyValue, since: Revision) -> Result<Duration, Error> {
    let mut time = Duration::ZERO;
    while time < DISCOVERY_TIME && lease.mod_revision > since {
        lease = match get_at(etcd, lease.key, lease.mod_revision - 1).await {
            Ok(Some(earlier)) if earlier.mod_revision > since => earlier,
            Ok(_) | Err(Error::Compacted { .. }) => break,
            Err(error) => return Err(error),
        };
        time += RENEWAL_INTERVAL;
    }
    Ok(time)
}
