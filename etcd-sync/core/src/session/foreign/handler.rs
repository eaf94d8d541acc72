//! The state that a repair borrows.

use crate::session::context::Context;
use crate::session::examine::Classifier;
use crate::session::output::Output;
use crate::session::schema::Schema;
use crate::session::standby::StandbyState;

/// Records changes that other writers made to mirrored keys (`found`), and reverts them (`put_back`).
pub(in crate::session) struct RepairHandler<'a> {
    pub(in crate::session) ctx: &'a Context,
    pub(in crate::session) standby: &'a mut StandbyState,
    pub(in crate::session) schema: &'a mut Schema,
    pub(in crate::session) out: &'a mut Output,
}

impl RepairHandler<'_> {
    pub(in crate::session) fn classifier(&mut self) -> Classifier<'_> {
        Classifier { ctx: self.ctx, standby: self.standby, schema: self.schema, out: self.out }
    }
}
