//! Counts the deletions of a resync before anything is written. If the primary's history is unverified, also counts
//! overwrites with older data.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::approval::Losses;
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::walk::{Chunk, Joined, ReadTicket, Walk, WalkOptions, join};

use super::classify::take_page;
use super::losses::LossPolicy;
use super::output::ReadFor;
use super::overwrites::SAVED_KEYS_MAX;
use super::shared::Shared;
use super::standby::StandbyState;
use super::transition::NextStage;
use super::{Ended, Note, ReadFailure, Trust, copy};
use crate::sweep;

/// State of the planning stage, which writes nothing.
#[derive(Debug)]
pub(super) struct Planning {
    walk: Walk,
    /// Whether values are compared too, because the history is unverified.
    compares_values: bool,
    losses: Losses,
    /// Number and known bytes of the values that must be saved first.
    to_save: (u64, u64),
    synchronized: u64,
    /// The newest revision of the primary a page was read at.
    newest_page: PrimaryRevision,
}

impl Planning {
    pub(super) fn new(scope: &Scope, standby: &StandbyState, trust: Trust) -> Self {
        // Compare values here only if no part of the history is proved. Otherwise, as after an ordinary outage, only
        // the copy compares them, so that they are read once.
        let deep = trust.proved == PrimaryRevision::ZERO;
        let walk = if deep { walk_with_values(scope, standby) } else { sweep::walk(&standby.ranges(scope)) };
        Planning {
            walk,
            compares_values: deep,
            losses: Losses::default(),
            to_save: (0, 0),
            synchronized: 0,
            newest_page: PrimaryRevision::ZERO,
        }
    }

    pub(super) fn on_page(
        &mut self,
        shared: &mut Shared,
        ticket: ReadTicket,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        match take_page(&shared.ctx.scope, &mut self.walk, ticket, result)? {
            Some(chunk) => self.count(shared, chunk),
            None => Ok(()),
        }
    }

    fn count(&mut self, shared: &mut Shared, chunk: Chunk) -> Result<(), Ended> {
        self.newest_page = self.newest_page.max(PrimaryRevision(chunk.follow_revision));
        for (key, _, changed) in shared.standby.surplus_waiting(&chunk.range, &chunk.follow) {
            self.count_deletion(&shared.loss_policy(), &key, changed, 0);
        }
        if self.compares_values {
            let replaced = chunk.follow.iter().filter(|primary| shared.loss_policy().must_save_waiting(primary));
            self.to_save.0 += replaced.count() as u64;
        }
        for joined in join(chunk) {
            match joined {
                Joined::Both(standby, primary) => {
                    self.synchronized += 1;
                    if self.compares_values {
                        shared.schema.learn_kind(&shared.ctx, &primary);
                        self.compare(&shared.loss_policy(), &shared.schema.kinds, &standby, &primary)?;
                    }
                }
                Joined::Lead(kv) if shared.standby.origin(&kv) == Origin::Local => {}
                Joined::Lead(kv) => {
                    self.count_deletion(
                        &shared.loss_policy(),
                        &kv.key,
                        StandbyRevision(kv.mod_revision),
                        kv.value.len(),
                    );
                }
                Joined::Follow(primary) if self.compares_values => shared.schema.learn_kind(&shared.ctx, &primary),
                Joined::Follow(_) => {}
            }
        }
        Ok(())
    }

    fn compare(
        &mut self,
        policy: &LossPolicy<'_>,
        kinds: &Kinds,
        standby: &KeyValue,
        primary: &KeyValue,
    ) -> Result<(), Ended> {
        let is_filtered = || content::is_filtered(&policy.ctx.scope, kinds, &policy.ctx.config.keyring, primary);
        if !policy.is_older(primary) || standby.value == primary.value || is_filtered() {
            return Ok(());
        }
        policy.check_older_value(primary, standby)?;
        if policy.loses_when_overwritten(standby) {
            self.losses.add_overwrite(&policy.ctx.scope, &standby.key);
        }
        if policy.must_save(&standby.key, StandbyRevision(standby.mod_revision)) {
            self.add_to_save(standby.value.len());
        }
        Ok(())
    }

    fn count_deletion(&mut self, policy: &LossPolicy<'_>, key: &Bytes, changed: StandbyRevision, value_bytes: usize) {
        self.synchronized += 1;
        if !policy.is_covered(key) {
            self.losses.add_deletion(&policy.ctx.scope, key);
        }
        if policy.must_save(key, changed) {
            self.add_to_save(value_bytes);
        }
    }

    fn add_to_save(&mut self, value_bytes: usize) {
        self.to_save = (self.to_save.0 + 1, self.to_save.1 + value_bytes as u64);
    }

    /// Requests the next pages. After the last one, starts the copy if its losses are within the limits.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<NextStage, Ended> {
        if self.walk.finished() {
            // Start the copy at the newest revision, because older ones may have been compacted during planning.
            shared.feed.primary_revision = shared.feed.primary_revision.max(self.newest_page);
            let overwrites = self.compares_values.then_some(self.losses.overwrites);
            shared.out.note(Note::Planned { deletions: self.losses.deletions, overwrites, scope: self.synchronized });
            shared.loss_policy().check_limit(&self.losses, self.synchronized, true)?;
            let (keys, bytes) = self.to_save;
            shared.losses.check_saving(keys.min(SAVED_KEYS_MAX + 1), bytes, &self.losses)?;
            return Ok(NextStage::Copy);
        }
        while shared.pacing.reads.allows(shared.ctx.now.ms)
            && let Some((ticket, request)) = self.walk.next_read()
        {
            shared.out.read(&shared.ctx, ticket.side, request, ReadFor::Walk(ticket));
        }
        Ok(NextStage::Stay)
    }
}

/// A walk that reads values, and CRDs before their objects, like the copy.
fn walk_with_values(scope: &Scope, standby: &StandbyState) -> Walk {
    let (ranges, ordered_ranges) = copy::ranges(scope, standby);
    Walk::new(&ranges, WalkOptions { ordered_ranges, ..WalkOptions::new(Side::Standby) })
}
