//! Outgoing TCP connections, [direct](tcp) or through an HTTP CONNECT [`Proxy`].
//!
//! The protocols on these connections belong in their clients, such as `common-etcd` and `common-kube`.
//!
//! ```no_run
//! use common_net::Proxy;
//!
//! # async fn connect() -> Result<(), Box<dyn std::error::Error>> {
//! let proxy = Proxy { url: "https://hub:8123".parse()?, cacert: Some("ca.crt".into()), identity: None };
//! let stream = common_net::connect(Some(&proxy), "etcd.example.com", 2379).await?;
//! # Ok(())
//! # }
//! ```

mod proxy;
pub mod recorder;
pub mod tcp;
pub mod tls_error;
mod url;

use std::io;

pub use proxy::{Proxy, ProxyError};
use tokio::io::{AsyncRead, AsyncWrite};
pub use url::{InvalidProxyUrl, ProxyUrl};

/// A byte stream in both directions.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Connects to a host, through the proxy if there is one. The caller sets the timeout.
///
/// # Errors
/// The host or the proxy is unreachable, or the proxy refuses.
pub async fn connect(proxy: Option<&Proxy>, host: &str, port: u16) -> io::Result<Box<dyn Io>> {
    match proxy {
        Some(proxy) => Ok(Box::new(proxy.connect(host, port).await.map_err(io::Error::other)?)),
        None => Ok(Box::new(tcp::dial(host, port).await?)),
    }
}
