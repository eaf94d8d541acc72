//! Periodic reads of a cluster's newest revision and Raft position.

use std::time::Duration;

use common_etcd::Etcd;
use common_etcd_core::kv::Revision;
use common_etcd_core::raft::RaftReading;
use futures_util::{Stream, stream};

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
            tokio::time::sleep(INTERVAL).await;
            let Ok(header) = etcd.identity().await else { continue };
            let raft = if count.is_multiple_of(RAFT_EVERY) { etcd.raft_reading().await.ok().flatten() } else { None };
            return Some((Probe { revision: header.revision, raft }, count + 1));
        }
    })
}
