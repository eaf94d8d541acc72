//! The state that a repair borrows.

use crate::context::Context;
use crate::examine::Classifier;
use crate::output::Output;
use crate::schema::Schema;
use crate::standby::StandbyState;

/// Records changes that other writers made to mirrored keys (`found`), and reverts them (`put_back`).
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
