//! `etcd-sync console`: keeps the console pod alive. The image has no other program that could do so.

use std::time::Duration;

use anyhow::Result;
use common_runtime::Shutdown;
use etcd_sync_config::{Config, Connection};
use tracing::{debug, info};

use crate::output::CommandOutcome;

/// The pause between two connections to the standby.
const INTERVAL: Duration = Duration::from_secs(15);

pub async fn run(config: Config) -> Result<CommandOutcome> {
    info!(
        "ready: run commands in this pod, for example `kubectl exec -it deploy/etcd-sync-console -- etcd-sync status`"
    );
    let mut shutdown = Shutdown::on_signals()?;
    tokio::select! {
        () = shutdown.requested() => Ok(CommandOutcome::Success),
        never = remember_members(&config.standby) => match never {},
    }
}

/// The pod is configured with the member on its node. Each connection stores the other members in the state directory,
/// so that a command finds them even if it is the first one in this pod.
async fn remember_members(standby: &Connection) -> ! {
    loop {
        if let Err(error) = async { standby.etcd()?.identity().await }.await {
            debug!(%error, "cannot list the standby's members");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
