//! Finds the moment before the deletions that passed the brake.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use common_kms::Encryption;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::brake::before_mistake;
use etcd_sync_undo_log::{History, Moment, Part};

use crate::pair::Pair;
use crate::record::snapshot::read_snapshot;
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
    /// Returns `None` if no deletion has passed, or if the standby of `pair` cannot be rewound.
    pub(super) async fn read(
        &mut self,
        pair: &Pair,
        scope: &Arc<Scope>,
        encryption_config: Option<&Path>,
    ) -> Result<Option<PrimaryRevision>> {
        let Pair { standby, keys, .. } = pair;
        let record = read_snapshot(standby, keys).await?;
        let Some(request) = record.approval_request.get()? else { return Ok(None) };
        let Some(earliest) = undo_log::reach(standby, keys, &record).await?.earliest else { return Ok(None) };
        let state = (request.asked_ms, earliest);
        if let Some((_, found)) = self.last.filter(|(known, _)| *known == state) {
            return Ok(found);
        }
        let since_ms = request.asked_ms - LOOK_BACK_MS;
        let log = match undo_log::load(standby, keys, scope, LogPart::Since(since_ms)).await {
            Err(LogError::Unavailable(_)) => return Ok(None),
            loaded => loaded?.log,
        };
        let history = History::of(Part { log, primary: ClusterId::UNKNOWN, ending: None });
        let found = before_mistake(&history, scope, &Encryption::load(encryption_config)?.keyring, &request)?;
        self.last = Some((state, found));
        Ok(found)
    }
}
