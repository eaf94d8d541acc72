//! The flags of `preflight`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use common_runtime::config::ConfigError;
use common_runtime::flags::duration;
use etcd_sync_planner::preflight::switch::For;

use crate::flags::dns::{DnsArgs, DnsConfig};
use crate::flags::output::TableOutput;
use crate::flags::readiness::{ReadinessArgs, ReadinessConfig};

/// `etcd-sync preflight`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Preflight")]
pub struct PreflightArgs {
    /// The limits.
    #[command(flatten)]
    pub readiness: ReadinessArgs,

    /// The platform's name.
    #[command(flatten)]
    pub dns: DnsArgs,

    /// What will follow. Before a failover the primary need not answer: what only it could report is a warning
    #[arg(long = "for", id = "for", value_name = "PURPOSE", default_value = "switchover")]
    pub purpose: PurposeArg,

    /// How long the comparison may take before it is given up (1s to 1d)
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration("1s", "1d"))]
    pub timeout: Duration,

    /// Form of the output on stdout
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,
}

/// What is to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PurposeArg {
    /// A planned switch, both clusters alive.
    Switchover,
    /// The primary is gone.
    Failover,
    /// A rehearsal.
    Drill,
}

/// `preflight`.
#[derive(Clone, Debug)]
pub struct PreflightConfig {
    /// The limits.
    pub readiness: ReadinessConfig,
    /// What is to follow.
    pub purpose: For,
    /// The platform's name.
    pub dns: DnsConfig,
    /// Form of the output.
    pub output: TableOutput,
}

impl PreflightConfig {
    pub fn new(args: PreflightArgs) -> Result<PreflightConfig, ConfigError> {
        Ok(PreflightConfig {
            readiness: ReadinessConfig::new(args.readiness, args.timeout),
            purpose: match args.purpose {
                PurposeArg::Switchover => For::Asked,
                PurposeArg::Failover => For::Failover,
                PurposeArg::Drill => For::Drill,
            },
            dns: DnsConfig::new(args.dns)?,
            output: args.output,
        })
    }
}
