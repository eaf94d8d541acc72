//! The one decision whether a cluster may become the primary.
//!
//! A failover, the uninstall hook, a reclaim, `activate` and a rejoin all call [`Risks::decide`]. A pair is protected
//! only if it accepts a primary that is assumed to be down, without any [`Consent`].

mod risk;
#[cfg(test)]
mod tests;

use etcd_sync_core::link::state::Phase;

pub use self::risk::{Alive, LOSE_ITS_WRITES, SERVES_NOTHING, UncheckedReason, is_old};

/// The facts that speak against a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Risks {
    /// The evidence that the primary is up. `None` if it is down for every observer.
    pub alive: Option<Alive>,
    /// The phase of the standby's checkpoint.
    pub phase: Phase,
    pub unchecked: Option<UncheckedReason>,
    /// The number of keys that the standby lacks, and that the promotion loses.
    pub missed: u64,
    /// The number of further missed keys, which the plan repairs from the standby's history.
    pub repairable: u64,
    /// The number of values that are known to differ from the primary's.
    pub mismatched: u64,
}

/// The risks that the operator accepts, by a flag or at a prompt. The default accepts none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consent {
    pub despite: Despite,
    pub unchecked: bool,
    /// The exact number of missed keys.
    pub missed: Option<u64>,
    /// The exact number of values that differ.
    pub mismatched: Option<u64>,
}

/// The state of the primary that the operator accepts. Each includes the ones before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Despite {
    #[default]
    Silence,
    /// The primary responds, and serves no users.
    Responding,
    /// The primary serves, and its later writes are lost.
    Serving,
}

/// The first risk that is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    #[error("{0}")]
    Serving(Alive),
    #[error("{0}")]
    MayServe(Alive),
    #[error("the first sync never finished, so the standby has only part of the primary's data")]
    FirstSync,
    #[error(
        "a resync was in progress, so the standby is not consistent with any single revision of the primary, and keys \
         may be missed"
    )]
    Resync,
    #[error("{0}")]
    Unchecked(UncheckedReason),
    #[error("keys missed: {0}")]
    Missed(u64),
    #[error("keys missed: {missed}, but --accept-missing is {accepted}")]
    OtherNumber { missed: u64, accepted: u64 },
    #[error("values that differ: {0}")]
    Mismatched(u64),
}

impl Risks {
    /// The risks of a cluster that needs no data from the primary, or whose data is already decided on.
    pub fn of_primary(alive: Option<Alive>) -> Risks {
        Risks { alive, phase: Phase::Streaming, unchecked: None, missed: 0, repairable: 0, mismatched: 0 }
    }

    /// Allows the promotion only if `consent` covers every risk.
    pub fn decide(&self, consent: Consent) -> Result<(), Objection> {
        match self.alive.clone() {
            Some(alive) if alive.serves() && consent.despite < Despite::Serving => Err(Objection::Serving(alive)),
            Some(alive) if consent.despite < Despite::Responding => Err(Objection::MayServe(alive)),
            _ => Ok(()),
        }?;
        match (self.phase, &self.unchecked) {
            (Phase::FirstSync, _) => Err(Objection::FirstSync),
            (Phase::Resync, _) if !consent.unchecked => Err(Objection::Resync),
            (_, Some(reason)) if !consent.unchecked => Err(Objection::Unchecked(reason.clone())),
            _ => Ok(()),
        }?;
        match consent.missed {
            _ if self.missed == 0 || self.may_lose_repairable(consent) => Ok(()),
            Some(accepted) if accepted == self.missed => Ok(()),
            Some(accepted) => Err(Objection::OtherNumber { missed: self.missed, accepted }),
            None => Err(Objection::Missed(self.missed)),
        }?;
        let accepts_values = self.mismatched == 0 || consent.mismatched == Some(self.mismatched);
        if accepts_values { Ok(()) } else { Err(Objection::Mismatched(self.mismatched)) }
    }

    /// Whether the accepted number includes the repairable keys, so that the promotion goes on if their repair fails.
    pub fn may_lose_repairable(&self, consent: Consent) -> bool {
        consent.missed == Some(self.missed + self.repairable)
    }
}

impl Despite {
    /// Interprets the value of `--despite-live-primary`.
    pub fn of_phrase(phrase: Option<&str>) -> Despite {
        match phrase {
            Some(LOSE_ITS_WRITES) => Despite::Serving,
            Some(SERVES_NOTHING) => Despite::Responding,
            _ => Despite::Silence,
        }
    }
}

impl Objection {
    /// The evidence that the primary is up, if that is the objection.
    pub fn alive(&self) -> Option<&Alive> {
        match self {
            Objection::Serving(alive) | Objection::MayServe(alive) => Some(alive),
            _ => None,
        }
    }
}
