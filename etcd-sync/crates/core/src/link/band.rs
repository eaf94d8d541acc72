//! The revision band: the standby's revisions are kept far above the primary's. After a switch, a client that still has
//! a revision of the primary gets a "too old" error and lists again. Without the band, it would silently keep a stale
//! cache.
//!
//! The standby enters the band by restoring its own data with `--bump-revision`. A marker written beforehand lets the
//! synchronizer distinguish this restore from a rollback to an old backup.

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::approval::APPROVAL_TTL_MS;
use crate::etcd::kv::Revision;
use crate::revision::{PrimaryRevision, StandbyRevision};
use crate::versioned_record;

/// The number of revisions in a band. At 500 writes per second, a band lasts 63 years.
pub const BAND: Revision = 1_000_000_000_000;

/// Whether the standby is at least half a band ahead, and so rejects every revision of the primary as too old.
pub fn is_above(standby: StandbyRevision, primary: PrimaryRevision) -> bool {
    standby.get() - primary.get() >= BAND / 2
}

/// The value for `--bump-revision`, in whole bands.
pub fn bump(standby: StandbyRevision, primary: PrimaryRevision) -> Revision {
    let missing = primary.get() + BAND / 2 - standby.get();
    (missing + BAND - 1).div_euclid(BAND).max(1) * BAND
}

/// Marker that announces a restore with a revision bump.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BandMark {
    pub format: u32,
    /// The standby's revision when the marker was written.
    pub revision: StandbyRevision,
    pub bump: Revision,
    /// Time of writing.
    pub at_ms: UnixMs,
}

versioned_record!(BandMark, name: "marker of the revision bump", format: 1);

impl BandMark {
    /// Whether a standby at `revision` was restored as announced: bumped once, from data no older than the marker. An
    /// older backup lacks the marker, and a newer one is accepted only until the marker expires after an hour.
    pub fn matches_restore(&self, revision: StandbyRevision, now_ms: UnixMs) -> bool {
        let written = revision - self.bump - self.revision;
        (0..BAND / 2).contains(&written) && self.is_valid_at(now_ms)
    }

    /// Whether the marker has not expired.
    pub fn is_valid_at(&self, now_ms: UnixMs) -> bool {
        now_ms < self.at_ms + APPROVAL_TTL_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_revision_lead_does_not_put_the_standby_in_a_higher_band() {
        assert!(
            !is_above(StandbyRevision(203), PrimaryRevision(5_000))
                && !is_above(StandbyRevision(9_000), PrimaryRevision(5_000))
                && is_above(StandbyRevision(BAND + 203), PrimaryRevision(5_000))
        );
        assert!(!is_above(StandbyRevision(5_000), PrimaryRevision(BAND + 203)), "the way back");
        assert!(!is_above(StandbyRevision(BAND + 9_000), PrimaryRevision(BAND + 203)));
    }

    #[test]
    fn revision_bump_is_the_least_band_multiple_that_puts_standby_ahead() {
        for (standby, primary, bands) in [(203, 5_000, 1), (5_000, BAND + 203, 2), (BAND + 9_000, BAND + 203, 1)] {
            let bump = bump(StandbyRevision(standby), PrimaryRevision(primary));
            assert_eq!(bump, bands * BAND, "{standby} above {primary}");
            assert!(is_above(StandbyRevision(standby + bump), PrimaryRevision(primary)));
        }
        assert_eq!(bump(StandbyRevision(5 * BAND), PrimaryRevision(7)), BAND, "never none");
    }

    #[test]
    fn marker_matches_only_the_announced_restore() {
        let mark =
            BandMark { format: BandMark::FORMAT, revision: StandbyRevision(203), bump: BAND, at_ms: UnixMs(1_000) };
        assert_eq!(BandMark::decode(&mark.encode()), Ok(mark.clone()));
        assert!(
            mark.matches_restore(StandbyRevision(BAND + 203), UnixMs(1_000))
                && mark.matches_restore(StandbyRevision(BAND + 900), UnixMs(2_000))
        );
        assert!(!mark.matches_restore(StandbyRevision(BAND + 202), UnixMs(1_000)), "data older than the mark");
        assert!(!mark.matches_restore(StandbyRevision(900), UnixMs(1_000)), "restored without the bump");
        assert!(!mark.matches_restore(StandbyRevision(2 * BAND + 203), UnixMs(1_000)), "raised twice");
        assert!(!mark.matches_restore(StandbyRevision(BAND + 203), UnixMs(1_000 + APPROVAL_TTL_MS)), "too late");
    }
}
