//! Keeps a replaced object on record while it is written again. One transaction deletes the other client's object, and a
//! later one writes the primary's. A failover or a new leader may come in between.

use bytes::Bytes;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::revision::StandbyRevision;

use super::StandbyState;
use crate::context::Context;
use crate::damage::{Damaged, State};

impl StandbyState {
    /// The operation that records a key as deleted, for the transaction that deletes its replacement. `times` is the number
    /// of its recent repairs.
    pub(crate) fn record_deletion_op(&self, ctx: &Context, key: &Bytes, times: u32) -> Option<Op> {
        let value = Damage::new(DamageKind::Deleted, ctx.now.unix_ms, times).encode();
        self.edited.has_room_for(key).then(|| Op::Put { key: ctx.fence.keys.edited_entry(key), value, lease: 0 })
    }

    /// Updates the state for each [`Self::record_deletion_op`] in a transaction that was applied at `revision`.
    pub(crate) fn on_deletions_recorded(&mut self, ctx: &Context, ops: &[Op], revision: StandbyRevision) {
        for op in ops {
            if let Op::Put { key: entry, value, .. } = op
                && let Some(key) = ctx.fence.keys.edited_key(entry)
                && let Some(damage) = Damage::decode(value)
            {
                let damaged = Damaged::without_cached_values(damage, State::Deleted);
                self.repairs.insert(&key, Damaged { changed_at: revision, ..damaged });
                self.edited.add_written(key, revision);
            }
        }
    }
}
