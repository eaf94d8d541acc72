//! Finds the moment before the deletions that passed the brake.

use common_kms::Encryption;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::recovery::brake::{before_mistake, edited_releases};
use etcd_sync_model::recovery::relations::recorded_release;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_undo_log::{Entry, History, Moment, Part};

use super::Observer;
use crate::read::read_error;
use crate::undo_log::{self, LoadedLog, LogError, LogPart};

/// The longest mistake that is followed back to its start.
const LOOK_BACK_MS: u64 = 10 * 60 * 1_000;

/// The time of the approval request and the beginning of the undo log, with the result for them. Servers ask again and
/// again while the brake is on.
pub(super) type BrakeMoment = ((UnixMs, Moment), Option<PrimaryRevision>);

impl Observer {
    /// Returns `None` if no deletion has passed, or if the standby cannot be rewound.
    pub(super) async fn before_deletions(
        &mut self,
        side: Side,
        record: &ClusterSnapshot,
    ) -> Result<Option<PrimaryRevision>, ReadError> {
        let Observer { pair, scope, encryption_config, brake_moment, .. } = self;
        let standby = pair.etcd(side);
        let Some(request) = record.approval_request.known() else { return Ok(None) };
        let reach = undo_log::reach(standby, &pair.keys, record).await.map_err(read_error)?;
        let Some(earliest) = reach.earliest else { return Ok(None) };
        let state = (request.asked_ms, earliest);
        if let Some((_, found)) = brake_moment.filter(|(known, _)| *known == state) {
            return Ok(found);
        }
        let since_ms = request.asked_ms - LOOK_BACK_MS;
        let LoadedLog { log, mut segments, .. } =
            match undo_log::load(standby, &pair.keys, scope, LogPart::Since(since_ms)).await {
                Err(LogError::Unavailable(_)) => return Ok(None),
                loaded => loaded.map_err(read_error)?,
            };
        let history = History::of(Part { log, primary: ClusterId::UNKNOWN, ending: None });
        let edited = edited_releases(&history, scope).map_err(read_error)?;
        let is_needed = |entry: &Entry| recorded_release(scope, &entry.key).is_some_and(|one| edited.contains(&one));
        segments.load_values(is_needed).await.map_err(read_error)?;
        let encryption = Encryption::load(encryption_config.as_deref()).map_err(read_error)?;
        let found = before_mistake(&history, scope, &encryption.keyring, &request).map_err(read_error)?;
        *brake_moment = Some((state, found));
        Ok(found)
    }
}
