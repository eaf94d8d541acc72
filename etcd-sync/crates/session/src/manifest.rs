//! Describes the primary's changes in a commit, for the undo log.

use std::collections::VecDeque;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::{Checkpoint, StateKeys};
use etcd_sync_core::object::Header;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_undo_log::{Change, ChangeKind, LogKeys, Manifest};

use super::standby::StandbyState;

/// Maximum number of readings that are kept. Changes beyond them get an older time, which is still true.
const HEADS_MAX: usize = 64;

/// Readings of the primary's revision, with their times, oldest first.
#[derive(Debug)]
pub(super) struct PrimaryHeads(VecDeque<(PrimaryRevision, UnixMs)>);

impl PrimaryHeads {
    pub(super) fn new(revision: PrimaryRevision, at_ms: UnixMs) -> Self {
        PrimaryHeads([(revision, at_ms)].into())
    }

    pub(super) fn add(&mut self, revision: PrimaryRevision, at_ms: UnixMs) {
        // Replace the last reading if the list is full, so that a session that catches up has a recent one.
        if self.0.len() == HEADS_MAX || self.0.back().is_some_and(|(last, _)| *last == revision) {
            self.0.pop_back();
        }
        self.0.push_back((revision, at_ms));
    }

    /// The latest time at which the primary did not have `revision`, or 0. Forgets the readings before that one.
    fn last_time_before(&mut self, revision: PrimaryRevision) -> UnixMs {
        while self.0.get(1).is_some_and(|(head, _)| *head < revision) {
            self.0.pop_front();
        }
        self.0.front().filter(|(head, _)| *head < revision).map_or(UnixMs::ZERO, |(_, at_ms)| *at_ms)
    }
}

pub(super) fn kind_of_put(kv: &KeyValue, header: Option<&Header>) -> ChangeKind {
    match header {
        _ if kv.create_revision == kv.mod_revision => ChangeKind::Created,
        Some(header) if header.deleting => ChangeKind::Marked,
        _ => ChangeKind::Updated,
    }
}

/// The manifest of a commit, or `None` if there are no changes to describe.
pub(super) fn describe(standby: &StandbyState, heads: &mut PrimaryHeads, mut changes: Vec<Change>) -> Option<Manifest> {
    let after_ms = heads.last_time_before(PrimaryRevision(changes.first()?.revision));
    for change in &mut changes {
        change.is_damaged =
            standby.repairs.damage(&change.key).is_some() || standby.too_large.contains_key(&change.key);
    }
    Some(Manifest { after_ms: after_ms.get(), changes })
}

/// Returns the value of the checkpoint, and the operation for the manifest unless that value includes it.
pub(super) fn encode(keys: &StateKeys, checkpoint: &Checkpoint, manifest: Option<Manifest>) -> (Bytes, Option<Op>) {
    let put = |manifest: Manifest| Op::Put { key: LogKeys::new(keys).manifest, value: manifest.to_bytes(), lease: 0 };
    match manifest.as_ref().and_then(|manifest| manifest.encode_in(checkpoint)) {
        Some(value) => (value, None),
        None => (checkpoint.encode(), manifest.map(put)),
    }
}

/// Whether the transaction has a separate manifest with several changes, so that a smaller batch would shrink it.
pub(super) fn has_several_changes(keys: &StateKeys, txn: &Txn) -> bool {
    let manifest_key = LogKeys::new(keys).manifest;
    txn.success.iter().any(|op| match op {
        Op::Put { key, value, .. } if *key == manifest_key => {
            Manifest::from_bytes(value.clone()).is_some_and(|manifest| manifest.changes.len() > 1)
        }
        _ => false,
    })
}
