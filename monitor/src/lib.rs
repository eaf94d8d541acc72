//! `etcd-sync-monitor` compares both etcds independently of the synchronizer. It writes only what a failover needs to
//! know: its last result, and its contact with the primary.
//!
//! The schedule of comparisons, the HTTP endpoints and the dashboard belong here. The comparison itself is in
//! [`etcd_sync_pair`] and [`etcd_sync_model::compare`], which `etcd-sync check` uses too.

mod board;
mod checks;
mod direction;
mod filter;
mod flags;
mod follow;
mod history;
mod http;
mod members;
mod memory;
mod observe;
mod persist;
mod sighting;
mod verdict;
mod view;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result};
use clap::CommandFactory;
use common_runtime::Shutdown;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::situation::Observer;

use crate::board::StatusBoard;
use crate::checks::Checks;
use crate::flags::MonitorConfig;

/// One thread watches the clusters while the other compares them.
const WORKER_THREADS: usize = 2;

/// Runs the monitor with this process's command line.
pub fn run() -> ExitCode {
    match MonitorConfig::load() {
        Ok(_) if etcd_sync_config::environment::is_config_check() => ExitCode::SUCCESS,
        Ok(config) => config.shared.program("etcd-sync-monitor", WORKER_THREADS).run(async || monitor(config).await),
        Err(error) => etcd_sync_config::host::report_invalid_settings(&error),
    }
}

/// The definition of the command line, for documentation and completions.
pub fn command_line() -> clap::Command {
    flags::HELP.describe(&etcd_sync_config::SOURCES, flags::MonitorCli::command())
}

/// Runs until SIGTERM or SIGINT, or until a cluster's ID changes.
async fn monitor(config: MonitorConfig) -> Result<ExitCode> {
    common_runtime::logging::log_build();
    let stop = Shutdown::on_signals().context("cannot listen for signals")?;
    let (config, stop) = direction::apply_follow_roles(config, stop).await?;
    let pair = Pair::new(&config.shared)?;
    let config = Arc::new(config);
    let board = Arc::new(StatusBoard::new(&config));
    let every = config.args.members_check_interval;
    if !every.is_zero() {
        members::start(&pair, every, &board);
    }
    let checks = Checks::start(Arc::clone(&config), pair.clone(), Arc::clone(&board));
    sighting::start(&pair, &config);
    let installation = Observer::for_server(&config.shared, pair.clone()).installation().clone();
    let observed = tokio::spawn(observe::run(pair, Arc::clone(&config), Arc::clone(&board)));
    tokio::select! {
        served = http::serve(Arc::clone(&config), installation, board, checks, stop) => served?,
        replaced = observed => {
            let replaced = replaced?;
            if !config.shared.follow_roles {
                return Err(replaced.into());
            }
            // Restart instead of failing, because an old primary is often rebuilt after a failover. The new process
            // reads the roles again.
            tracing::warn!("{replaced}");
            config.shared.restart.request();
        }
    }
    Ok(ExitCode::SUCCESS)
}
