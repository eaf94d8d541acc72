//! Progress of a copy.

use std::sync::Arc;

use common_runtime::progress::Progress;
use tokio::time::interval;

use super::health::Health;

/// Shows the progress of every copy until the process ends.
pub fn show(health: Arc<Health>) {
    let mut progress = Progress::new("copying");
    tokio::spawn(async move {
        let mut tick = interval(progress.interval());
        loop {
            tick.tick().await;
            match health.read(|state| state.has_copy().then_some(state.current.copied)) {
                Some((done, total @ 1..)) => progress.update(done, total),
                _ => progress.finish(),
            }
        }
    });
}
