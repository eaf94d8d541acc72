//! `etcd-sync run`: starts the synchronizer.

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_daemon::flags::RunConfig;

use crate::checks::check_copy;
use crate::checks::liveness::silent_primary;
use crate::output::CommandOutcome;

/// Synchronizes until stopped.
pub async fn run(config: Config, run: RunConfig) -> Result<CommandOutcome> {
    etcd_sync_daemon::run(config, run, check_copy, silent_primary).await?;
    Ok(CommandOutcome::Success)
}
