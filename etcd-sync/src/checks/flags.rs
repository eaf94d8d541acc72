//! The flags of the checks before a switch.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::flags::{Switch, duration, number};

use super::{Monitor, ReadinessConfig};

/// The preflight flags that `preflight`, `drill` and the switch commands share.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Preflight")]
pub struct ReadinessArgs {
    #[command(flatten)]
    pub limits: Limits,

    /// URL of etcd-sync-monitor.
    ///
    /// Its last comparison is used when the clusters can no longer be compared.
    #[arg(long, value_name = "URL", value_parser = monitor)]
    pub monitor: Option<String>,

    /// File with the monitor's token
    #[arg(long, value_name = "FILE", requires = "monitor")]
    pub monitor_token_file: Option<PathBuf>,

    #[command(flatten)]
    pub dns_from: DnsFromArgs,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the standby's API server can decrypt the primary's encrypted values. The
    /// check then warns instead of failing.
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,
}

/// The counterpart of `--dns-address` for the other site.
#[derive(Clone, Debug, Args)]
pub struct DnsFromArgs {
    /// Addresses of the domain before the switch.
    ///
    /// They belong to the cluster at --primary-endpoints, and a switch back restores them. Default:
    /// --active-cluster-vip, if that is an IP address.
    #[arg(long, value_name = "IP,...", value_delimiter = ',')]
    pub dns_from: Vec<IpAddr>,
}

/// Thresholds for warnings and failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub struct Limits {
    /// How long the standby may take to catch up.
    ///
    /// From 100ms to 10m.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration("100ms", "10m"))]
    pub max_lag: Duration,

    /// Warn if the standby lags by more revisions
    #[arg(long, value_name = "REVISIONS", default_value = "10000", value_parser = number(0, u64::MAX))]
    pub max_lag_revisions: u64,

    /// Warn if compaction is this close.
    ///
    /// The check warns if the primary, at its current write rate, would compact past the checkpoint within this time.
    /// From 0s to 1d.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration("0s", "1d"))]
    pub min_headroom: Duration,

    /// Warn if a certificate expires this soon.
    ///
    /// From 0s to 3650d.
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = duration("0s", "3650d"))]
    pub certificate_warning: Duration,
}

impl ReadinessArgs {
    pub fn into_config(self, timeout: Duration) -> ReadinessConfig {
        let token_file = self.monitor_token_file;
        ReadinessConfig {
            limits: self.limits,
            monitor: self.monitor.map(|url| Monitor { url, token_file }),
            dns_from: self.dns_from.dns_from,
            allow_unproved_encryption: self.allow_unproved_encryption,
            timeout,
        }
    }
}

fn monitor(text: &str) -> Result<String, String> {
    let url = text.strip_suffix('/').unwrap_or(text);
    match url.strip_prefix("http://").or_else(|| url.strip_prefix("https://")) {
        Some(address) if !address.is_empty() && !address.contains(['/', '@', ' ', '?']) => Ok(url.to_owned()),
        _ => Err("expected http://HOST[:PORT] or https://HOST[:PORT]".to_owned()),
    }
}
