//! The band: revisions of a standby far above the primary's. A client that comes from the primary with a revision of that one is told
//! that it is too old, and lists again. Without the band it goes on with what it knows, and gets no error.
//!
//! The standby gets there by a restore from its own data with `--bump-revision`. A mark written before it tells the synchronizer that
//! this restore is no step back to an old backup.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::question::ACCEPTANCE_MS;
use super::state::BadRecord;
use crate::etcd::kv::Revision;

/// The width of a band: 63 years of 500 writes a second.
pub const BAND: Revision = 1_000_000_000_000;

/// Whether a cluster at revision `standby` tells every client of one at `primary` that its revision is too old. Half of the band is left
/// to what the standby has written since.
pub fn is_above(standby: Revision, primary: Revision) -> bool {
    standby - primary >= BAND / 2
}

/// By how much a standby's revision is to be raised: whole bands.
pub fn bump(standby: Revision, primary: Revision) -> Revision {
    let missing = primary + BAND / 2 - standby;
    (missing + BAND - 1).div_euclid(BAND).max(1) * BAND
}

/// The mark of a restore that is to come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BandMark {
    /// [`BandMark::FORMAT`].
    pub format: u32,
    /// The standby's revision when it was written.
    pub revision: Revision,
    /// By how much the restore raises it.
    pub bump: Revision,
    /// When it was written, in Unix milliseconds.
    pub at_ms: u64,
}

impl BandMark {
    /// The format this program reads and writes.
    pub const FORMAT: u32 = 1;

    /// The value written to etcd.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("it has only plain fields").into()
    }

    /// Reads a value from etcd.
    ///
    /// # Errors
    /// It is none, or another version's.
    pub fn decode(value: &[u8]) -> Result<Self, BadRecord> {
        BadRecord::decode("marker of the revision bump", Self::FORMAT, value)
    }

    /// Whether a standby at `revision` was restored as the mark says: raised once by its bump, from data not older than the mark. A
    /// backup from before the mark does not hold it; one from after it is void with the mark, an hour later.
    pub fn explains(&self, revision: Revision, now_ms: u64) -> bool {
        let written = revision - self.bump - self.revision;
        (0..BAND / 2).contains(&written) && self.is_good(now_ms)
    }

    /// Whether the restore may still come.
    pub fn is_good(&self, now_ms: u64) -> bool {
        now_ms < self.at_ms.saturating_add(ACCEPTANCE_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_little_above_is_no_band() {
        assert!(!is_above(203, 5_000) && !is_above(9_000, 5_000) && is_above(BAND + 203, 5_000));
        assert!(!is_above(5_000, BAND + 203), "the way back");
        assert!(!is_above(BAND + 9_000, BAND + 203));
    }

    #[test]
    fn the_smallest_bump_of_whole_bands_leads_into_the_band() {
        for (standby, primary, bands) in [(203, 5_000, 1), (5_000, BAND + 203, 2), (BAND + 9_000, BAND + 203, 1)] {
            let bump = bump(standby, primary);
            assert_eq!(bump, bands * BAND, "{standby} above {primary}");
            assert!(is_above(standby + bump, primary));
        }
        assert_eq!(bump(5 * BAND, 7), BAND, "never none");
    }

    #[test]
    fn only_the_restore_that_was_prepared_is_explained() {
        let mark = BandMark { format: BandMark::FORMAT, revision: 203, bump: BAND, at_ms: 1_000 };
        assert_eq!(BandMark::decode(&mark.encode()), Ok(mark.clone()));
        assert!(mark.explains(BAND + 203, 1_000) && mark.explains(BAND + 900, 2_000));
        assert!(!mark.explains(BAND + 202, 1_000), "data older than the mark");
        assert!(!mark.explains(900, 1_000), "restored without the bump");
        assert!(!mark.explains(2 * BAND + 203, 1_000), "raised twice");
        assert!(!mark.explains(BAND + 203, 1_000 + ACCEPTANCE_MS), "too late");
    }
}
