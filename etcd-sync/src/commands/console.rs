//! `etcd-sync console`: keeps a pod alive in which people run the other commands. The image has nothing else that could.

use anyhow::Result;
use common_runtime::Shutdown;
use tracing::info;

use crate::output::Outcome;

/// Waits until the process should end.
pub async fn run() -> Result<Outcome> {
    info!(
        "ready: run commands in this pod, for example `kubectl exec -it deploy/etcd-sync-console -- etcd-sync status`"
    );
    Shutdown::on_signals()?.requested().await;
    Ok(Outcome::Success)
}
