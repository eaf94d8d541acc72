//! The flags of the tunnels and the CONNECT listener.

use std::net::SocketAddr;
use std::path::PathBuf;

use common_runtime::flags::{listen, number};
use etcd_sync_fleet_core::tunnel::REQUESTS_PER_SECOND;

/// The flags of the tunnels and the CONNECT listener.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Tunnel")]
pub struct Args {
    /// Address of an HTTP CONNECT proxy into the tunnels, such as `[::]:8123`.
    ///
    /// Point the synchronizer's --primary-proxy here. Off by default. Requires the other --connect flags.
    #[arg(long, value_name = "ADDRESS", value_parser = listen)]
    pub(super) connect_listen: Option<SocketAddr>,

    /// PEM file with the server certificate of --connect-listen.
    ///
    /// The hub reloads the file when it changes.
    #[arg(long, value_name = "FILE")]
    pub(super) connect_tls_cert_file: Option<PathBuf>,

    /// PEM file with the private key of --connect-tls-cert-file
    #[arg(long, value_name = "FILE")]
    pub(super) connect_tls_key_file: Option<PathBuf>,

    /// PEM file with the CA certificates of the clients of --connect-listen.
    ///
    /// The common name of a client's certificate is the ID of the only cluster that the client may reach. The file is
    /// read again for every connection.
    #[arg(long, value_name = "FILE")]
    pub(super) connect_client_ca_file: Option<PathBuf>,

    /// Requests per second for each cluster.
    ///
    /// Proxy and CONNECT requests are counted separately. A burst may have twice as many.
    #[arg(long, value_name = "N", default_value_t = REQUESTS_PER_SECOND.into(), value_parser = number(1, REQUESTS_PER_SECOND.into()))]
    pub(super) max_request_rate: u64,
}
