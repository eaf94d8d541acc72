//! Finds the moment before the deletions that passed the brake.

use std::path::Path;
use std::sync::Arc;

use common_etcd::Etcd;
use common_kms::Encryption;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::recovery::brake::before_mistake;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_undo_log::{History, Moment, Part};

use crate::read::read_error;
use crate::undo_log::{self, LogError, LogPart};

/// The longest mistake that is followed back to its start.
const LOOK_BACK_MS: u64 = 10 * 60 * 1_000;

/// Remembers the result, because servers ask again and again while the brake is on.
#[derive(Default)]
pub(super) struct BrakeMomentCache {
    /// The time of the approval request and the beginning of the undo log, with the result for them.
    last: Option<((UnixMs, Moment), Option<PrimaryRevision>)>,
}

impl BrakeMomentCache {
    /// Returns `None` if no deletion has passed, or if the standby cannot be rewound.
    pub(super) async fn read(
        &mut self,
        standby: &Etcd,
        keys: &StateKeys,
        record: &ClusterSnapshot,
        scope: &Arc<Scope>,
        encryption_config: Option<&Path>,
    ) -> Result<Option<PrimaryRevision>, ReadError> {
        let Some(request) = record.approval_request.known() else { return Ok(None) };
        let reach = undo_log::reach(standby, keys, record).await.map_err(read_error)?;
        let Some(earliest) = reach.earliest else { return Ok(None) };
        let state = (request.asked_ms, earliest);
        if let Some((_, found)) = self.last.filter(|(known, _)| *known == state) {
            return Ok(found);
        }
        let since_ms = request.asked_ms - LOOK_BACK_MS;
        let log = match undo_log::load(standby, keys, scope, LogPart::Since(since_ms)).await {
            Err(LogError::Unavailable(_)) => return Ok(None),
            loaded => loaded.map_err(read_error)?.log,
        };
        let history = History::of(Part { log, primary: ClusterId::UNKNOWN, ending: None });
        let encryption = Encryption::load(encryption_config).map_err(read_error)?;
        let found = before_mistake(&history, scope, &encryption.keyring, &request).map_err(read_error)?;
        self.last = Some((state, found));
        Ok(found)
    }
}
