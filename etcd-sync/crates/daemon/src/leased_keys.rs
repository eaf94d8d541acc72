//! Records the primary's plain keys that have a lease, so that a failover can name the locks that it ends.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::listing::leased_keys;
use etcd_sync_pair::pair::Pair;
use tokio::time::{Instant, sleep};
use tracing::debug;

/// The pause between two listings is this long, or this multiple of a listing's time if that is longer.
const INTERVAL_MIN: Duration = Duration::from_secs(3);
const INTERVAL_FACTOR: u32 = 50;
const INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// Runs until it is dropped. Returns at once if the scope has no plain keys.
pub(super) async fn record_leased_keys(pair: Pair, fence: Fence, scope: Arc<Scope>) {
    let mut listed_revision = 0;
    while scope.plain_prefixes().next().is_some() {
        let began = Instant::now();
        match update(&pair, &fence, &scope, listed_revision).await {
            Ok(revision) if revision != listed_revision => {
                listed_revision = revision;
                sleep((INTERVAL_FACTOR * began.elapsed()).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
            }
            Ok(_) => sleep(INTERVAL_MIN).await,
            Err(error) => {
                debug!(%error, "cannot record the primary's leased keys");
                sleep(INTERVAL_MIN).await;
            }
        }
    }
}

/// Lists the keys, unless the primary is still at the revision `listed`. Returns the primary's revision.
async fn update(pair: &Pair, fence: &Fence, scope: &Scope, listed: Revision) -> Result<Revision, Error> {
    let Pair { primary, standby, keys } = pair;
    let revision = primary.identity().await?.revision;
    if revision == listed {
        return Ok(revision);
    }
    let found = LeasedKeys::of(&leased_keys(primary, scope, scope.plain_ranges()).await?);
    // The last keys stay when their leases expire. An application that has lost its etcd may still act as their holder.
    if !found.is_empty() && standby.get(&keys.leased_keys).await?.0.is_none_or(|kv| kv.value != found.encode()) {
        let put = Op::Put { key: keys.leased_keys.clone(), value: found.encode(), lease: 0 };
        let txn = Txn { compares: fence.leads_standby(), success: vec![put], failure: vec![] };
        standby.txn(txn).await.map_err(|failure| failure.error().clone())?;
    }
    Ok(revision)
}
