//! What a command works with: the command line, validated once and turned into plain values.

mod accept;
mod api_servers;
mod bootstrap;
mod connection;
mod dns;
mod drill;
mod environment;
mod installed;
mod preflight;
mod procedure;
mod rejoin;
mod restart;
mod rules_file;
mod run;
mod saved;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common_kms::{Encryption, EncryptionError};
use common_runtime::config::{ConfigError, Environment};
use common_runtime::logging::LogConfig;
use common_runtime::{Program, Restart};
use etcd_sync_cluster::ApiServers;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::{Scope, ScopeConfig, ScopeError};
use etcd_sync_store::Side;
use etcd_sync_store::link::pair::Pair;

use crate::args::{
    CheckOutput, Cli, CommandArgs, ConfirmArgs, GlobalArgs, MonitorCli, RevisionsArgs, SignArgs, TableOutput,
};

pub use accept::{AcceptConfig, BackupPlace};
pub use bootstrap::BootstrapConfig;
pub use connection::{Connection, ConnectionFiles};
pub use dns::{DnsAction, DnsChange, DnsCommandConfig, DnsConfig, UndoConfig};
pub use drill::DrillConfig;
pub use installed::InstalledConfig;
pub use preflight::{Monitor, PreflightConfig, ReadinessConfig};
pub use procedure::{FailoverConfig, JournalConfig, ProcedureConfig, SwitchoverConfig};
pub use rejoin::RejoinConfig;
pub use restart::{RestartConfig, RestartServicesConfig};
pub use rules_file::RulesFile;
pub use run::{DeletionLimits, LeaseConfig, RunConfig};
pub use saved::{PruneConfig, RestoreConfig, RestoreSource};

/// One run of a program. `C` says what it is to do: one of `etcd-sync`'s commands, or the monitor's work.
#[derive(Debug)]
pub struct Config<C = CommandConfig> {
    /// Name of the link; its state lies below `/etcd-sync/<link>/`.
    pub link: String,
    /// What is logged, and how.
    pub log: LogConfig,
    /// Where traces are sent.
    pub otlp_endpoint: Option<String>,
    /// The cluster that is read.
    pub primary: Connection,
    /// The cluster that is written.
    pub standby: Connection,
    /// What is synchronized.
    pub scope: Arc<Scope>,
    /// Where some of its rules are from.
    pub rules_file: Option<RulesFile>,
    /// File with the API servers' EncryptionConfiguration.
    pub encryption_config: Option<PathBuf>,
    /// The two API servers, as far as they are known.
    pub api_servers: ApiServers,
    /// What to do.
    pub command: C,
}

/// What to do.
#[derive(Clone, Debug)]
pub enum CommandConfig {
    /// `run`
    Run(RunConfig),
    /// `status`
    Status(StatusConfig),
    /// `plan`
    Plan(PlanConfig),
    /// `check`
    Check(CheckConfig),
    /// `preflight`
    Preflight(PreflightConfig),
    /// `revisions`
    Revisions(RevisionsArgs),
    /// `bootstrap`
    Bootstrap(BootstrapConfig),
    /// `sign`
    Sign(SignArgs),
    /// `config`
    Config(InstalledConfig),
    /// `before-uninstall`
    BeforeUninstall,
    /// `prune`
    Prune(PruneConfig),
    /// `restore`
    Restore(RestoreConfig),
    /// `accept`
    Accept(AcceptConfig),
    /// `switchover`
    Switchover(SwitchoverConfig),
    /// `failover`
    Failover(FailoverConfig),
    /// `activate`
    Activate,
    /// `drill`
    Drill(DrillConfig),
    /// `journal`
    Journal(JournalConfig),
    /// `repair`
    Repair(ConfirmArgs),
    /// `undo`
    Undo(UndoConfig),
    /// `unlink`
    Unlink(UnlinkConfig),
    /// `dns verify` and `dns switch`
    Dns(DnsCommandConfig),
    /// `rejoin`
    Rejoin(RejoinConfig),
    /// `restart-services`
    RestartServices(RestartServicesConfig),
    /// `console`
    Console,
}

/// `status`.
#[derive(Clone, Copy, Debug)]
pub struct StatusConfig {
    /// Form of the output.
    pub output: TableOutput,
}

/// `unlink`.
#[derive(Clone, Debug)]
pub struct UnlinkConfig {
    /// The link whose record is removed.
    pub link: String,
    /// Form of the output.
    pub output: TableOutput,
    /// Stop after the plan.
    pub dry_run: bool,
    /// Skip the confirmation.
    pub yes: bool,
}

/// `plan`.
#[derive(Clone, Debug)]
pub struct PlanConfig {
    /// Form of the output.
    pub output: TableOutput,
    /// Keys shown of each outcome; `None`: all.
    pub limit: Option<usize>,
    /// Only these keys, with what decides for each.
    pub explain: Vec<String>,
}

/// `check`.
#[derive(Clone, Copy, Debug)]
pub struct CheckConfig {
    /// Form of the output.
    pub output: CheckOutput,
    /// Keys shown of each difference; `None`: all.
    pub limit: Option<usize>,
    /// Compare values too.
    pub deep: bool,
    /// How long the check may take.
    pub timeout: Duration,
}

/// The monitor's work.
#[derive(Clone, Debug)]
pub struct MonitorConfig {
    /// Address of the HTTP server.
    pub listen: std::net::SocketAddr,
    /// How often the keys are compared.
    pub check_interval: Duration,
    /// How often the values are compared too; `None`: only when asked to.
    pub deep_check_interval: Option<Duration>,
    /// How often the members of each etcd are compared with one another; `None`: never.
    pub members_check_interval: Option<Duration>,
    /// How long a comparison may take.
    pub check_timeout: Duration,
    /// Most keys a second that comparisons read from the two clusters together; 0: as fast as they answer.
    pub keys_per_second: u64,
    /// Most bytes a second that they read from the primary, likewise.
    pub bytes_per_second: u64,
    /// File with the token that callers must know.
    pub token_file: Option<PathBuf>,
    /// How people run the commands beside it; `None` where the environment does not say it.
    pub console: Option<String>,
    /// Names that callers without the token may use.
    pub allowed_hosts: Vec<String>,
    /// Certificate and private key for HTTPS.
    pub tls: Option<(PathBuf, PathBuf)>,
}

impl Config {
    /// Reads and validates the command line, environment and file of this process.
    pub fn load() -> Result<Config, ConfigError> {
        Config::new(crate::SOURCES.parse(std::env::args_os(), &crate::environment())?, &crate::environment())
    }

    /// Validates what the flags say together. `environment` names this replica and the cluster around it.
    pub fn new(cli: Cli, environment: &Environment) -> Result<Config, ConfigError> {
        let environment = &environment::with_name(environment, cli.by);
        let command = match cli.command {
            CommandArgs::Run(args) => CommandConfig::Run(RunConfig::new(args, environment)),
            CommandArgs::Status(args) => CommandConfig::Status(StatusConfig { output: args.output }),
            CommandArgs::Plan(args) => {
                CommandConfig::Plan(PlanConfig { output: args.output, limit: limit(args.limit), explain: args.explain })
            }
            CommandArgs::Check(args) => CommandConfig::Check(CheckConfig {
                output: args.output,
                limit: limit(args.limit),
                deep: args.deep,
                timeout: args.timeout,
            }),
            CommandArgs::Preflight(args) => CommandConfig::Preflight(PreflightConfig::new(args)?),
            CommandArgs::Revisions(args) => CommandConfig::Revisions(args),
            CommandArgs::Bootstrap(args) => CommandConfig::Bootstrap(BootstrapConfig::new(args, environment)),
            CommandArgs::Sign(args) => CommandConfig::Sign(args),
            CommandArgs::Config(args) => CommandConfig::Config(InstalledConfig::new(args, environment)),
            CommandArgs::BeforeUninstall => CommandConfig::BeforeUninstall,
            CommandArgs::Prune(args) => CommandConfig::Prune(PruneConfig::new(args, environment)),
            CommandArgs::Restore(args) => CommandConfig::Restore(RestoreConfig::new(args)?),
            CommandArgs::Accept(args) => CommandConfig::Accept(AcceptConfig::new(args, environment)),
            CommandArgs::Switchover(args) => CommandConfig::Switchover(SwitchoverConfig::new(args, environment)?),
            CommandArgs::Failover(args) => CommandConfig::Failover(FailoverConfig::new(args, environment)?),
            CommandArgs::Activate => CommandConfig::Activate,
            CommandArgs::Drill(args) => CommandConfig::Drill(DrillConfig::new(args, environment)?),
            CommandArgs::Journal(args) => CommandConfig::Journal(JournalConfig::new(args, environment)),
            CommandArgs::Repair(args) => CommandConfig::Repair(args),
            CommandArgs::Undo(args) => {
                CommandConfig::Undo(UndoConfig { confirm: args.confirm, dns: DnsConfig::new(args.dns)? })
            }
            CommandArgs::Unlink(args) => {
                let ConfirmArgs { output, dry_run, yes } = args.confirm;
                CommandConfig::Unlink(UnlinkConfig { link: args.name, output, dry_run, yes })
            }
            CommandArgs::Dns(args) => CommandConfig::Dns(DnsCommandConfig::new(args)?),
            CommandArgs::Rejoin(args) => CommandConfig::Rejoin(RejoinConfig::new(args, environment)),
            CommandArgs::RestartServices(args) => CommandConfig::RestartServices(args.into()),
            CommandArgs::Console => CommandConfig::Console,
        };
        let needs = match &command {
            CommandConfig::Config(_)
            | CommandConfig::Sign(_)
            | CommandConfig::Dns(_)
            | CommandConfig::RestartServices(_)
            | CommandConfig::Console => NeedsEtcd { primary: false, standby: false },
            // The journal lies in the standby, and is read when the primary is gone.
            CommandConfig::Journal(journal) => NeedsEtcd { primary: journal.abandon, standby: true },
            CommandConfig::Activate | CommandConfig::Repair(_) | CommandConfig::Unlink(_) => {
                NeedsEtcd { primary: false, standby: true }
            }
            _ => NeedsEtcd::BOTH,
        };
        // A single command reports a failed endpoint in its own output.
        let debug_only: &[&str] =
            if matches!(command, CommandConfig::Run(_)) { &[] } else { &[common_etcd::ENDPOINTS] };
        let config = Config::with(cli.global, command, needs, environment)?;
        Ok(Config { log: LogConfig { debug_only, ..config.log }, ..config })
    }
}

/// The etcds that a command cannot do without.
struct NeedsEtcd {
    primary: bool,
    standby: bool,
}

impl NeedsEtcd {
    const BOTH: NeedsEtcd = NeedsEtcd { primary: true, standby: true };
}

impl Config<MonitorConfig> {
    /// As [`Config::load`], for the monitor.
    pub fn load_monitor() -> Result<Self, ConfigError> {
        Config::monitor(crate::SOURCES.parse(std::env::args_os(), &crate::environment())?, &crate::environment())
    }

    /// As [`Config::new`], for the monitor.
    pub fn monitor(cli: MonitorCli, environment: &Environment) -> Result<Self, ConfigError> {
        let args = cli.monitor;
        let command = MonitorConfig {
            listen: args.listen,
            check_interval: args.check_interval,
            deep_check_interval: (!args.deep_check_interval.is_zero()).then_some(args.deep_check_interval),
            members_check_interval: (!args.members_check_interval.is_zero()).then_some(args.members_check_interval),
            check_timeout: args.check_timeout,
            keys_per_second: args.check_keys_per_second,
            bytes_per_second: args.check_bytes_per_second,
            token_file: args.token_file,
            console: environment::console(environment),
            allowed_hosts: args.allowed_host,
            tls: args.tls_cert.zip(args.tls_key),
        };
        Config::with(cli.global, command, NeedsEtcd::BOTH, environment)
    }
}

impl<C> Config<C> {
    fn with(global: GlobalArgs, command: C, needs: NeedsEtcd, environment: &Environment) -> Result<Self, ConfigError> {
        let (path, flags) = (global.scope.rules_file.clone(), ScopeConfig::from(global.scope));
        let scope = Scope::new(&flags).map_err(|source| ConfigError::Value {
            origin: scope_flags(&source).to_owned(),
            problem: source.to_string(),
        })?;
        let rules_file = path.map(|path| RulesFile { path, flags, restart: Restart::default() });
        let scope = rules_file.as_ref().map_or(Ok(scope), RulesFile::scope)?;
        Ok(Config {
            link: global.link,
            rules_file,
            otlp_endpoint: global.traces.otlp_endpoint,
            log: LogConfig { detail: global.detail, ..global.log.into() },
            primary: Connection::new(Side::Primary, global.primary.into(), needs.primary)?
                .compressed(global.primary_compression),
            standby: Connection::new(Side::Standby, global.standby.into(), needs.standby)?,
            scope: Arc::new(scope),
            encryption_config: global.kubernetes.encryption_config.clone(),
            api_servers: api_servers::api_servers(global.kubernetes, environment)?,
            command,
        })
    }

    /// The frame for a program with this configuration.
    pub fn program(&self, name: &'static str, worker_threads: usize) -> Program {
        let restart = self.rules_file.as_ref().map(|file| file.restart.clone()).unwrap_or_default();
        Program { name, worker_threads, log: self.log, otlp_endpoint: self.otlp_endpoint.clone(), restart }
    }

    /// The same link in the other direction.
    pub fn turned(self) -> Self {
        let (primary, standby) = (self.standby.turned(), self.primary.turned());
        Config { primary, standby, api_servers: self.api_servers.turned(), ..self }
    }

    /// The keys that decrypt encrypted values, from the file as it is now.
    pub fn encryption(&self) -> Result<Encryption, EncryptionError> {
        Encryption::load(self.encryption_config.as_deref())
    }

    /// The clients of both clusters; nothing is sent yet.
    pub fn pair(&self) -> Result<Pair, common_etcd::Error> {
        let (primary, standby) = (self.primary.etcd()?, self.standby.etcd()?);
        Ok(Pair { primary, standby, keys: StateKeys::new(&self.link) })
    }
}

/// 0 on the command line means all.
fn limit(keys: u64) -> Option<usize> {
    (keys != 0).then(|| usize::try_from(keys).unwrap_or(usize::MAX))
}

/// The flags that a mistake in the scope comes from.
fn scope_flags(error: &ScopeError) -> &'static str {
    match error {
        ScopeError::NoPrefix
        | ScopeError::EmptyPrefix
        | ScopeError::OverlappingPrefixes { .. }
        | ScopeError::ForbiddenPrefix { .. } => "--prefix, --plain-prefix",
        ScopeError::BadResource(_) => "--defer",
        ScopeError::BadNamespace(_) | ScopeError::Contradiction(_) => "--exclude-namespace, --include-namespace",
        ScopeError::NotExcluded { .. } | ScopeError::OwnNamespace(_) => "--include-namespace",
        ScopeError::BadRule { .. } => "--rule",
    }
}
