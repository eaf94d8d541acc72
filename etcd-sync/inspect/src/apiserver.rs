//! Optional queries of an API server. Replication continues if they fail.

use std::time::Duration;

use common_kube::{ApiServer, client};
use etcd_sync_config::ApiServers;
use etcd_sync_core::link::paused::Served;

use crate::kinds;

/// Time limit of a query, so that an unresponsive API server does not block replication.
pub const TIMEOUT: Duration = Duration::from_secs(3);

/// The versions in which the standby serves built-in resources. `None` if the query fails.
pub async fn standby_served_versions(servers: &ApiServers) -> Option<Served> {
    let ask = async { kinds::built_in(&servers.standby_cluster().await.ok()??).await.ok() };
    tokio::time::timeout(TIMEOUT, ask).await.ok()?
}

/// Whether the server responds, even with an error status. `None` if it cannot be asked, because its files are unusable.
pub async fn is_responding(server: &ApiServer) -> Option<bool> {
    let client = client(server).ok()?;
    let response = tokio::time::timeout(TIMEOUT, client.apiserver_version()).await;
    Some(matches!(response, Ok(Ok(_) | Err(kube::Error::Api(_)))))
}
