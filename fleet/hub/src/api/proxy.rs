//! The subresource `sockets/proxy`. All requests go through the tunnel, so a child cannot make the hub dial an address in
//! the parent's network.

use axum::extract::Request;
use axum::response::Response;
use common_apiserver::proxy::{Credentials, OutgoingRequest, Target, path_below};
use common_apiserver::status::{Result, Status, quoted};
use etcd_sync_fleet_api::ManagedCluster;
use etcd_sync_fleet_core::tunnel::Traffic;

use super::sockets::Sockets;

/// The number of segments in `/apis/GROUP/VERSION/sockets/ID/proxy`.
const PREFIX_SEGMENTS: usize = 6;

/// Forwards a request to a child. `segments` is the path after `proxy`.
pub async fn forward(
    sockets: &Sockets,
    id: &str,
    segments: &[&str],
    credentials: Credentials,
    request: Request,
) -> Result<Response> {
    let cluster = sockets.cluster(id)?;
    sockets.tunnels.admit(id, Traffic::Proxy)?;
    let (mut target, target_segments) = match *segments {
        ["direct", ..] => (api_server(&cluster)?, 1),
        [scheme @ ("https" | "http"), host, ..] => {
            let invalid = || Status::bad_request(format!("{} is not a valid HOST:PORT", quoted(host)));
            (Target::parse(&format!("{scheme}://{host}")).ok_or_else(invalid)?, 2)
        }
        _ => {
            return Err(Status::bad_request(
                "use proxy/direct/PATH, proxy/https/HOST:PORT/PATH or proxy/http/HOST:PORT/PATH",
            ));
        }
    };
    let path = path_below(request.uri().path(), PREFIX_SEGMENTS + target_segments)?.to_owned();
    if target.is_tls() {
        let authorities = cluster.status.as_ref().and_then(|status| status.ca_certificate.as_ref());
        authorities
            .and_then(|pem| target.trust(&pem.0).ok())
            .ok_or_else(|| not_reported("CA in status.caCertificate"))?;
    }
    let outgoing = OutgoingRequest::new(request, &target, &path, credentials)?;
    outgoing.send(sockets.tunnels.connect(id, &target.address(), Traffic::Proxy).await?).await
}

fn api_server(cluster: &ManagedCluster) -> Result<Target> {
    let url = cluster.status.as_ref().and_then(|status| status.apiserver_url.as_deref());
    url.and_then(Target::parse).filter(Target::is_tls).ok_or_else(|| not_reported("HTTPS URL in status.apiserverURL"))
}

fn not_reported(field: &str) -> Status {
    Status::unavailable(format!("the ManagedCluster has no valid {field}; check the agent's log and its kubeconfig"))
}
