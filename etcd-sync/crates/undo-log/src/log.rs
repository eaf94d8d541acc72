//! One span of the undo log, as a command reads it.

use common_text::UnixMs;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_core::revision::PrimaryRevision;

use crate::blob::Blob;
use crate::entry::Commit;
use crate::moment::Moment;
use crate::segment::{Segment, Unreadable};

/// Maximum size of the values that a replay keeps.
pub const REPLAY_BYTES_MAX: usize = 1 << 30;

/// The changes from the earliest reachable moment up to the standby's checkpoint.
#[derive(Clone)]
pub struct UndoLog {
    pub earliest: Moment,
    /// The last revision of the primary that the standby has applied completely.
    pub latest: PrimaryRevision,
    /// The last time at which the primary is known to have had no later change.
    pub complete_ms: UnixMs,
    /// The revision of the changes that a resync has applied after `latest`. 0 if there are none.
    pub resync_revision: PrimaryRevision,
    /// The compressed segments, oldest first.
    pub segments: Vec<Blob>,
}

impl UndoLog {
    /// The value of [`UndoLog::complete_ms`] for the checkpoint's position and the leader's last contact with the primary.
    pub fn complete_until(applied: Moment, contact: Option<&PrimaryContact>) -> UnixMs {
        match contact {
            Some(contact) if contact.revision <= applied.revision => contact.at_ms,
            // Revisions out of scope move the checkpoint late, and repairs write it without the primary, so both times count.
            Some(contact) if !contact.stalled => contact.at_ms.min(applied.at_ms),
            _ => UnixMs::ZERO,
        }
    }

    /// Passes each commit to `each`, oldest first. Only one segment is in memory at a time.
    pub fn for_each_commit(&self, mut each: impl FnMut(Commit)) -> Result<(), Unreadable> {
        for segment in &self.segments {
            for mut commit in Segment::load(segment)? {
                if commit.is_resync {
                    commit.entries.iter_mut().for_each(|entry| entry.revision = self.resync_revision.get());
                }
                each(commit);
            }
        }
        Ok(())
    }
}
