//! Keeps the record of the [resources in another etcd](etcd_sync_core::link::stored_elsewhere). The pair is not
//! protected while it exists, and a failover names them without the primary.

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::link::stored_elsewhere::StoredElsewhere;
use etcd_sync_pair::cluster::stored_elsewhere::resources;
use etcd_sync_pair::pair::Pair;
use tokio::time::sleep;
use tracing::debug;

use crate::context::TaskContext;
use crate::record::store;

const PAUSE: Duration = Duration::from_secs(60);
/// The pause after a failure or a finding. A starting API server has not created its objects yet.
const SHORT_PAUSE: Duration = Duration::from_secs(15);

/// Keeps the record up to date until it is dropped.
pub(super) async fn record(context: TaskContext) {
    while context.scope.has_kubernetes() {
        let pause = match Box::pin(update(&context)).await {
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

async fn update(context: &TaskContext) -> Result<Option<StoredElsewhere>, Error> {
    let TaskContext { pair: Pair { primary, standby, keys }, scope, encryption, fence, .. } = context;
    // The standby counts too, because its API servers would not see the copies of such a resource.
    let (mut found, on_standby) =
        tokio::try_join!(resources(primary, scope, encryption), resources(standby, scope, encryption))?;
    found.extend(on_standby);
    let record = StoredElsewhere::of(scope, found);
    store(standby, fence, &keys.stored_elsewhere, record.as_ref().map(StoredElsewhere::encode)).await?;
    Ok(record)
}
