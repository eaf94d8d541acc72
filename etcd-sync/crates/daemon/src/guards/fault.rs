//! Stores a lasting fault of the holds in the standby, so that the pair does not count as protected.

use std::time::Duration;

use common_etcd::Etcd;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::holds::{HoldFault, HoldFaultRecord};
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::record::store;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A state is stored once it has lasted this long, so that a conflict or a new session causes no alarm.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Keeps the record in line with `current`.
pub(super) async fn publish(standby: &Etcd, fence: &Fence, current: impl Fn() -> Option<HoldFault>) -> ! {
    // The record of an earlier task is not known, so the first state is always compared with it.
    let mut stored = None;
    let mut fault = current();
    let mut since = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        if std::mem::replace(&mut fault, current()) != fault {
            since = Instant::now();
        }
        if since.elapsed() < SETTLE_TIME || stored == Some(fault) {
            continue;
        }
        let value = fault.map(|fault| HoldFaultRecord { format: HoldFaultRecord::FORMAT, fault }.encode());
        match store(standby, fence, &fence.keys.hold_fault, value).await {
            Ok(_) => stored = Some(fault),
            Err(error) => debug!(%error, "cannot record the state of the holds"),
        }
    }
}
