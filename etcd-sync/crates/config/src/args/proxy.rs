//! The proxy in front of the primary.

use std::path::PathBuf;

use common_net::{Proxy, ProxyUrl};
use common_runtime::config::ConfigError;

/// The flags of the proxy in front of the primary.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Primary etcd")]
pub struct PrimaryProxyArgs {
    /// HTTP CONNECT proxy for all connections to the primary.
    ///
    /// An example is the hub's tunnel at `https://etcd-sync-hub:8123`. The proxy resolves the host names of the
    /// primary's etcd and API server, and TLS remains end to end. Requires --primary-proxy-cacert.
    #[arg(long, global = true, value_name = "URL")]
    primary_proxy: Option<ProxyUrl>,

    /// PEM file with the CA certificates of --primary-proxy.
    ///
    /// The proxy's files are read again for every new connection.
    #[arg(long, global = true, value_name = "FILE")]
    primary_proxy_cacert: Option<PathBuf>,

    /// PEM file with the client certificate for --primary-proxy.
    ///
    /// For the hub, its common name must be the primary's cluster ID. Requires --primary-proxy-key.
    #[arg(long, global = true, value_name = "FILE")]
    primary_proxy_cert: Option<PathBuf>,

    /// PEM file with the private key of --primary-proxy-cert
    #[arg(long, global = true, value_name = "FILE")]
    primary_proxy_key: Option<PathBuf>,
}

impl PrimaryProxyArgs {
    /// Validates the flags. A missing CA fails only the connections: `etcd-sync config` omits the files of a missing
    /// Secret, and a failover must still work with its output.
    pub(crate) fn proxy(self) -> Result<Option<Proxy>, ConfigError> {
        let flag = |name: &str| format!("primary-proxy-{name}");
        let identity = match (self.primary_proxy_cert, self.primary_proxy_key) {
            (Some(_), None) => return Err(ConfigError::Unpaired { given: flag("cert"), missing: flag("key") }),
            (None, Some(_)) => return Err(ConfigError::Unpaired { given: flag("key"), missing: flag("cert") }),
            (cert, key) => cert.zip(key),
        };
        let unused = |name| Err(ConfigError::Requires { given: flag(name), missing: "primary-proxy".into() });
        match (self.primary_proxy, self.primary_proxy_cacert) {
            (Some(url), cacert) => Ok(Some(Proxy { url, cacert, identity })),
            (None, Some(_)) => unused("cacert"),
            (None, None) if identity.is_some() => unused("cert"),
            (None, None) => Ok(None),
        }
    }
}
