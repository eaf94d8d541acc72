//! The one choice among the saved values of a key: a reverted edit, else the newest lost write, else the newest value.

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::saved::{Origin, Reason};

/// The facts about a saved value that decide whether it is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Precedence {
    class: Class,
    /// The time in the name of the run that saved the value. It sorts as text.
    run_time: Option<String>,
    /// Identifies the cluster that stores the value.
    store: usize,
    /// The revision of the entry, or its line in a file.
    position: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Other,
    LostWrite,
    RevertedEdit,
}

impl Precedence {
    /// A value in a file, where later lines are newer. Earlier releases record no reason.
    pub fn in_file(line: usize, reason: Option<Reason>) -> Precedence {
        Precedence { class: Class::of(reason), run_time: None, store: 0, position: line as i64 }
    }

    /// A value in the etcd `store`. The synchronizer records no origin.
    pub fn in_etcd(store: usize, revision: Revision, origin: Option<&Origin>, is_reverted_edit: bool) -> Precedence {
        let class = if is_reverted_edit { Class::RevertedEdit } else { Class::of(origin.map(|origin| origin.reason)) };
        let run_time = origin.and_then(|origin| origin.run.rsplit('-').next()).map(str::to_owned);
        Precedence { class, run_time, store, position: revision }
    }

    /// Whether users wrote the value, and lost it in a failover or a rewind.
    pub fn is_lost_write(&self) -> bool {
        self.class == Class::LostWrite
    }

    /// Whether this value is chosen instead of `other`.
    fn precedes(&self, other: &Precedence) -> bool {
        // A restore rewrites the entries of a run, so their revisions do not show the order of the runs.
        let are_of_runs = self.run_time.is_some() && other.run_time.is_some();
        let by_time = self.run_time.cmp(&other.run_time);
        let by_position = self.position.cmp(&other.position);
        let by_age = if are_of_runs || self.store != other.store { by_time.then(by_position) } else { by_position };
        self.class.cmp(&other.class).then(by_age).is_gt()
    }
}

impl Class {
    fn of(reason: Option<Reason>) -> Class {
        if reason.is_some_and(Reason::is_lost_write) { Class::LostWrite } else { Class::Other }
    }
}

/// Chooses one of the values of a key, whatever the order in which they are offered.
///
/// Values of runs compare with each other by time, but with the synchronizer's values by revision. That is no total
/// order, so each of the two groups has its own best value until the end.
#[derive(Debug)]
pub struct Choice<T> {
    of_run: Option<(T, Precedence)>,
    other: Option<(T, Precedence)>,
}

impl<T> Default for Choice<T> {
    fn default() -> Self {
        Choice { of_run: None, other: None }
    }
}

impl<T> Choice<T> {
    pub fn offer(&mut self, value: T, precedence: Precedence) {
        let best = if precedence.run_time.is_some() { &mut self.of_run } else { &mut self.other };
        if best.as_ref().is_none_or(|(_, best)| precedence.precedes(best)) {
            *best = Some((value, precedence));
        }
    }

    pub fn into_chosen(self) -> Option<T> {
        let finalists = self.of_run.into_iter().chain(self.other);
        let chosen = finalists.reduce(|first, second| if second.1.precedes(&first.1) { second } else { first });
        chosen.map(|(value, _)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_run(store: usize, revision: Revision, time: &str, reason: Reason) -> Precedence {
        Precedence::in_etcd(store, revision, Some(&Origin { run: format!("prune-default-{time}"), reason }), false)
    }

    #[test]
    fn same_value_is_chosen_in_any_order() {
        let of_synchronizer = |revision| Precedence::in_etcd(0, revision, None, false);
        for (chosen, other) in [
            (Precedence::in_etcd(0, 1, None, true), of_run(0, 9, "2027", Reason::NotReplicated)),
            (of_run(0, 1, "2026", Reason::NotReplicated), of_run(0, 9, "2027", Reason::Pruned)),
            (of_run(0, 1, "2026", Reason::Rewound), of_synchronizer(9)),
            (of_run(0, 1, "2027", Reason::Pruned), of_run(0, 9, "2026", Reason::Replaced)),
            (of_run(1, 1, "2027", Reason::Pruned), of_run(0, 9, "2026", Reason::Pruned)),
            (of_synchronizer(9), of_run(0, 1, "2027", Reason::Pruned)),
            (Precedence::in_file(2, None), Precedence::in_file(1, None)),
        ] {
            assert!(chosen.precedes(&other) && !other.precedes(&chosen), "{chosen:?}");
        }
    }

    #[test]
    fn order_does_not_matter_if_a_restore_rewrote_an_older_run() {
        let values = [
            of_run(0, 1, "2027", Reason::Replaced),
            Precedence::in_etcd(0, 5, None, false),
            of_run(0, 9, "2026", Reason::Replaced),
        ];
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let mut choice = Choice::default();
            for index in order {
                choice.offer(index, values[index].clone());
            }
            assert_eq!(choice.into_chosen(), Some(1), "{order:?}");
        }
    }
}
