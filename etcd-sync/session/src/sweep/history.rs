//! Surplus keys that the record of local keys cannot know of: whose they are is asked of the standby's history.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, successor};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::provenance::{Question, revision_is_ours};
use etcd_sync_core::link::side::Side;

use super::Sweeping;
use crate::context::Context;
use crate::losses::LossPolicy;
use crate::output::{Output, ReadFor};
use crate::shared::Shared;
use crate::{Note, ReadFailure};

impl Sweeping {
    /// The checkpoint knows our last revisions also when they are compacted; the others are read.
    pub(super) fn ask(&mut self, policy: &LossPolicy<'_>, question: Question) {
        if question.ask.iter().any(|&revision| policy.standby.origins.own.holds(revision)) {
            self.doom(policy, question.key, question.create_revision, question.mod_revision);
        } else {
            self.queue(question);
        }
    }

    /// Queues the next thing to read; gives the question back when there is none.
    fn queue(&mut self, mut question: Question) -> Option<Question> {
        let Some(next) = question.ask.pop() else { return Some(question) };
        self.questions.entry(next).or_default().push(question);
        None
    }

    /// The marks at a past revision of the standby, or the news that it is compacted.
    pub(crate) fn on_marks(&mut self, shared: &mut Shared, revision: Revision, result: Result<Page, ReadFailure>) {
        let ours = result.as_ref().is_ok_and(|page| {
            let marks: Vec<_> = page.kvs.iter().map(|kv| kv.mod_revision).collect();
            revision_is_ours(revision, &marks)
        });
        for mut question in self.questions.remove(&revision).unwrap_or_default() {
            question.compacted |= result.is_err();
            if ours {
                let Question { key, create_revision, mod_revision, .. } = question;
                self.doom(&shared.loss_policy(), key, create_revision, mod_revision);
            } else if let Some(question) = self.queue(question) {
                if question.compacted {
                    shared.out.stats.unknown_origin += 1;
                    shared.standby.origins.unknown.insert(Bytes::copy_from_slice(&question.key));
                    shared.out.note(Note::UnknownOrigin { key: question.key.clone() });
                }
                // Also what nobody knows goes on record: the next sweep would take it for ours by its age.
                shared.standby.ledger.add(question.key, 0, 0);
            }
        }
    }
}

/// Reads our marks as they were at a revision of the standby.
pub(super) fn read_marks(ctx: &Context, out: &mut Output, revision: Revision) {
    let (checkpoint, copied) = (ctx.fence.keys.checkpoint.clone(), ctx.fence.keys.copied.clone());
    let (first, last) = if checkpoint < copied { (checkpoint, copied) } else { (copied, checkpoint) };
    let range = KeyRange { start: first, end: successor(&last) };
    let request = ReadRange { range, limit: 0, keys_only: true, revision };
    out.read(ctx, Side::Standby, request, ReadFor::Marks(revision));
}
