//! Records the primary's plain keys that have a lease, so that a failover can name the locks that it ends.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::link::listing::leased_plain_keys;
use etcd_sync_pair::link::pair::Pair;
use tokio::time::{Instant, sleep};
use tracing::debug;

/// The pause between two listings is this long, or this multiple of a listing's time if that is longer.
const INTERVAL_MIN: Duration = Duration::from_secs(3);
const INTERVAL_FACTOR: u32 = 100;
const INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// Runs until it is dropped. Returns at once if the scope has no plain keys.
pub(super) async fn record_leased_keys(pair: Pair, fence: Fence, scope: Arc<Scope>) {
    let mut interval = INTERVAL_MIN;
    while scope.plain_prefixes().next().is_some() {
        sleep(interval).await;
        interval = match update(&pair, &fence, &scope).await {
            Ok(listing_time) => (INTERVAL_FACTOR * listing_time).clamp(INTERVAL_MIN, INTERVAL_MAX),
            Err(error) => {
                debug!(%error, "cannot record the primary's leased keys");
                interval
            }
        };
    }
}

/// Returns the time of the listing, without the round trip that every read takes.
async fn update(Pair { primary, standby, keys }: &Pair, fence: &Fence, scope: &Scope) -> Result<Duration, Error> {
    let began = Instant::now();
    primary.identity().await?;
    let round_trip = began.elapsed();
    let found = LeasedKeys::of(leased_plain_keys(primary, scope).await?.iter().map(|kv| &kv.key));
    let listing_time = began.elapsed().saturating_sub(2 * round_trip);
    let stored = standby.get(&keys.leased_keys).await?.0.and_then(|kv| LeasedKeys::decode(&kv.value));
    if stored.unwrap_or_default() != found {
        let put = Op::Put { key: keys.leased_keys.clone(), value: found.encode(), lease: 0 };
        let txn = Txn { compares: fence.leads_standby(), success: vec![put], failure: vec![] };
        standby.txn(txn).await.map_err(|failure| failure.error().clone())?;
    }
    Ok(listing_time)
}
