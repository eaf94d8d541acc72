//! Progress of a copy.

use std::sync::Arc;

use common_runtime::progress::Progress;
use etcd_sync_core::link::state::Phase;
use tokio::time::interval;

use super::health::Health;

/// Shows the progress of every copy until the process ends.
pub fn show(health: Arc<Health>) {
    let mut progress = Progress::new("copying");
    tokio::spawn(async move {
        let mut tick = interval(progress.interval());
        loop {
            tick.tick().await;
            let snapshot = health.snapshot();
            let (done, total) = snapshot.copied;
            if total > 0 && snapshot.phase.is_some_and(|phase| phase != Phase::Streaming) {
                progress.update(done, total);
            } else {
                progress.finish();
            }
        }
    });
}
