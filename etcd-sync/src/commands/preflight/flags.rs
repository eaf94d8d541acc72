//! The flags of `preflight`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use common_runtime::config::ConfigError;
use common_runtime::flags::{Switch, duration};
use etcd_sync_dns::flags::{DnsArgs, DnsConfig};
use etcd_sync_model::findings::Purpose;

use crate::checks::ReadinessConfig;
use crate::checks::flags::ReadinessArgs;
use crate::flags::output::TableOutput;

/// `etcd-sync preflight`.
#[derive(Clone, Debug, Args)]
pub struct PreflightArgs {
    #[command(flatten)]
    pub readiness: ReadinessArgs,

    #[command(flatten)]
    pub dns: DnsArgs,

    /// Check for a switchover, failover or drill.
    ///
    /// For a failover, the primary may be down: checks that need it only warn.
    #[arg(long = "for", id = "for", value_name = "PURPOSE", default_value = "switchover", help_heading = "Check")]
    pub purpose: PurposeArg,

    /// Time limit of the comparison.
    ///
    /// From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "60s", value_parser = duration("1s", "1d"),
        help_heading = "Check"
    )]
    pub timeout: Duration,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,

    /// Also show the checks that passed
    #[arg(long, switch = false, help_heading = "Output")]
    pub verbose: bool,
}

/// The values of `--for`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PurposeArg {
    /// A planned switch while both clusters are up.
    Switchover,
    /// A switch while the primary is down.
    Failover,
    /// A rehearsal.
    Drill,
}

#[derive(Clone, Debug)]
pub struct PreflightConfig {
    pub readiness: ReadinessConfig,
    pub purpose: Purpose,
    pub dns: DnsConfig,
    pub output: TableOutput,
    pub is_verbose: bool,
}

impl PreflightConfig {
    pub fn new(args: PreflightArgs) -> Result<PreflightConfig, ConfigError> {
        Ok(PreflightConfig {
            readiness: args.readiness.into_config(args.timeout),
            purpose: match args.purpose {
                PurposeArg::Switchover => Purpose::Standalone,
                PurposeArg::Failover => Purpose::Failover,
                PurposeArg::Drill => Purpose::Drill,
            },
            dns: DnsConfig::new(args.dns)?,
            output: args.output,
            is_verbose: args.verbose,
        })
    }
}
