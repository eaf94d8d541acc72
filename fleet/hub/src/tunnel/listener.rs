//! An HTTP CONNECT proxy with mutual TLS. The client's certificate selects the cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use common_http::{ClientAuthorities, Handshake, Limits, Peer, ServerCertificate};
use common_runtime::{Shutdown, pem};
use etcd_sync_fleet_core::tunnel::Traffic;
use http::header::{ALLOW, RETRY_AFTER};
use http::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::task::spawn_blocking;
use tracing::{debug, info};

use super::args::Args;
use super::error::TunnelError;
use super::tunnels::Tunnels;
use crate::context::Hub;

pub(super) async fn serve(args: Args, hub: &Hub, tunnels: Tunnels, mut shutdown: Shutdown) -> Result<()> {
    let flags =
        (args.connect_listen, args.connect_tls_cert_file, args.connect_tls_key_file, args.connect_client_ca_file);
    let (address, cert, key, client_ca) = match flags {
        (Some(address), Some(cert), Some(key), Some(client_ca)) => (address, cert, key, client_ca),
        (None, None, None, None) => {
            shutdown.requested().await;
            return Ok(());
        }
        _ => bail!(
            "set all or none of --connect-listen, --connect-tls-cert-file, --connect-tls-key-file and \
             --connect-client-ca-file"
        ),
    };
    ensure!(hub.gates.socket_connection, "--connect-listen needs tunnels: set --feature-gates=SocketConnection=true");
    let handshake = Handshake { http2: false, client_certificates: true };
    let certificate = ServerCertificate::load_with(cert, key, handshake)
        .context("check --connect-tls-cert-file and --connect-tls-key-file")?;
    authorities(&client_ca)
        .with_context(|| format!("--connect-client-ca-file {} cannot be used", client_ca.display()))?;
    let listener =
        common_http::bind(address).await.with_context(|| format!("--connect-listen: cannot listen on {address}"))?;
    info!(%address, "serving CONNECT requests");
    let router = Router::new().fallback(handle_request).with_state((tunnels, client_ca));
    common_http::serve_on_this_runtime(listener, router, certificate, Limits::default(), shutdown.requested()).await;
    Ok(())
}

async fn handle_request(
    State((tunnels, client_ca)): State<(Tunnels, PathBuf)>,
    Extension(peer): Extension<Peer>,
    request: Request,
) -> Response {
    let cluster_id = match authenticate(&peer, client_ca).await {
        Ok(cluster_id) => cluster_id,
        Err(refusal) => return refusal.into_response(),
    };
    if request.method() != Method::CONNECT {
        return (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "CONNECT")], "this port serves only CONNECT\n")
            .into_response();
    }
    match connect(&tunnels, cluster_id, request).await {
        Ok(()) => StatusCode::OK.into_response(),
        Err(error) => {
            let retry_after = matches!(error, TunnelError::RateLimited(_)).then_some([(RETRY_AFTER, "1")]);
            (error.status(), retry_after, format!("{error}\n")).into_response()
        }
    }
}

/// Returns the common name of the client's certificate.
async fn authenticate(peer: &Peer, client_ca: PathBuf) -> Result<String, (StatusCode, String)> {
    if peer.certificates.is_empty() {
        let advice = "a client certificate is required: set --primary-proxy-cert and --primary-proxy-key\n";
        return Err((StatusCode::FORBIDDEN, advice.into()));
    }
    let Ok(Ok(authorities)) = spawn_blocking(move || authorities(&client_ca)).await else {
        return Err((StatusCode::SERVICE_UNAVAILABLE, "the hub cannot use its --connect-client-ca-file\n".into()));
    };
    let subject =
        authorities.verify(&peer.certificates).map_err(|error| (StatusCode::FORBIDDEN, format!("{error}\n")))?;
    peer.mark_authenticated();
    Ok(subject.common_name)
}

async fn connect(tunnels: &Tunnels, cluster: String, request: Request) -> Result<(), TunnelError> {
    tunnels.admit(&cluster, Traffic::Connect)?;
    let target = request.uri().to_string();
    let stream = tunnels.connect(&cluster, &target, Traffic::Connect).await?;
    let upgrade = hyper::upgrade::on(request);
    tokio::spawn(async move {
        let Ok(client) = upgrade.await else { return };
        // After a failure, the connection ends without TLS close_notify, which the client sees as an error.
        if let Err(error) = stream.relay(&mut TokioIo::new(client)).await {
            debug!(cluster, target, %error, "a tunnel stream failed");
        }
    });
    Ok(())
}

fn authorities(file: &Path) -> Result<ClientAuthorities> {
    Ok(ClientAuthorities::from_pem(&pem::read(file)?)?)
}
