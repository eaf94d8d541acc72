//! The standby's replication position, which determines the writes that a failover may lose.

use common_text::UnixMs;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_undo_log::Moment;
use serde::{Deserialize, Serialize};

/// The standby's position. Only writes that the primary acknowledged after it can be lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// The last revision of the primary that was applied.
    pub applied_revision: PrimaryRevision,
    /// If not 0, only this many changes of `applied_revision` were applied.
    pub offset: u64,
    /// The replication phase. During a copy, the standby matches no single revision of the primary.
    #[serde(default = "streaming", skip_serializing_if = "is_streaming")]
    pub phase: Phase,
    /// The time of the checkpoint.
    pub applied_ms: UnixMs,
    /// The last contact with the primary, if the synchronizer recorded one.
    pub seen: Option<PrimaryContact>,
    /// The primary's revision as the monitor or the command saw it, if that is newer than
    /// the synchronizer's last contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<PrimaryContact>,
    /// `applied_revision` is the target of a rewind. [`super::Run::set_account`] derives this stored field from the plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rewound: bool,
    /// The time at which the position was read.
    pub now_ms: UnixMs,
}

impl Loss {
    pub fn new(checkpoint: &Checkpoint, seen: Option<PrimaryContact>, now_ms: UnixMs) -> Loss {
        let Checkpoint { revision, offset, phase, at_ms, .. } = *checkpoint;
        Loss {
            applied_revision: revision,
            offset,
            phase,
            applied_ms: at_ms,
            seen,
            compared: None,
            is_rewound: false,
            now_ms,
        }
    }

    /// Moves the position back to the target of a rewind, which drops all later writes.
    pub fn rewind_to(&mut self, target: Moment) {
        self.applied_revision = target.revision;
        self.offset = 0;
        self.applied_ms = target.at_ms;
    }

    /// Adds a revision of the primary that the monitor or the command has seen.
    pub fn observe_primary(&mut self, compared: PrimaryContact) {
        let known =
            self.newest_observation().map_or(self.applied_revision, |seen| seen.revision.max(self.applied_revision));
        if compared.revision > known {
            self.compared = Some(compared);
        }
    }

    /// The observation with the highest revision of the primary.
    pub fn newest_observation(&self) -> Option<&PrimaryContact> {
        self.seen.iter().chain(&self.compared).max_by_key(|seen| seen.revision)
    }

    /// The number of revisions that the standby is known to lack. `None` if no contact with the primary is recorded.
    pub fn revisions_behind(&self) -> Option<u64> {
        let seen = self.newest_observation()?;
        Some((seen.revision - self.applied_revision).max(0) as u64 + u64::from(self.offset > 0))
    }

    /// Whether the standby is consistent with one revision, and a contact with the primary is recorded.
    pub(super) fn is_bounded(&self) -> bool {
        self.phase == Phase::Streaming && self.newest_observation().is_some()
    }
}

fn streaming() -> Phase {
    Phase::Streaming
}

fn is_streaming(phase: &Phase) -> bool {
    *phase == Phase::Streaming
}
