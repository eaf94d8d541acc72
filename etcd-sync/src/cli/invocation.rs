//! A validated command line.

use std::io::IsTerminal;

use clap::CommandFactory;
use common_runtime::config::{ConfigError, Environment};
use common_runtime::logging::LogLevel;
use etcd_sync_config::environment::{namespace, operator_name, service_host, state_folder, with_operator_name};
use etcd_sync_config::host::load_settings;
use etcd_sync_config::{Config, NeedsEtcd, SOURCES};
use etcd_sync_daemon::flags::RunConfig;

use crate::cli::args::{Cli, CommandArgs};
use crate::cli::help::HELP;
use crate::commands::{
    accept, activate, before_uninstall, bootstrap, check, completion, config, discard, dns, drill, failover, journal,
    plan, preflight, prune, rejoin, restart_services, restore, revisions, rewind, sign, status, undo, unlink,
};
use crate::flags::confirm::ConfirmArgs;
use crate::output::PARTLY_DONE;
use crate::switch::flags::{ProcedureConfig, SwitchoverFlags};

/// A command with its validated settings.
#[derive(Clone, Debug)]
pub enum CommandConfig {
    Run(RunConfig),
    Status(status::flags::StatusArgs),
    Plan(plan::flags::PlanArgs),
    Check(check::flags::CheckArgs),
    Preflight(preflight::flags::PreflightConfig),
    Revisions(revisions::flags::RevisionsArgs),
    Bootstrap(bootstrap::flags::BootstrapArgs),
    Sign(sign::flags::SignArgs),
    Config(config::flags::InstalledArgs),
    BeforeUninstall(before_uninstall::flags::BeforeUninstallArgs),
    Prune(prune::flags::PruneArgs),
    Restore(restore::flags::RestoreArgs),
    Accept(accept::flags::AcceptArgs),
    Switchover(ProcedureConfig, SwitchoverFlags),
    Failover(ProcedureConfig, failover::flags::FailoverFlags, failover::flags::RewindFlags),
    Rewind(rewind::flags::RewindArgs),
    Activate(activate::flags::ActivateArgs),
    Drill(drill::flags::DrillConfig),
    Journal(journal::flags::JournalArgs),
    Repair(ConfirmArgs),
    Undo(undo::flags::UndoConfig),
    Discard(discard::flags::DiscardArgs),
    Unlink(unlink::flags::UnlinkArgs),
    Dns(dns::flags::DnsCommandConfig),
    Rejoin(rejoin::flags::RejoinArgs),
    RestartServices(restart_services::flags::RestartServicesArgs),
    Console,
    Completion(completion::CompletionArgs),
}

impl CommandConfig {
    /// Whether the exit code must say only if the pair is protected, as with `--fail`.
    pub fn asks_for_protection(&self) -> bool {
        match self {
            CommandConfig::Status(status) => status.fail,
            CommandConfig::Check(check) => check.fail,
            _ => false,
        }
    }

    /// Whether the command reads the clusters' stored names for its messages. `run` does that by itself.
    pub fn names_clusters(&self) -> bool {
        let has_direction = self.profile().purpose.is_some() || matches!(self, CommandConfig::Undo(_));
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
        let validate = |cli, environment: &Environment| {
            let mut invocation = Invocation::new(cli, environment)?;
            match &mut invocation.command {
                CommandConfig::Drill(drill) => {
                    drill.overrides = SOURCES.overrides(Cli::command(), std::env::args_os(), environment)?;
                }
                CommandConfig::RestartServices(args) => args.require_api_server(&invocation.config.api_servers)?,
                _ => {}
            }
            Ok(invocation)
        };
        load_settings(parse, |cli: &Cli| &cli.global, validate)
    }

    /// Validates the combination of flags. `environment` names this replica and its cluster.
    pub fn new(cli: Cli, environment: &Environment) -> Result<Invocation, ConfigError> {
        let environment = &with_operator_name(environment, cli.by);
        let in_pod = service_host(environment).is_some();
        let by = operator_name(environment);
        let state_folder = state_folder(environment);
        let accepts_other_scope = accepts_other_scope(&cli.command);
        let command = match cli.command {
            CommandArgs::Run(args) => CommandConfig::Run(RunConfig::new(args, environment)),
            CommandArgs::Status(args) => CommandConfig::Status(args),
            CommandArgs::Plan(args) => CommandConfig::Plan(args),
            CommandArgs::Check(args) => CommandConfig::Check(args),
            CommandArgs::Preflight(args) => CommandConfig::Preflight(preflight::flags::PreflightConfig::new(args)?),
            CommandArgs::Revisions(args) => {
                CommandConfig::Revisions(revisions::flags::RevisionsArgs { state_folder, ..args })
            }
            CommandArgs::Bootstrap(args) => {
                CommandConfig::Bootstrap(bootstrap::flags::BootstrapArgs { namespace: namespace(environment), ..args })
            }
            CommandArgs::Sign(args) => CommandConfig::Sign(args),
            CommandArgs::Config(args) => CommandConfig::Config(args.with_environment(environment)),
            CommandArgs::BeforeUninstall(args) => CommandConfig::BeforeUninstall(args.with_environment(environment)),
            CommandArgs::Prune(args) => CommandConfig::Prune(prune::flags::PruneArgs { in_pod, ..args }),
            CommandArgs::Restore(args) => CommandConfig::Restore(args.validated(in_pod)?),
            CommandArgs::Accept(args) => CommandConfig::Accept(accept::flags::AcceptArgs { in_pod, by, ..args }),
            CommandArgs::Switchover(args) => {
                CommandConfig::Switchover(ProcedureConfig::new(args.procedure, environment)?, args.flags)
            }
            CommandArgs::Failover(args) => {
                CommandConfig::Failover(ProcedureConfig::new(args.procedure, environment)?, args.flags, args.rewind)
            }
            CommandArgs::Rewind(args) => CommandConfig::Rewind(args.with_environment(environment)),
            CommandArgs::Activate(args) => CommandConfig::Activate(args),
            CommandArgs::Drill(args) => CommandConfig::Drill(drill::flags::DrillConfig::new(args, environment)?),
            CommandArgs::Journal(args) => CommandConfig::Journal(journal::flags::JournalArgs {
                journal_folder: args.journal_folder.or(state_folder),
                by,
                ..args
            }),
            CommandArgs::Repair(args) => CommandConfig::Repair(args),
            CommandArgs::Undo(args) => CommandConfig::Undo(undo::flags::UndoConfig::new(args, environment)?),
            CommandArgs::Discard(args) => CommandConfig::Discard(args.with_environment(environment)),
            CommandArgs::Unlink(args) => CommandConfig::Unlink(args),
            CommandArgs::Dns(args) => CommandConfig::Dns(dns::flags::DnsCommandConfig::new(args)?),
            CommandArgs::Rejoin(args) => CommandConfig::Rejoin(args.with_environment(environment)),
            CommandArgs::RestartServices(args) => CommandConfig::RestartServices(args),
            CommandArgs::Console => CommandConfig::Console,
            CommandArgs::Completion(args) => CommandConfig::Completion(args),
        };
        let profile = command.profile();
        let needs = if cli.global.follow_roles && profile.purpose.is_some() { NeedsEtcd::BOTH } else { profile.needs };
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
        config.accepts_other_scope = accepts_other_scope;
        config.log.as_notes = as_notes;
        if is_quiet {
            config.log.level = LogLevel::Warn;
        }
        config.log.debug_only = debug_only;
        Ok(Invocation { config, command })
    }
}

fn accepts_other_scope(command: &CommandArgs) -> bool {
    let flag = match command {
        CommandArgs::Failover(args) => args.other_scope,
        CommandArgs::Rewind(args) => args.history().other_scope,
        CommandArgs::Rejoin(args) => args.shared.other_scope,
        CommandArgs::Discard(args) => args.shared.other_scope,
        _ => return false,
    };
    flag.accept_other_scope
}
