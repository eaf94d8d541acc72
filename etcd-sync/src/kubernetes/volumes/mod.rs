//! Finds the pods and cordons that a change of roles leaves behind. A failed read gives an unknown result, and never
//! fails the command.

pub mod follower;
pub mod plan;
pub mod reader;

use std::time::Duration;

use anyhow::Result;
use common_etcd::Etcd;
use etcd_sync_config::Config;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use tracing::debug;

use self::plan::{Cordons, deleted_pods_task, new_standby_task};
use self::reader::VolumeReader;
use crate::output::site::Site;
use crate::output::task::ManualTask;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The pods that run on the standby with a waiting volume.
pub async fn standby_pods(config: &Config, pair: &Pair) -> VolumePods {
    let pods = try_read(config, async |reader| {
        let claims = reader.waiting_claims(pair).await?;
        Ok(reader.pods(&pair.standby, &claims).await?)
    });
    pods.await.map_or_else(VolumePods::unknown, VolumePods::started)
}

/// The tasks that stop the pods of a cluster that has just become the standby. `before` has its
/// [`pods_with_volumes`] from before the command, which may have deleted them in etcd.
pub async fn new_standby_tasks(config: &Config, pair: &Pair, mut before: VolumePods) -> Vec<ManualTask> {
    let left = pods_with_volumes(config, pair).await;
    before.pods.retain(|pod| !left.pods.contains(pod));
    let standby = Site::standby(config);
    deleted_pods_task(&before, &standby).into_iter().chain(new_standby_task(&left, &standby)).collect()
}

/// The pods of `pair.standby` that use the primary's volumes.
pub async fn pods_with_volumes(config: &Config, pair: &Pair) -> VolumePods {
    if config.scope.has_live_volumes() {
        return VolumePods::default();
    }
    let pods = try_read(config, async |reader| {
        let claims = reader.primary_claims(pair).await?;
        Ok(reader.pods(&pair.standby, &claims).await?)
    });
    pods.await.unwrap_or_else(VolumePods::unknown)
}

pub async fn cordons(config: &Config, etcd: &Etcd) -> Cordons {
    try_read(config, async |reader| Ok(reader.cordons(etcd).await?)).await.unwrap_or_else(Cordons::unknown)
}

async fn try_read<T>(config: &Config, read: impl AsyncFnOnce(VolumeReader<'_>) -> Result<T>) -> Option<T> {
    let attempt = async {
        let encryption = config.encryption()?;
        read(VolumeReader { scope: &config.scope, encryption: &encryption }).await
    };
    let result = Box::pin(read_within(READ_TIMEOUT, attempt)).await;
    result.inspect_err(|error| debug!(%error, "pods or nodes cannot be read")).ok()
}
