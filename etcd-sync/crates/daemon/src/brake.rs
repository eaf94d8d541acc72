//! Releases the brake once all deleted keys exist on the primary again.

use common_etcd::Etcd;
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::fence::Fence;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::Daemon;
use super::contact::record_primary_revision;

/// The wait between two checks of the brake, as a multiple of the last check's duration.
const PAUSE_FACTOR: u32 = 10;

impl Daemon {
    /// Releases the brake if all deleted keys exist on the primary again. Returns whether it did.
    pub(super) async fn release_brake(&mut self, fence: &Fence, request: &ApprovalRequest) -> bool {
        if let Err(error) = record_primary_revision(&self.primary, &self.standby, fence, request.primary).await {
            debug!("the last contact with the primary was not recorded: {error:#}");
        }
        let began = Instant::now();
        if began < self.brake_check_due || !has_named_keys(&self.primary, request).await {
            return false;
        }
        let released = self.approve(fence, request).await;
        self.brake_check_due = Instant::now() + began.elapsed() * PAUSE_FACTOR;
        match &released {
            Ok(saved) => warn!(
                saved,
                "the brake is released, because all deleted keys exist again on the primary. `etcd-sync restore \
                 --saved` lists the replaced values"
            ),
            Err(why) => debug!("the brake stays on: {}", common_text::causes(why)),
        }
        released.is_ok()
    }
}

/// Whether the primary has the few sample keys in the request. Usually one is missing, so this cheap check avoids a
/// full comparison.
async fn has_named_keys(primary: &Etcd, request: &ApprovalRequest) -> bool {
    for key in request.losses.iter().flat_map(|losses| &losses.first) {
        if !matches!(primary.get(key.as_bytes()).await, Ok((Some(_), _))) {
            return false;
        }
    }
    true
}
