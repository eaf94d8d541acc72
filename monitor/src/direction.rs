//! `--follow-roles`: the monitor compares in one direction, and restarts in place when the direction changes.

use anyhow::Result;
use common_runtime::Shutdown;
use etcd_sync_model::direction::Stage;
use etcd_sync_pair::direction;

use crate::flags::MonitorConfig;

/// Applies `--follow-roles`, if it is set. The returned shutdown is also requested when the process must restart.
pub async fn apply_follow_roles(config: MonitorConfig, stop: Shutdown) -> Result<(MonitorConfig, Shutdown)> {
    let directed = direction::follow(config.shared, stop, |roles, current| {
        Some(current.map_or(roles.direction, |current| roles.for_monitor(current)))
    })
    .await?;
    Ok((MonitorConfig { shared: directed.config, roles: directed.roles, ..config }, directed.stop))
}

/// The reason why the clusters' roles prevent a comparison. Unreachable clusters are reported by the comparison
/// instead.
pub fn pause_text(config: &MonitorConfig) -> Option<String> {
    let observed = config.roles.as_ref()?.borrow();
    observed.pause_text().filter(|_| !matches!(observed.roles.stage, Stage::SourceUnreachable | Stage::Unknown))
}
