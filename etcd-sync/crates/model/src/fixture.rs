//! Records for the unit tests of this crate, and of those above it.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::mode::StandbyMode;
use etcd_sync_core::link::own_revisions::OwnRevisions;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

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
        base_format: None,
        mode: StandbyMode::Acting,
        pods: Default::default(),
    }
}
