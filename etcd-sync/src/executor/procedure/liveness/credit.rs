//! Credits the silence of the primary that the leader has already observed.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use common_text::age;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::silence::PrimarySilence;
use etcd_sync_pair::link::pair::Pair;
use tracing::info;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The silence in the leader's record, and the moment at which this command saw that record arrive.
#[derive(Default)]
pub(super) struct Credit(Cell<Option<(Duration, Instant)>>);

impl Credit {
    /// The leader's silence and the time since, during which this command probes. Zero without a credit.
    pub fn total(&self) -> Duration {
        self.0.get().map_or(Duration::ZERO, |(silence, seen_at)| silence + seen_at.elapsed())
    }

    /// Waits for a record that is written after this call, which proves without a clock that it is current. A failed
    /// read gives no credit.
    pub async fn collect(&self, config: &Config, pair: &Pair, primary: ClusterId) -> Infallible {
        let addresses = config.primary_addresses();
        let mut first_read = None;
        loop {
            if let Ok((stored, revision)) = pair.standby.get(&pair.keys.primary_silence).await {
                let first_read = *first_read.get_or_insert(revision);
                let fresh = stored.filter(|stored| stored.mod_revision > first_read);
                let record = fresh.and_then(|stored| PrimarySilence::decode(&stored.value).ok());
                if let Some(record) = record.filter(|record| record.covers(primary, &addresses)) {
                    let silence = Duration::from_millis(record.silent_ms);
                    info!("the synchronizer has had no answer from the primary for {}. That time counts", age(silence));
                    self.0.set(Some((silence, Instant::now())));
                    return std::future::pending().await;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
