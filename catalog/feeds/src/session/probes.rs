//! Periodic reads of a cluster's newest revision and Raft position, and of the synchronizer's phase.

use std::time::Duration;

use common_etcd::Etcd;
use common_etcd_core::kv::Revision;
use common_etcd_core::raft::RaftReading;
use etcd_sync_core::link::state::StateKeys;
use futures_util::{Stream, StreamExt, stream};
use tokio::time::{sleep, timeout};

use crate::link;
use crate::site::SILENCE_MAX;

const INTERVAL: Duration = Duration::from_secs(1);

/// One probe in this many also reads the Raft position.
const RAFT_EVERY: u64 = 10;

pub(super) struct Probe {
    pub revision: Revision,
    pub raft: Option<RaftReading>,
}

/// An endless stream of probes. Failures are omitted, because the watch decides whether the cluster is healthy.
pub(super) fn stream(etcd: &Etcd) -> impl Stream<Item = Probe> + Send {
    stream::unfold(1, move |count: u64| async move {
        loop {
            sleep(INTERVAL).await;
            let Ok(header) = etcd.identity().await else { continue };
            let raft = if count.is_multiple_of(RAFT_EVERY) { etcd.raft_reading().await.ok().flatten() } else { None };
            return Some((Probe { revision: header.revision, raft }, count + 1));
        }
    })
}

/// Says at once, and then regularly, whether the synchronizer is copying into the standby. It is empty without a standby.
pub(super) fn copies(standby: Option<Etcd>, keys: &StateKeys) -> impl Stream<Item = bool> + Send {
    stream::unfold((standby, Duration::ZERO), move |(standby, pause)| async move {
        sleep(pause).await;
        Some((is_copying(standby.as_ref()?, keys).await, (standby, INTERVAL)))
    })
    .fuse()
}

/// Whether the synchronizer is copying. If the standby does not answer, the synchronizer cannot reach it either.
pub(super) async fn is_copying(standby: &Etcd, keys: &StateKeys) -> bool {
    matches!(timeout(SILENCE_MAX, link::is_copying(standby, keys)).await, Ok(Ok(true)))
}
