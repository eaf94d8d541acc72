//! Reads the [platform's objects](etcd_sync_core::scope::platform), to tell which belong to workload clusters.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::platform::{PlatformObject, PlatformObjects};

use super::read::Scan;
use crate::pair::Pair;

/// The objects in one request.
const PAGE: i64 = 200;

/// Reads the primary's objects, and the keys that the standby keeps for itself. Sends no request without
/// `--workload-clusters`.
pub async fn read_pair(pair: &Pair, scope: &Scope, encryption: &Encryption) -> Result<PlatformObjects, Error> {
    read_both(&pair.primary, &pair.standby, scope, encryption).await
}

/// Like [`read_pair`], with the clients alone.
pub async fn read_both(
    primary: &Etcd,
    standby: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
) -> Result<PlatformObjects, Error> {
    let objects = Box::pin(read_cluster(primary, scope, encryption)).await?;
    Ok(objects.beside(&Box::pin(read_cluster(standby, scope, encryption)).await?))
}

/// Reads one cluster's objects. Sends no request without `--workload-clusters`.
pub async fn read_cluster(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<PlatformObjects, Error> {
    if !scope.copies_workload_clusters() {
        return Ok(PlatformObjects::default());
    }
    let ranges = [scope.cluster_api_ranges(), scope.platform_data_ranges()].concat();
    Ok(PlatformObjects::new(read_ranges(etcd, scope, encryption, ranges).await?))
}

/// Reads the platform's objects in `ranges`.
pub async fn read_ranges(
    etcd: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
    ranges: Vec<KeyRange>,
) -> Result<Vec<PlatformObject>, Error> {
    let scan = Scan::objects(etcd, encryption, ranges, PAGE);
    scan.filter_map(|kv| PlatformObject::read(scope, &encryption.keyring, &kv)).await
}
