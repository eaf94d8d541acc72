//! The step `repair`: writes the keys that other clients have deleted back from the standby's own history.

use std::collections::HashSet;

use anyhow::Result;
use common_text::count;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_model::damage::Damaged;
use etcd_sync_model::journal::{Details, StepOutcome};
use etcd_sync_pair::damage::Scanner;

use crate::switch::repair::repair;

/// Repairs the lost keys, except the `settled` ones, which a rewind gives their values. Edits stay, because users may
/// already work on the standby.
///
/// It never stops the run. The promotion refuses if a key is still lost and the operator has not accepted that.
pub async fn repair_lost_keys(scanner: &mut Scanner<'_>, settled: &HashSet<String>) -> StepOutcome {
    let is_wanted = |one: &Damaged| one.is_lost() && !settled.contains(&printable(&one.before.key));
    let repaired: Result<(u64, u64)> = async {
        let mut lost = scanner.scan().await?.damaged;
        lost.retain(is_wanted);
        let keys = lost.len() as u64;
        let left = if keys == 0 { lost } else { Box::pin(repair(scanner, lost, is_wanted)).await? };
        Ok((keys, left.len() as u64))
    }
    .await;
    match repaired {
        Ok((0, _)) => StepOutcome::skipped(Details::Repaired { keys: 0, left: 0 }, "nothing is left to repair"),
        Ok((keys, 0)) => {
            StepOutcome::done(Details::Repaired { keys, left: 0 }, format!("{} repaired", count(keys, "key")))
        }
        Ok((keys, left)) => {
            StepOutcome::warned(Details::Repaired { keys, left }, format!("{} not repaired", count(left, "key")))
        }
        Err(error) => StepOutcome::warned(Details::MessageOnly, format!("the repair did not finish: {error:#}")),
    }
}
