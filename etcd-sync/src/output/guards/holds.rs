//! Describes the holds of a cluster. Each is named as `NAMESPACE/LEASE`.

use common_text::{count, first};
use etcd_sync_core::link::holds::RELEASE_COMMAND;

/// Maximum number of holds that a message names.
const NAMED_MAX: usize = 10;

/// The first names, and how many others there are.
pub fn listed(holds: &[String]) -> String {
    first(holds, holds.len() as u64, NAMED_MAX)
}

/// The problem and the remedy for a promoted cluster that still has holds.
pub fn left_after_promotion(holds: &[String]) -> String {
    format!(
        "an unfinished command has left {}, so these controllers do not run: {}. If it was a discard, finish it. \
         Otherwise finish the promotion, or run `etcd-sync activate` for the promoted cluster. If that is not \
         possible, run there: {RELEASE_COMMAND}",
        count(holds.len() as u64, "hold"),
        listed(holds)
    )
}
