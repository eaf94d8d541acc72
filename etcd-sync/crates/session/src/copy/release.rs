//! Writes the buffered families, owners first. An owner whose page has not been read yet is read ahead individually.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::object::Owner;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::walk::{Chunk, Walk};

use super::Copying;
use crate::batch::Write;
use crate::classify::{ValueAction, member_of};
use crate::commit::copy_limits;
use crate::context::Context;
use crate::families::{Member, Step, UnbufferedOwner, steps};
use crate::output::{Output, ReadFor};
use crate::shared::Shared;
use crate::{Ended, ReadFailure};

/// Number of additional objects whose owners are read in the same round trip.
const OWNERS_AHEAD: usize = 250;

/// Owners that are read ahead of their pages because the buffer is full. `due` counts the unfinished reads.
#[derive(Debug, Default)]
pub(super) struct OwnerReads {
    by_key: HashMap<Bytes, OwnerRead>,
    due: usize,
}

/// An owner's values on both sides, kept until its page arrives.
#[derive(Debug, Default)]
struct OwnerRead {
    found: Sides<Option<KeyValue>>,
    responses: u8,
    /// The primary's revision at the time of the read.
    read_at: PrimaryRevision,
    uid: String,
    /// The `mod_revision` of the owner's value that was already handled.
    handled_revision: PrimaryRevision,
}

impl OwnerReads {
    pub(super) fn has_pending(&self) -> bool {
        self.due > 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Registers the possible owner keys that have not been read yet, and returns them.
    fn add_unread(&mut self, scope: &Scope, kinds: &Kinds, walk: &Walk, owners: Vec<UnbufferedOwner>) -> Vec<Bytes> {
        let mut keys = Vec::new();
        for unbuffered in owners {
            let UnbufferedOwner { ref owner, revision, .. } = unbuffered;
            for key in keys_ahead(scope, kinds, walk, &unbuffered) {
                let before = self.by_key.get(&key);
                let is_new =
                    before.is_none_or(|read| read.responses == 2 && read.uid != owner.uid && read.read_at < revision);
                if is_new {
                    self.by_key.insert(key.clone(), OwnerRead::default());
                    keys.push(key);
                }
            }
        }
        self.due += keys.len();
        keys
    }
}

impl Copying {
    /// Returns the chunk's keys that were read ahead and have not changed since. Drops the buffered values of those
    /// that have changed.
    pub(super) fn finish_read_ahead(&mut self, chunk: &Chunk) -> HashSet<Bytes> {
        let mut done = HashSet::new();
        for (key, read) in self.owners.by_key.extract_if(|key, _| chunk.range.contains(key)) {
            match chunk.lead.binary_search_by(|kv| kv.key.cmp(&key)) {
                Ok(at) if PrimaryRevision(chunk.lead[at].mod_revision) == read.handled_revision => {
                    done.insert(key);
                }
                _ => drop(self.families.remove(&key)),
            }
        }
        done
    }

    /// Frees buffer space while pages are in flight, by releasing families that depend on neither those pages nor
    /// pending changes. An owner is older than its dependent. So once the applied revision has reached both the
    /// dependent's revision and that of the owner's page, the owner is buffered, queued or deleted.
    pub(super) fn release_settled(&mut self, shared: &mut Shared) {
        let ctx = &shared.ctx;
        let kinds = &shared.schema.kinds;
        if self.release_due || !self.owners.is_empty() {
            return;
        }
        let is_read = |key: &Bytes| self.pages.read_at(key).is_some_and(|read_at| read_at <= self.applied_revision);
        let is_settled = |member: &Member, unbuffered: &[&Owner]| {
            let mut keys = unbuffered.iter().flat_map(|owner| kinds.keys_of(&ctx.scope, owner, &member.key));
            member.revision <= self.applied_revision && keys.all(|key| is_read(&key) || !ctx.scope.in_scope(&key))
        };
        // Stop at the first family that is not ready, because newer ones are more likely to have unread dependents.
        let mut families = Vec::new();
        while self.is_full(&ctx.config)
            && let Some(family) = self.families.take_oldest_if(is_settled)
        {
            families.push(family);
        }
        self.enqueue_families(shared, families);
    }

    /// Queues the oldest families until at most `target_bytes` are buffered. Owners in unread pages are read ahead,
    /// except close to the target, where it is cheaper to wait for their pages.
    pub(super) fn release_families(&mut self, shared: &mut Shared, target_bytes: usize) {
        if self.owners.has_pending() {
            return;
        }
        let ctx = &shared.ctx;
        let kinds = &shared.schema.kinds;
        let out = &mut shared.out;
        let mut families = Vec::new();
        while self.families.bytes() > target_bytes {
            let has_room = self.families.bytes() <= target_bytes + target_bytes / 2;
            if (has_room && self.awaits_owner(&ctx.scope, kinds)) || self.read_missing_owners(ctx, kinds, out) {
                break;
            }
            families.extend(self.families.take_oldest());
        }
        self.enqueue_families(shared, families);
    }

    fn enqueue_families(&mut self, shared: &mut Shared, mut families: Vec<Vec<Member>>) {
        for family in &mut families {
            let is_filtered =
                |member: &mut Member| self.ancestors.is_filtered(&mut shared.classifier(), &member.key, &member.owners);
            self.findings.leaving_scope.extend(family.extract_if(.., is_filtered).map(|member| member.key));
        }
        families.retain(|family| !family.is_empty());
        let ctx = &shared.ctx;
        let ledger = &shared.standby.ledger;
        // Add a barrier, because owners of these families may already be queued, and must be committed first.
        if families.iter().flatten().any(|member| !member.owners.is_empty()) {
            self.outbox.enqueue_barrier();
        }
        let limits = copy_limits(ctx);
        let fits = |members: &[Member]| {
            let cost: usize = members.iter().map(|member| ledger.put_ops(&member.key)).sum();
            let bytes: usize = members.iter().map(|member| put(member).size_bytes()).sum();
            cost <= limits.ops && bytes <= limits.bytes
        };
        for step in steps(families, fits) {
            match step {
                Step::Group(members) => self.outbox.enqueue(members.iter().map(put).collect()),
                Step::Barrier => self.outbox.enqueue_barrier(),
            }
        }
    }

    /// Whether an owner of the oldest family may be in an unread page.
    fn awaits_owner(&self, scope: &Scope, kinds: &Kinds) -> bool {
        let owners = self.families.unbuffered_owners_of_oldest(0);
        owners.iter().any(|owner| !keys_ahead(scope, kinds, &self.walk, owner).is_empty())
    }

    /// Reads ahead the oldest family's owners that may be in unread pages. Returns whether there were any.
    fn read_missing_owners(&mut self, ctx: &Context, kinds: &Kinds, out: &mut Output) -> bool {
        let walk = &self.walk;
        let mut keys = self.owners.add_unread(&ctx.scope, kinds, walk, self.families.unbuffered_owners_of_oldest(0));
        if !keys.is_empty() {
            let owners_to_prefetch = self.families.unbuffered_owners_of_oldest(OWNERS_AHEAD);
            keys.extend(self.owners.add_unread(&ctx.scope, kinds, walk, owners_to_prefetch));
        }
        for key in &keys {
            out.read_both(ctx, key, ReadFor::Owner);
        }
        !keys.is_empty()
    }

    /// Handles one side's response for an owner that is read ahead.
    pub(crate) fn on_owner(
        &mut self,
        shared: &mut Shared,
        side: Side,
        key: &Bytes,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        let Some(read) = self.owners.by_key.get_mut(key) else {
            debug_assert!(false, "no page arrives while an owner is read ahead");
            return Ok(());
        };
        // An owner that cannot be read is not read again.
        let (kv, revision) = result.map_or((None, Revision::MAX), |page| (page.kvs.into_iter().next(), page.revision));
        *read.found.get_mut(side) = kv;
        if side == Side::Primary {
            read.read_at = PrimaryRevision(revision);
            if revision != Revision::MAX {
                self.newest_page = self.newest_page.max(PrimaryRevision(revision));
            }
        }
        read.responses += 1;
        if read.responses != 2 {
            return Ok(());
        }
        self.owners.due -= 1;
        let Sides { primary: Some(kv), standby } = std::mem::take(&mut read.found) else { return Ok(()) };
        let equal = standby.as_ref().is_some_and(|standby| standby.value == kv.value);
        let ValueAction::Write(Some(header)) = shared.classifier().classify_value(&kv)? else { return Ok(()) };
        read.handled_revision = PrimaryRevision(kv.mod_revision);
        read.uid = header.uid.clone();
        if !equal {
            shared.loss_counter().on_overwrite(&kv, standby.as_ref())?;
            shared.loss_counter().on_waiting_replaced(&kv)?;
            self.families.buffer(member_of(&kv, &header, content::owners(&header)));
        }
        self.findings.update_newest(&kv.key, PrimaryRevision(kv.mod_revision), Some(&kv.value));
        Ok(())
    }
}

/// The possible keys of an owner in the unread pages.
fn keys_ahead(scope: &Scope, kinds: &Kinds, walk: &Walk, unbuffered: &UnbufferedOwner) -> Vec<Bytes> {
    let candidates = kinds.keys_of(scope, &unbuffered.owner, &unbuffered.dependent);
    candidates.into_iter().filter(|key| walk.is_pending(key) && scope.in_scope(key)).collect()
}

fn put(member: &Member) -> Write {
    Write::Put { key: member.key.clone(), value: member.value.clone() }
}
