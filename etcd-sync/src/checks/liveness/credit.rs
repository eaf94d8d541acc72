//! Credits the silence of the primary that the leader has already observed.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::silence::PrimarySilence;
use etcd_sync_pair::pair::Pair;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The silence in the leader's record, and the moment at which this command saw that record arrive.
#[derive(Default)]
pub(super) struct Credit(Cell<Option<(Duration, Instant)>>);

impl Credit {
    /// The leader's silence and the time since, during which this command probes. Zero without a credit.
    pub fn total(&self) -> Duration {
        self.0.get().map_or(Duration::ZERO, |(silence, seen_at)| silence + seen_at.elapsed())
    }

    /// Follows the record. Only one that is written after this call counts, which proves without a clock that it is
    /// current. The credit ends if the leader removes the record.
    pub async fn collect(&self, config: &Config, pair: &Pair, primary: ClusterId) -> Infallible {
        let mut last_written = None;
        loop {
            if let Some(read) = SilenceRead::of(config, pair, primary).await
                && last_written.replace(read.written).is_some_and(|last| last != read.written)
            {
                self.0.set(read.silence.map(|silence| (silence, Instant::now())));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// One read of the leader's record.
pub(super) struct SilenceRead {
    /// The revision of the record. Zero if there is none.
    written: Revision,
    /// The recorded silence, if it covers all addresses of this command. It may be stale.
    pub silence: Option<Duration>,
}

impl SilenceRead {
    /// Returns `None` if the read fails, which gives no credit.
    pub async fn of(config: &Config, pair: &Pair, primary: ClusterId) -> Option<SilenceRead> {
        let (stored, _) = pair.standby.get(&pair.keys.primary_silence).await.ok()?;
        let record = stored.as_ref().and_then(|stored| PrimarySilence::decode(&stored.value).ok());
        let record = record.filter(|record| record.covers(primary, &config.primary_addresses()));
        Some(SilenceRead {
            written: stored.map_or(0, |stored| stored.mod_revision),
            silence: record.map(|record| Duration::from_millis(record.silent_ms)),
        })
    }
}
