//! The HTTPS listener and its flags.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use axum::Router;
use common_http::{Handshake, Limits, ServerCertificate, TlsError};
use common_runtime::{Shutdown, flags};
use tracing::info;

const HANDSHAKE: Handshake = Handshake { http2: true, client_certificates: true };

/// The flags of the listener, with the names that Kubernetes uses.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "API server")]
pub struct ServingArgs {
    /// HTTPS port to listen on
    #[arg(long, value_name = "PORT", default_value_t = 8443)]
    pub secure_port: u16,

    /// Address to listen on
    #[arg(long, value_name = "IP", default_value = "::", value_parser = flags::address)]
    pub bind_address: IpAddr,

    /// Server certificate, which is reloaded when it changes. The default is a self-signed one
    #[arg(long, value_name = "FILE", requires = "tls_private_key_file")]
    pub tls_cert_file: Option<PathBuf>,

    /// Private key of the server certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    pub tls_private_key_file: Option<PathBuf>,

    /// CA of client certificates. The default is that of the local cluster
    #[arg(long, value_name = "FILE")]
    pub client_ca_file: Option<PathBuf>,
}

/// The reason why the listener cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The port is not available.
    #[error("cannot listen on {0}; choose another --secure-port or --bind-address")]
    Listen(SocketAddr, #[source] std::io::Error),
    /// The server certificate is unusable.
    #[error("cannot use the server certificate")]
    Certificate(#[from] TlsError),
    /// No certificate was given, and none can be generated.
    #[error("cannot generate a self-signed certificate; set --tls-cert-file")]
    SelfSigned(#[from] rcgen::Error),
}

/// Serves `router` until the shutdown.
pub async fn serve(
    args: &ServingArgs,
    certificate: ServerCertificate,
    router: Router,
    limits: Limits,
    mut shutdown: Shutdown,
) -> Result<(), ServeError> {
    let address = SocketAddr::new(args.bind_address, args.secure_port);
    let listener = common_http::bind(address).await.map_err(|error| ServeError::Listen(address, error))?;
    info!(%address, "serving the API over HTTPS");
    common_http::serve_on_this_runtime(listener, router, certificate, limits, shutdown.requested()).await;
    Ok(())
}

impl ServingArgs {
    /// Loads the server certificate, or generates one that also has the name `host`. A generated one comes with its PEM.
    pub fn certificate(&self, host: Option<&str>) -> Result<(ServerCertificate, Option<String>), ServeError> {
        if let Some((cert, key)) = self.tls_cert_file.clone().zip(self.tls_private_key_file.clone()) {
            return Ok((ServerCertificate::load_with(cert, key, HANDSHAKE)?, None));
        }
        let hosts = ["localhost", "127.0.0.1", "::1"].into_iter().chain(host).map(String::from);
        let self_signed = rcgen::generate_simple_self_signed(Vec::from_iter(hosts))?;
        let pem = self_signed.cert.pem();
        Ok((ServerCertificate::fixed(pem.clone(), self_signed.signing_key.serialize_pem(), HANDSHAKE)?, Some(pem)))
    }
}
