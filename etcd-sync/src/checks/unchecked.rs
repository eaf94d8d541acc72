//! Decides whether a comparison rules out missing keys.

use common_text::{UnixMs, count};
use etcd_sync_model::findings::comparison::{Compared, Comparison, LastComparison};
use etcd_sync_model::verdict::is_old;

/// The reason why missing keys cannot be ruled out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UncheckedReason {
    #[error(
        "it is not known whether keys are missed on this standby (pass --monitor URL to use the last check of the \
         monitor)"
    )]
    NoComparison,
    #[error("the comparison did not examine {}", count(*.0, "difference"))]
    Unexamined(u64),
    #[error("the monitor's last check is too old (more than 15 minutes before the last contact with the primary)")]
    TooOld,
    #[error(
        "it is not known whether other clients deleted keys on this standby, because a part of its history was \
         compacted or could not be read"
    )]
    HistoryIncomplete,
}

/// The newest comparison, from this command or from the monitor.
pub fn last_comparison(compared: &Compared) -> Option<&Comparison> {
    match compared {
        Compared::Now(comparison) | Compared::Failed { last: LastComparison::Available(comparison), .. } => {
            Some(comparison)
        }
        Compared::Failed { .. } => None,
    }
}

/// Returns the reason if missing keys cannot be ruled out. `contact_ms` is the synchronizer's last contact with the
/// primary.
pub fn unchecked_reason(compared: &Compared, contact_ms: Option<UnixMs>) -> Option<UncheckedReason> {
    match last_comparison(compared) {
        None => Some(UncheckedReason::NoComparison),
        Some(known) if known.unproved > 0 => Some(UncheckedReason::Unexamined(known.unproved)),
        Some(known) if known.ended_ms.is_some_and(|ended| is_old(ended, contact_ms)) => Some(UncheckedReason::TooOld),
        Some(_) => None,
    }
}
