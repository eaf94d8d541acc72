//! Connection settings of one etcd cluster.

use std::path::Path;
use std::sync::Arc;

use common_etcd::{Auth, Etcd, Options, TlsFiles};
use common_net::Proxy;
use common_runtime::config::{ConfigError, Environment};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::StateKeys;

use crate::args::ConnectionArgs;
use crate::environment::ETCDCTL_ENDPOINTS;
use crate::member_file::MemberFile;
use crate::member_record::KnownMembers;
use crate::options::{labels, options};
use crate::sources::SOURCES;

#[derive(Clone, Debug)]
pub struct Connection {
    side: Side,
    /// The side whose flags describe this cluster.
    flag_side: Side,
    name: Option<String>,
    /// The client's settings, except for the labels, which depend on the other fields.
    pub(crate) options: Options,
}

impl Connection {
    /// Validates the flags. Endpoints are required only if the cluster is `needed`.
    pub(crate) fn new(
        side: Side,
        flags: ConnectionArgs,
        needed: bool,
        environment: &Environment,
    ) -> Result<Connection, ConfigError> {
        let flag = |name: &str| format!("{side}-{name}");
        if needed && flags.endpoints.is_empty() {
            let hint = if environment.contains_key(ETCDCTL_ENDPOINTS) {
                "ETCDCTL_* variables are not read, because there are two clusters. Use the --primary-… and \
                     --standby-… flags"
            } else {
                "the client URLs of the etcd members, like https://10.0.0.1:2379,https://10.0.0.2:2379"
            };
            return Err(SOURCES.missing(&flag("endpoints"), hint));
        }
        let pairs = [
            ("cert", flags.cert.is_some(), "key", flags.key.is_some()),
            ("user", flags.user.is_some(), "password-file", flags.password_file.is_some()),
        ];
        for (one, has_one, other, has_other) in pairs {
            match (has_one, has_other) {
                (true, false) => return Err(ConfigError::Unpaired { given: flag(one), missing: flag(other) }),
                (false, true) => return Err(ConfigError::Unpaired { given: flag(other), missing: flag(one) }),
                _ => {}
            }
        }
        let ConnectionArgs { endpoints, cacert, cert, key, user, password_file, server_name } = flags;
        let options = Options {
            tls: (cacert.is_some() || cert.is_some()).then_some(TlsFiles { ca: cacert, cert, key }),
            auth: user.zip(password_file).map(|(user, password_file)| Auth { user, password_file }),
            server_name,
            ..options(side, endpoints)
        };
        Ok(Connection { side, flag_side: side, name: None, options })
    }

    pub(crate) fn with_name(self, name: Option<String>) -> Connection {
        Connection { name, ..self }
    }

    /// Lets clients find the other members in `state_folder`, and in the record that `peer` has for `link`.
    pub(crate) fn with_known_members(&self, state_folder: Option<&Path>, peer: &Connection, link: &str) -> Connection {
        // Behind proxies, the same endpoints may belong to several clusters.
        let folder = state_folder.filter(|_| self.proxy().is_none());
        let known = KnownMembers {
            file: folder.map(|folder| MemberFile::new(folder, self.endpoints())),
            peer: peer.options(),
            keys: StateKeys::new(link),
            endpoints: self.endpoints().to_vec(),
        };
        Connection { options: Options { member_record: Some(Arc::new(known)), ..self.options() }, ..self.clone() }
    }

    pub fn proxy(&self) -> Option<&Proxy> {
        self.options.proxy.as_ref()
    }

    /// The same cluster on the other side of a link.
    pub(crate) fn reversed(self) -> Connection {
        Connection { side: self.side.other(), ..self }
    }

    /// The same cluster, with these files instead of those that the flags name.
    pub fn with_files(&self, files: TlsFiles) -> Connection {
        Connection { options: Options { tls: Some(files), ..self.options() }, ..self.clone() }
    }

    /// The same credentials at another endpoint.
    pub fn at(&self, endpoint: &str) -> Connection {
        let options = Options { endpoints: vec![endpoint.to_owned()], member_record: None, ..self.options() };
        Connection { options, ..self.clone() }
    }

    /// The endpoints, as they were given.
    pub fn endpoints(&self) -> &[String] {
        &self.options.endpoints
    }

    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The cluster as messages call it: by its name, or else by its first endpoint.
    pub fn label(&self) -> String {
        self.name.as_ref().or(self.options.endpoints.first()).cloned().unwrap_or_default()
    }

    pub fn options(&self) -> Options {
        Options { labels: labels(self.side, self.flag_side, self.name()), ..self.options.clone() }
    }

    /// Creates a client, without connecting.
    pub fn etcd(&self) -> Result<Etcd, common_etcd::Error> {
        Etcd::new(self.options())
    }
}
