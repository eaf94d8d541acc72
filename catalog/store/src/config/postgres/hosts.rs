//! The list of hosts, from the parameters `host`, `hostaddr` and `port`.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;

use tokio_postgres::config;

use super::parameters::Parameters;

const DEFAULT_PORT: u16 = 5432;

/// Default Unix socket directories of Debian's and upstream PostgreSQL builds.
pub(super) const SOCKET_DIRECTORIES: [&str; 2] = ["/var/run/postgresql", "/tmp"];

/// One server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Host {
    /// A host name, an IP address, or the directory of a Unix socket.
    pub name: String,
    /// The address to use instead of resolving the name.
    pub address: Option<IpAddr>,
    pub port: u16,
}

impl Host {
    pub fn is_unix_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with('/')
    }

    /// Whether `other` is this host, or one of the addresses that its name was resolved to.
    pub fn includes(&self, other: &Host) -> bool {
        self.name == other.name && self.port == other.port && (self.address.is_none() || self.address == other.address)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}, port {}", self.name, self.port)
    }
}

pub(super) fn hosts(parameters: &mut Parameters) -> Result<Vec<Host>, String> {
    let lists = parameters.take_for_driver(&["host", "hostaddr", "port"]).map_err(|problem| {
        format!("{problem}: correct it. In a URL, percent-encode special characters of the password")
    })?;
    let names = lists.get_hosts();
    let addresses = lists.get_hostaddrs();
    let ports = lists.get_ports();
    let count = names.len().max(addresses.len()).max(1);
    if !names.is_empty() && !addresses.is_empty() && names.len() != addresses.len() {
        return Err("host and hostaddr have different lengths: give one address for each host".to_owned());
    }
    if ports.len() > 1 && ports.len() != count {
        return Err("host and port have different lengths: give one port, or one for each host".to_owned());
    }
    let host_at = |index| {
        let port = ports.get(index).or(ports.first()).copied().unwrap_or(DEFAULT_PORT);
        host(names.get(index), addresses.get(index).copied(), port)
    };
    (0..count).map(host_at).collect()
}

fn host(name: Option<&config::Host>, address: Option<IpAddr>, port: u16) -> Result<Host, String> {
    let name = match (name, address) {
        (Some(config::Host::Tcp(name)), _) if name.starts_with('@') => {
            return Err("abstract Unix sockets are not supported: set host to the directory of a socket".to_owned());
        }
        (Some(config::Host::Tcp(name)), _) if !name.is_empty() => name.trim().to_owned(),
        (_, Some(address)) => address.to_string(),
        (Some(config::Host::Unix(directory)), None) => directory.display().to_string(),
        (_, None) => default_host(port).to_owned(),
    };
    Ok(Host { name, address, port })
}

fn default_host(port: u16) -> &'static str {
    let has_socket = |directory: &&str| Path::new(directory).join(format!(".s.PGSQL.{port}")).exists();
    SOCKET_DIRECTORIES.into_iter().find(has_socket).unwrap_or("localhost")
}
