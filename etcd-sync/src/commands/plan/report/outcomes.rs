//! The part of the plan that counts the keys by outcome.

use std::collections::BTreeMap;

use etcd_sync_model::compare::plan::{CopyPlan, Group, KeyOutcome};

/// Lists the keys that deserve a review, or all if `is_verbose`. The others are counted by outcome.
pub(super) fn text(plan: &CopyPlan, is_verbose: bool) -> String {
    let mut counted: BTreeMap<KeyOutcome, u64> = BTreeMap::new();
    let mut listed = String::new();
    for (outcome, reason, group) in plan.groups() {
        if is_verbose || needs_review(outcome) {
            listed += &group_text(outcome, reason, group);
        } else {
            *counted.entry(outcome).or_default() += group.count;
        }
    }
    let rows = counted.iter().map(|(outcome, keys)| format!("{keys:>9}  {}\n", outcome.name()));
    rows.collect::<String>() + &listed
}

/// Whether the standby may lose a value, or stays behind.
fn needs_review(outcome: KeyOutcome) -> bool {
    match outcome {
        KeyOutcome::Overwrite | KeyOutcome::Delete | KeyOutcome::AskHistory | KeyOutcome::Paused => true,
        KeyOutcome::Create
        | KeyOutcome::Unchanged
        | KeyOutcome::Wait
        | KeyOutcome::KeepLocal
        | KeyOutcome::Filtered => false,
    }
}

fn group_text(outcome: KeyOutcome, reason: &str, group: &Group) -> String {
    let reason = if reason.is_empty() { String::new() } else { format!("  ({reason})") };
    let mut text = format!("{:>9}  {}{reason}\n", group.count, outcome.name());
    text.extend(group.keys.iter().map(|key| format!("             {key}\n")));
    let more = group.count - group.keys.len() as u64;
    if more > 0 && !group.keys.is_empty() {
        text += &format!("             … and {more} more (--limit 0 shows all)\n");
    }
    text
}
