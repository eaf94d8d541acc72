//! The flags of the API server.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use common_runtime::flags;

/// The flags of the API server.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "API server")]
pub struct ServerArgs {
    /// HTTPS port of the API and the web page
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

    /// Kubeconfig of the cluster that checks tokens. The default is the local cluster
    #[arg(long, value_name = "FILE")]
    pub authentication_kubeconfig: Option<PathBuf>,

    /// Kubeconfig of the cluster that checks permissions. The default is the local cluster
    #[arg(long, value_name = "FILE")]
    pub authorization_kubeconfig: Option<PathBuf>,

    /// Permissions that a request needs
    #[arg(long, value_name = "MODE", default_value = "resource")]
    pub authorization: AuthorizationMode,

    /// Longest wait for the first row of a response
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = flags::duration("100ms", "1h"))]
    pub query_timeout: Duration,

    /// The feature gate `RemainingItemCount`.
    #[arg(skip)]
    pub remaining_item_count: bool,
}

/// The permissions that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum AuthorizationMode {
    /// For the catalog's path and for the objects themselves.
    Resource,
    /// Only for the catalog's path, which gives access to objects of all kinds and namespaces.
    Path,
}
