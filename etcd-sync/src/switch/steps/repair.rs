//! The step `repair`: writes the keys that other clients have deleted back from the standby's own history.

use std::collections::HashSet;

use common_text::count;
use etcd_sync_model::damage::Damaged;
use etcd_sync_model::journal::{AcceptedRisks, Details, StepOutcome};
use etcd_sync_pair::damage::Scanner;

use crate::switch::repair::repair;

/// The repair that one attempt has planned.
#[derive(Default)]
pub struct RepairStep {
    /// The lost keys with their values, which a compaction may remove from the history before the step runs.
    pub lost: Vec<Damaged>,
    /// The keys that a rewind gives their values.
    pub settled: HashSet<String>,
}

impl RepairStep {
    /// Repairs the lost keys, and those that are lost meanwhile. Edits stay, because users may already work on the standby.
    pub(super) async fn execute(&self, scanner: &mut Scanner<'_>, accepted: &AcceptedRisks) -> StepOutcome {
        if self.lost.is_empty() {
            return StepOutcome::skipped(Details::EarlierAttempt, "nothing is left to repair");
        }
        let is_wanted = |one: &Damaged| one.is_lost() && !self.settled.contains(&one.name());
        let (left, cause) = match Box::pin(repair(scanner, self.lost.clone(), is_wanted)).await {
            Ok(left) => (left, String::new()),
            Err(error) => (self.lost.clone(), format!(" ({error:#})")),
        };
        outcome(self.lost.len() as u64, Vec::from_iter(left.iter().map(Damaged::name)), &cause, accepted)
    }
}

/// A key that is `left` stops the run, unless the operator has accepted its loss.
fn outcome(keys: u64, mut left: Vec<String>, cause: &str, accepted: &AcceptedRisks) -> StepOutcome {
    let details = Details::Repaired { keys, left: left.len() as u64 };
    if left.is_empty() {
        return StepOutcome::done(details, format!("{} repaired", count(keys, "key")));
    }
    let message = format!("{} not repaired{cause}", count(left.len() as u64, "key"));
    left.retain(|key| !accepted.missed_keys.contains(key));
    if left.is_empty() {
        return StepOutcome::warned(details, message);
    }
    let missed = accepted.missed + left.len() as u64;
    StepOutcome::failed(details, format!("{message}. To accept the loss, pass --accept-missing {missed}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_repair_stops_the_run_unless_its_keys_are_accepted() {
        let accepted = AcceptedRisks { missed: 1, missed_keys: vec!["/a".into()], ..AcceptedRisks::default() };
        let after = |left: &[&str]| outcome(2, left.iter().map(|key| (*key).to_owned()).collect(), "", &accepted);
        assert_eq!([after(&[]).name(), after(&["/a"]).name(), after(&["/b"]).name()], ["done", "warned", "FAILED"]);
        assert!(after(&["/a", "/b"]).message.ends_with("--accept-missing 2"));
    }
}
