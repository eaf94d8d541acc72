//! The stored state of a rejoin, which makes the old primary a standby.

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use crate::etcd::cluster_id::ClusterId;
use crate::etcd::kv::KeyValue;
use crate::etcd::request::Compare;
use crate::link::format::{Completeness, Mode};
use crate::link::own_revisions::OwnRevisions;
use crate::link::state::{Checkpoint, Phase, StateKeys};
use crate::revision::{PrimaryRevision, StandbyRevision};
use crate::scope::pods::PodRules;
use crate::versioned_record;

/// Progress of a rejoin, stored in the old primary so that an interrupted run can continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rejoining {
    pub format: u32,
    /// The new primary's cluster id.
    pub primary: ClusterId,
    /// The file has all discarded writes up to this revision of the old primary.
    pub from: StandbyRevision,
    /// Path of the file of saved values, as given. Empty if nothing had to be saved.
    pub file: String,
    /// Number of keys in the file.
    pub saved: u64,
    /// When the role changed.
    pub at_ms: UnixMs,
    /// The resync is complete and verified.
    pub done: bool,
}

versioned_record!(Rejoining, name: "record of the rejoin", format: 1);

/// The settings of the resync with which a new standby starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync {
    /// The fingerprint of the link's scope.
    pub scope: String,
    /// The write counter of the old checkpoint.
    pub writes: u64,
    /// The approved number of deletions.
    pub deletions: u64,
    #[serde(default, skip_serializing_if = "PodRules::is_default")]
    pub pods: PodRules,
}

impl Resync {
    /// The first checkpoint of the new standby. Keys up to revision `rejoining.from` count as synchronized.
    pub fn checkpoint(&self, rejoining: &Rejoining) -> Checkpoint {
        Checkpoint {
            format: Checkpoint::FORMAT,
            primary: rejoining.primary,
            phase: Phase::Resync,
            revision: PrimaryRevision::ZERO,
            offset: 0,
            epoch: StandbyRevision::ZERO,
            writes: self.writes + 1,
            witness: None,
            scope: self.scope.clone(),
            // Keys created later are not in the file, so they stay as local keys.
            seen: rejoining.from,
            own: OwnRevisions::default(),
            // As after a complete first sync, keys of any age may be synchronized ones.
            base: StandbyRevision::ZERO,
            at_ms: rejoining.at_ms,
            accepted_deletions: Some(self.deletions),
            installed_until: None,
            is_only_installation: false,
            completeness: Completeness::Complete,
            mode: Mode::of(&self.pods),
            pods: self.pods.clone(),
        }
    }
}

/// The compare that fails if the role has changed since it was read (`None`: the key was absent).
pub fn role_unchanged(keys: &StateKeys, role: Option<&KeyValue>) -> Compare {
    let (key, revision) = role.map_or((&keys.role, 0), |role| (&role.key, role.mod_revision));
    Compare::ModRevision { key: key.clone(), revision }
}
