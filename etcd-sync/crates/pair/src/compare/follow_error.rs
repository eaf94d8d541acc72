//! Reasons why a comparison cannot be kept up to date from changes.

use common_etcd::{Error, WatchError};

use super::check_error::CheckError;

/// The reason why changes are not followed. All keys must then be compared.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    #[error(transparent)]
    Read(#[from] Error),
    #[error(transparent)]
    Watch(#[from] WatchError),
    /// The clusters cannot be compared at present.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// The comparison used several revision pairs. A retry can succeed.
    #[error("{INTERRUPTED}")]
    Interrupted,
    #[error("{0}")]
    Inconclusive(&'static str),
}

impl FollowError {
    /// The reason as one clause, without details or advice.
    pub fn summary(&self) -> &'static str {
        match self {
            FollowError::Read(Error::Compacted { .. }) | FollowError::Watch(WatchError::Compacted { .. }) => COMPACTED,
            FollowError::Read(_) | FollowError::Check(CheckError::Store(_)) => "a read failed",
            FollowError::Watch(_) => "a watch was interrupted",
            FollowError::Check(CheckError::OtherScope) => "the scope changed",
            FollowError::Check(CheckError::OtherPrimary { .. } | CheckError::OtherHistory) => {
                "the primary's history changed"
            }
            FollowError::Check(_) => "the checkpoint could not be used",
            FollowError::Interrupted => INTERRUPTED,
            FollowError::Inconclusive(reason) => reason,
        }
    }
}

const INTERRUPTED: &str = "a compaction or a copy interrupted the previous comparison";
pub const COMPACTED: &str = "a needed revision was compacted";

pub fn inconclusive_if(condition: bool, reason: &'static str) -> Result<(), FollowError> {
    if condition { Err(FollowError::Inconclusive(reason)) } else { Ok(()) }
}
