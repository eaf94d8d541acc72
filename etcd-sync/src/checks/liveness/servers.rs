//! Probes single servers of the primary.

use std::time::Duration;

use axum::http::Request;
use common_etcd::{Error, Etcd};
use common_kube::Cluster;
use common_runtime::retry;
use etcd_sync_config::Connection;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_model::promotion::Alive;
use etcd_sync_pair::cluster::reconnect::{BROKEN_PAUSE, BROKEN_TRIES};
use etcd_sync_pair::preflight::sources::api_servers::AccessSettings;
use futures_util::future::join_all;

/// A request that succeeds only if the API server's etcd has a quorum.
const READ_WITH_QUORUM: &str = "/api/v1/namespaces/kube-system";

/// Probes the primary's API server. Also tries a read, because an unready server may still serve.
pub async fn probe_api_server(cluster: Option<Cluster>, limit: Duration) -> Option<Alive> {
    let cluster = cluster?;
    let url = cluster.access().url();
    let ask = async |path: &str| {
        let request = Request::get(path).body(Vec::new()).expect("the path is valid");
        tokio::time::timeout(limit, cluster.client().request_text(request)).await
    };
    let serving_result = || Some(Alive::Api(url.to_owned()));
    let answers = || Some(Alive::Responding(format!("its API server {url}")));
    match ask("/readyz").await {
        Ok(Ok(_)) => serving_result(),
        Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403) => {
            let token = AccessSettings::of(cluster.access()).token;
            Some(Alive::Unknown(format!("its API server {url} rejects the token; check {token}")))
        }
        Ok(Err(kube::Error::Api(_))) => match ask(READ_WITH_QUORUM).await {
            Ok(Ok(_)) => serving_result(),
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403) => Some(Alive::Unknown(format!(
                "its API server {url} is not ready, and the token may not read namespaces to check whether it still \
                 serves"
            ))),
            _ => answers(),
        },
        Ok(Err(_)) | Err(_) => None,
    }
}

/// Probes the members concurrently, so that one that hangs does not use up the timeout of the others.
pub async fn probe_etcd(primary: &Connection, limit: Duration) -> Option<Alive> {
    let probes = primary.endpoints().iter().map(async |endpoint| match primary.at(endpoint).etcd() {
        Ok(member) => probe_member(endpoint, &member, limit, |_| Some(Alive::Etcd)).await,
        Err(error) => Some(Alive::Unknown(error.to_string())),
    });
    join_all(probes).await.into_iter().flatten().max()
}

/// Probes one etcd member. A broken connection is retried, and with TLS it does not count as an outage: the server may
/// have rejected the client certificate. `recognize` gets the cluster ID of a member that serves.
pub async fn probe_member(
    endpoint: &str,
    member: &Etcd,
    limit: Duration,
    recognize: impl Fn(ClusterId) -> Option<Alive>,
) -> Option<Alive> {
    let mut last_failure = None;
    let asked = async {
        for _ in 0..BROKEN_TRIES {
            match member.identity().await {
                Ok(identity) => {
                    last_failure = None;
                    return recognize(identity.cluster_id);
                }
                Err(error @ Error::Broken { .. }) => last_failure = Some(error.to_string()),
                Err(error) if error.is_closed_unanswered() => {}
                Err(Error::LostQuorum { .. }) => return Some(Alive::Responding(format!("its etcd {endpoint}"))),
                Err(Error::Connect { .. } | Error::Timeout { .. }) => {
                    last_failure = None;
                    return None;
                }
                Err(error) => return Some(Alive::Unknown(error.to_string())),
            }
            tokio::time::sleep(retry::jitter(BROKEN_PAUSE)).await;
        }
        None
    };
    match (tokio::time::timeout(limit, asked).await, last_failure) {
        (Ok(None) | Err(_), Some(why)) if !endpoint.starts_with("http://") => Some(Alive::Unknown(why)),
        (Ok(liveness), _) => liveness,
        (Err(_), _) => None,
    }
}
