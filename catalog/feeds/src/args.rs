//! The flags of the pair's feeds.

use std::path::PathBuf;

use common_runtime::config::ConfigError;
use common_runtime::logging::{LogArgs, LogFormat};
use common_runtime::traces::TraceArgs;
use etcd_sync_config::args::{
    CompressionArg, GlobalArgs, KubernetesArgs, PrimaryArgs, PrimaryProxyArgs, RangeStreamArg, ScopeArgs, StandbyArgs,
    cluster_name, link,
};
use etcd_sync_config::{Config, NeedsEtcd, SOURCES, environment};
use etcd_sync_core::link::side::Side;

use crate::limits::RateLimit;

/// The clusters of a pair. A cluster without endpoints has no feed.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Pair")]
pub struct PairArgs {
    /// Name of the cluster at --primary-endpoints.
    ///
    /// The name stays with the cluster through a failover.
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    primary_name: Option<String>,

    /// Name of the cluster at --standby-endpoints
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    standby_name: Option<String>,

    /// Name of the pair
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = link)]
    link: String,

    /// EncryptionConfiguration of the API servers.
    ///
    /// The file is read again when it changes. Without it, encrypted objects are stored without content.
    #[arg(long, value_name = "FILE")]
    encryption_config: Option<PathBuf>,

    /// Rate limit of a full read in keys (0: none).
    ///
    /// The limit applies to each cluster. auto starts at 20000, and speeds up while etcd answers quickly.
    #[arg(long, value_name = "KEYS", default_value = "auto", value_parser = RateLimit::parse_keys)]
    pub(crate) read_keys_per_second: RateLimit,

    /// Rate limit of a full read in bytes (0: none).
    ///
    /// The limit applies to each cluster, as in 500K or 2M (powers of 1024). auto starts at 4M.
    #[arg(long, value_name = "BYTES", default_value = "auto", value_parser = RateLimit::parse_bytes)]
    pub(crate) read_bytes_per_second: RateLimit,

    #[command(flatten)]
    primary: PrimaryArgs,

    /// Whether the primary compresses its responses with gzip
    #[arg(long, global = true, value_name = "HOW", default_value = "auto", help_heading = "Primary etcd")]
    primary_compression: CompressionArg,

    #[command(flatten)]
    primary_proxy: PrimaryProxyArgs,

    #[command(flatten)]
    standby: StandbyArgs,

    #[command(flatten)]
    scope: ScopeArgs,
}

impl PairArgs {
    /// The name of the cluster on one side, if it has a feed.
    pub(crate) fn name(&self, side: Side) -> Option<&str> {
        match side {
            Side::Primary => self.primary_name.as_deref(),
            Side::Standby => self.standby_name.as_deref(),
        }
    }

    /// Validates the flags, and reads the rules as they are now.
    pub(crate) fn config(&self) -> Result<Config, ConfigError> {
        let invalid =
            |origin: &str, problem: &str| ConfigError::Value { origin: origin.into(), problem: problem.into() };
        for (side, endpoints) in [(Side::Primary, &self.primary.endpoints), (Side::Standby, &self.standby.endpoints)] {
            if !endpoints.is_empty() && self.name(side).is_none() {
                return Err(SOURCES.missing(&format!("{side}-name"), "the cluster's name in the catalog, like site-a"));
            }
        }
        let needs = NeedsEtcd { primary: self.primary_name.is_some(), standby: self.standby_name.is_some() };
        let config = Config::new(self.clone().into(), needs, &environment::read())?;
        if (needs.primary || needs.standby) && config.scope.kubernetes_prefixes().next().is_none() {
            return Err(invalid("--prefix", "the catalog stores Kubernetes objects, so it needs a Kubernetes prefix"));
        }
        Ok(config)
    }
}

impl From<PairArgs> for GlobalArgs {
    fn from(args: PairArgs) -> GlobalArgs {
        GlobalArgs {
            config: None,
            link: args.link,
            follow_roles: false,
            reviewed: Vec::new(),
            log: LogArgs { log_format: LogFormat::Text, log_level: None },
            detail: false,
            traces: TraceArgs { otlp_endpoint: None },
            primary_name: args.primary_name,
            primary: args.primary,
            primary_compression: args.primary_compression,
            range_stream: RangeStreamArg::Off,
            quota_backend_bytes: None,
            primary_proxy: args.primary_proxy,
            standby_name: args.standby_name,
            standby: args.standby,
            scope: args.scope,
            kubernetes: KubernetesArgs { encryption_config: args.encryption_config, ..KubernetesArgs::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        pair: PairArgs,
    }

    fn config(flags: &str) -> Result<Config, String> {
        let line = Line::try_parse_from(["run"].into_iter().chain(flags.split_whitespace()));
        line.map_err(|error| error.to_string())?.pair.config().map_err(|error| error.to_string())
    }

    #[test]
    fn cluster_name_and_endpoint_flags_require_each_other() {
        assert!(config("").is_ok());
        assert!(config("--standby-endpoints=s --standby-name=b").is_ok());
        for (flags, expected) in [
            ("--primary-endpoints=p", "--primary-name"),
            ("--standby-name=b", "--standby-endpoints"),
            ("--primary-endpoints=p --primary-name=a --standby-endpoints=s --standby-name=a", "must differ"),
            ("--primary-endpoints=p --primary-name=a --all-keys", "Kubernetes prefix"),
            ("--primary-name=standby", "reserved"),
            ("--primary-name=Site/A", "lower-case"),
        ] {
            let error = config(flags).unwrap_err();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
