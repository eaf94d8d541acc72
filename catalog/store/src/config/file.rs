//! Clusterpedia's storage configuration.

use std::collections::BTreeMap;
use std::path::Path;

use common_runtime::input::{CONFIG_BYTES_MAX, read_text};
use common_text::yaml::{self, YamlError};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

/// Keys that configure parts of Clusterpedia which the catalog does not have.
const IGNORED: [&str; 4] = ["log", "metrics", "postgres", "mysql"];

const KEYS: [&str; 14] = [
    "type",
    "dsn",
    "network",
    "host",
    "port",
    "user",
    "password",
    "database",
    "sslMode",
    "sslCertFile",
    "sslKeyFile",
    "sslRootCertFile",
    "connPool",
    "params",
];

/// The file's content. An empty text is an absent key.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Config {
    #[serde(deserialize_with = "or_default")]
    pub r#type: String,
    #[serde(deserialize_with = "or_default")]
    pub dsn: String,
    #[serde(deserialize_with = "or_default")]
    pub network: String,
    #[serde(deserialize_with = "or_default")]
    pub host: String,
    #[serde(deserialize_with = "or_default")]
    pub port: String,
    #[serde(deserialize_with = "or_default")]
    pub user: String,
    #[serde(deserialize_with = "or_default")]
    pub password: String,
    #[serde(deserialize_with = "or_default")]
    pub database: String,
    #[serde(deserialize_with = "or_default")]
    pub ssl_mode: String,
    #[serde(deserialize_with = "or_default")]
    pub ssl_cert_file: String,
    #[serde(deserialize_with = "or_default")]
    pub ssl_key_file: String,
    #[serde(deserialize_with = "or_default")]
    pub ssl_root_cert_file: String,
    #[serde(deserialize_with = "or_default")]
    pub conn_pool: Pool,
    #[serde(deserialize_with = "or_default")]
    pub params: BTreeMap<String, String>,
}

/// The limits of the connection pool.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Pool {
    pub max_idle_conns: Option<i32>,
    pub max_open_conns: Option<i32>,
    pub conn_max_lifetime: Option<String>,
}

/// Reads the file, and warns about unknown keys. An error never quotes the file, which can contain a password.
pub(super) fn read(path: &Path) -> Result<Config, String> {
    let text = read_text(path, CONFIG_BYTES_MAX).map_err(|error| error.to_string())?;
    check_expanded_size(&text)?;
    let describe = |error| match error {
        YamlError::Invalid { .. } if text.contains('\u{a0}') => {
            "it has a non-breaking space: replace it with a normal one".to_owned()
        }
        YamlError::Invalid { place: (line, column), .. } => format!(
            "line {line}, column {column} is invalid or repeats a key: write one `key: value` on each line, \
             indent with spaces, and quote values with special characters"
        ),
        other => other.to_string(),
    };
    let keys: BTreeMap<String, IgnoredAny> = yaml::parse(&text).map_err(describe)?.unwrap_or_default();
    for key in keys.keys().filter(|key| !KEYS.contains(&key.as_str()) && !IGNORED.contains(&key.as_str())) {
        // Log only the start of the key, because a mistyped line such as `password:abc: d` puts the password into the
        // key.
        let name: String = key.chars().take_while(char::is_ascii_alphanumeric).take(40).collect();
        if name.to_ascii_lowercase().starts_with("ssl") {
            return Err(format!(
                "the key {name} is unknown: write sslMode, sslRootCertFile, sslCertFile or sslKeyFile, or put it below params"
            ));
        }
        tracing::warn!(key = name, "ignoring an unknown key of the storage configuration");
    }
    Ok(yaml::parse(&text).map_err(describe)?.unwrap_or_default())
}

impl Config {
    /// Applies the `DB_*` variables, which take precedence as in Clusterpedia.
    pub fn override_from(&mut self, environment: &dyn Fn(&str) -> Option<String>) {
        for (name, field) in [
            ("DB_TYPE", &mut self.r#type),
            ("DB_DSN", &mut self.dsn),
            ("DB_NETWORK", &mut self.network),
            ("DB_HOST", &mut self.host),
            ("DB_PORT", &mut self.port),
            ("DB_USER", &mut self.user),
            ("DB_PASSWORD", &mut self.password),
            ("DB_DATABASE", &mut self.database),
        ] {
            if let Some(value) = environment(name) {
                *field = value;
            }
        }
    }
}

/// Applies the file's size limit also to the values that aliases repeat. Other errors are left to the parser.
fn check_expanded_size(text: &str) -> Result<(), String> {
    let budget =
        serde_saphyr::budget! { max_total_scalar_bytes: CONFIG_BYTES_MAX as usize, max_nodes: yaml::VALUES_MAX };
    let options = serde_saphyr::options! { budget: budget };
    let Err(error) = serde_saphyr::from_multiple_with_options::<IgnoredAny>(text, options) else { return Ok(()) };
    let mut cause = error.without_snippet();
    while let serde_saphyr::Error::AliasError { error, .. } = cause {
        cause = error.without_snippet();
    }
    match cause {
        serde_saphyr::Error::Budget { .. } => Err(
            "with aliases expanded, it exceeds 1 MiB, 64 levels or 250,000 values: check that this is the right file"
                .into(),
        ),
        _ => Ok(()),
    }
}

/// Reads a key without a value as an absent one.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}
