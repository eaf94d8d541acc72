//! Repairs foreign edits of synchronized keys by restoring their previous values. A key that keeps changing is
//! contested, and is rarely repaired. An edit is reverted only after a contact with the primary, or else is saved
//! (`unconfirmed`).
//!
//! A deletion mark must be removed before the standby's controllers act on it and delete, for example, the contents of
//! a namespace. Each repair compares the revision of the foreign change, so a later change is never overwritten and is
//! handled by its own event.

mod detect;
mod revert;
mod unconfirmed;

use crate::classify::Classifier;
use crate::context::Context;
use crate::output::Output;
use crate::schema::Schema;
use crate::standby::StandbyState;

/// Records and reverts foreign changes of synchronized keys.
pub(crate) struct RepairHandler<'a> {
    pub(crate) ctx: &'a Context,
    pub(crate) standby: &'a mut StandbyState,
    pub(crate) schema: &'a mut Schema,
    pub(crate) out: &'a mut Output,
}

impl RepairHandler<'_> {
    pub(crate) fn classifier(&mut self) -> Classifier<'_> {
        Classifier { ctx: self.ctx, standby: self.standby, schema: self.schema, out: self.out }
    }
}
