//! Options for test clusters.

use std::net::{IpAddr, SocketAddr};

use crate::tools::EtcdVersion;

/// The user of a cluster with authentication.
pub const USER: &str = "root";
/// The password is fixed, so that it stays valid after a snapshot restore.
pub const PASSWORD: &str = "etcd-sync test password";

/// Options for a test etcd cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub version: EtcdVersion,
    /// Number of members; must be odd.
    pub members: usize,
    /// Use mutual TLS for clients and peers.
    pub tls: bool,
    /// Use mutual TLS for peers, even without `tls`.
    pub peer_tls: bool,
    /// The client addresses that the members advertise instead of their own. The test forwards them.
    pub advertised: Vec<SocketAddr>,
    /// IP addresses in the members' certificate, in addition to 127.0.0.1.
    pub addresses: Vec<IpAddr>,
    /// Authentication by user and password.
    pub auth: bool,
    /// Size at which etcd refuses writes with NOSPACE; `None` is etcd's own default (2 GiB).
    pub quota_bytes: Option<u64>,
    /// Use `--unsafe-no-fsync` to reduce I/O. SIGKILL loses no data, because the page cache survives.
    pub no_fsync: bool,
    /// Tune Go's runtime to save CPU time. Measurements turn this off.
    pub save_cpu: bool,
    /// Extra etcd flags, which override the defaults.
    pub extra_args: Vec<String>,
    /// The cluster token. `None` is a unique one, so that two clusters never have the same cluster id.
    pub token: Option<String>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        ClusterOptions {
            version: EtcdVersion::default(),
            members: 1,
            tls: false,
            peer_tls: false,
            advertised: Vec::new(),
            addresses: Vec::new(),
            auth: false,
            quota_bytes: None,
            no_fsync: true,
            save_cpu: true,
            extra_args: Vec::new(),
            token: None,
        }
    }
}

impl ClusterOptions {
    pub fn three() -> Self {
        ClusterOptions { members: 3, ..Default::default() }
    }

    /// Enables TLS and authentication.
    pub fn secured(self) -> Self {
        ClusterOptions { tls: true, auth: true, ..self }
    }
}
