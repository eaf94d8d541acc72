//! Optional queries of an API server. Replication continues if they fail.

pub mod kinds;

use std::time::Duration;

use common_kube::{ApiServer, Cluster, Error, client};
use etcd_sync_config::ApiServers;
use etcd_sync_core::link::paused::Served;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::ListParams;

use self::kinds::built_in;

/// Time limit of a query, so that an unresponsive API server does not block replication.
pub const TIMEOUT: Duration = Duration::from_secs(3);

/// The versions in which the standby serves built-in resources. `None` if the query fails.
pub async fn standby_served_versions(servers: &ApiServers) -> Option<Served> {
    let ask = async { built_in(&servers.standby_cluster().await.ok()??).await.ok() };
    tokio::time::timeout(TIMEOUT, ask).await.ok()?
}

/// Whether the server responds, even with an error status. `None` if it cannot be asked, because its files are unusable.
pub async fn is_responding(server: &ApiServer) -> Option<bool> {
    let client = client(server).ok()?;
    let response = tokio::time::timeout(TIMEOUT, client.apiserver_version()).await;
    Some(matches!(response, Ok(Ok(_) | Err(kube::Error::Api(_)))))
}

/// The port at which each API server of the cluster listens on its own address. `None` if the cluster does not list it.
pub async fn own_port(cluster: &Cluster) -> Result<Option<u16>, Error> {
    let slices: Api<EndpointSlice> = Api::namespaced(cluster.client(), "default");
    // The chart's accounts may list every resource, but not get it by name.
    let selector = ListParams::default().labels("kubernetes.io/service-name=kubernetes");
    let slices = cluster.request("list the endpoints of the API servers", slices.list(&selector)).await?;
    let mut ports = slices.into_iter().flat_map(|slice| slice.ports.unwrap_or_default());
    Ok(ports.find_map(|port| u16::try_from(port.port?).ok()))
}
