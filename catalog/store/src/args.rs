//! The flags that locate the database and control what it keeps.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, FromArgMatches};
use common_runtime::flags::{self, Switch};
use etcd_sync_catalog_core::decode::{Options, Secrets};

use crate::error::{Error, unavailable};
use crate::retention::{Exclusion, Retention};

/// The location of the database.
#[derive(Clone, Default, Args)]
#[command(next_help_heading = "Database")]
pub struct StorageArgs {
    /// Database: sqlite:FILE or postgres://… [default: sqlite:/var/lib/etcd-sync/catalog.db]
    #[arg(long, value_name = "URL", global = true)]
    pub database: Option<String>,
    /// Clusterpedia's storage configuration, instead of --database
    #[arg(long, value_name = "FILE", global = true)]
    pub storage_config: Option<PathBuf>,
}

/// The flags of programs that write rows: history retention, disk reserve and redaction.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Stored data")]
pub struct WriteArgs {
    /// How long replaced and deleted objects are kept, counted back from a cluster's last answer; 0 keeps none
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = flags::duration_or_never("1s", "3650d"))]
    pub history: Duration,
    /// Size limit of the history of all clusters
    #[arg(long, value_name = "BYTES", default_value = "1G", value_parser = flags::bytes)]
    pub history_max_bytes: u64,
    /// Resources without a history. With the suffix /status, only changes of the status are omitted. `none` omits nothing
    #[arg(
        long,
        value_name = "GROUP/RESOURCE",
        value_delimiter = ',',
        default_value = "coordination.k8s.io/leases,/events,/endpoints,discovery.k8s.io/endpointslices,/nodes/status",
        value_parser = history_exclusion
    )]
    pub history_exclude: Vec<String>,
    /// Share of an SQLite database's volume to keep free, by trimming the history and then stopping feeds
    #[arg(long, value_name = "PERCENT", default_value = "10%", value_parser = percent)]
    pub database_reserve: u8,
    /// How Secrets are stored: keys (without values), omit, or whole. Only whole keeps the values of other encrypted objects
    #[arg(long, value_name = "MODE", default_value = "keys", value_parser = secrets)]
    pub secrets: Secrets,
    /// Confirm --secrets=whole. Anyone with access to the database can then read the Secrets
    #[arg(long, switch = false)]
    pub i_know_that_secrets_are_in_a_database: bool,
    /// Empty the values at this path before storing an object, as in example.com/widgets:spec.password
    #[arg(long, value_name = "GROUP/RESOURCE:PATH")]
    pub redact: Vec<String>,
    /// Store this resource's keys without their data. Only configmaps is supported
    #[arg(long, value_name = "RESOURCE", value_delimiter = ',')]
    pub exclude_data: Vec<String>,
    /// Store no objects of this resource
    #[arg(long, value_name = "GROUP/RESOURCE", value_delimiter = ',')]
    pub exclude_resource: Vec<String>,
}

impl StorageArgs {
    /// The arguments for `--database URL`.
    pub fn url(url: impl Into<String>) -> StorageArgs {
        StorageArgs { database: Some(url.into()), storage_config: None }
    }
}

/// Omits the URL, which can contain a password.
impl fmt::Debug for StorageArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageArgs").field("storage_config", &self.storage_config).finish_non_exhaustive()
    }
}

impl WriteArgs {
    /// The decoder's options from `--secrets`, `--redact`, `--exclude-data` and `--exclude-resource`.
    pub fn decoder_options(&self) -> Options {
        Options {
            secrets: self.secrets,
            redact: self.redact.clone(),
            exclude_data: self.exclude_data.clone(),
            exclude_resources: self.exclude_resource.clone(),
            ..Options::default()
        }
    }

    /// Checks the flags against each other, and returns those that the store applies itself.
    pub(crate) fn retention(&self) -> Result<Retention, Error> {
        if self.secrets == Secrets::Whole && !self.i_know_that_secrets_are_in_a_database {
            return Err(unavailable(
                "--secrets=whole stores the values of Secrets in plain text: \
                 confirm it with --i-know-that-secrets-are-in-a-database",
            ));
        }
        let exclusions = self.history_exclude.iter().filter_map(|text| Exclusion::parse(text).transpose());
        Ok(Retention {
            age: self.history,
            bytes_max: self.history_max_bytes,
            exclusions: exclusions.collect::<Result<_, _>>().map_err(unavailable)?,
            reserve_percent: self.database_reserve,
        })
    }
}

/// The defaults of the flags.
impl Default for WriteArgs {
    fn default() -> WriteArgs {
        let matches = WriteArgs::augment_args(clap::Command::new("defaults")).get_matches_from(["defaults"]);
        WriteArgs::from_arg_matches(&matches).expect("every flag has a valid default")
    }
}

fn history_exclusion(text: &str) -> Result<String, String> {
    Exclusion::parse(text).map(|_| text.to_owned())
}

fn percent(text: &str) -> Result<u8, String> {
    let number = text.trim().trim_end_matches('%').trim_end().parse().ok();
    number.filter(|number| *number < 100).ok_or_else(|| "expected a share from 0% to 99%, like 10%".to_owned())
}

fn secrets(text: &str) -> Result<Secrets, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "keys" => Ok(Secrets::Keys),
        "omit" => Ok(Secrets::Omit),
        "whole" => Ok(Secrets::Whole),
        _ => Err("expected keys, omit or whole".to_owned()),
    }
}
