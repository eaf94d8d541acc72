//! The flags that `switchover` and `failover` share.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::config::{ConfigError, Environment};
use common_runtime::flags::{Switch, duration, non_empty_text, number};
use etcd_sync_config::environment::{operator_name, service_host, state_folder};
use etcd_sync_dns::flags::{DnsArgs, DnsConfig};

use super::start::flags::StartArgs;
use crate::checks::ReadinessConfig;
use crate::checks::flags::ReadinessArgs;
use crate::flags::confirm::ConfirmArgs;
use crate::kubernetes::flags::RestartArgs;
use crate::kubernetes::restart::plan::ELASTICSEARCH;

const HEADING: &str = "Switchover and failover";

/// The flags that `switchover` and `failover` share.
#[derive(Clone, Debug, Args)]
pub struct ProcedureArgs {
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Continue although these checks fail.
    ///
    /// Takes the names of preflight checks. It does not cover missed keys.
    #[arg(long, value_name = "CHECK,...", value_delimiter = ',', value_parser = non_empty_text, help_heading = HEADING)]
    pub accept: Vec<String>,

    /// Directory for a copy of the journal.
    ///
    /// Default: etcd-sync in the state directory of the user (`$XDG_STATE_HOME` or ~/.local/state).
    #[arg(long, value_name = "FOLDER", help_heading = HEADING)]
    pub journal_folder: Option<PathBuf>,

    /// Time limit of each comparison.
    ///
    /// From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "10m", value_parser = duration("1s", "1d"),
        help_heading = HEADING
    )]
    pub timeout: Duration,

    #[command(flatten)]
    pub start: StartArgs,

    #[command(flatten)]
    pub readiness: ReadinessArgs,

    #[command(flatten)]
    pub dns: DnsArgs,

    #[command(flatten)]
    pub restart: RestartArgs,

    /// Command to run before Elasticsearch restarts.
    ///
    /// A shell command, such as `bash /root/ensure-asm-template.sh`. It runs only if Elasticsearch has pods, and
    /// --restart-timeout is its time limit. The pods are restarted even if it fails. It must be safe to repeat.
    /// It gets the run's ID in `$ETCD_SYNC_RUN`.
    #[arg(long, value_name = "COMMAND", value_parser = non_empty_text, help_heading = HEADING)]
    pub before_elasticsearch_command: Option<String>,
}

/// The flags for stopping a live primary, in `switchover` and `failover --to`.
#[derive(Clone, Debug, Args)]
pub struct WriterFlags {
    /// Mark the primary as demoted.
    ///
    /// The mark is written to the primary's etcd, so its etcd user needs write permission.
    #[arg(long, switch = true, help_heading = "Primary")]
    pub mark_primary_demoted: bool,

    /// Command that stops the primary's writers.
    ///
    /// The command runs in a shell. Without one, etcd-sync shows what to do and waits.
    #[arg(long, value_name = "COMMAND", value_parser = non_empty_text, help_heading = "Primary")]
    pub stop_writers_command: Option<String>,

    /// How long to wait for writes to stop.
    ///
    /// The command continues when the primary receives no more writes. From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "15m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub writers_timeout: Duration,
}

/// The flags that only `switchover` has.
#[derive(Clone, Debug, Args)]
pub struct SwitchoverFlags {
    #[command(flatten)]
    pub writers: WriterFlags,

    /// How long to wait for the standby to catch up.
    ///
    /// The standby must reach the primary's last revision. From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "5m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub drain_timeout: Duration,

    /// Confirm a switch back (required with --yes).
    ///
    /// It is required when the roles are the reverse of the configuration, after a switch and a rejoin.
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub switch_back: bool,

    /// Continue although this many values differ.
    ///
    /// Use the number that the comparison reports.
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Safety checks")]
    pub accept_mismatched: Option<u64>,
}

/// The validated form of [`ProcedureArgs`].
#[derive(Clone, Debug)]
pub struct ProcedureConfig {
    pub confirm: ConfirmArgs,
    /// Names of preflight checks whose failure is accepted.
    pub accept: Vec<String>,
    /// The directory for a copy of the journal. `None` if the user has no state directory.
    pub journal_folder: Option<PathBuf>,
    /// The time limit of each comparison.
    pub timeout: Duration,
    pub start: StartArgs,
    pub readiness: ReadinessConfig,
    pub dns: DnsConfig,
    pub restart: RestartArgs,
    pub before_elasticsearch_command: Option<String>,
    /// The user and host that run the command.
    pub by: String,
    /// The command runs in a pod, where files outside volumes are lost.
    pub in_pod: bool,
}

impl ProcedureConfig {
    pub fn new(args: ProcedureArgs, environment: &Environment) -> Result<ProcedureConfig, ConfigError> {
        let restart = args.restart;
        // The command runs only before Elasticsearch restarts, so without its label it would be silently ignored.
        if args.before_elasticsearch_command.is_some() && !restart.labels().iter().any(|label| label == ELASTICSEARCH) {
            let hook_flag = "before-elasticsearch-command".to_owned();
            return Err(ConfigError::Requires { given: hook_flag, missing: format!("restart-labels {ELASTICSEARCH}") });
        }
        Ok(ProcedureConfig {
            confirm: args.confirm,
            accept: args.accept,
            journal_folder: args.journal_folder.or_else(|| state_folder(environment)),
            timeout: args.timeout,
            start: args.start,
            readiness: args.readiness.into_config(args.timeout),
            dns: DnsConfig::new(args.dns)?,
            restart,
            before_elasticsearch_command: args.before_elasticsearch_command,
            by: operator_name(environment),
            in_pod: service_host(environment).is_some(),
        })
    }
}
