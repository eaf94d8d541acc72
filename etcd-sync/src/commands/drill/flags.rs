//! The flags of `drill`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::config::{ConfigError, Environment, Overrides};
use common_runtime::flags::duration;
use etcd_sync_config::environment::service_host;
use etcd_sync_dns::flags::{DnsArgs, domain};

use crate::checks::flags::ReadinessArgs;
use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::TableOutput;
use crate::kubernetes::flags::RestartArgs;
use crate::switch::flags::{ProcedureArgs, ProcedureConfig};
use crate::switch::start::flags::StartArgs;

/// `etcd-sync drill`.
#[derive(Clone, Debug, Args)]
pub struct DrillArgs {
    /// Unused DNS name to switch in the drill.
    ///
    /// The drill creates this name in the zone, switches it, verifies it and deletes it. --domain is not changed.
    /// Without this flag, the DNS switch is not rehearsed.
    #[arg(long, value_name = "NAME", value_parser = domain, help_heading = "Drill")]
    pub drill_name: Option<String>,

    /// Time limit of the trial pods.
    ///
    /// They pull the images of the workloads onto the standby's nodes, and run nothing. From 0s, which starts none, to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "10m", value_parser = duration("0s", "1d"),
        help_heading = "Drill"
    )]
    pub trial_timeout: Duration,

    /// Write the report to this file as Markdown.
    ///
    /// An existing file is replaced.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub markdown: Option<PathBuf>,

    /// Write the report to this file as JSON.
    ///
    /// An existing file is replaced.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub json: Option<PathBuf>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,

    /// Time limit of the comparison.
    ///
    /// From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "10m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub timeout: Duration,

    #[command(flatten)]
    pub readiness: ReadinessArgs,

    #[command(flatten)]
    pub dns: DnsArgs,

    #[command(flatten)]
    pub restart: RestartArgs,
}

#[derive(Clone, Debug)]
pub struct DrillConfig {
    /// A name to switch in place of the domain.
    pub name: Option<String>,
    pub trial_timeout: Duration,
    pub markdown: Option<PathBuf>,
    pub json: Option<PathBuf>,
    /// The settings that a switchover would use.
    pub procedure: ProcedureConfig,
    /// The settings that are not in the configuration file.
    pub overrides: Overrides,
    pub in_pod: bool,
}

impl DrillConfig {
    pub fn new(args: DrillArgs, environment: &Environment) -> Result<DrillConfig, ConfigError> {
        let DrillArgs { drill_name, trial_timeout, markdown, json, output, timeout, readiness, dns, restart } = args;
        if drill_name.is_some() && dns.domain.is_none() {
            return Err(ConfigError::Requires { given: "drill-name".to_owned(), missing: "domain".to_owned() });
        }
        if let (Some(name), Some(domain)) = (&drill_name, &dns.domain)
            && name.trim_end_matches('.').eq_ignore_ascii_case(domain.trim_end_matches('.'))
        {
            let problem = "it is the domain itself, and the drill would delete it. Use a name that is not in use";
            return Err(ConfigError::Value { origin: "--drill-name".to_owned(), problem: problem.to_owned() });
        }
        // A drill has no prompts and no journal.
        let procedure = ProcedureArgs {
            confirm: ConfirmArgs { output, dry_run: true, yes: false },
            accept: Vec::new(),
            journal_folder: None,
            timeout,
            start: StartArgs::BRIEF,
            readiness,
            dns,
            restart,
            before_elasticsearch_command: None,
        };
        Ok(DrillConfig {
            name: drill_name,
            trial_timeout,
            markdown,
            json,
            procedure: ProcedureConfig::new(procedure, environment)?,
            overrides: Overrides::default(),
            in_pod: service_host(environment).is_some(),
        })
    }
}
