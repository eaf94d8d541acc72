//! Connection settings for one cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common_net::Proxy;

use crate::compression::Compression;
use crate::labels::Labels;
use crate::member_record::MemberRecord;

#[derive(Clone, Debug)]
pub struct Options {
    /// The names that errors use for this cluster and its settings.
    pub labels: &'static Labels,
    /// Client URLs of its members: `https://host:port`, `http://host:port`, or a bare `host:port`, which means https
    /// when `tls` is given and http when it is not. The default port is 2379.
    pub endpoints: Vec<String>,
    /// Certificates; needed for https endpoints.
    pub tls: Option<TlsFiles>,
    /// User and password, when etcd's authentication is enabled and no client certificate names the user.
    pub auth: Option<Auth>,
    /// How long one request may take on one endpoint. A read moves on to other endpoints until twice this time.
    pub request_timeout: Duration,
    /// How long name resolution and TCP may take together. The TLS handshake may then take twice as long. A name with
    /// several addresses is tried as RFC 8305 says.
    pub connect_timeout: Duration,
    /// The name the server's certificate must carry, instead of the endpoint's host.
    pub server_name: Option<String>,
    /// Fixed addresses by host name, used instead of DNS, as with curl's `--resolve`.
    pub addresses: BTreeMap<String, Vec<IpAddr>>,
    /// The proxy for all connections. It resolves the host names, so `addresses` is not used.
    pub proxy: Option<Proxy>,
    /// Timeout for a caught-up watch that sends nothing. Progress is requested fifteen times within this period.
    pub watch_silence: Duration,
    /// Whether reads and watches are compressed.
    pub compression: Compression,
    /// Whether long ranges may be read with `RangeStream`.
    pub range_stream: bool,
    /// The quota of members that do not report theirs.
    pub quota_bytes: Option<i64>,
    /// The key that is read to learn the cluster's revision. It need not exist, but the user must be allowed to read it.
    pub probe_key: Bytes,
    /// The source of further endpoints, if the configured ones fail before the cluster has listed its members.
    pub member_record: Option<Arc<dyn MemberRecord>>,
}

impl Options {
    /// Options with the default time-outs (requests 10 s, connecting 2 s, a silent watch 15 s), neither TLS nor authentication.
    pub fn new(labels: &'static Labels, endpoints: Vec<String>) -> Self {
        Options {
            labels,
            endpoints,
            tls: None,
            auth: None,
            request_timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(2),
            server_name: None,
            compression: Compression::None,
            range_stream: true,
            quota_bytes: None,
            probe_key: Bytes::from_static(b"health"),
            addresses: BTreeMap::new(),
            proxy: None,
            member_record: None,
            watch_silence: Duration::from_secs(15),
        }
    }
}

/// PEM files for https endpoints. They are reloaded for each new connection, so renewed certificates need no restart.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// Certificates of the authorities that signed the servers' certificates.
    pub ca: Option<PathBuf>,
    /// The client certificate, with its intermediates; needs `key`.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`: PKCS#8, PKCS#1 or SEC1.
    pub key: Option<PathBuf>,
}

/// An etcd user.
#[derive(Clone, Debug)]
pub struct Auth {
    pub user: String,
    /// File with the password; read again at every authentication, one trailing newline is ignored.
    pub password_file: PathBuf,
}
