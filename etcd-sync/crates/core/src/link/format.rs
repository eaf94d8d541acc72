//! The format of a link's state. The checkpoint names it for all keys of the link. See docs/development/formats.md.

use serde::{Deserialize, Serialize};

use crate::scope::pods::PodRules;

/// The end of each election key. It names the format that the replica reads, without which a leader of 0.7.0 would
/// pause the whole pair instead of one kind.
pub const ELECTION_SUFFIX: &str = ".format-6";

/// Whether the standby has every change up to its checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub enum Completeness {
    #[default]
    Complete = 1,
    /// The changes of [paused kinds](super::paused) are skipped.
    PausedKinds = 2,
    /// A failover has stopped replication to rewind the standby, and has not finished.
    Rewinding = 4,
}

impl From<Completeness> for u32 {
    fn from(completeness: Completeness) -> u32 {
        completeness as u32
    }
}

impl TryFrom<u32> for Completeness {
    type Error = &'static str;

    fn try_from(stored: u32) -> Result<Completeness, Self::Error> {
        match stored {
            1 => Ok(Completeness::Complete),
            // With 3, the cause of a pause is a missing encryption key.
            2 | 3 => Ok(Completeness::PausedKinds),
            4 => Ok(Completeness::Rewinding),
            _ => Err("base_format must be between 1 and 4"),
        }
    }
}

/// A field of the checkpoint that only release 0.7.0 reads. Its replicas would lift the guards without it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    #[default]
    Acting,
    Changing,
    Passive,
}

impl Mode {
    pub(super) fn of(rules: &PodRules) -> Mode {
        if rules.is_decided { Mode::Passive } else { Mode::Acting }
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Mode::default()
    }
}
