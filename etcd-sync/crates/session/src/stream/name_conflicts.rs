//! Name conflicts. The standby's controllers may create an object with the same name as the primary's, and do so first.
//! If it were overwritten, watchers would see an update, and the garbage collector would keep the pods of the old UID
//! running. So the local object is deleted, and the primary's is created in the next revision.

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Compare, Page};
use etcd_sync_core::link::foreign::header;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::object::Header;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;

use crate::batch::{Batch, Write};
use crate::commit::{Changes, Committer};
use crate::context::Context;
use crate::flight::Purpose;
use crate::output::{Output, ReadFor};
use crate::standby::StandbyState;
use crate::{Ended, Note, ReadFailure};

/// Resources that controllers create and that own pods. Never add CRDs or namespaces here, because deleting one also
/// deletes its contents.
const RESOURCES: [&str; 2] = ["jobs", "replicasets"];

/// After this many deletions of a conflicting object, it is overwritten instead.
const DELETIONS_PER_KEY_MAX: u32 = 2;

/// etcd allows 128 compares, and the fence uses three.
const EXPECTED_ABSENT_MAX: usize = 125;

/// Tracks the keys that must be absent on the standby when the current batch creates them.
#[derive(Debug, Default)]
pub(crate) struct NameConflicts {
    /// Queued creations on the primary, in order.
    creations: VecDeque<(PrimaryRevision, Bytes)>,
    /// A copy queued the changes up to this revision, and did not record which are creations.
    unknown_until: PrimaryRevision,
    /// Keys that the batch writes only if they are absent.
    expected_absent: BTreeMap<Bytes, NewObject>,
    reads_due: usize,
    /// Key and `create_revision` of each conflicting object.
    found: Vec<(Bytes, StandbyRevision)>,
    /// The batch was refused, and no conflicting object has been found yet.
    is_unexplained: bool,
    is_clearing: bool,
    /// The batch in flight, kept for a retry.
    sent: Option<Batch>,
}

#[derive(Debug)]
struct NewObject {
    /// UID of the primary's object.
    uid: String,
    /// Number of conflicting objects deleted so far.
    times: u32,
}

/// Whether a batch can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchReadiness {
    Ready,
    /// Reads or events of the standby are pending.
    Pending,
    /// A transaction that deletes the conflicting objects is in flight.
    Clearing,
}

/// Whether a key belongs to one of [`RESOURCES`].
fn can_conflict(scope: &Scope, key: &[u8]) -> bool {
    let object = scope.object_key(key);
    object.is_some_and(|object| object.group.is_none() && RESOURCES.contains(&object.resource))
}

impl NameConflicts {
    /// Creates the tracker. `queued` is the last revision that was queued before streaming started.
    pub(super) fn new(queued: PrimaryRevision) -> Self {
        NameConflicts { unknown_until: queued, ..NameConflicts::default() }
    }

    pub(super) fn on_created(&mut self, scope: &Scope, key: &Bytes, revision: PrimaryRevision) {
        if can_conflict(scope, key) {
            self.creations.push_back((revision, key.clone()));
        }
    }

    /// Whether no queued change can create a conflicting key.
    pub(super) fn has_no_queued_creations(&self, standby: &StandbyState) -> bool {
        self.creations.is_empty() && standby.checkpoint.revision > self.unknown_until
    }

    /// Whether conflicts are being removed. The batch must then follow immediately.
    pub(super) fn is_clearing(&self) -> bool {
        self.is_clearing
    }

    /// Selects the keys of a new batch that must be absent on the standby, and reads those that may already have a conflict.
    pub(super) fn on_taken(&mut self, ctx: &Context, standby: &StandbyState, out: &mut Output, batch: &Batch) {
        self.expected_absent.clear();
        let mut created = HashSet::new();
        while self.creations.front().is_some_and(|(revision, _)| *revision <= batch.revision) {
            created.extend(self.creations.pop_front().map(|(_, key)| key));
        }
        let mut suspects = Vec::new();
        for write in &batch.writes {
            let Write::Put { key, value } = write else { continue };
            let is_suspect = standby.may_have_other_object(key) || batch.revision <= self.unknown_until;
            let must_read = is_suspect && can_conflict(&ctx.scope, key);
            if !(created.remove(key) || must_read) || self.expected_absent.len() == EXPECTED_ABSENT_MAX {
                continue;
            }
            let Some(Header { uid, .. }) = header(&ctx.config.keyring, key, value) else { continue };
            self.expected_absent.insert(key.clone(), NewObject { uid, times: 0 });
            suspects.extend(must_read.then(|| key.clone()));
        }
        if batch.offset > 0 {
            // The remaining creations of this revision are in the next batch.
            created.into_iter().for_each(|key| self.creations.push_front((batch.revision, key)));
        }
        self.read_keys(ctx, out, suspects);
    }

    /// Reads these keys on the standby.
    fn read_keys(&mut self, ctx: &Context, out: &mut Output, keys: Vec<Bytes>) {
        self.reads_due += keys.len();
        self.is_clearing = !keys.is_empty();
        for key in keys {
            out.read_key(ctx, Side::Standby, key.clone(), ReadFor::NameConflict(key));
        }
    }

    /// Handles the standby's value of a key that was expected to be absent.
    pub(crate) fn on_read(
        &mut self,
        ctx: &Context,
        out: &mut Output,
        key: &Bytes,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        self.reads_due = self.reads_due.saturating_sub(1);
        let found = result.ok().and_then(|page| page.kvs.into_iter().next());
        if let (Some(found), Some(object)) = (found, self.expected_absent.get_mut(key)) {
            self.is_unexplained = false;
            let other = header(&ctx.config.keyring, key, &found.value).filter(|header| header.uid != object.uid);
            let is_deletable = other.as_ref().is_some_and(|header| header.finalizers.is_empty());
            if is_deletable && object.times < DELETIONS_PER_KEY_MAX {
                object.times += 1;
                self.found.push((key.clone(), StandbyRevision(found.create_revision)));
            } else {
                // Drop the condition: the object is already the primary's, or has to be overwritten.
                if other.is_some() {
                    out.note(Note::OverwroteNameConflict { key: key.clone() });
                }
                self.expected_absent.remove(key);
            }
        }
        if self.reads_due == 0 && std::mem::take(&mut self.is_unexplained) {
            return Err(Ended::CHECKPOINT_MOVED);
        }
        Ok(())
    }

    /// Deletes the conflicting objects. Requires that no commit is in flight.
    pub(super) fn clear(&mut self, committer: &mut Committer<'_>) -> BatchReadiness {
        if self.reads_due > 0 {
            return BatchReadiness::Pending;
        }
        if self.found.is_empty() {
            return BatchReadiness::Ready;
        }
        let mut changes = Changes { purpose: Purpose::DeleteConflicts, ..Changes::default() };
        for (key, revision) in self.found.drain(..) {
            changes.compares.push(Compare::CreateRevision { key: key.clone(), revision: revision.get() });
            // A damaged key had a copy, so the standby lacks an object until the batch follows.
            if let Some(damage) = committer.standby.repairs.damage(&key) {
                changes.ops.extend(committer.standby.record_deletion_op(committer.ctx, &key, damage.times));
            }
            changes.writes.push(Write::Delete { key });
        }
        committer.commit_writes(changes);
        BatchReadiness::Clearing
    }

    /// Records that the batch is being sent, and returns its compares.
    pub(super) fn on_sent(&mut self, batch: &Batch) -> Vec<Compare> {
        self.is_clearing = false;
        let compares: Vec<Compare> = self.expected_absent.keys().map(|key| Compare::absent(key.clone())).collect();
        self.sent = (!compares.is_empty()).then(|| batch.clone());
        compares
    }

    /// Returns a refused batch for a retry, and reads the keys that it expects to be absent to find the conflict.
    pub(super) fn on_refused(&mut self, ctx: &Context, out: &mut Output) -> Option<Batch> {
        self.is_unexplained = true;
        self.reread_expected_absent(ctx, out);
        self.sent.take()
    }

    /// Reads the keys that were expected to be absent again, because they have changed.
    pub(crate) fn reread_expected_absent(&mut self, ctx: &Context, out: &mut Output) {
        let keys = self.expected_absent.keys().cloned().collect();
        self.read_keys(ctx, out, keys);
    }

    pub(crate) fn on_applied(&mut self) {
        self.sent = None;
        self.is_clearing = false;
        self.expected_absent.clear();
    }
}
