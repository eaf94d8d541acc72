//! Merges the connection parameters with a service file and the `PG*` variables. An error never quotes a value.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use common_runtime::input::{CONFIG_BYTES_MAX, read_text};

use super::File;
use super::syntax::{self, Pairs};
use crate::config::Environment;

/// The environment variables of parameters.
const VARIABLES: [(&str, &str); 32] = [
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("dbname", "PGDATABASE"),
    ("gssencmode", "PGGSSENCMODE"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION"),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("port", "PGPORT"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("service", "PGSERVICE"),
    ("servicefile", "PGSERVICEFILE"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcompression", "PGSSLCOMPRESSION"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslsni", "PGSSLSNI"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("user", "PGUSER"),
    // This entry must follow `sslmode`, because `PGSSLMODE` takes precedence.
    ("requiressl", "PGREQUIRESSL"),
];

/// Unsupported parameters, each with the values that are safe to ignore and the advice for other values.
const UNSUPPORTED: [(&str, &[&str], &str); 8] = [
    ("gssencmode", &["disable", "prefer"], "use sslmode=verify-full instead of GSSAPI"),
    ("min_protocol_version", &["3.0"], "remove it"),
    ("replication", &["0", "false", "no", "off"], "remove it"),
    ("require_auth", &[], "use channel_binding=require to demand SCRAM"),
    ("requirepeer", &[], "remove it, and restrict who can write to the directory of the socket"),
    ("scram_client_key", &[], "use a password"),
    ("scram_server_key", &[], "use a password"),
    ("sslcrldir", &[], "put the revocation lists into one file, and name it in sslcrl"),
];

/// Parameters of libpq and of Go's driver that have no effect here, and that do not make a connection safer.
const IGNORED: [&str; 18] = [
    "client_encoding",
    "default_query_exec_mode",
    "description_cache_capacity",
    "gssdelegation",
    "gsslib",
    "krbspn",
    "krbsrvname",
    "max_protocol_version",
    "min_read_buffer_size",
    "oauth_client_id",
    "oauth_client_secret",
    "oauth_issuer",
    "oauth_scope",
    "prefer_simple_protocol",
    "sslcompression",
    "sslkeylogfile",
    "statement_cache_capacity",
    "statement_cache_mode",
];

/// The connection parameters not yet consumed. All values are non-empty.
pub(super) struct Parameters {
    values: BTreeMap<String, String>,
    home: Option<PathBuf>,
}

impl Parameters {
    /// Completes the explicit parameters from their service, and then from the environment.
    pub fn collect(explicit: Pairs, environment: Environment<'_>) -> Result<Parameters, String> {
        let home = environment("HOME").map(PathBuf::from).or_else(std::env::home_dir);
        let mut parameters = Parameters { values: BTreeMap::new(), home };
        parameters.add_missing(explicit.into_iter().rev())?;
        let service = parameters.take("service").or_else(|| environment("PGSERVICE"));
        if let Some(name) = service {
            let user_service_file =
                parameters.take("servicefile").or_else(|| environment("PGSERVICEFILE")).map(PathBuf::from);
            let user_service_file =
                user_service_file.or_else(|| parameters.home.as_ref().map(|home| home.join(".pg_service.conf")));
            let system_config_dir = environment("PGSYSCONFDIR").unwrap_or_else(|| "/etc/postgresql-common".to_owned());
            let files = user_service_file.into_iter().chain([PathBuf::from(system_config_dir).join("pg_service.conf")]);
            parameters.add_missing(read_service(&name, files)?)?;
        }
        parameters
            .add_missing(VARIABLES.iter().filter_map(|(key, name)| Some(((*key).to_owned(), environment(name)?))))?;
        parameters.values.retain(|key, _| key != "service" && key != "servicefile");
        Ok(parameters)
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn take(&mut self, key: &str) -> Option<String> {
        self.values.remove(key)
    }

    /// Takes a parameter that has one of these values.
    pub fn choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
        let Some(value) = self.take(key) else { return Ok(None) };
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&value));
        found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            format!("{key} must be one of {}", names.join(", "))
        })
    }

    /// Takes parameters that the driver knows, and lets it parse them. Its errors name only the key.
    pub fn take_for_driver(&mut self, keys: &[&str]) -> Result<tokio_postgres::Config, String> {
        let mut text = String::new();
        for key in keys {
            if let Some(value) = self.take(key) {
                let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
                text += &format!("{key}='{escaped}' ");
            }
        }
        text.parse().map_err(|error: tokio_postgres::Error| common_text::causes(&error))
    }

    /// Takes the name of a file. The default is below the home directory.
    pub fn file(&mut self, key: &str, default: &str) -> Result<Option<File>, String> {
        match self.take(key) {
            // Errors quote the names of files, so they would reveal a private key.
            Some(value) if value.contains("-----BEGIN") => {
                Err(format!("{key} holds PEM text: write the text to a file, and give the file's name"))
            }
            Some(path) => Ok(Some(File { path: path.into(), is_explicit: true })),
            None => Ok(self.home.as_ref().map(|home| File { path: home.join(default), is_explicit: false })),
        }
    }

    /// Checks the remaining parameters. As in Go's driver, unknown ones are settings of the server.
    pub fn into_variables(mut self) -> Result<Pairs, String> {
        for (key, harmless, advice) in UNSUPPORTED {
            if self.take(key).is_some_and(|value| !harmless.contains(&value.as_str())) {
                return Err(format!("the catalog does not support this value of {key}: {advice}"));
            }
        }
        for key in IGNORED.into_iter().filter(|key| self.take(key).is_some()) {
            tracing::warn!(key, "ignoring a connection parameter that the catalog does not support");
        }
        Ok(self.values.into_iter().collect())
    }

    fn add_missing(&mut self, pairs: impl IntoIterator<Item = (String, String)>) -> Result<(), String> {
        for (key, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
            if !syntax::is_name(&key) {
                return Err("a connection parameter has an invalid name".to_owned());
            }
            if value.contains('\0') {
                return Err("a connection parameter contains a NUL character: remove it".to_owned());
            }
            let (key, value) = match (key.as_str(), value.as_str()) {
                ("ssl", "true") | ("requiressl", "1") => ("sslmode", "require"),
                ("requiressl", _) => ("sslmode", "prefer"),
                ("database", value) => ("dbname", value),
                ("keepalives_count", value) => ("keepalives_retries", value),
                other => other,
            };
            self.values.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
        Ok(())
    }
}

/// Reads a service from the first file that defines it.
fn read_service(name: &str, files: impl Iterator<Item = PathBuf>) -> Result<Pairs, String> {
    for path in files {
        match read_text(&path, CONFIG_BYTES_MAX).map(|text| syntax::service(&text, name)) {
            Ok(Some(pairs)) => return pairs,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(format!("cannot read {path:?}: {error}")),
            _ => {}
        }
    }
    Err("the service is not defined: add it to ~/.pg_service.conf, or set PGSERVICEFILE".to_owned())
}
