//! Namesakes: the standby's own controllers make what the primary's make, often under the same name, and sometimes first. Put over such an
//! object, the primary's would be an update for every watcher, and the garbage collector would go on believing in the old UID: its pods
//! run on without an owner. So the old one is deleted, and the primary's is created at once in the next revision.

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Compare, Page, ReadRange};
use etcd_sync_core::link::foreign::header;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::Scope;

use crate::batch::{Batch, Write};
use crate::commit::{Changes, Committer};
use crate::context::Context;
use crate::flight::Purpose;
use crate::output::{Output, ReadFor};
use crate::standby::StandbyState;
use crate::{Ended, Note, ReadFailure};

/// What controllers make, and what owns pods. Never anything that contains other objects: CRDs, namespaces.
const RESOURCES: [&str; 2] = ["jobs", "replicasets"];

/// So often the namesake of a key is deleted before the primary's object is put over it after all.
const ROUNDS_MAX: u32 = 2;

/// etcd takes 128 compares, and the fence has three.
const GUARDED_MAX: usize = 125;

/// What must not be on the standby when the batch whose turn it is puts it.
#[derive(Debug, Default)]
pub(crate) struct Namesakes {
    /// Creations on the primary that wait for their batch, in their order.
    born: VecDeque<(Revision, Bytes)>,
    /// Of changes up to here it is not known whether they create their key: a copy has queued them.
    unknown_until: Revision,
    /// Keys that the batch puts only where none is.
    guarded: BTreeMap<Bytes, Guarded>,
    reads_due: usize,
    /// What is in the way: its key and its creation.
    found: Vec<(Bytes, Revision)>,
    /// The batch was refused, and nothing in the way explains it yet.
    is_unexplained: bool,
    is_clearing: bool,
    /// The batch under way, in case that it is refused.
    sent: Option<Batch>,
}

#[derive(Debug)]
struct Guarded {
    /// Of the primary's object.
    uid: String,
    /// How often another one was deleted for it.
    times: u32,
}

/// What a batch must wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Free,
    /// Answers are still to come.
    Asked,
    /// A transaction that frees it was sent.
    Clearing,
}

/// Whether a key is of a kind that has namesakes.
fn has_namesakes(scope: &Scope, key: &[u8]) -> bool {
    let object = scope.split(key).and_then(|(_, relative)| ObjectKey::parse(relative));
    object.is_some_and(|object| object.group.is_none() && RESOURCES.contains(&object.resource))
}

impl Namesakes {
    /// Changes up to `queued` were taken from the primary before.
    pub(super) fn new(queued: Revision) -> Self {
        Namesakes { unknown_until: queued, ..Namesakes::default() }
    }

    /// The primary has created a key.
    pub(super) fn on_created(&mut self, scope: &Scope, key: &Bytes, revision: Revision) {
        if has_namesakes(scope, key) {
            self.born.push_back((revision, key.clone()));
        }
    }

    /// Whether no change that waits for its batch creates such a key.
    pub(super) fn expects_none(&self, standby: &StandbyState) -> bool {
        self.born.is_empty() && standby.checkpoint.revision > self.unknown_until
    }

    /// Whether something is being taken out of the way, and the batch follows at once.
    pub(super) fn is_clearing(&self) -> bool {
        self.is_clearing
    }

    /// The next batch was taken from the queue: what of it must find no other object.
    pub(super) fn on_taken(&mut self, ctx: &Context, standby: &StandbyState, out: &mut Output, batch: &Batch) {
        self.guarded.clear();
        let mut born = HashSet::new();
        while self.born.front().is_some_and(|(revision, _)| *revision <= batch.revision) {
            born.extend(self.born.pop_front().map(|(_, key)| key));
        }
        let mut suspects = Vec::new();
        for write in &batch.writes {
            let Write::Put { key, value } = write else { continue };
            let is_suspect = standby.may_hold_another(key) || batch.revision <= self.unknown_until;
            let must_look = is_suspect && has_namesakes(&ctx.scope, key);
            if !(born.remove(key) || must_look) || self.guarded.len() == GUARDED_MAX {
                continue;
            }
            let Some(Header { uid, .. }) = header(&ctx.config.keyring, key, value) else { continue };
            self.guarded.insert(key.clone(), Guarded { uid, times: 0 });
            suspects.extend(must_look.then(|| key.clone()));
        }
        if batch.offset > 0 {
            // The rest of that revision is still to come.
            born.into_iter().for_each(|key| self.born.push_front((batch.revision, key)));
        }
        self.look_at(ctx, out, suspects);
    }

    /// Reads what the standby has under these keys.
    fn look_at(&mut self, ctx: &Context, out: &mut Output, keys: Vec<Bytes>) {
        self.reads_due += keys.len();
        self.is_clearing = !keys.is_empty();
        for key in keys {
            let request = ReadRange::single(key.clone(), false, 0);
            out.read(ctx, Side::Standby, request, ReadFor::Namesake(key));
        }
    }

    /// What the standby has under a guarded key.
    pub(crate) fn on_read(
        &mut self,
        ctx: &Context,
        out: &mut Output,
        key: &Bytes,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        self.reads_due = self.reads_due.saturating_sub(1);
        let found = result.ok().and_then(|page| page.kvs.into_iter().next());
        if let (Some(found), Some(guarded)) = (found, self.guarded.get_mut(key)) {
            self.is_unexplained = false;
            let other = header(&ctx.config.keyring, key, &found.value).filter(|header| header.uid != guarded.uid);
            let is_free = other.as_ref().is_some_and(|header| header.finalizers.is_empty());
            if is_free && guarded.times < ROUNDS_MAX {
                guarded.times += 1;
                self.found.push((key.clone(), found.create_revision));
            } else {
                // Ours already, or it is put over what is there.
                if other.is_some() {
                    out.note(Note::OverwroteNamesake { key: key.clone() });
                }
                self.guarded.remove(key);
            }
        }
        if self.reads_due == 0 && std::mem::take(&mut self.is_unexplained) {
            return Err(Ended::CHECKPOINT_MOVED);
        }
        Ok(())
    }

    /// Takes out of the way what is in it. Only while nothing is under way.
    pub(super) fn clear(&mut self, committer: &mut Committer<'_>) -> Way {
        if self.reads_due > 0 {
            return Way::Asked;
        }
        if self.found.is_empty() {
            return Way::Free;
        }
        let mut changes = Changes { purpose: Purpose::Clear, ..Changes::default() };
        for (key, revision) in self.found.drain(..) {
            changes.compares.push(Compare::CreateRevision { key: key.clone(), revision });
            changes.writes.push(Write::Delete { key });
        }
        committer.commit_writes(changes);
        Way::Clearing
    }

    /// The batch is sent now: what its transaction compares.
    pub(super) fn on_sent(&mut self, batch: &Batch) -> Vec<Compare> {
        self.is_clearing = false;
        let compares: Vec<Compare> =
            self.guarded.keys().map(|key| Compare::CreateRevision { key: key.clone(), revision: 0 }).collect();
        self.sent = (!compares.is_empty()).then(|| batch.clone());
        compares
    }

    /// The batch under way was refused, as it seems because something is there by now: it is given back.
    pub(super) fn on_refused(&mut self, ctx: &Context, out: &mut Output) -> Option<Batch> {
        self.is_unexplained = true;
        self.look_again(ctx, out);
        self.sent.take()
    }

    /// What was to be deleted has changed meanwhile, or gone.
    pub(crate) fn look_again(&mut self, ctx: &Context, out: &mut Output) {
        let keys = self.guarded.keys().cloned().collect();
        self.look_at(ctx, out, keys);
    }

    /// The batch was applied.
    pub(crate) fn on_applied(&mut self) {
        (self.sent, self.is_clearing) = (None, false);
        self.guarded.clear();
    }
}
