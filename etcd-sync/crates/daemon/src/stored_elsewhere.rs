//! Keeps the record of the [resources in another etcd](etcd_sync_core::link::stored_elsewhere). The pair is not
//! protected while it exists, and a failover names them without the primary.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::stored_elsewhere::StoredElsewhere;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::stored_elsewhere::resources;
use etcd_sync_pair::pair::Pair;
use tokio::time::sleep;
use tracing::debug;

use crate::record::store;

const PAUSE: Duration = Duration::from_secs(60);
/// The pause after a failure or a finding. A starting API server has not created its objects yet.
const SHORT_PAUSE: Duration = Duration::from_secs(15);

/// Keeps the record up to date until it is dropped.
pub(super) async fn record(pair: Pair, scope: Arc<Scope>, encryption: Encryption, fence: Fence) {
    while scope.has_kubernetes() {
        let pause = match Box::pin(update(&pair, &scope, &encryption, &fence)).await {
            Ok(None) => PAUSE,
            Ok(Some(_)) => SHORT_PAUSE,
            Err(error) => {
                debug!(%error, "cannot record the resources that are stored in another etcd");
                SHORT_PAUSE
            }
        };
        sleep(pause).await;
    }
}

async fn update(
    Pair { primary, standby, keys }: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    fence: &Fence,
) -> Result<Option<StoredElsewhere>, Error> {
    // The standby counts too, because its API servers would not see the copies of such a resource.
    let (mut found, on_standby) =
        tokio::try_join!(resources(primary, scope, encryption), resources(standby, scope, encryption))?;
    found.extend(on_standby);
    let record = StoredElsewhere::of(scope, found);
    store(standby, fence, &keys.stored_elsewhere, record.as_ref().map(StoredElsewhere::encode)).await?;
    Ok(record)
}
