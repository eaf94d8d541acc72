//! A validated command line.

use std::io::IsTerminal;

use common_runtime::config::{ConfigError, Environment};
use common_runtime::logging::LogLevel;
use etcd_sync_config::host::load_settings;
use etcd_sync_config::{Config, NeedsEtcd, SOURCES};
use etcd_sync_daemon::flags::RunConfig;
use etcd_sync_model::direction::Purpose;

use crate::cli::args::{Cli, CommandArgs};
use crate::cli::help::HELP;
use crate::commands::accept::flags::AcceptArgs;
use crate::commands::activate::ActivateArgs;
use crate::commands::before_uninstall::flags::BeforeUninstallArgs;
use crate::commands::bootstrap::flags::BootstrapArgs;
use crate::commands::check::flags::CheckArgs;
use crate::commands::completion::CompletionArgs;
use crate::commands::config::flags::InstalledArgs;
use crate::commands::discard::flags::DiscardConfig;
use crate::commands::dns::flags::DnsCommandConfig;
use crate::commands::drill::flags::DrillConfig;
use crate::commands::failover::flags::FailoverConfig;
use crate::commands::journal::flags::JournalArgs;
use crate::commands::plan::flags::PlanArgs;
use crate::commands::preflight::flags::PreflightConfig;
use crate::commands::prune::flags::PruneArgs;
use crate::commands::rejoin::flags::RejoinArgs;
use crate::commands::restart_services::flags::RestartServicesConfig;
use crate::commands::restore::flags::RestoreConfig;
use crate::commands::revisions::flags::RevisionsArgs;
use crate::commands::rewind::flags::RewindArgs;
use crate::commands::sign::flags::SignArgs;
use crate::commands::status::StatusArgs;
use crate::commands::switchover::flags::SwitchoverConfig;
use crate::commands::undo::flags::UndoConfig;
use crate::commands::unlink::flags::UnlinkArgs;
use crate::flags::confirm::ConfirmArgs;
use crate::output::PARTLY_DONE;

/// A command with its validated settings.
#[derive(Clone, Debug)]
pub enum CommandConfig {
    Run(RunConfig),
    Status(StatusArgs),
    Plan(PlanArgs),
    Check(CheckArgs),
    Preflight(PreflightConfig),
    Revisions(RevisionsArgs),
    Bootstrap(BootstrapArgs),
    Sign(SignArgs),
    Config(InstalledArgs),
    BeforeUninstall(BeforeUninstallArgs),
    Prune(PruneArgs),
    Restore(RestoreConfig),
    Accept(AcceptArgs),
    Switchover(SwitchoverConfig),
    Failover(FailoverConfig),
    Rewind(RewindArgs),
    Activate(ActivateArgs),
    Drill(DrillConfig),
    Journal(JournalArgs),
    Repair(ConfirmArgs),
    Undo(UndoConfig),
    Discard(DiscardConfig),
    Unlink(UnlinkArgs),
    Dns(DnsCommandConfig),
    Rejoin(RejoinArgs),
    RestartServices(RestartServicesConfig),
    Console,
    Completion(CompletionArgs),
}

impl CommandConfig {
    /// Selects the command's direction under `--follow-roles`. `None` if it has no direction, or chooses its own.
    pub fn purpose(&self) -> Option<Purpose> {
        use CommandConfig as C;
        Some(match self {
            C::Run(_)
            | C::Bootstrap(_)
            | C::BeforeUninstall(_)
            | C::Config(_)
            | C::Sign(_)
            | C::Undo(UndoConfig { reclaim: Some(_), .. })
            | C::Completion(_)
            | C::Console => {
                return None;
            }
            C::Rewind(rewind) if rewind.is_offline() => return None,
            C::Status(_) | C::Plan(_) | C::Check(_) | C::Preflight(_) | C::Drill(_) => Purpose::Link,
            C::Accept(_) | C::Prune(_) | C::Repair(_) | C::Restore(_) | C::Rewind(_) | C::Unlink(_) => Purpose::Link,
            C::Switchover(_) | C::Failover(_) | C::Undo(_) | C::Discard(_) => Purpose::Link,
            C::Activate(_) | C::Dns(_) | C::RestartServices(_) => Purpose::Promotion,
            C::Revisions(_) => Purpose::NextStandby,
            C::Rejoin(rejoin) => Purpose::Rejoin { switched_back: rejoin.switched_back },
            C::Journal(_) => Purpose::OpenRun,
        })
    }

    /// Whether the command reads the clusters' stored names for its messages. `run` does that by itself.
    pub fn names_clusters(&self) -> bool {
        let has_direction = self.purpose().is_some() || matches!(self, CommandConfig::Undo(_));
        has_direction && !matches!(self, CommandConfig::Dns(_) | CommandConfig::RestartServices(_))
    }

    /// The note that Ctrl-C prints until a plan is confirmed. `None` for a program that no person runs.
    pub fn first_interrupt_note(&self) -> Option<&'static str> {
        use CommandConfig as C;
        match self {
            C::Run(_) | C::Bootstrap(_) | C::BeforeUninstall(_) | C::Sign(_) | C::Console => None,
            // These change something without a confirmation.
            C::Activate(_) | C::Config(_) => Some(PARTLY_DONE),
            C::Journal(journal) if journal.abandon => Some(PARTLY_DONE),
            C::Revisions(revisions) if revisions.prepare => Some(PARTLY_DONE),
            _ => Some("This command has changed nothing."),
        }
    }

    /// The name of a command whose refusals or errors can be caused by the state of the pair.
    pub fn advised_name(&self) -> Option<&'static str> {
        Some(match self {
            CommandConfig::Accept(_) => "accept",
            CommandConfig::Activate(_) => "activate",
            CommandConfig::BeforeUninstall(_) => "before-uninstall",
            CommandConfig::Check(_) => "check",
            CommandConfig::Discard(_) => "discard",
            CommandConfig::Failover(_) => "failover",
            CommandConfig::Journal(journal) if journal.abandon => "journal",
            CommandConfig::Preflight(_) => "preflight",
            CommandConfig::Prune(_) => "prune",
            CommandConfig::Rejoin(_) => "rejoin",
            CommandConfig::Repair(_) => "repair",
            CommandConfig::Restore(_) => "restore",
            CommandConfig::Revisions(_) => "revisions",
            CommandConfig::Status(_) => "status",
            CommandConfig::Switchover(_) => "switchover",
            CommandConfig::Undo(_) => "undo",
            _ => return None,
        })
    }
}

/// A command and the global configuration.
#[derive(Debug)]
pub struct Invocation {
    pub config: Config,
    pub command: CommandConfig,
}

impl Invocation {
    /// Reads and validates the command line, environment and file of this process.
    pub fn load() -> Result<Invocation, ConfigError> {
        let parse = |environment: &Environment| HELP.parse(&SOURCES, std::env::args_os(), environment);
        load_settings(parse, |cli: &Cli| &cli.global, Invocation::new)
    }

    /// Validates the combination of flags. `environment` names this replica and its cluster.
    pub fn new(cli: Cli, environment: &Environment) -> Result<Invocation, ConfigError> {
        let environment = &etcd_sync_config::environment::with_operator_name(environment, cli.by);
        let command = match cli.command {
            CommandArgs::Run(args) => CommandConfig::Run(RunConfig::new(args, environment)),
            CommandArgs::Status(args) => CommandConfig::Status(args),
            CommandArgs::Plan(args) => CommandConfig::Plan(args),
            CommandArgs::Check(args) => CommandConfig::Check(args),
            CommandArgs::Preflight(args) => CommandConfig::Preflight(PreflightConfig::new(args)?),
            CommandArgs::Revisions(args) => CommandConfig::Revisions(args.with_environment(environment)),
            CommandArgs::Bootstrap(args) => CommandConfig::Bootstrap(args.with_environment(environment)),
            CommandArgs::Sign(args) => CommandConfig::Sign(args),
            CommandArgs::Config(args) => CommandConfig::Config(args.with_environment(environment)),
            CommandArgs::BeforeUninstall(args) => CommandConfig::BeforeUninstall(args.with_environment(environment)),
            CommandArgs::Prune(args) => CommandConfig::Prune(args.with_environment(environment)),
            CommandArgs::Restore(args) => CommandConfig::Restore(RestoreConfig::new(args)?),
            CommandArgs::Accept(args) => CommandConfig::Accept(args.with_environment(environment)),
            CommandArgs::Switchover(args) => CommandConfig::Switchover(SwitchoverConfig::new(args, environment)?),
            CommandArgs::Failover(args) => CommandConfig::Failover(FailoverConfig::new(args, environment)?),
            CommandArgs::Rewind(args) => CommandConfig::Rewind(args.with_environment(environment)),
            CommandArgs::Activate(args) => CommandConfig::Activate(args),
            CommandArgs::Drill(args) => CommandConfig::Drill(DrillConfig::new(args, environment)?),
            CommandArgs::Journal(args) => CommandConfig::Journal(args.with_environment(environment)),
            CommandArgs::Repair(args) => CommandConfig::Repair(args),
            CommandArgs::Undo(args) => CommandConfig::Undo(UndoConfig::new(args, environment)?),
            CommandArgs::Discard(args) => CommandConfig::Discard(DiscardConfig::new(args, environment)),
            CommandArgs::Unlink(args) => CommandConfig::Unlink(args),
            CommandArgs::Dns(args) => CommandConfig::Dns(DnsCommandConfig::new(args)?),
            CommandArgs::Rejoin(args) => CommandConfig::Rejoin(args.with_environment(environment)),
            CommandArgs::RestartServices(args) => CommandConfig::RestartServices(RestartServicesConfig {
                restart: args.restart.into(),
                confirm: args.confirm,
            }),
            CommandArgs::Console => CommandConfig::Console,
            CommandArgs::Completion(args) => CommandConfig::Completion(args),
        };
        let needs = match &command {
            _ if cli.global.follow_roles && command.purpose().is_some() => NeedsEtcd::BOTH,
            CommandConfig::Config(_)
            | CommandConfig::Completion(_)
            | CommandConfig::Sign(_)
            | CommandConfig::Dns(_)
            | CommandConfig::RestartServices(_)
            | CommandConfig::Console => NeedsEtcd { primary: false, standby: false },
            // The journal is stored in the standby, and must be readable without the primary.
            CommandConfig::Journal(journal) => NeedsEtcd { primary: journal.abandon, standby: true },
            CommandConfig::Activate(_) | CommandConfig::Repair(_) | CommandConfig::Unlink(_) => {
                NeedsEtcd { primary: false, standby: true }
            }
            CommandConfig::Rewind(rewind) => rewind.needs(),
            _ => NeedsEtcd::BOTH,
        };
        // One-shot commands report failed endpoints in their output, so these need not be logged too.
        let debug_only: &[&str] =
            if matches!(command, CommandConfig::Run(_)) { &[] } else { &[common_etcd::ENDPOINTS] };
        // The progress lines of the synchronizer inside `rejoin` and `discard` would clutter their reports.
        let is_quiet = matches!(command, CommandConfig::Rejoin(_) | CommandConfig::Discard(_))
            && cli.global.log.log_level.is_none();
        // A timestamped log line would break up the plan on an operator's screen.
        let is_for_person = command.first_interrupt_note().is_some() && std::io::stderr().is_terminal();
        let as_notes = is_for_person && cli.global.log.log_level.is_none();
        let mut config = Config::new(cli.global, needs, environment)?;
        config.log.as_notes = as_notes;
        if is_quiet {
            config.log.level = LogLevel::Warn;
        }
        config.log.debug_only = debug_only;
        Ok(Invocation { config, command })
    }
}
