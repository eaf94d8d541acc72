//! Values that a sweep saves before it deletes their keys.

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Compare, Op, Page};
use etcd_sync_core::link::side::Side;

use super::{SAVES_MAX, Saving, Sweeping};
use crate::commit::Changes;
use crate::flight::Purpose;
use crate::losses::save_op;
use crate::output::ReadFor;
use crate::shared::Shared;
use crate::{Ended, Note, ReadFailure};

impl Sweeping {
    /// Reads the values, then saves and deletes each in one transaction.
    pub(super) fn save_and_delete(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        let mut is_reading = false;
        for (key, saving) in self.to_save.iter_mut().take(SAVES_MAX) {
            is_reading |= !matches!(saving, Saving::Read(_));
            if matches!(saving, Saving::Wanted) {
                *saving = Saving::Reading;
                shared.out.read_key(&shared.ctx, Side::Standby, key.clone(), ReadFor::Save(key.clone()));
            }
        }
        if is_reading {
            return Ok(());
        }
        let mut changes = Changes { purpose: Purpose::Sweep, ..Changes::default() };
        let mut bytes = 0;
        let keys: Vec<Bytes> = self.to_save.keys().take(SAVES_MAX).cloned().collect();
        for key in keys {
            let Some(Saving::Read(kv)) = self.to_save.get(&key) else { continue };
            bytes += kv.value.len() + 2 * key.len();
            let is_txn_full =
                changes.ops.len() + 2 > shared.ctx.config.limits.ops || bytes > shared.ctx.config.limits.bytes;
            if is_txn_full && !changes.ops.is_empty() {
                break;
            }
            let revision = kv.mod_revision;
            let value = kv.value.clone();
            let object = shared.ctx.object_key(&key);
            shared.loss_counter().count_deletion(&object)?;
            shared.loss_counter().count_saved(&value)?;
            shared.out.note(Note::Saved { key: object.clone() });
            changes.compares.push(Compare::ModRevision { key: key.clone(), revision });
            changes.ops.push(save_op(&shared.ctx, &object, value));
            changes.ops.push(Op::Delete { key: key.clone() });
            self.to_save.remove(&key);
            changes.writes.push(shared.standby.deletion(&shared.ctx, key));
        }
        shared.committer().commit(changes);
        Ok(())
    }

    /// Handles the response for a value that must be saved.
    pub(crate) fn on_save(&mut self, key: &Bytes, result: Result<Page, ReadFailure>) -> Result<(), Ended> {
        let page = result.map_err(|_| Ended::resync("cannot read a value that must be saved"))?;
        match page.kvs.into_iter().next() {
            // The entry is absent if a change of the primary has superseded the deletion.
            Some(kv) => drop(self.to_save.get_mut(key).map(|saving| *saving = Saving::Read(kv))),
            None => drop(self.to_save.remove(key)),
        }
        Ok(())
    }
}
