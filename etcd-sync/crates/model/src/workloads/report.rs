//! The answer to "are my applications up?".

use std::collections::BTreeMap;

use common_text::{count, first, wrap};
use serde::Serialize;

use super::on_primary::UnreadyOnPrimary;
use super::{Cause, Problem};

/// The number of workloads that a group names.
const NAMED_MAX: usize = 10;
/// The number of groups, and of the names of each, in a text.
const SHOWN_MAX: usize = 5;

/// Ready against wanted workloads, and the causes for the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadReport {
    /// The number of workloads that should be ready, without those in `not_ready_on_primary`.
    pub wanted: u64,
    pub ready: u64,
    pub not_ready: Vec<Group>,
    /// The workloads that were not ready on the old primary either.
    pub not_ready_on_primary: Vec<Group>,
}

/// The workloads that have the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    pub cause: Cause,
    /// See [`Problem::message`].
    pub message: String,
    pub count: u64,
    /// The first workloads.
    pub workloads: Vec<String>,
}

impl WorkloadReport {
    pub fn new(wanted: usize, problems: Vec<Problem>, on_primary: &UnreadyOnPrimary) -> WorkloadReport {
        let (known, new): (Vec<_>, Vec<_>) =
            problems.into_iter().partition(|one| on_primary.had_at_most(&one.uid, one.ready));
        WorkloadReport {
            wanted: (wanted - known.len()) as u64,
            ready: (wanted - known.len() - new.len()) as u64,
            not_ready: Group::all(new),
            not_ready_on_primary: Group::all(known),
        }
    }

    /// Drops Kubernetes' messages, which may quote stored values, and merges the groups of one cause.
    pub fn without_messages(self) -> WorkloadReport {
        let merged = |groups: Vec<Group>| {
            let mut by_cause = BTreeMap::new();
            for Group { cause, count, workloads, .. } in groups {
                let empty = Group { cause, message: String::new(), count: 0, workloads: Vec::new() };
                let group = by_cause.entry(cause).or_insert(empty);
                group.count += count;
                group.workloads.extend(workloads);
                group.workloads.truncate(NAMED_MAX);
            }
            by_cause.into_values().collect()
        };
        let not_ready_on_primary = merged(self.not_ready_on_primary);
        WorkloadReport { not_ready: merged(self.not_ready), not_ready_on_primary, ..self }
    }

    pub fn is_ready(&self) -> bool {
        self.not_ready.is_empty()
    }

    /// The counts in a few words.
    pub fn summary(&self) -> String {
        format!("{} of {} ready", self.ready, count(self.wanted, "workload"))
    }

    /// The causes. Empty if every workload is ready.
    pub fn causes_text(&self) -> String {
        Group::text("NOT READY", &self.not_ready)
            + &Group::text("Not ready on the old primary either", &self.not_ready_on_primary)
    }
}

impl Group {
    /// Groups problems by their cause, the largest group first.
    pub fn all(problems: Vec<Problem>) -> Vec<Group> {
        let mut by_cause: BTreeMap<(Cause, String), Vec<String>> = BTreeMap::new();
        for Problem { workload, cause, message, .. } in problems {
            by_cause.entry((cause, message)).or_default().push(workload);
        }
        let mut groups = Vec::new();
        for ((cause, message), mut workloads) in by_cause {
            let count = workloads.len() as u64;
            workloads.truncate(NAMED_MAX);
            groups.push(Group { cause, message, count, workloads });
        }
        groups.sort_by_key(|group| std::cmp::Reverse(group.count));
        groups
    }

    /// The workloads and their cause in one sentence.
    pub fn line(&self) -> String {
        let message = if self.message.is_empty() { String::new() } else { format!(" ({})", self.message) };
        format!("{}: {}{message}", self.cause.name(), first(&self.workloads, self.count, SHOWN_MAX))
    }

    fn text(heading: &str, groups: &[Group]) -> String {
        if groups.is_empty() {
            return String::new();
        }
        let mut text = format!("{heading}\n");
        text.extend(groups.iter().take(SHOWN_MAX).map(|group| wrap(&group.line(), "  ", "    ")));
        if let Some(rest) = groups.get(SHOWN_MAX..).filter(|rest| !rest.is_empty()) {
            let workloads = count(rest.iter().map(|group| group.count).sum(), "workload");
            text += &format!("  … and {workloads} with other causes (-o json shows all)\n");
        }
        text
    }
}
