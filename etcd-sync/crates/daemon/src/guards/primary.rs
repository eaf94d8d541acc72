//! Follows the primary's Leases.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Etcd, WatchError, WatchMessage};
use common_runtime::retry;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::guards::holds::{LISTED_MAX, leases};
use tokio::sync::watch::Sender;
use tokio::time::sleep;
use tracing::debug;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The keys of the primary's Leases. `None` while they are not known.
pub(super) type Leases = Option<BTreeSet<Bytes>>;

/// Publishes the keys of the Leases whenever one is created or deleted. `cluster` is the primary's recorded ID.
pub(super) async fn follow(primary: &Etcd, cluster: ClusterId, scope: &Scope, published: &Sender<Leases>) -> ! {
    loop {
        if let Err(error) = list_and_watch(primary, cluster, scope, published).await {
            debug!(%error, "cannot follow the primary's Leases; retrying");
        }
        published.send_if_modified(|leases| leases.take().is_some());
        sleep(retry::jitter(RETRY_DELAY)).await;
    }
}

/// Returns only if it fails, or if another cluster answers at the primary's endpoints.
async fn list_and_watch(
    primary: &Etcd,
    cluster: ClusterId,
    scope: &Scope,
    published: &Sender<Leases>,
) -> Result<(), WatchError> {
    let (identity, (listed, from)) = tokio::try_join!(primary.identity(), leases(primary, scope))?;
    if identity.cluster_id != cluster {
        return Ok(());
    }
    published.send_replace(Some(listed));
    let mut watch = primary.watch_ranges(&scope.lease_ranges(), from).await?;
    loop {
        if let WatchMessage::Events { events, .. } = watch.next().await? {
            published.send_if_modified(|leases| leases.as_mut().is_some_and(|leases| apply(leases, &events)));
        }
    }
}

/// Returns whether the keys have changed. Most events are renewals.
fn apply(leases: &mut BTreeSet<Bytes>, events: &[Event]) -> bool {
    let mut has_changed = false;
    for event in events {
        has_changed |= match event {
            Event::Put(lease) => leases.len() < LISTED_MAX && leases.insert(Bytes::copy_from_slice(&lease.key)),
            Event::Delete { key, .. } => leases.remove(key),
        };
    }
    has_changed
}
