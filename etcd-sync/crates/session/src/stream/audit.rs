//! The audit: a comparison of all keys during streaming, after a leader change or the start of a replica. Keys that the
//! standby lacks are queued for repair, which reads them again before it writes.

use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Decision;
use etcd_sync_core::scope::platform::PlatformObjects;
use etcd_sync_core::walk::{Joined, ReadTicket, Walk, WalkOptions, join};

use super::Streaming;
use crate::classify::take_unfiltered_page;
use crate::context::Context;
use crate::output::{Output, ReadFor};
use crate::standby::StandbyState;
use crate::{Ended, Note, ReadFailure};

/// A walk over the keys of both sides.
#[derive(Debug)]
pub(crate) struct Audit {
    walk: Walk,
    /// The checkpoint's revision at the start. A newer key may be written just after the standby's page is read.
    revision: PrimaryRevision,
    compared: u64,
    missed: u64,
}

/// Schedule of the next audit.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// An audit starts as soon as the minimum interval allows.
    pub(super) wanted: bool,
    began_ms: Option<u64>,
}

/// Minimum interval between audits, in case a replica is in a crash loop.
const AUDIT_INTERVAL_MS: u64 = 10 * 60_000;

/// The audit pauses while this many keys wait for a repair.
const PENDING_REPAIRS_MAX: usize = 1_000;

impl Streaming {
    pub(crate) fn begin_audit(&mut self, ctx: &Context, standby: &StandbyState) {
        self.audits = Schedule { wanted: false, began_ms: Some(ctx.now.ms) };
        // Read the standby second, so that keys replicated between the two reads are found.
        let options = WalkOptions { keys_only: true, ..WalkOptions::new(Side::Primary) };
        let walk = Walk::new(&standby.ranges(&ctx.scope), options);
        self.audit = Some(Audit { walk, revision: standby.checkpoint.revision, compared: 0, missed: 0 });
    }

    /// Whether an audit is running or requested.
    pub(crate) fn is_audit_due(&self) -> bool {
        self.audit.is_some() || self.audits.wanted
    }

    pub(crate) fn on_audit_page(
        &mut self,
        ctx: &Context,
        state: &StandbyState,
        platform: &PlatformObjects,
        ticket: ReadTicket,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        let Some(audit) = &mut self.audit else {
            debug_assert!(false, "an audit ends when all its pages have come");
            return Ok(());
        };
        // The audit reads the newest revision, which is never compacted.
        let Ok(Some(mut chunk)) = take_unfiltered_page(&mut audit.walk, ticket, result) else { return Ok(()) };
        let is_copied = |key: &[u8]| !ctx.scope.depends_on_membership(key) || platform.is_workload(key);
        chunk.lead.retain(|kv| ctx.scope.decide_kv(kv) == Decision::InScope && is_copied(&kv.key));
        chunk.follow.iter().for_each(|kv| self.brake.counted.record_resource(&ctx.scope, &kv.key));
        audit.compared += chunk.lead.len() as u64;
        for joined in join(chunk) {
            match joined {
                // Finished Jobs are not missed. Neither are newer keys, which the watch delivers.
                Joined::Lead(kv) if state.waiting.contains(&kv.key) || state.finished.contains_key(&kv.key) => {}
                Joined::Lead(kv) if PrimaryRevision(kv.mod_revision) <= audit.revision => {
                    audit.missed += 1;
                    self.deletion_repair.add_lost(&kv.key, ctx.now.ms)?;
                }
                // The key is listed as local, so another client has probably recreated it.
                Joined::Both(kv, _)
                    if PrimaryRevision(kv.mod_revision) <= state.checkpoint.revision
                        && state.ledger.contains(&kv.key) =>
                {
                    self.deletion_repair.add_lost(&kv.key, ctx.now.ms)?;
                }
                Joined::Lead(_) | Joined::Both(..) | Joined::Follow(_) => {}
            }
        }
        Ok(())
    }

    /// Reads the next pages, or reports the result.
    pub(crate) fn advance_audit(&mut self, ctx: &Context, standby: &StandbyState, out: &mut Output) {
        let is_late = |began: u64| ctx.now.ms >= began + AUDIT_INTERVAL_MS;
        if self.audits.wanted && self.audit.is_none() && self.audits.began_ms.is_none_or(is_late) {
            self.begin_audit(ctx, standby);
        }
        // Deleted and local keys cannot be classified until the standby's watch reaches the start of the session.
        if self.tracker.seen() < self.start_revision {
            return;
        }
        while let Some(audit) = &mut self.audit {
            if audit.walk.finished() {
                let Audit { compared, missed, .. } = *audit;
                out.note(Note::Audited { compared, missed });
                self.audit = None;
                self.brake.counted.resources_known = true;
                return;
            }
            if self.deletion_repair.len() >= PENDING_REPAIRS_MAX {
                return;
            }
            let Some((ticket, request)) = audit.walk.next_read() else { return };
            out.read(ctx, ticket.side, request, ReadFor::Audit(ticket));
        }
    }
}
