//! `--follow-roles`: a process synchronizes in one direction or waits, and restarts in place when that must change.

use crate::error::RunError;
use common_runtime::Shutdown;
use etcd_sync_config::Config;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::role::Role;
use etcd_sync_pair::direction::{self, DirectedConfig, ObservedRoles};
use etcd_sync_session::Start;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::drive::SessionOutcome;
use crate::health::Health;

/// Applies `--follow-roles`, if it is set.
pub(super) async fn apply_follow_roles(config: Config, stop: Shutdown) -> Result<DirectedConfig, RunError> {
    if config.follow_roles {
        // Validate the encryption configuration now, so that an error does not wait for the first change of roles.
        config.encryption()?;
    }
    Ok(direction::follow(config, stop, |roles, current| roles.for_synchronizer(current)).await?)
}

/// Reports the reason for waiting until the process must stop. It writes to neither cluster, not even an election key.
pub(super) async fn wait(mut observed: watch::Receiver<ObservedRoles>, health: &Health, mut stop: Shutdown) {
    let mut logged = None;
    loop {
        let now = observed.borrow_and_update().clone();
        if let Some(why) = now.pause_text() {
            let reason = now.roles.stage.label();
            if logged.replace(now.roles) != Some(now.roles) {
                warn!(reason, "paused: {why}");
            }
            health.set_paused(Some((reason, why)));
        }
        tokio::select! {
            () = stop.requested() => return info!("stopped"),
            Ok(()) = observed.changed() => {}
        }
    }
}

/// Restarts in place instead of failing when the standby was rebuilt. The new process reads the roles again.
pub(super) fn restart_if_replaced(config: &Config, ended: Result<(), RunError>) -> Result<(), RunError> {
    match ended {
        Err(RunError::Replaced(error)) if config.follow_roles => {
            warn!("{error}");
            config.restart.request();
            Ok(())
        }
        ended => ended,
    }
}

/// Refuses a reversed session unless the standby's checkpoint names the primary. Either cluster may have been rebuilt
/// since the roles were read.
pub(super) fn check_reversed(start: &Start) -> Result<(), SessionOutcome> {
    // The session refuses an unreadable checkpoint, and names that cause.
    let Ok(checkpoint) = start.checkpoint.get() else { return Ok(()) };
    let is_replica = checkpoint.is_some_and(|checkpoint| checkpoint.primary == start.primary_cluster);
    if is_replica && Role::of(start.role.as_deref()) == Role::Standby {
        return Ok(());
    }
    let reason_text = "the cluster at --primary-endpoints is no longer a standby of the other cluster. `etcd-sync status` \
               shows the next step";
    Err(SessionOutcome::Paused(PauseReason::OtherPrimary, reason_text.to_owned()))
}
