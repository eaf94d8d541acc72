//! The flags of `dns`.

use std::net::IpAddr;

use clap::{Args, Subcommand};
use common_runtime::config::ConfigError;
use etcd_sync_config::SOURCES;
use etcd_sync_dns::flags::{DnsArgs, DnsConfig};

use crate::checks::flags::DnsFromArgs;
use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::TableOutput;

/// `etcd-sync dns`.
#[derive(Clone, Debug, Subcommand)]
pub enum DnsCommandArgs {
    /// Wait until all name servers return the new addresses
    Verify(DnsVerifyArgs),
    /// Point the domain at the new addresses, then verify it
    Switch(DnsSwitchArgs),
}

/// `etcd-sync dns verify`.
#[derive(Clone, Debug, Args)]
pub struct DnsVerifyArgs {
    /// The domain and its name servers.
    #[command(flatten)]
    pub dns: DnsArgs,

    #[command(flatten, next_help_heading = "Reversed roles")]
    pub from: DnsFromArgs,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,
}

/// `etcd-sync dns switch`.
#[derive(Clone, Debug, Args)]
pub struct DnsSwitchArgs {
    /// The domain and its name servers.
    #[command(flatten)]
    pub dns: DnsArgs,

    #[command(flatten, next_help_heading = "Reversed roles")]
    pub from: DnsFromArgs,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// `dns verify` or `dns switch`.
#[derive(Clone, Debug)]
pub struct DnsCommandConfig {
    pub action: DnsAction,
    /// The DNS settings, in which `target` is always set.
    pub dns: DnsConfig,
    /// The target, if the roles are the reverse of the configuration.
    pub dns_from: Vec<IpAddr>,
    pub output: TableOutput,
}

impl DnsCommandConfig {
    pub fn new(args: DnsCommandArgs) -> Result<DnsCommandConfig, ConfigError> {
        let (action, dns, from, output) = match args {
            DnsCommandArgs::Verify(args) => (DnsAction::Verify, args.dns, args.from, args.output),
            DnsCommandArgs::Switch(args) => (DnsAction::Switch(args.confirm), args.dns, args.from, args.confirm.output),
        };
        let dns = DnsConfig::new(dns)?;
        if dns.target.is_none() {
            let flag_description = "the name at which users reach the platform, such as global.example.com";
            return Err(SOURCES.missing("domain", flag_description));
        }
        Ok(DnsCommandConfig { action, dns, dns_from: from.dns_from, output })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsAction {
    Verify,
    Switch(ConfirmArgs),
}
