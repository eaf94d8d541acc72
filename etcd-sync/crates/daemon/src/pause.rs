//! How long paused replication waits before it checks again whether the reason is gone.

use std::time::Duration;

use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::state::{Phase, StateKeys};
use tokio::time::{Instant, sleep, timeout};

/// Minimum wait, and the polling interval for an approval.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(300);

const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// After a scan of both clusters, wait this many times its duration.
const PAUSE_FACTOR: u32 = 10;

/// The wait after a session that reached `phase` and ran for `took`. Only sessions that scanned keys lengthen it.
pub(super) fn interval(phase: Option<Phase>, took: Duration) -> Duration {
    match phase {
        None | Some(Phase::Streaming) => INTERVAL,
        Some(Phase::FirstSync | Phase::Resync) => (took * PAUSE_FACTOR).clamp(INTERVAL, INTERVAL_MAX),
    }
}

/// Modification revisions of the approval and of the role. A change of either can end a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResumeTriggers(Revision, Revision);

impl ResumeTriggers {
    /// Reads both revisions, or returns `None` if the standby does not answer.
    pub(super) async fn read(standby: &Etcd, keys: &StateKeys) -> Option<ResumeTriggers> {
        let revision = async |key| Some(standby.get(key).await.ok()?.0.map_or(0, |kv| kv.mod_revision));
        let read = async { Some(ResumeTriggers(revision(&keys.approval).await?, revision(&keys.role).await?)) };
        timeout(READ_TIMEOUT, read).await.ok().flatten()
    }
}

/// Waits for `interval`, or until the approval or the role differs from `known`.
pub(super) async fn wait(standby: &Etcd, keys: &StateKeys, known: Option<ResumeTriggers>, interval: Duration) {
    let end = Instant::now() + interval;
    loop {
        sleep(INTERVAL.min(end - Instant::now())).await;
        if Instant::now() >= end {
            return;
        }
        let found = ResumeTriggers::read(standby, keys).await;
        if found.is_some() && found != known {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_interval_while_paused_grows_with_duration_of_last_key_scan() {
        let seconds = Duration::from_secs;
        assert_eq!(interval(None, seconds(3)), seconds(5), "refused before anything was counted");
        assert_eq!(interval(Some(Phase::Streaming), seconds(3_600)), seconds(5));
        assert_eq!(interval(Some(Phase::Resync), Duration::from_millis(100)), seconds(5));
        assert_eq!(interval(Some(Phase::Resync), seconds(24)), seconds(240));
        assert_eq!(interval(Some(Phase::FirstSync), seconds(112)), seconds(300));
    }
}
