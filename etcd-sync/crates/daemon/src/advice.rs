//! Keeps the advice for `/readyz` up to date while replication is paused, and logs it.

use std::sync::Arc;
use std::time::Duration;

use etcd_sync_pair::situation::Observer;
use tokio::time::timeout;
use tracing::warn;

use super::health::Health;

/// How often a paused leader observes the pair again.
const INTERVAL: Duration = Duration::from_secs(5);

/// Refreshes and logs the advice during each pause. Never returns.
pub(super) async fn refresh_while_paused(mut observer: Observer, health: Arc<Health>) {
    let mut logged = None;
    loop {
        if health.read(|state| state.paused.is_none()) {
            logged = None;
            health.pause_changed().await;
            continue;
        }
        observer.accept_replaced_primary();
        let report = observer.report().await;
        let is_current = health.read(|state| state.paused.is_some()) && !report.situation.is_replicating();
        let report = is_current.then_some(report);
        if let Some(report) = report.as_ref().filter(|report| logged != Some(report.situation)) {
            warn!(state = report.situation.name(), "{}", report.line());
            logged = Some(report.situation);
        }
        health.set(|state| state.advice = report);
        // A timeout is expected, and refreshes the advice.
        let _ = timeout(INTERVAL, health.pause_changed()).await;
    }
}
