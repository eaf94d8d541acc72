//! Derives the risks of a promotion from a comparison and from the standby's history.

use std::collections::HashSet;

use common_text::UnixMs;
use etcd_sync_core::link::state::Phase;

use super::comparison::{Compared, Comparison, LastComparison};
use crate::promotion::{Risks, UncheckedReason, is_old};
use crate::verdict::CheckRecord;

impl Risks {
    /// The risks of promoting a standby whose primary is down. `contact_ms` is the last contact with the primary.
    pub fn of_standby(
        phase: Phase,
        comparison: Option<&Comparison>,
        contact_ms: Option<UnixMs>,
        is_history_complete: bool,
    ) -> Risks {
        let unchecked = match comparison {
            None => Some(UncheckedReason::NoComparison),
            Some(known) if known.unproved > 0 => Some(UncheckedReason::Unexamined(known.unproved)),
            Some(known) if known.ended_ms.is_some_and(|at| is_old(at, contact_ms)) => Some(UncheckedReason::TooOld),
            Some(_) => (!is_history_complete).then_some(UncheckedReason::HistoryIncomplete),
        };
        let (missed, mismatched) = comparison.map_or((0, 0), |known| (known.missed, known.mismatched));
        Risks { alive: None, phase, unchecked, missed, repairable: 0, mismatched }
    }
}

impl CheckRecord {
    /// The result as a promotion uses it.
    pub fn comparison(&self) -> Comparison {
        Comparison { ended_ms: Some(self.ended_ms), ..Comparison::of(&self.report()) }
    }
}

impl Compared {
    /// The newest comparison, from this command or from the monitor.
    pub fn newest(&self) -> Option<&Comparison> {
        match self {
            Compared::Now(known) | Compared::Failed { last: LastComparison::Available(known), .. } => Some(known),
            Compared::Failed { .. } => None,
        }
    }
}

impl Comparison {
    /// The comparison after a repair of the keys in `repaired`, and a rewind that gives the `settled` keys their values.
    ///
    /// A comparison lists only some of its missed keys. Other repaired keys may be among the rest, but nothing proves
    /// that, so that many of the rest count as unexamined.
    pub fn after_recovery(&self, repaired: &HashSet<String>, settled: &HashSet<String>) -> Comparison {
        let mut after = self.clone();
        let unlisted = self.missed.saturating_sub(self.missed_keys.len() as u64);
        let listed_repairs = after.missed_keys.extract_if(.., |key| repaired.contains(key)).count();
        after.missed_keys.retain(|key| !settled.contains(key));
        let uncertain = unlisted.min(repaired.len().saturating_sub(listed_repairs) as u64);
        after.missed = after.missed_keys.len() as u64 + unlisted - uncertain;
        after.unproved += uncertain;
        let rewritten = after.mismatched_keys.extract_if(.., |key| repaired.contains(key) || settled.contains(key));
        after.mismatched = self.mismatched.saturating_sub(rewritten.count() as u64);
        after
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_or_incomplete_evidence_leaves_keys_unchecked() {
        let ended = |unproved| Comparison { ended_ms: Some(UnixMs(1)), unproved, ..Comparison::default() };
        for (comparison, contact_ms, is_complete, expected) in [
            (None, None, true, Some(UncheckedReason::NoComparison)),
            (Some(ended(3)), None, true, Some(UncheckedReason::Unexamined(3))),
            (Some(ended(0)), None, true, None),
            (Some(ended(0)), Some(UnixMs(900_001)), true, None),
            (Some(ended(0)), Some(UnixMs(900_002)), true, Some(UncheckedReason::TooOld)),
            (Some(ended(0)), None, false, Some(UncheckedReason::HistoryIncomplete)),
            (Some(Comparison::default()), Some(UnixMs::MAX), true, None),
        ] {
            let risks = Risks::of_standby(Phase::Streaming, comparison.as_ref(), contact_ms, is_complete);
            assert_eq!(risks.unchecked, expected, "{comparison:?} {contact_ms:?}");
        }
    }

    #[test]
    fn values_that_were_or_will_be_rewritten_no_longer_differ() {
        let set = |keys: &str| keys.chars().map(String::from).collect::<HashSet<_>>();
        let mismatched_keys = vec!["a".into(), "b".into(), "c".into()];
        let before = Comparison { mismatched: 5, mismatched_keys, ..Comparison::default() };
        assert_eq!(before.after_recovery(&set("ax"), &set("b")).mismatched, 3);
        for (arrived, expected) in [("", (5, 0)), ("a", (4, 0)), ("ab", (1, 2))] {
            let mut after = before.clone();
            after.remove_arrived(&set(arrived), before.revision);
            assert_eq!((after.mismatched, after.unproved), expected, "{arrived}");
        }
    }

    #[test]
    fn repair_resolves_only_the_keys_that_the_comparison_lists() {
        let set = |keys: &str| keys.chars().map(String::from).collect::<HashSet<_>>();
        for (missed, repaired, settled, expected) in [
            (2, "ab", "", (0, 0)),
            (2, "a", "b", (0, 0)),
            (2, "axy", "", (1, 0)),
            (5, "ab", "", (3, 0)),
            (5, "abx", "", (2, 1)),
            (5, "abwxyz", "", (0, 3)),
        ] {
            let before = Comparison { missed, missed_keys: vec!["a".into(), "b".into()], ..Comparison::default() };
            let after = before.after_recovery(&set(repaired), &set(settled));
            assert_eq!((after.missed, after.unproved), expected, "{missed} {repaired} {settled}");
        }
    }
}
