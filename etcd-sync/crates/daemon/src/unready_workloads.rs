//! Keeps the record of the [workloads that are not ready on the primary](etcd_sync_model::workloads::on_primary).

use std::time::Duration;

use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_model::workloads::Workload;
use etcd_sync_model::workloads::on_primary::{ReadyTimes, UnreadyOnPrimary};
use etcd_sync_pair::cluster::mirror::Mirror;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::workloads::unready_on_primary;
use tokio::time::sleep;
use tracing::debug;

use crate::context::TaskContext;
use crate::record::store;

const DIRECTORIES: [&str; 3] = ["deployments/", "statefulsets/", "daemonsets/"];
const START_POLL: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The pause grows with the number of workloads, so that listing them takes about 10 kB/s at most.
const PAUSE_PER_WORKLOAD: Duration = Duration::from_millis(10);

/// Keeps the record up to date until it is dropped.
pub(super) async fn record(TaskContext { pair, scope, encryption, fence, health, .. }: TaskContext) {
    if !scope.has_kubernetes() {
        return;
    }
    // Reading every workload would compete with a copy for the primary and the link.
    while !health.read(|state| state.is_streaming()) {
        sleep(START_POLL).await;
    }
    let ranges = DIRECTORIES.map(|directory| scope.ranges_below(directory)).concat();
    let mut recorder = Recorder { workloads: Mirror::new(ranges, Workload::decode), known: None };
    loop {
        let update = async {
            recorder.workloads.refresh(&pair.primary, &encryption, |key| scope.in_scope(key)).await?;
            recorder.store(&pair, &fence).await
        };
        if let Err(error) = Box::pin(update).await {
            debug!(%error, "cannot record the workloads that are not ready on the primary");
        }
        let number = u32::try_from(recorder.workloads.objects().count()).unwrap_or(u32::MAX);
        sleep(PAUSE_MIN.max(PAUSE_PER_WORKLOAD * number)).await;
    }
}

struct Recorder {
    workloads: Mirror<Workload>,
    /// The times, and the stored record. `None` until there is a workload.
    known: Option<(ReadyTimes, Option<UnreadyOnPrimary>)>,
}

impl Recorder {
    async fn store(&mut self, Pair { standby, keys, .. }: &Pair, fence: &Fence) -> Result<(), Error> {
        let (times, stored) = match &mut self.known {
            Some(known) => known,
            None if self.workloads.objects().all(|workload| workload.wanted == 0) => return Ok(()),
            unknown => {
                let stored = unready_on_primary(standby, keys).await?;
                let times = stored.as_ref().map(|stored| ReadyTimes::after(stored, self.workloads.objects(), now_ms()));
                unknown.insert((times.unwrap_or_default(), stored))
            }
        };
        let found = times.update(self.workloads.objects(), now_ms());
        if stored.as_ref() != Some(&found) {
            let value = serde_json::to_vec(&found).expect("the record has only strings").into();
            if store(standby, fence, &keys.unready_workloads, Some(value)).await? {
                *stored = Some(found);
            }
        }
        Ok(())
    }
}
