//! Format versions of a link's state. The checkpoint names the format of all the link's keys. Each replica announces
//! the newest format that it reads in its election key. See docs/development/design.md.

/// The original format, in which every change up to the checkpoint is applied.
pub const FIRST: u32 = 1;

/// Adds [paused kinds](super::paused), whose changes are skipped. An older program would resume and never copy them.
pub const PAUSED_KINDS: u32 = 2;

/// Adds pauses for resources that the standby cannot decrypt. Their deletions are skipped too.
pub const UNREADABLE_KINDS: u32 = 3;

/// The format while a failover rewinds the standby. Earlier releases refuse it, so they neither replicate nor promote.
pub const REWINDING: u32 = 4;
/// The format while the standby may have [holds](super::holds). Earlier releases cannot release them, so they must not
/// promote. The checkpoint then has one of the formats above as its `base_format`.
pub const HOLDS: u32 = 5;
/// Like [`HOLDS`], while the standby may also have a [pod block](super::pod_block).
pub const POD_BLOCK: u32 = 6;
/// The newest format that this program reads. All older ones are supported.
pub const NEWEST: u32 = POD_BLOCK;

const MARK: &str = ".format-";

/// The election key suffix of a replica that reads formats up to `newest`.
pub fn suffix(newest: u32) -> String {
    format!("{MARK}{newest}")
}

/// The newest format that the replica with this election key reads.
pub fn read_by(candidate: &[u8]) -> u32 {
    String::from_utf8_lossy(candidate).rsplit_once(MARK).and_then(|(_, newest)| newest.parse().ok()).unwrap_or(FIRST)
}
