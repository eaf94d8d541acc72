//! Formatting that the reports of several commands share.

use std::collections::BTreeMap;
use std::fmt::Display;

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::PromotionKind;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object;

/// Without `--limit`, a plan lists its keys if it has at most this many.
const PLAN_KEYS_MAX: usize = 10;

/// A larger plan still lists a group of at most this many keys.
const GROUP_KEYS_MAX: usize = 2;

/// The number of resources that a summary names.
const RESOURCES_SHOWN: usize = 12;

pub fn paragraph(words: &str) -> String {
    common_text::wrap(words, "", "")
}

/// A paragraph that starts with `label`. Its further lines are indented by the label's width.
pub fn labelled(label: &str, words: &str) -> String {
    common_text::wrap(words, label, &" ".repeat(label.len()))
}

/// Indents the `shown` lines of a list, and counts the rest of `all`. The `hint` follows that number.
pub fn listed(shown: impl IntoIterator<Item = impl Display>, all: u64, hint: &str) -> String {
    let lines = Vec::from_iter(shown.into_iter().map(|line| format!("  {line}\n")));
    let rest = all.saturating_sub(lines.len() as u64);
    lines.concat() + &if rest > 0 { format!("  … and {rest} more{hint}\n") } else { String::new() }
}

/// The last line of a truncated list, or nothing if all items are shown.
pub fn remainder(all: u64, shown: usize) -> String {
    listed([""; 0], all.saturating_sub(shown as u64), " (--limit 0 shows all)")
}

pub fn or_dash(cell: &str) -> String {
    if cell.is_empty() { "-".to_owned() } else { cell.to_owned() }
}

pub fn promotion_command(kind: PromotionKind) -> &'static str {
    match kind {
        PromotionKind::Switchover => "switchover",
        PromotionKind::Failover => "failover",
    }
}

pub fn section_heading(heading: &str, count: usize) -> String {
    common_text::wrap(heading, &format!("{count:>7}  "), "         ")
}

/// Renders a count, a heading and at most `limit` lines below it. Empty if there are no lines.
pub fn section(heading: &str, lines: &[String], limit: usize) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let mut text = section_heading(heading, lines.len());
    text.extend(lines.iter().take(limit).map(|line| format!("           {line}\n")));
    if lines.len() > limit {
        text += &format!("           … and {} more\n", lines.len() - limit);
    }
    text
}

/// The resource of an object, or the synchronized prefix of a plain key.
pub fn resource_name(scope: &Scope, key: &[u8]) -> String {
    match object::name(scope, key) {
        Some(name) => printable(name.resource_name().as_bytes()),
        None => scope.prefix_of(key).unwrap_or_default().to_owned(),
    }
}

/// Whether a group of a plan is counted by kind instead of listed, so that the plan fits one screen.
pub fn is_counted(limit: Option<usize>, plan_keys: usize, group_keys: usize) -> bool {
    limit.is_none() && plan_keys > PLAN_KEYS_MAX && group_keys > GROUP_KEYS_MAX
}

/// Counts keys by resource, the most frequent first, in lines that start with `indent`.
pub fn counts_by_resource<'a>(scope: &Scope, keys: impl Iterator<Item = &'a [u8]>, indent: &str) -> String {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    keys.for_each(|key| *counts.entry(resource_name(scope, key)).or_default() += 1);
    common_text::wrap(&resource_counts(&counts, RESOURCES_SHOWN), indent, indent)
}

/// Labels the counts of the `most` frequent resources. The plain keys of `--all-keys` have no resource and no prefix.
pub fn resource_counts(counts: &BTreeMap<String, u64>, most: usize) -> String {
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, keys)| std::cmp::Reverse(**keys));
    let labelled = counts.iter().map(|(resource, keys)| {
        let label = if resource.is_empty() { "plain keys" } else { resource };
        format!("{label}: {keys}")
    });
    common_text::first(&Vec::from_iter(labelled), counts.len() as u64, most)
}

/// The last line of a plan in which [`is_counted`] applies to a group.
pub const HOW_TO_LIST: &str = "To list the keys, pass --limit 0.\n";

/// The height of a terminal that an operator may have at night.
const SCREEN_LINES: usize = 24;

/// Repeats the `verdict` at the end of a report, if it would otherwise scroll out of sight.
pub fn with_visible_verdict(report: String, verdict: &str) -> String {
    let is_hidden = report.rfind(verdict).is_some_and(|at| report[at..].lines().count() > SCREEN_LINES);
    if is_hidden { report + verdict } else { report }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_count_has_a_label() {
        let counts = BTreeMap::from([(String::new(), 11), ("secrets".to_owned(), 12), ("/app/".to_owned(), 1)]);
        assert_eq!(resource_counts(&counts, 2), "secrets: 12, plain keys: 11 and 1 more");
    }
}
