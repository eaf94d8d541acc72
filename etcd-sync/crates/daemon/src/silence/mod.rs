//! Records for how long the primary's whole site has been silent, so that a failover need not wait that time again.

mod sightings;

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::silence::PrimarySilence;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::debug;

use self::sightings::Sightings;
use super::health::Health;
use super::quota::QuotaReserve;
use super::record;

/// The pause between two probes of a silent site.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause after a probe that got an answer, as while replication is paused.
const PAUSE_AFTER_ANSWER: Duration = Duration::from_secs(5);
/// A session reads the primary's revision every second. No probe is needed while the last reading is younger than this.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(2);

/// A longer pause or a longer probe is a gap, in which the primary may have answered. The count then starts again.
const PAUSE_MAX: Duration = Duration::from_secs(3);
const PROBE_MAX: Duration = Duration::from_secs(10);

/// A shorter silence is not recorded.
const SILENCE_MIN: Duration = Duration::from_secs(10);
/// How often the observed silence is compared with the record.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum time between two writes. A failover waits for the next one.
const WRITE_INTERVAL: Duration = Duration::from_secs(2);

/// Probes the primary as a failover does. Returns its cluster ID if this is its standby, and the whole site is silent.
pub trait SilenceProbe: AsyncFn(&Config, &Pair) -> Option<ClusterId> {}

impl<T: AsyncFn(&Config, &Pair) -> Option<ClusterId>> SilenceProbe for T {}

pub(super) struct SilenceRecorder<'a, P> {
    pub config: &'a Config,
    pub pair: Pair,
    pub health: &'a Health,
    pub quota: QuotaReserve,
    pub probe: P,
}

impl<P: SilenceProbe> SilenceRecorder<'_, P> {
    /// Records while `term` has the fence of a leader.
    pub async fn run(&self, mut term: watch::Receiver<Option<Fence>>) -> ! {
        loop {
            let fence = term.borrow_and_update().clone();
            let record = async {
                match &fence {
                    Some(fence) => self.record(fence).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Ok(()) = term.changed() => {}
                never = record => return never,
            }
        }
    }

    async fn record(&self, fence: &Fence) -> ! {
        let observed = Cell::new(None);
        // A probe takes seconds if packets are dropped, and so does a write to a slow standby. Neither waits for the other.
        tokio::select! {
            never = self.observe(&observed) => never,
            never = self.publish(fence, &observed) => never,
        }
    }

    /// Keeps the primary's ID and its present silence in `observed`.
    async fn observe(&self, observed: &Cell<Option<(ClusterId, Silence)>>) -> ! {
        loop {
            sleep(PAUSE).await;
            if self.health.contact_age() < CONTACT_AGE_MAX {
                observed.set(None);
                continue;
            }
            let began = Instant::now();
            let Some(primary) = (self.probe)(self.config, &self.pair).await else {
                observed.set(None);
                sleep(PAUSE_AFTER_ANSWER).await;
                continue;
            };
            let earlier = observed.get().map(|(_, silence)| silence).filter(|silence| self.is_unbroken(silence));
            observed.set(Some((primary, Silence::after_probe(earlier, began, Instant::now()))));
        }
    }

    /// Rewrites the record while the silence lasts, and removes it when the silence ends.
    async fn publish(&self, fence: &Fence, observed: &Cell<Option<(ClusterId, Silence)>>) -> ! {
        // An earlier leader may have left its record.
        self.write(fence, None).await;
        let mut written_at: Option<Instant> = None;
        let mut sightings = Sightings::default();
        loop {
            sleep(POLL_INTERVAL).await;
            let current = observed.get().filter(|(_, silence)| self.is_unbroken(silence));
            if current.is_none() {
                sightings = Sightings::default();
            } else if !sightings.has_begun() && self.read_sightings(&mut sightings).await.is_none() {
                // A contact before the first read would go unnoticed, so the count starts again.
                observed.set(None);
                continue;
            }
            let is_recordable = |silence: &Silence| {
                silence.length() >= SILENCE_MIN && silence.until.elapsed() <= PROBE_MAX && !self.quota.is_full()
            };
            match current.filter(|(_, silence)| is_recordable(silence)) {
                Some((primary, silence)) if written_at.is_none_or(|at| at.elapsed() >= WRITE_INTERVAL) => {
                    written_at = Some(Instant::now());
                    if self.read_sightings(&mut sightings).await.is_none() {
                        continue;
                    }
                    let silent_ms = sightings.limit(silence.length(), silence.until).as_millis() as u64;
                    let probed = self.config.primary_addresses();
                    let value = PrimarySilence { format: PrimarySilence::FORMAT, primary, silent_ms, probed }.encode();
                    self.write(fence, Some(value)).await;
                }
                None if written_at.take().is_some() => self.write(fence, None).await,
                _ => {}
            }
        }
    }

    /// Returns `None` if the read fails.
    async fn read_sightings(&self, sightings: &mut Sightings) -> Option<()> {
        let read = Box::pin(read_snapshot(&self.pair.standby, &self.pair.keys)).await;
        let record = read.inspect_err(|error| debug!(%error, "cannot read the other observers' contacts")).ok()?;
        sightings.update(&record, Instant::now());
        Some(())
    }

    /// Whether no session has reached the primary since the silence began.
    fn is_unbroken(&self, silence: &Silence) -> bool {
        silence.since.elapsed() <= self.health.contact_age()
    }

    /// After a failed write the record no longer changes, so no later failover credits it.
    async fn write(&self, fence: &Fence, value: Option<Bytes>) {
        if let Err(error) = record::write(&self.pair.standby, fence, &fence.keys.primary_silence, value).await {
            debug!(%error, "cannot record the primary's silence");
        }
    }
}

/// A series of probes without an answer.
#[derive(Clone, Copy)]
struct Silence {
    /// The end of the first probe.
    since: Instant,
    /// The end of the last probe.
    until: Instant,
}

impl Silence {
    /// The silence after a probe that got no answer. It continues the `earlier` one, unless there was a gap.
    fn after_probe(earlier: Option<Silence>, began: Instant, ended: Instant) -> Silence {
        let continued = earlier.filter(|earlier| began - earlier.until <= PAUSE_MAX && ended - began <= PROBE_MAX);
        Silence { since: continued.map_or(ended, |earlier| earlier.since), until: ended }
    }

    fn length(&self) -> Duration {
        self.until - self.since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_starts_the_count_again() {
        let start = Instant::now();
        let mut silence = None;
        let probes = [(0, 2), (3, 10), (11, 11), (15, 15), (16, 16), (17, 28), (29, 30)];
        let at = |seconds| start + Duration::from_secs(seconds);
        let lengths = probes.map(|(began, ended)| {
            let next = Silence::after_probe(silence, at(began), at(ended));
            silence = Some(next);
            next.length().as_secs()
        });
        assert_eq!(lengths, [0, 8, 9, 0, 1, 0, 2]);
    }
}
