//! Evidence for whether a key on the standby is mirrored or local.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Start;
use crate::etcd::kv::KeyValue;
use crate::link::own_revisions::OwnRevisions;
use crate::link::provenance::Moments;
use crate::link::state::Checkpoint;

/// Revisions and keys that show who wrote what on the standby.
#[derive(Debug)]
pub(super) struct Origins {
    pub(super) moments: Moments,
    /// Revisions written by this session that the ledger does not cover, and the known ones of earlier sessions.
    pub(super) own: OwnRevisions,
    /// Keys of unknown origin whose ledger entries are not written yet.
    pub(super) unknown: BTreeSet<Bytes>,
    /// Volumes that are older than the link and have the name of one of the primary. They may not be in the ledger yet.
    pub(super) own_volumes: BTreeSet<Bytes>,
}

impl Origins {
    pub(super) fn new(start: &Start, checkpoint: &Checkpoint) -> Self {
        let Checkpoint { base, seen, .. } = *checkpoint;
        let moments = Moments { base, seen, last_write: start.last_write, began: start.standby_revision };
        let own = start.own_revisions(checkpoint);
        Origins { moments, own, unknown: BTreeSet::new(), own_volumes: BTreeSet::new() }
    }

    /// Whether another writer created the key during this copy: in place of a copied object, or with the name of a
    /// filtered one.
    pub(super) fn is_made_meanwhile(&self, standby: &KeyValue) -> bool {
        let made = standby.create_revision;
        made > self.moments.began && !self.own.holds(made) && !self.own.holds(standby.mod_revision)
    }

    /// Whether another writer changed the key during this copy, after it was written or compared.
    pub(super) fn is_edited_meanwhile(&self, standby: &KeyValue) -> bool {
        standby.mod_revision > self.moments.began && !self.own.holds(standby.mod_revision)
    }
}
