//! Records for how long the primary's whole site has been silent, so that a failover need not wait that time again.

use std::convert::Infallible;
use std::time::Duration;

use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::silence::PrimarySilence;
use etcd_sync_pair::link::pair::Pair;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::health::Health;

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
/// The minimum time between two writes. A failover waits for the next one.
const WRITE_INTERVAL: Duration = Duration::from_secs(2);

/// Probes the primary as a failover does. Returns its cluster ID if this is its standby, and the whole site is silent.
pub trait SilenceProbe: AsyncFn(&Config, &Pair) -> Option<ClusterId> {}

impl<T: AsyncFn(&Config, &Pair) -> Option<ClusterId>> SilenceProbe for T {}

pub(super) struct SilenceRecorder<'a, P> {
    pub config: &'a Config,
    pub pair: Pair,
    pub health: &'a Health,
    pub probe: P,
}

impl<P: SilenceProbe> SilenceRecorder<'_, P> {
    /// Records while `term` has the fence of a leader.
    pub async fn run(&self, mut term: watch::Receiver<Option<Fence>>) -> Infallible {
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

    async fn record(&self, fence: &Fence) -> Infallible {
        let mut silence = Silence::default();
        let mut written_at = Instant::now();
        loop {
            sleep(PAUSE).await;
            if self.health.contact_age() < CONTACT_AGE_MAX {
                silence = Silence::default();
                continue;
            }
            let began = Instant::now();
            let Some(primary) = (self.probe)(self.config, &self.pair).await else {
                silence = Silence::default();
                sleep(PAUSE_AFTER_ANSWER).await;
                continue;
            };
            let silent_for = silence.add_probe(began, Instant::now());
            // A session may have reached the primary during the probe.
            if self.health.contact_age() < silent_for {
                silence = Silence::default();
            } else if silent_for >= SILENCE_MIN && written_at.elapsed() >= WRITE_INTERVAL {
                written_at = Instant::now();
                self.write(fence, primary, silent_for).await;
            }
        }
    }

    async fn write(&self, fence: &Fence, primary: ClusterId, silent_for: Duration) {
        let silent_ms = silent_for.as_millis() as u64;
        let probed = self.config.primary_addresses();
        let value = PrimarySilence { format: PrimarySilence::FORMAT, primary, silent_ms, probed }.encode();
        let put = Op::Put { key: fence.keys.primary_silence.clone(), value, lease: 0 };
        let txn =
            Txn { compares: vec![is_standby(&fence.keys), fence.is_leader()], success: vec![put], failure: vec![] };
        if let Err(error) = self.pair.standby.txn(txn).await {
            debug!(%error, "cannot record the primary's silence");
        }
    }
}

/// A series of probes without an answer: the ends of the first and of the last.
#[derive(Default)]
struct Silence(Option<(Instant, Instant)>);

impl Silence {
    /// Adds a probe that got no answer, and returns the length of the silence.
    fn add_probe(&mut self, began: Instant, ended: Instant) -> Duration {
        let unbroken = self.0.filter(|(_, last)| began - *last <= PAUSE_MAX && ended - began <= PROBE_MAX);
        let since = unbroken.map_or(ended, |(since, _)| since);
        self.0 = Some((since, ended));
        ended - since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_starts_the_count_again() {
        let start = Instant::now();
        let mut silence = Silence::default();
        let probes = [(0, 2), (3, 10), (11, 11), (15, 15), (16, 16), (17, 28), (29, 30)];
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(
            probes.map(|(began, ended)| silence.add_probe(at(began), at(ended)).as_secs()),
            [0, 8, 9, 0, 1, 0, 2]
        );
    }
}
