//! Passes the response of a read to the handler that asked for it.

use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::walk::ReadTicket;

use super::{Session, Stage};
use crate::output::ReadFor;
use crate::{Ended, ReadFailure, RequestId};

impl Session {
    pub(super) fn on_read(&mut self, id: RequestId, result: Result<Page, ReadFailure>) -> Result<(), Ended> {
        let shared = &mut self.shared;
        let Some((purpose, sent_ms)) = shared.out.reads.remove(&id) else {
            debug_assert!(false, "each request has only one response");
            return Ok(());
        };
        let purpose = purpose.with_duration(shared.ctx.now.ms.saturating_sub(sent_ms));
        if let (ReadFor::Walk(ReadTicket { side: Side::Primary, .. }), Ok(page)) = (&purpose, &result) {
            shared.pacing.reads.spend(page.size_bytes() as u64);
        }
        match (&mut self.stage, purpose) {
            (_, ReadFor::Checkpoint(commit)) => self.on_checkpoint_read(commit, result),
            (_, ReadFor::Waiting(key)) => shared.loss_counter().on_waiting_read(key, result),
            (Stage::Planning(planning), ReadFor::Walk(ticket)) => planning.on_page(shared, ticket, result),
            (Stage::Copying(copying), ReadFor::Walk(ticket)) => copying.on_page(shared, ticket, result),
            (Stage::Copying(copying), ReadFor::Owner(side, key)) => copying.on_owner(shared, side, &key, result),
            (Stage::Sweeping(sweeping), ReadFor::Walk(ticket)) => sweeping.on_page(shared, ticket, result),
            (Stage::Sweeping(sweeping), ReadFor::History(read)) => {
                sweeping.on_history(shared, &read, result);
                Ok(())
            }
            (Stage::Sweeping(sweeping), ReadFor::Save(key)) => sweeping.on_save(&key, result),
            (Stage::Streaming(_), ReadFor::Kinds(ranges)) => {
                shared.schema.on_kinds(&shared.ctx, &mut shared.out, ranges, result);
                Ok(())
            }
            (Stage::Streaming(streaming), ReadFor::Audit(ticket)) => {
                streaming.on_audit_page(&shared.ctx, &shared.standby, &shared.schema.kinds.platform, ticket, result)
            }
            (Stage::Streaming(streaming), ReadFor::DeletedKey(side, key)) => {
                streaming.deletion_repair.on_read(&mut shared.classifier(), side, key, result)
            }
            (Stage::Streaming(streaming), ReadFor::NameConflict(key)) => {
                streaming.name_conflicts.on_read(&shared.ctx, &mut shared.out, &key, result)
            }
            (Stage::Streaming(streaming), ReadFor::Dependent(of)) => {
                streaming.dependents.on_read(&mut shared.repair(), of, result);
                Ok(())
            }
            (Stage::Streaming(streaming), ReadFor::Damage(side, key)) => {
                if shared.repair().on_damage_read(side, &key, result)? {
                    streaming.deletion_repair.add_lost(&key, shared.ctx.now.ms)?;
                }
                Ok(())
            }
            (Stage::Streaming(_), ReadFor::Probe) => {
                shared.repair().on_probe(result.is_ok());
                Ok(())
            }
            (Stage::Streaming(streaming), ReadFor::Brake(query)) => streaming.brake.on_read(shared, query, result),
            (_, purpose) => {
                debug_assert!(false, "{purpose:?} was answered in another stage");
                Ok(())
            }
        }
    }
}
