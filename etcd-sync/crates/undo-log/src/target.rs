//! Finds the primary's revision for a time.
//!
//! etcd has no timestamps. A change was made after the leader last saw the primary without it, and before the leader
//! applied it. The second time decides, so a moment never includes a change that was made later.

use common_text::{UnixMs, moment};
use etcd_sync_core::revision::PrimaryRevision;

use crate::log::{REPLAY_BYTES_MAX, UndoLog};
use crate::moment::Moment;
use crate::segment::Unreadable;
use crate::span::Ending;

/// A time is refused if the next change may have been made more than this long before it. The leader reads the primary's
/// revision every second.
const UNCERTAINTY_MAX_MS: u64 = 2_000;

/// The moment that an operator asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Time(UnixMs),
    Revision(PrimaryRevision),
}

/// The reason why a moment cannot be reconstructed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreachable {
    #[error("{asked} is before the undo log begins. The earliest moment is --to revision:{} ({})", earliest.revision, moment(earliest.at_ms))]
    TooEarly { asked: Target, earliest: Moment },
    #[error("the standby has not applied revision {asked}. The latest moment is --to revision:{latest}")]
    NotApplied { asked: PrimaryRevision, latest: PrimaryRevision },
    #[error(
        "{} is inside a backlog: the changes after revision {} reached the standby at {}, and etcd does not record when \
         they were made. Find the revision with `etcd-sync rewind list`, and pass --to revision:N",
        moment(*asked_ms), before.revision, moment(*applied_ms)
    )]
    InBacklog { asked_ms: UnixMs, before: Moment, applied_ms: UnixMs },
    #[error(
        "{} is after the last moment that the standby is known to have, and the primary may have changed in between. \
         For the standby's latest values, pass --to revision:{} ({})",
        moment(*asked_ms), latest.revision, moment(latest.at_ms)
    )]
    TooLate { asked_ms: UnixMs, latest: Moment },
    #[error(
        "{} occurs twice in the undo log, because the leader's clock went back. Find the revision with `etcd-sync rewind \
         list`, and pass --to revision:N",
        moment(*asked_ms)
    )]
    ClockWentBack { asked_ms: UnixMs },
    #[error(
        "the values to restore take more than {} MiB. Choose a later moment",
        REPLAY_BYTES_MAX >> 20
    )]
    TooLarge,
    #[error(
        "{asked} is not recorded, because {ending}. The last moment before that is --to revision:{} ({})",
        before.revision, moment(before.at_ms)
    )]
    InGap { asked: Target, before: Moment, ending: Ending },
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
}

impl UndoLog {
    /// Returns the exact revision of a target, with the time of the last change up to that revision.
    pub fn resolve(&self, target: Target) -> Result<Moment, Unreachable> {
        let revision = match target {
            Target::Revision(asked) if asked > self.latest => {
                return Err(Unreachable::NotApplied { asked, latest: self.latest });
            }
            Target::Revision(revision) => revision,
            Target::Time(asked_ms) => self.revision_at(asked_ms)?.min(self.latest),
        };
        if revision < self.earliest.revision {
            return Err(Unreachable::TooEarly { asked: target, earliest: self.earliest });
        }
        let mut at_ms = self.earliest.at_ms;
        self.for_each_commit(|commit| {
            if commit.changes().next().is_some_and(|first| PrimaryRevision(first.revision) <= revision) {
                at_ms = UnixMs(commit.at_ms);
            }
        })?;
        Ok(Moment { revision, at_ms })
    }

    fn revision_at(&self, asked_ms: UnixMs) -> Result<PrimaryRevision, Unreachable> {
        let mut before = self.earliest;
        let mut next = None;
        let mut went_back = false;
        self.for_each_commit(|commit| {
            let Some(last) = commit.changes().next_back() else { return };
            // No moment lies inside a resync.
            if commit.is_resync {
                return;
            }
            if UnixMs(commit.at_ms) > asked_ms {
                next.get_or_insert((commit.after_ms, commit.at_ms));
            } else {
                went_back |= next.is_some();
                before = Moment { revision: PrimaryRevision(last.revision), at_ms: UnixMs(commit.at_ms) };
            }
        })?;
        let latest = Moment { revision: self.latest, at_ms: self.complete_ms.max(before.at_ms) };
        match next {
            _ if asked_ms < self.earliest.at_ms => {
                Err(Unreachable::TooEarly { asked: Target::Time(asked_ms), earliest: self.earliest })
            }
            _ if went_back => Err(Unreachable::ClockWentBack { asked_ms }),
            Some((after_ms, applied_ms)) if UnixMs(after_ms + UNCERTAINTY_MAX_MS) < asked_ms => {
                Err(Unreachable::InBacklog { asked_ms, before, applied_ms: UnixMs(applied_ms) })
            }
            None if latest.at_ms + UNCERTAINTY_MAX_MS < asked_ms => Err(Unreachable::TooLate { asked_ms, latest }),
            _ => Ok(before.revision),
        }
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Target::Time(at_ms) => f.write_str(&moment(*at_ms)),
            Target::Revision(revision) => write!(f, "revision {revision}"),
        }
    }
}
