//! The daemon and command line of etcd-sync.

mod commands;
mod executor;
mod output;

use std::process::ExitCode;

use common_runtime::config::ConfigError;
use etcd_sync_config::config::{CommandConfig, Config};

/// A key takes the standby longer than it takes us, so a second thread would only cost CPU time and memory.
const WORKER_THREADS: usize = 1;

#[global_allocator]
static ALLOCATOR: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

fn main() -> ExitCode {
    let config = Config::load();
    // A configuration that cannot be used never worked: it must not forbid to uninstall.
    if let Err(error) = &config
        && !matches!(error, ConfigError::CommandLine(_))
        && std::env::args().nth(1).as_deref() == Some("before-uninstall")
    {
        return commands::before_uninstall::unknown(&error.to_string()).into();
    }
    match config {
        Ok(config) => config.program("etcd-sync", WORKER_THREADS).run(async || dispatch(config).await),
        Err(error) => error.report(),
    }
}

/// A refusal that a command has nothing to add to is shown here.
async fn dispatch(config: Config) -> anyhow::Result<output::Outcome> {
    let ended = command(config).await;
    ended.or_else(|error| output::or_refused(error, |refusal| output::refused(&refusal.to_string())))
}

async fn command(config: Config) -> anyhow::Result<output::Outcome> {
    match config.command.clone() {
        CommandConfig::Run(run) => commands::run::run(config, run).await,
        CommandConfig::Status(status) => commands::status::run(config, status).await,
        CommandConfig::Plan(plan) => commands::plan::run(config, plan).await,
        CommandConfig::Check(check) => commands::check::run(config, check).await,
        CommandConfig::Preflight(preflight) => commands::preflight::run(config, preflight).await,
        CommandConfig::Revisions(revisions) => commands::revisions::run(config, revisions).await,
        CommandConfig::Bootstrap(bootstrap) => commands::bootstrap::run(config, bootstrap).await,
        CommandConfig::Sign(sign) => commands::sign::run(&sign),
        CommandConfig::Config(options) => commands::config::run(config, options).await,
        CommandConfig::BeforeUninstall => commands::before_uninstall::run(config).await,
        CommandConfig::Prune(prune) => commands::prune::run(config, prune).await,
        CommandConfig::Restore(restore) => commands::restore::run(config, restore).await,
        CommandConfig::Accept(accept) => commands::accept::run(config, accept).await,
        CommandConfig::Switchover(switchover) => commands::switchover::run(config, switchover).await,
        CommandConfig::Failover(failover) => commands::failover::run(config, failover).await,
        CommandConfig::Activate => commands::activate::run(config).await,
        CommandConfig::Drill(drill) => commands::drill::run(config, drill).await,
        CommandConfig::Journal(journal) => commands::journal::run(config, journal).await,
        CommandConfig::Repair(repair) => commands::repair::run(config, repair).await,
        CommandConfig::Undo(undo) => commands::undo::run(config, undo).await,
        CommandConfig::Unlink(unlink) => commands::unlink::run(config, unlink).await,
        CommandConfig::Dns(dns) => commands::dns::run(config, dns).await,
        CommandConfig::Rejoin(rejoin) => commands::rejoin::run(config, rejoin).await,
        CommandConfig::RestartServices(restart) => commands::restart_services::run(config, restart).await,
        CommandConfig::Console => commands::console::run().await,
    }
}
