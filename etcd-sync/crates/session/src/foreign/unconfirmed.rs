//! Edits made after the last contact with the primary. An edit is discarded only if the primary has answered a read
//! that was sent after it. Otherwise clients may have moved to the standby, and the value is saved in the transaction
//! that reverts it.
//!
//! An edit that cannot be saved here stays. The unanswered read soon ends the session, and the daemon's repair takes
//! over.

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Compare, ReadRange};
use etcd_sync_core::link::reverted::save_ops;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::StandbyRevision;

use super::RepairHandler;
use crate::batch::Write;
use crate::commit::Changes;
use crate::damage::{Probe, State};
use crate::flight::Purpose;
use crate::output::ReadFor;
use crate::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};

/// The primary counts as unresponsive after this time.
const PROBE_TIMEOUT_MS: u64 = 2_000;

/// Operations needed to save and revert an edit: the key, its two ledger entries, the saved value and its marker.
const SAVING_OPS: usize = 5;

impl RepairHandler<'_> {
    /// Handles a due edit that is newer than the last contact with the primary. If the primary is unresponsive, returns
    /// the transaction that saves and reverts the edit. `saved` is the number and total size of the values that are
    /// already saved.
    pub(super) fn on_unconfirmed(&mut self, key: &Bytes, seen: StandbyRevision, saved: (u64, u64)) -> Option<Changes> {
        let repairs = &mut self.standby.repairs;
        let changed_at = repairs.keys.get(key)?.changed_at;
        repairs.delay(key, u64::MAX, State::Unconfirmed);
        let Some(probe) = &repairs.probe else {
            repairs.probe =
                Some(Probe { standby_revision: seen.max(changed_at), sent_ms: self.ctx.now.ms, is_late: false });
            self.out.read(self.ctx, Side::Primary, ReadRange::single(key.clone(), true, 0), ReadFor::Probe);
            return None;
        };
        let damaged = repairs.keys.get_mut(key).filter(|_| probe.is_late)?;
        let (wanted, found) = damaged.wanted.clone().zip(damaged.found.clone())?;
        let total = (repairs.saved.0 + 1, repairs.saved.1 + found.len() as u64);
        let limits = self.ctx.config.limits;
        if saved.0 + total.0 > SAVED_KEYS_MAX
            || saved.1 + total.1 > SAVED_BYTES_MAX
            || wanted.len() + found.len() + 3 * key.len() > limits.bytes
            || limits.ops < SAVING_OPS
        {
            return None;
        }
        repairs.saved = total;
        damaged.state = State::Sent(changed_at);
        let keys = &self.ctx.fence.keys;
        Some(Changes {
            ops: save_ops(keys, self.ctx.scope.profiles(), key, found, &wanted).into(),
            compares: vec![
                Compare::ModRevision { key: key.clone(), revision: changed_at.get() },
                Compare::absent(keys.saved_entry(key)),
            ],
            writes: vec![Write::Put { key: key.clone(), value: wanted }],
            purpose: Purpose::SaveAndRepair,
            ..Changes::default()
        })
    }

    /// Makes the unconfirmed edits due if the probe has timed out.
    pub(super) fn check_probe_timeout(&mut self) {
        let repairs = &mut self.standby.repairs;
        let now_ms = self.ctx.now.ms;
        if let Some(probe) =
            repairs.probe.as_mut().filter(|probe| !probe.is_late && now_ms >= probe.sent_ms + PROBE_TIMEOUT_MS)
        {
            probe.is_late = true;
            repairs.wake_unconfirmed(now_ms);
        }
    }

    /// Handles the result of the probe of the primary.
    pub(crate) fn on_probe(&mut self, is_answered: bool) {
        let repairs = &mut self.standby.repairs;
        if let Some(probe) = repairs.probe.take().filter(|_| is_answered) {
            repairs.confirmed = repairs.confirmed.max(probe.standby_revision);
        }
        repairs.wake_unconfirmed(self.ctx.now.ms);
    }

    /// Handles a refused saving transaction: the key has changed again, or already has a saved value.
    pub(crate) fn on_saving_refused(&mut self, writes: &[Write]) {
        let repairs = &mut self.standby.repairs;
        for key in writes.iter().map(Write::key) {
            let Some(damaged) = repairs.keys.get(key) else { continue };
            let State::Sent(sent) = damaged.state else { continue };
            if sent == damaged.changed_at {
                repairs.set_found(key, None);
            }
            repairs.delay(key, self.ctx.now.ms, State::Waiting);
        }
    }
}
