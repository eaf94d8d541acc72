//! The part of the plan that is about conflicts.

use etcd_sync_model::compare::conflicts::{ConflictReport, Group};

/// Renders the conflicts. Unless `is_verbose`, a kind whose conflicts are all ordinary is only counted.
pub(super) fn text(conflicts: &ConflictReport, is_verbose: bool) -> String {
    let mut text = String::new();
    if !conflicts.groups.is_empty() {
        text += "\nConflicts:\n";
    }
    for group in &conflicts.groups {
        text += &format!("{:>9}  {}\n", group.count, group.kind.name());
        if is_verbose || group.harmless < group.count {
            text += &details(group);
        }
    }
    text.extend(conflicts.not_looked_into.iter().map(|gap| format!("Note: {gap}\n")));
    text
}

fn details(group: &Group) -> String {
    let mut text = format!("             {}\n             {}\n", group.will_happen, group.what_to_do);
    for example in &group.examples {
        let detail = if example.detail.is_empty() { String::new() } else { format!("  ({})", example.detail) };
        text += &format!("             {}{detail}\n", example.key);
        text.extend(example.standby_keys.iter().map(|key| format!("               standby: {key}\n")));
    }
    let more = group.count - group.examples.len() as u64;
    if more > 0 && !group.examples.is_empty() {
        text += &format!("             … and {more} more (--limit 0 shows more)\n");
    }
    text
}
