//! `etcd-sync-monitor`: reads both etcds itself, believes no counter of the synchronizer, and writes one key: its last verdict.

mod board;
mod checks;
mod depth;
mod filter;
mod follow;
mod history;
mod http;
mod keep;
mod members;
mod observe;
mod view;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result};
use common_runtime::Shutdown;
use etcd_sync_config::config::{Config, MonitorConfig};

use crate::board::Board;
use crate::checks::Checks;

/// One follows the clusters while the other compares them.
const WORKER_THREADS: usize = 2;

#[global_allocator]
static ALLOCATOR: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

fn main() -> ExitCode {
    match Config::load_monitor() {
        Ok(config) => config.program("etcd-sync-monitor", WORKER_THREADS).run(async || run(config).await),
        Err(error) => error.report(),
    }
}

/// Observes, compares and answers until SIGTERM or SIGINT, or until one of the clusters is another one than before.
async fn run(config: Config<MonitorConfig>) -> Result<ExitCode> {
    let stop = Shutdown::on_signals().context("cannot listen for signals")?;
    let stop = etcd_sync_config::reload::on_new_rules(&config, stop);
    let pair = config.pair()?;
    let config = Arc::new(config);
    let board = Arc::new(Board::new(&config));
    if let Some(every) = config.command.members_check_interval {
        members::start(&pair, every, &board);
    }
    let checks = Checks::start(Arc::clone(&config), pair.clone(), Arc::clone(&board));
    let observed = tokio::spawn(observe::run(pair, Arc::clone(&config), Arc::clone(&board)));
    tokio::select! {
        served = http::serve(config, board, checks, stop) => served?,
        replaced = observed => return Err(replaced?.into()),
    }
    Ok(ExitCode::SUCCESS)
}
