//! Finds the API server of a cluster, and sends requests to it within the cluster's limits.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::response::Response;
use common_apiserver::limits::RateLimiter;
use common_apiserver::proxy::{Credentials, OutgoingRequest, Target, through_hub};
use common_apiserver::status::{Result, Status};
use common_kube::{Access, Cluster};
use common_runtime::pem;
use common_text::causes;
use etcd_sync_catalog_controller::{Address, PediaClusters};
use etcd_sync_catalog_core::feed::{Feed, Source};
use http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::args::ForwardArgs;

const REQUESTS_PER_SECOND: u32 = 200;
const BURST: u32 = 400;
const OPEN_REQUESTS_MAX: usize = 256;
/// Maximum concurrent requests through `--primary-proxy`. They use tunnel streams reserved for replication.
const TUNNELLED_REQUESTS_MAX: usize = 16;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The clusters that the API server can contact.
pub struct LiveClusters {
    /// The local cluster. It also authenticates and authorizes, unless the flags name another.
    pub local: Option<Cluster>,
    /// The PediaClusters in the local cluster.
    pub pedia_clusters: Option<PediaClusters>,
    /// The proxy for connections to the pair's other cluster.
    pub peer_proxy: Option<common_net::Proxy>,
}

/// Sends authorized requests to live clusters.
pub struct Forwarder {
    args: ForwardArgs,
    clusters: LiveClusters,
    rate_limiter: RateLimiter,
    open_requests: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Forwarder {
    /// Validates the flags.
    pub fn new(args: ForwardArgs, clusters: LiveClusters) -> Result<Forwarder> {
        if args.enable_proxy_path_for_forward_request && !args.allow_proxy_requests {
            return Err(Status::unavailable(
                "--enable-proxy-path-for-forward-request needs --feature-gates=AllowProxyRequestToClusters=true",
            ));
        }
        if args.peer_apiserver.is_some() {
            peer(&args)?;
        }
        let rate_limiter = RateLimiter::new("cluster", REQUESTS_PER_SECOND, BURST);
        Ok(Forwarder { args, clusters, rate_limiter, open_requests: Mutex::default() })
    }

    /// Sends a request to this path of a feed's cluster.
    pub async fn send(&self, feed: &Feed, path: &str, credentials: Credentials, request: Request) -> Result<Response> {
        let LiveClusters { local, pedia_clusters, peer_proxy } = &self.clusters;
        let is_tunnelled = feed.source != Source::Kubernetes && !feed.local && peer_proxy.is_some();
        let permit =
            self.admit(&feed.cluster, if is_tunnelled { TUNNELLED_REQUESTS_MAX } else { OPEN_REQUESTS_MAX })?;
        let no_cluster = || Status::unavailable("the catalog has no local cluster; start it with --kubeconfig");
        let (target, proxy) = if feed.source == Source::Kubernetes {
            let pedia_clusters = pedia_clusters.as_ref().ok_or_else(no_cluster)?;
            match pedia_clusters.address(&feed.cluster).await.map_err(|error| Status::unavailable(error.to_string()))? {
                Address::Direct(target) => (*target, None),
                Address::Hub(prefix) => {
                    return through_hub(&pedia_clusters.local, request, &(prefix + path), credentials, permit).await;
                }
            }
        } else if feed.local {
            (local_target(local.as_ref().ok_or_else(no_cluster)?.access())?, None)
        } else {
            (peer(&self.args)?, peer_proxy.as_ref())
        };
        let outgoing = OutgoingRequest::new(request, &target, path, credentials)?.with_permit(permit);
        let (host, port) = target.host_and_port();
        let connect_error = |code, cause| Status::new(code, format!("cannot connect to {}: {cause}", target.address()));
        match timeout(CONNECT_TIMEOUT, common_net::connect(proxy, host, port)).await {
            Ok(Ok(stream)) => outgoing.send(stream).await,
            Ok(Err(error)) => Err(connect_error(StatusCode::BAD_GATEWAY, causes(&error))),
            Err(_) => Err(connect_error(StatusCode::GATEWAY_TIMEOUT, format!("no answer within {CONNECT_TIMEOUT:?}"))),
        }
    }

    fn admit(&self, cluster: &str, limit: usize) -> Result<OwnedSemaphorePermit> {
        self.rate_limiter.admit(cluster, Instant::now())?;
        let mut open = self.open_requests.lock().unwrap_or_else(PoisonError::into_inner);
        // Remove the semaphores of clusters without open requests. Each permit holds a reference to its semaphore.
        open.retain(|_, slots| Arc::strong_count(slots) > 1);
        let slots = open.entry(cluster.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(limit)));
        Arc::clone(slots).try_acquire_owned().map_err(|_| {
            Status::unavailable(format!("this cluster has reached its limit of {limit} open requests; close some"))
        })
    }
}

/// The API server of the local cluster.
pub fn local_target(access: &Access) -> Result<Target> {
    let target = Target::parse(access.url()).filter(Target::is_tls);
    let target = target.and_then(|target| target.with_server_name(access.server_name()));
    let mut target =
        target.ok_or_else(|| Status::unavailable("--kubeconfig needs an HTTPS server with a valid name"))?;
    match access {
        Access::Server(server) => trust_file(target, common_kube::ca_file(server).as_deref()),
        Access::Kubeconfig(file) => {
            target.authorities = Some(file.authorities.clone()).filter(|authorities| !authorities.is_empty());
            Ok(target)
        }
    }
}

fn peer(args: &ForwardArgs) -> Result<Target> {
    let unknown =
        || Status::unavailable("this cluster's API server is unknown; start the catalog with --peer-apiserver");
    trust_file(args.peer_apiserver.clone().ok_or_else(unknown)?, args.peer_apiserver_ca_file.as_deref())
}

/// Makes `target` trust the CAs in `file`. The file is read for each request, so that the CA can be rotated.
fn trust_file(mut target: Target, file: Option<&Path>) -> Result<Target> {
    let Some(file) = file else { return Ok(target) };
    let ca_error = |cause| Status::unavailable(format!("cannot use the CA file {}: {cause}", file.display()));
    let text = pem::read(file).map_err(|error| ca_error(causes(&error)))?;
    target.trust(text.as_bytes()).map_err(|error| ca_error(causes(&error)))?;
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_requests_are_limited_to_256_per_cluster() {
        let clusters = LiveClusters { local: None, pedia_clusters: None, peer_proxy: None };
        let forwarder = Forwarder::new(ForwardArgs::default(), clusters).unwrap();
        let mut permits = Vec::from_iter((0..256).map(|_| forwarder.admit("a", OPEN_REQUESTS_MAX).unwrap()));
        assert!(forwarder.admit("a", OPEN_REQUESTS_MAX).unwrap_err().to_string().contains("256 open requests"));
        assert!(forwarder.admit("b", OPEN_REQUESTS_MAX).is_ok());
        permits.pop();
        assert!(forwarder.admit("a", OPEN_REQUESTS_MAX).is_ok());
    }
}
