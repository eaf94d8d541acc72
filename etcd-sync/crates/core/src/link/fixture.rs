//! Records for the unit tests of this crate, and of those above it.

use super::own_revisions::OwnRevisions;
use super::state::{Checkpoint, Phase};
use crate::etcd::cluster_id::ClusterId;
use crate::revision::{PrimaryRevision, StandbyRevision};
use common_text::UnixMs;

/// The checkpoint of a link that streams from the cluster `c1`.
pub fn checkpoint() -> Checkpoint {
    Checkpoint {
        format: Checkpoint::FORMAT,
        primary: ClusterId(0xc1),
        phase: Phase::Streaming,
        revision: PrimaryRevision(1),
        offset: 0,
        epoch: StandbyRevision(1),
        writes: 1,
        witness: None,
        scope: String::new(),
        seen: StandbyRevision(1),
        own: OwnRevisions::default(),
        base: StandbyRevision::ZERO,
        at_ms: UnixMs::ZERO,
        accepted_deletions: None,
        installed_until: None,
        is_only_installation: false,
        completeness: Default::default(),
        mode: Default::default(),
        pods: Default::default(),
    }
}
