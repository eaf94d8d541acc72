//! The connection settings of PostgreSQL, from a URL, libpq's `key=value` notation or single keys.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use sqlx::postgres::PgConnectOptions;

use super::file::Config;

/// A PostgreSQL server, and the limits of the pool of connections to it.
pub(crate) struct Server {
    pub options: PgConnectOptions,
    pub connections_max: u32,
    pub lifetime: Duration,
}

type Settings = Vec<(String, String)>;

pub(super) fn server(config: &Config) -> Result<Server, String> {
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
    // Later settings win, so the keys supply only what the DSN lacks.
    let mut settings: Settings = keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).clone())).collect();
    settings.extend(config.params.clone());
    settings.extend(match dsn.split_once("://").filter(|(scheme, _)| !scheme.contains('=')) {
        Some((_, rest)) => url_settings(rest),
        None => keyword_settings(dsn)?,
    });
    let mut options = PgConnectOptions::new_without_pgpass().application_name("etcd-sync-catalog");
    for (key, value) in settings.iter().filter(|(_, value)| !value.is_empty()) {
        options = set(options, key, value)?;
    }

    let pool = &config.conn_pool;
    let positive = |number: Option<i32>| number.filter(|number| *number > 0).map(i32::unsigned_abs);
    let connections_max = positive(pool.max_open_conns).unwrap_or(40);
    if positive(pool.max_idle_conns).is_some_and(|idle| idle > connections_max) {
        return Err("connPool.maxIdleConns is above maxOpenConns: lower it".to_owned());
    }
    let lifetime = match pool.conn_max_lifetime.as_deref() {
        None | Some("0" | "0s") => Duration::from_secs(3600),
        Some(text) => humantime::parse_duration(text).map_err(|_| "connPool.connMaxLifetime needs a unit, like 1h")?,
    };
    Ok(Server { options, connections_max, lifetime })
}

fn set(options: PgConnectOptions, key: &str, value: &str) -> Result<PgConnectOptions, String> {
    const SSL_MODES: &str = "the SSL mode must be disable, allow, prefer, require, verify-ca or verify-full";
    const PORT: &str = "the port must be a number; in a URL, percent-encode special characters of the password";
    Ok(match key {
        "host" if value.starts_with('/') => options.socket(value),
        "host" => options.host(value.trim()),
        "port" => options.port(value.trim().parse().map_err(|_| PORT)?),
        "user" => options.username(value),
        "password" => options.password(value),
        "dbname" => options.database(value),
        "sslmode" => options.ssl_mode(value.parse().map_err(|_| SSL_MODES)?),
        "sslcert" => options.ssl_client_cert(value),
        "sslkey" => options.ssl_client_key(value),
        "sslrootcert" => options.ssl_root_cert(value),
        "application_name" => options.application_name(value),
        "options" => options.options(value.split("-c").filter_map(|setting| setting.trim().split_once('='))),
        "connect_timeout" | "target_session_attrs" | "channel_binding" | "gssencmode" | "sslsni" | "sslpassword" => {
            tracing::warn!(key, "ignoring a connection parameter that the catalog does not support");
            options
        }
        // As in Go's driver, other keys are settings of the server, such as `search_path`.
        _ if key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte)) => {
            options.options([(key, value)])
        }
        _ => return Err("a connection parameter has an invalid name".to_owned()),
    })
}

/// Splits `user:password@host:port/database?key=value`. The password may have special characters that are not encoded.
fn url_settings(url: &str) -> Settings {
    // An `@` in a parameter does not end the credentials.
    let is_parameter =
        |at: &usize| url[..*at].split_once('?').is_some_and(|(start, end)| start.contains('/') && end.contains('='));
    let end = url.rmatch_indices('@').map(|(at, _)| at).find(|at| !is_parameter(at));
    let (credentials, rest) = end.map_or(("", url), |at| (&url[..at], &url[at + 1..]));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((address, ""));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let parts = [("user", user), ("password", password), ("host", host), ("port", port), ("dbname", database)];
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let parameters = parameters.split('&').filter_map(|pair| pair.split_once('='));
    parts.into_iter().chain(parameters).map(|(key, value)| (decode(key), decode(value))).collect()
}

/// Splits `host=db password='a b'`.
fn keyword_settings(dsn: &str) -> Result<Settings, String> {
    const INVALID: &str = "the dsn must be a postgres:// URL, or pairs like host=db user=catalog password='a b'";
    let (mut settings, mut rest) = (Settings::new(), dsn);
    while !rest.is_empty() {
        let (key, tail) = rest.split_once('=').ok_or(INVALID)?;
        let quoted = tail.trim_start().strip_prefix('\'');
        let (mut characters, mut value) = (quoted.unwrap_or(tail.trim_start()).chars(), String::new());
        loop {
            match characters.next() {
                Some('\\') => value.extend(characters.next()),
                Some('\'') if quoted.is_some() => break,
                Some(character) if quoted.is_some() || !character.is_whitespace() => value.push(character),
                None if quoted.is_some() => return Err(INVALID.to_owned()),
                _ => break,
            }
        }
        settings.push((key.trim().to_owned(), value));
        rest = characters.as_str().trim_start();
    }
    Ok(settings)
}
