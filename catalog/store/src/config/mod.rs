//! Finds the database from `--database`, `--storage-config` and the `DB_*` variables.

mod file;
mod postgres;

use std::path::PathBuf;

pub(crate) use postgres::{File, Host, Server, SslMode, Tls, find_password};

use crate::args::StorageArgs;
use crate::error::{Error, unavailable};

const DEFAULT_FILE: &str = "/var/lib/etcd-sync/catalog.db";

/// The place of a database.
pub(crate) enum Location {
    Sqlite(PathBuf),
    Postgres(Box<Server>),
}

/// Looks up an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(crate) fn locate(args: &StorageArgs) -> Result<Location, Error> {
    resolve(args, &|name| std::env::var(name).ok().filter(|value| !value.is_empty())).map_err(unavailable)
}

fn resolve(args: &StorageArgs, environment: Environment<'_>) -> Result<Location, String> {
    match (&args.database, &args.storage_config) {
        (Some(_), Some(_)) => {
            Err("--database and --storage-config both name a database: remove one of them".to_owned())
        }
        (Some(url), None) => {
            from_url(url.trim(), environment).map_err(|problem| format!("invalid --database: {problem}"))
        }
        (None, Some(path)) => file::read(path)
            .and_then(|config| from_config(config, environment))
            .map_err(|problem| format!("cannot use the storage configuration {path:?}: {problem}")),
        (None, None) if environment("DB_TYPE").is_some() => from_config(file::Config::default(), environment)
            .map_err(|problem| format!("cannot use the DB_* variables: {problem}")),
        (None, None) => Ok(Location::Sqlite(DEFAULT_FILE.into())),
    }
}

fn from_url(url: &str, environment: Environment<'_>) -> Result<Location, String> {
    let (scheme, rest) = url.split_once(':').unwrap_or_default();
    match scheme.to_ascii_lowercase().as_str() {
        "sqlite" | "sqlite3" => sqlite_file(rest.strip_prefix("//").unwrap_or(rest)),
        "file" => sqlite_file(url),
        name if matches!(name, "postgres" | "postgresql") || postgres::is_keyword_form(url) => {
            let password = environment("DB_PASSWORD").unwrap_or_default();
            let config = file::Config { dsn: url.to_owned(), password, ..Default::default() };
            Ok(Location::Postgres(Box::new(postgres::server(&config, environment)?)))
        }
        _ => Err("expected sqlite:FILE or postgres://USER@HOST/DATABASE".to_owned()),
    }
}

fn from_config(mut config: file::Config, environment: Environment<'_>) -> Result<Location, String> {
    config.override_from(environment);
    match config.r#type.trim().to_ascii_lowercase().as_str() {
        "sqlite" | "sqlite3" if config.dsn.is_empty() => Err("SQLite needs a dsn, like file:catalog.db".to_owned()),
        "sqlite" | "sqlite3" => sqlite_file(config.dsn.trim()),
        "postgres" | "postgresql" => Ok(Location::Postgres(Box::new(postgres::server(&config, environment)?))),
        "mysql" => Err("MySQL is not supported: set the type to sqlite or postgres".to_owned()),
        "" => Err("the type is missing: set it to sqlite or postgres".to_owned()),
        _ => Err("the type is unknown: set it to sqlite or postgres".to_owned()),
    }
}

/// Reads a file name, or a URI as Go's drivers accept it. The catalog chooses its own parameters.
fn sqlite_file(dsn: &str) -> Result<Location, String> {
    let (name, parameters) = dsn.split_once('?').unwrap_or((dsn, ""));
    let path = match name.strip_prefix("file:") {
        Some(uri) => {
            let path = uri.strip_prefix("//localhost").or(uri.strip_prefix("//")).unwrap_or(uri);
            percent_encoding::percent_decode_str(path).decode_utf8_lossy().into_owned()
        }
        None => name.to_owned(),
    };
    if matches!(path.as_str(), "" | ":memory:") || parameters.split('&').any(|pair| pair == "mode=memory") {
        return Err("SQLite needs the name of a file, like catalog.db".to_owned());
    }
    if !parameters.is_empty() {
        tracing::warn!("ignoring the parameters after the name of the SQLite file");
    }
    Ok(Location::Sqlite(path.into()))
}

#[cfg(test)]
mod tests;
