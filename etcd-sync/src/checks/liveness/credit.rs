//! Follows the evidence of the other observers: the silence that the leader has seen, and the monitor's contacts.

use std::cell::Cell;
use std::time::{Duration, Instant};

use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::silence::PrimarySilence;
use etcd_sync_pair::pair::Pair;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Credit {
    /// The silence in the leader's record, and the moment at which this command saw that record arrive.
    silence: Cell<Option<(Duration, Instant)>>,
    /// The contacts that other observers have recorded while this command watched.
    sightings: Cell<u32>,
    /// The revision of the last such contact, also of one from before.
    last_observation: Cell<Option<Revision>>,
}

impl Credit {
    /// The leader's silence and the time since, during which this command probes. Zero without a credit.
    pub fn total(&self) -> Duration {
        self.silence.get().map_or(Duration::ZERO, |(silence, seen_at)| silence + seen_at.elapsed())
    }

    pub fn sightings(&self) -> u32 {
        self.sightings.get()
    }

    pub fn add_sighting(&self) {
        self.sightings.update(|count| count + 1);
        self.silence.set(None);
    }

    /// Has no effect after a sighting, because the leader may have computed the silence before it read that sighting.
    pub fn set_silence(&self, silence: Option<Duration>) {
        if self.sightings() == 0 {
            self.silence.set(silence.map(|silence| (silence, Instant::now())));
        }
    }

    /// `None` until the records have been read.
    pub fn last_observation(&self) -> Option<Revision> {
        self.last_observation.get()
    }

    /// Follows the records. Only one that is written after this call counts, which proves without a clock that it is
    /// current. The credit ends if the leader removes its record, or if another observer has a contact.
    pub async fn collect(&self, config: &Config, pair: &Pair, primary: ClusterId) -> ! {
        let mut last: Option<SilenceRead> = None;
        loop {
            if let Some(read) = SilenceRead::of(config, pair, primary).await
                && let Some(last) = last.replace(read)
            {
                if read.observed != last.observed {
                    self.add_sighting();
                } else if read.written != last.written {
                    self.set_silence(read.silence);
                }
            }
            self.last_observation.set(last.map(|read| read.observed));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// One read of the records.
#[derive(Clone, Copy)]
pub(super) struct SilenceRead {
    /// The revision of the leader's record. Zero if there is none.
    written: Revision,
    /// The revision of the last contact of another observer.
    observed: Revision,
    /// The recorded silence, if it covers all addresses of this command. It may be stale.
    pub silence: Option<Duration>,
}

impl SilenceRead {
    /// Returns `None` if the read fails, which gives no credit.
    pub async fn of(config: &Config, pair: &Pair, primary: ClusterId) -> Option<SilenceRead> {
        let keys = [&pair.keys.primary_silence, &pair.keys.primary_sighting, &pair.keys.verdict];
        let reply = pair.standby.get_all(keys.map(Clone::clone)).await.ok()?;
        let (stored, observations) = reply.gets.split_first()?;
        let record = stored.as_ref().and_then(|stored| PrimarySilence::decode(&stored.value).ok());
        let record =
            record.filter(|record| record.silent_ms > 0 && record.covers(primary, &config.primary_addresses()));
        Some(SilenceRead {
            written: stored.as_ref().map_or(0, |stored| stored.mod_revision),
            observed: observations.iter().flatten().map(|stored| stored.mod_revision).max().unwrap_or(0),
            silence: record.map(|record| Duration::from_millis(record.silent_ms)),
        })
    }
}
