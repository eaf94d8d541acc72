//! Looks up the origin of surplus keys in the standby's history, if the ledger does not cover them.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, successor};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::provenance::{HistoryRead, OriginLookup};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::StandbyRevision;

use super::Sweeping;
use crate::context::Context;
use crate::output::{Output, ReadFor};
use crate::shared::Shared;
use crate::{Note, ReadFailure};

impl Sweeping {
    /// Checks the synchronizer's recorded revisions first, which survive compaction. Otherwise queues a read of the
    /// history. If nothing is left to read, the key is local.
    pub(super) fn resolve_origin(&mut self, shared: &mut Shared, mut lookup: OriginLookup) {
        if lookup.revisions.iter().any(|&revision| shared.standby.origins.own.contains(revision)) {
            return self.on_synchronized(shared, lookup);
        }
        let version = |lookup: &mut OriginLookup| {
            Some(HistoryRead::Version(lookup.key.clone(), lookup.earlier_version_at.take()?))
        };
        match lookup.revisions.pop().map(HistoryRead::Marks).or_else(|| version(&mut lookup)) {
            Some(read) => self.lookups.entry(read).or_default().push(lookup),
            None => keep_as_local(shared, lookup),
        }
    }

    /// Continues the lookups that wait for a read. An error means that the revision is compacted.
    pub(crate) fn on_history(&mut self, shared: &mut Shared, read: &HistoryRead, result: Result<Page, ReadFailure>) {
        let found: Vec<StandbyRevision> =
            result.iter().flat_map(|page| &page.kvs).map(|kv| StandbyRevision(kv.mod_revision)).collect();
        for mut lookup in self.lookups.remove(read).unwrap_or_default() {
            match (read, found.first()) {
                (HistoryRead::Marks(revision), _) if found.contains(revision) => {
                    self.on_synchronized(shared, lookup);
                    continue;
                }
                // A compacted earlier version does not make the origin unknown, because most such keys are local.
                (HistoryRead::Marks(_), _) => lookup.compacted |= result.is_err() && lookup.earlier_versions == 0,
                (HistoryRead::Version(..), Some(&revision)) => {
                    shared.standby.origins.revision_bounds.add_earlier_version(&mut lookup, revision);
                }
                (HistoryRead::Version(..), None) => {}
            }
            self.resolve_origin(shared, lookup);
        }
    }

    fn on_synchronized(&mut self, shared: &Shared, lookup: OriginLookup) {
        self.queue_deletion(&shared.loss_policy(), lookup.key, lookup.create_revision, lookup.mod_revision);
    }
}

fn keep_as_local(shared: &mut Shared, lookup: OriginLookup) {
    if lookup.compacted {
        shared.out.stats.unknown_origin += 1;
        shared.standby.origins.unknown.insert(Bytes::copy_from_slice(&lookup.key));
        shared.out.note(Note::UnknownOrigin { key: lookup.key.clone() });
    }
    // Also record keys of unknown origin, or the next sweep would classify them as synchronized by their age.
    shared.standby.ledger.add(lookup.key, StandbyRevision::ZERO, StandbyRevision::ZERO);
}

pub(super) fn read_history(ctx: &Context, out: &mut Output, read: HistoryRead) {
    let request = match &read {
        HistoryRead::Marks(revision) => {
            let checkpoint = ctx.fence.keys.checkpoint.clone();
            let copied = ctx.fence.keys.copied.clone();
            let (first, last) = if checkpoint < copied { (checkpoint, copied) } else { (copied, checkpoint) };
            let range = KeyRange { start: first, end: successor(&last) };
            ReadRange { range, limit: 0, keys_only: true, revision: revision.get() }
        }
        HistoryRead::Version(key, revision) => ReadRange::single(key.clone(), true, revision.get()),
    };
    out.read(ctx, Side::Standby, request, ReadFor::History(read));
}
