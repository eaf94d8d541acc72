//! Recognizes a cluster's Kubernetes distribution.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::scope::Scope;

/// Recognizes the distribution from its objects in etcd, so that no API server is needed.
pub async fn recognize(etcd: &Etcd, scope: &Scope) -> Result<Distribution, Error> {
    let mut candidates = Vec::new();
    let mut keys = Vec::new();
    for distribution in Distribution::ALL {
        let Some(markers) = &distribution.data().markers else { continue };
        for prefix in scope.kubernetes_prefixes() {
            candidates.push(distribution);
            keys.push(Bytes::from(format!("{prefix}{}", markers.key)));
        }
    }
    let found = candidates.into_iter().zip(etcd.exist(keys).await?).find(|(_, exists)| *exists);
    Ok(found.map(|(distribution, _)| distribution).unwrap_or_default())
}
