//! The inputs that callers give to the checks before a switch.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use axum::http::Uri;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_dns::Dns;
use etcd_sync_pair::pair::Pair;

use super::flags::Limits;

/// The timeout for the reads of one check in a failover, and its minimum otherwise.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The inputs of the preflight before a switch.
pub struct SwitchOptions<'a> {
    pub config: &'a Config,
    /// An existing client of the standby, which is already connected to a working member.
    pub standby: Option<&'a Etcd>,
    pub encryption: &'a Encryption,
    pub readiness: &'a ReadinessConfig,
    /// `None` if `--domain` is not set.
    pub dns: Option<&'a Dns>,
    /// A failover is waiting for the result.
    pub is_emergency: bool,
    /// A switchover would demote the primary, and then give it the guards.
    pub demotes_primary: bool,
}

impl<'a> SwitchOptions<'a> {
    pub fn new(config: &'a Config, encryption: &'a Encryption, readiness: &'a ReadinessConfig) -> Self {
        Self { config, standby: None, encryption, readiness, dns: None, is_emergency: false, demotes_primary: false }
    }

    pub(crate) fn pair(&self) -> Result<Pair, Error> {
        let pair = Pair::new(self.config)?;
        Ok(Pair { standby: self.standby.cloned().unwrap_or(pair.standby), ..pair })
    }

    /// The timeout for the reads of one check.
    pub(crate) fn check_timeout(&self) -> Duration {
        if self.is_emergency { CHECK_TIMEOUT } else { self.readiness.timeout.max(CHECK_TIMEOUT) }
    }

    /// The addresses that the domain should have now: `--dns-from`, or else its default.
    pub(crate) fn primary_addresses(&self) -> BTreeSet<IpAddr> {
        match self.readiness.dns_from.as_slice() {
            [] => default_dns_from(self.config).into_iter().collect(),
            addresses => addresses.iter().copied().collect(),
        }
    }
}

/// The default of `--dns-from`: the address of the primary's API server, if that is an IP address.
pub fn default_dns_from(config: &Config) -> Option<IpAddr> {
    let url: Uri = config.api_servers.primary.as_ref()?.url.parse().ok()?;
    url.host()?.trim_matches(['[', ']']).parse().ok()
}

/// The settings of the checks before a switch.
#[derive(Clone, Debug, Default)]
pub struct ReadinessConfig {
    pub limits: Limits,
    pub monitor: Option<Monitor>,
    /// The domain's addresses before the switch. If empty, the IP address of the primary's API server is used.
    pub dns_from: Vec<IpAddr>,
    pub allow_unproved_encryption: bool,
    /// How long the comparison may take.
    pub timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Monitor {
    /// The monitor's base URL, without a trailing slash.
    pub url: String,
    pub token_file: Option<PathBuf>,
}
