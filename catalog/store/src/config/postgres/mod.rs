//! The connection settings of PostgreSQL, with the names, defaults and precedence of libpq.

mod hosts;
mod parameters;
mod passfile;
mod syntax;
mod tls;

use std::path::PathBuf;
use std::time::Duration;

pub(crate) use hosts::Host;
use parameters::Parameters;
pub(crate) use passfile::find_password;
pub(super) use syntax::is_keyword_form;
pub(crate) use tls::{SslMode, Tls};

use super::Environment;
use super::file::{Config, Pool};

/// The default of `connect_timeout` with one host. libpq's is unlimited.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `connect_timeout` with several hosts.
const CONNECT_TIMEOUT_SEVERAL: Duration = Duration::from_secs(5);

/// The parameters that the driver parses and applies itself.
const DRIVER_PARAMETERS: [&str; 14] = [
    "application_name",
    "channel_binding",
    "dbname",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "load_balance_hosts",
    "options",
    "password",
    "sslnegotiation",
    "target_session_attrs",
    "tcp_user_timeout",
    "user",
];

/// The servers of one database, the way to connect to them, and the limits of the pool of connections.
pub(crate) struct Server {
    pub hosts: Vec<Host>,
    /// The driver's configuration, without a host and without `sslmode`.
    pub driver: tokio_postgres::Config,
    /// The time that one address gets for a login.
    pub connect_timeout: Duration,
    pub tls: Tls,
    pub passfile: Option<File>,
    /// Settings of the server, such as `search_path`.
    pub variables: Vec<(String, String)>,
    pub connections_max: u32,
    pub lifetime: Duration,
}

/// A file that is read for each new connection.
#[derive(Clone, Debug)]
pub(crate) struct File {
    pub path: PathBuf,
    /// Whether the user has named the file. A default file may be missing without a warning.
    pub is_explicit: bool,
}

impl File {
    /// Whether the user has named the file, or the default one exists.
    pub fn is_in_use(&self) -> bool {
        self.is_explicit || self.path.exists()
    }
}

pub(super) fn server(config: &Config, environment: Environment<'_>) -> Result<Server, String> {
    let mut parameters = Parameters::collect(explicit_pairs(config)?, environment)?;
    let (connections_max, lifetime) = pool_limits(&config.conn_pool)?;
    let hosts = hosts::hosts(&mut parameters)?;
    Ok(Server {
        connect_timeout: connect_timeout(&mut parameters, &hosts),
        hosts,
        driver: driver_config(&mut parameters)?,
        tls: Tls::take(&mut parameters)?,
        passfile: parameters.file("passfile", ".pgpass")?,
        variables: parameters.into_variables()?,
        connections_max,
        lifetime,
    })
}

fn driver_config(parameters: &mut Parameters) -> Result<tokio_postgres::Config, String> {
    if matches!(parameters.get("target_session_attrs"), Some("primary" | "standby" | "prefer-standby")) {
        return Err("the catalog does not support this value of target_session_attrs: \
                    use read-write for a primary, read-only for a replica, or any"
            .to_owned());
    }
    let fallback_name = parameters.take("fallback_application_name");
    let mut driver = parameters.take_for_driver(&DRIVER_PARAMETERS)?;
    let user = match driver.get_user() {
        Some(user) => user.to_owned(),
        None => whoami::username().map_err(|_| "the user is missing: add it to the URL, or set PGUSER")?,
    };
    driver.user(&user);
    if driver.get_dbname().is_none() {
        driver.dbname(user);
    }
    if driver.get_application_name().is_none() {
        driver.application_name(fallback_name.as_deref().unwrap_or("etcd-sync-catalog"));
    }
    Ok(driver)
}

fn connect_timeout(parameters: &mut Parameters, hosts: &[Host]) -> Duration {
    let default = if hosts.len() > 1 { CONNECT_TIMEOUT_SEVERAL } else { CONNECT_TIMEOUT };
    match parameters.take_for_driver(&["connect_timeout"]) {
        Ok(parsed) => parsed.get_connect_timeout().copied().unwrap_or(default),
        Err(_) => {
            tracing::warn!("using the default timeout, because connect_timeout must be a whole number of seconds");
            default
        }
    }
}

/// Collects the configured connection parameters. Later entries take precedence, so the DSN overrides the individual
/// keys.
fn explicit_pairs(config: &Config) -> Result<syntax::Pairs, String> {
    let dsn = config.dsn.trim();
    if dsn.is_empty() && config.database.is_empty() {
        return Err("PostgreSQL needs a dsn, or the name of a database".to_owned());
    }
    match (config.network.to_ascii_lowercase().as_str(), config.host.starts_with('/')) {
        ("" | "tcp", _) | ("unix", true) => {}
        ("unix", false) => return Err("with the network unix, the host must be the socket's directory".to_owned()),
        _ => return Err("the network must be tcp or unix".to_owned()),
    }
    let keys = [
        ("host", &config.host),
        ("port", &config.port),
        ("user", &config.user),
        ("password", &config.password),
        ("dbname", &config.database),
        ("sslmode", &config.ssl_mode),
        ("sslcert", &config.ssl_cert_file),
        ("sslkey", &config.ssl_key_file),
        ("sslrootcert", &config.ssl_root_cert_file),
    ];
    let keys = keys.into_iter().map(|(key, value)| (key.to_owned(), value.clone()));
    Ok(keys.chain(config.params.clone()).chain(syntax::parse(dsn)?).collect())
}

/// Returns the maximum number of connections and their maximum lifetime.
fn pool_limits(pool: &Pool) -> Result<(u32, Duration), String> {
    let positive = |number: Option<i32>| number.filter(|number| *number > 0).map(i32::unsigned_abs);
    let connections_max = positive(pool.max_open_conns).unwrap_or(40);
    if positive(pool.max_idle_conns).is_some_and(|idle| idle > connections_max) {
        return Err("connPool.maxIdleConns is above maxOpenConns: lower it".to_owned());
    }
    let lifetime = match pool.conn_max_lifetime.as_deref() {
        None | Some("0" | "0s") => Duration::from_secs(3600),
        Some(text) => humantime::parse_duration(text).map_err(|_| "connPool.connMaxLifetime needs a unit, like 1h")?,
    };
    Ok((connections_max, lifetime))
}
