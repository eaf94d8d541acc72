//! The format of a link's record. The checkpoint names it for everything below the link's directory; each replica says in its election key
//! which is the newest that it reads. See docs/design.md.

/// Everything up to the checkpoint is applied.
pub const FIRST: u32 = 1;

/// Everything but what is [paused](super::paused). A program that knows nothing of that would go on, and never bring it.
pub const PAUSED_KINDS: u32 = 2;

/// A paused resource may lack deletions too, because the standby cannot read some of its values.
pub const UNREADABLE_KINDS: u32 = 3;

/// The newest that this program reads; it reads all before it too.
pub const NEWEST: u32 = UNREADABLE_KINDS;

const MARK: &str = ".format-";

/// The end of the election key of a replica that reads formats up to `newest`.
pub fn suffix(newest: u32) -> String {
    format!("{MARK}{newest}")
}

/// The newest format that the replica with this election key reads.
pub fn read_by(candidate: &[u8]) -> u32 {
    String::from_utf8_lossy(candidate).rsplit_once(MARK).and_then(|(_, newest)| newest.parse().ok()).unwrap_or(FIRST)
}
