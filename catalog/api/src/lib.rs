//! The Clusterpedia API and the web page.
//!
//! A request passes the size limits, [authentication](common_apiserver::auth), the user's rate limit and the check of its path. Its handler
//! then asks [`access`] which clusters and kinds the user may read, and streams the rows as a [`list`].

mod access;
mod args;
mod buffers;
mod clusters;
mod collections;
mod context;
mod database;
mod discovery;
mod failure;
mod format;
mod history;
mod limits;
mod list;
mod metrics;
mod page;
mod resources;
mod route;
mod router;
mod warnings;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use common_apiserver::auth::{Authenticator, Authorizer, ClientCaError, Trust};
use common_http::{Handshake, Limits, ServerCertificate, TlsError};
use common_kube::Cluster;
use common_runtime::Shutdown;
use etcd_sync_catalog_store::Store;
use tracing::{info, warn};

pub use self::args::{AuthorizationMode, ServerArgs};
use self::context::Api;
use self::database::Database;
use self::limits::RateLimiter;
pub use self::metrics::install_recorder;
pub use self::route::RESOURCES_PATH;

const HANDSHAKE: Handshake = Handshake { http2: true, client_certificates: true };

/// A failure that ends the server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The port is not available.
    #[error("cannot listen on {0}; choose another --secure-port or --bind-address")]
    Listen(SocketAddr, #[source] std::io::Error),
    /// The server certificate is unusable.
    #[error("cannot use the server certificate")]
    Certificate(#[from] TlsError),
    /// No certificate was given, and none can be generated.
    #[error("cannot generate a self-signed certificate; set --tls-cert-file")]
    SelfSigned(#[from] rcgen::Error),
    /// The CA of client certificates is unusable.
    #[error(transparent)]
    ClientCa(#[from] ClientCaError),
    /// A kubeconfig is unusable.
    #[error(transparent)]
    Kubeconfig(#[from] common_kube::Error),
}

/// Serves until the shutdown. `local` is the cluster that authenticates and authorizes, unless the flags name another.
pub async fn serve(
    args: &ServerArgs,
    local: Option<kube::Client>,
    store: Store,
    mut shutdown: Shutdown,
) -> Result<(), Error> {
    install_recorder();
    let certificate = certificate(args)?;
    let authentication = client(args.authentication_kubeconfig.as_deref(), &local).await?;
    let authorization = client(args.authorization_kubeconfig.as_deref(), &local).await?;
    if authorization.is_none() {
        warn!("there is no cluster to check permissions, so only system:masters has access; set --kubeconfig");
    }
    if args.authorization == AuthorizationMode::Path {
        warn!("--authorization=path lets every user of the catalog read objects of all kinds and namespaces");
    }
    let trust = Arc::new(Trust::new(args.client_ca_file.clone(), authentication.clone())?);
    let api = Api {
        authenticator: Authenticator::new(Arc::clone(&trust), authentication),
        authorizer: Authorizer::new(authorization),
        database: Database::new(store, args.query_timeout),
        rate_limiter: RateLimiter::default(),
        args: args.clone(),
    };
    let address = SocketAddr::new(args.bind_address, args.secure_port);
    let listener = common_http::bind(address).await.map_err(|error| Error::Listen(address, error))?;
    info!(%address, "serving the API over HTTPS");
    let router = router::router(Arc::new(api));
    let limits = Limits { header_bytes: limits::HEAD_BYTES_READ, ..Limits::default() };
    tokio::select! {
        () = common_http::serve_on_this_runtime(listener, router, certificate, limits, shutdown.requested()) => {}
        _ = async { tokio::join!(trust.follow(), metrics::keep_up()) } => {}
    }
    Ok(())
}

fn certificate(args: &ServerArgs) -> Result<ServerCertificate, Error> {
    if let Some((cert, key)) = args.tls_cert_file.clone().zip(args.tls_private_key_file.clone()) {
        return Ok(ServerCertificate::load_with(cert, key, HANDSHAKE)?);
    }
    let made = rcgen::generate_simple_self_signed(["localhost", "127.0.0.1", "::1"].map(String::from))?;
    Ok(ServerCertificate::fixed(made.cert.pem(), made.signing_key.serialize_pem(), HANDSHAKE)?)
}

async fn client(kubeconfig: Option<&Path>, local: &Option<kube::Client>) -> Result<Option<kube::Client>, Error> {
    match kubeconfig {
        Some(file) => Ok(Some(Cluster::from_kubeconfig("local cluster", file).await?.client())),
        None => Ok(local.clone()),
    }
}
