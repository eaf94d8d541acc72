//! Past comparison results, and the time at which each difference was first seen. No I/O.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use common_text::UnixMs;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::compare::check::{CappedList, CheckReport, Finding};
use etcd_sync_model::verdict::CheckRecord as StoredResult;

use crate::view::{CheckOutcome, CheckResult, Consistency};

/// Results to keep: one day, at one per minute.
pub const RESULTS_MAX: usize = 1_440;

/// A comparison that has produced a report.
pub type Completed = (CheckResult, Arc<CheckReport>);

#[derive(Debug, Default)]
pub struct History {
    results: VecDeque<CheckResult>,
    next_id: u64,
    first_seen: FirstSeen,
    /// The comparison that began last, even if it has failed.
    attempt: Option<(Instant, CheckResult)>,
    /// The newest report, deep or not.
    latest: Option<Completed>,
    latest_began: Option<Instant>,
    /// The newest deep report.
    latest_deep: Option<Completed>,
    /// See [`History::current`].
    current: Option<Arc<CheckReport>>,
    latest_deep_ended: Option<Instant>,
    /// The newest deep comparison found values that differ. Its result says so even after they are equal again.
    has_deep_mismatches: bool,
    /// See [`History::invalidate_before`].
    valid_from: StandbyRevision,
    counts: HashMap<(Consistency, bool), u64>,
}

/// The time (Unix milliseconds) at which each difference was first seen. Keys are hashed to save memory.
#[derive(Debug, Default)]
struct FirstSeen {
    hasher: RandomState,
    by_hash: HashMap<u64, UnixMs>,
}

pub struct FinishedComparison {
    /// The start time on the monotonic clock.
    pub began: Instant,
    pub started_ms: UnixMs,
    pub took_ms: u64,
    pub deep: bool,
    /// The report, or the error message.
    pub report: CheckOutcome,
}

impl History {
    /// Adds a finished comparison and returns its summary.
    pub fn add(&mut self, ended: FinishedComparison) -> &CheckResult {
        self.next_id += 1;
        let id = self.next_id;
        let FinishedComparison { began, started_ms, took_ms, deep, report } = ended;
        let mut result = CheckResult::new(id, started_ms, took_ms, deep, &report);
        if let Ok(report) = report {
            // A slow deep comparison must not replace the result of one that began later.
            let newest = self.latest_began.is_none_or(|latest| latest <= began);
            if newest {
                self.latest_began = Some(began);
                self.latest = Some((result.clone(), Arc::clone(&report)));
            }
            if deep {
                self.has_deep_mismatches = report.mismatched.count > 0;
                self.latest_deep = Some((result.clone(), report));
                self.latest_deep_ended = Some(began + Duration::from_millis(took_ms));
            } else if newest && self.latest_deep_ended.is_some_and(|ended| ended < began) {
                self.forget_equal_values(&report);
            }
            result.healed = self.update_current(started_ms);
        }
        if self.attempt.as_ref().is_none_or(|(last, _)| *last <= began) {
            self.attempt = Some((began, result.clone()));
        }
        *self.counts.entry((result.verdict, deep)).or_default() += 1;
        if self.results.len() == RESULTS_MAX {
            self.results.pop_front();
        }
        self.results.push_back(result);
        &self.results[self.results.len() - 1]
    }

    /// Removes the values that are equal again from the deep report. A later comparison of keys reads those that differed.
    fn forget_equal_values(&mut self, later: &CheckReport) {
        let Some((_, deep)) = self.latest_deep.as_mut().filter(|(_, deep)| deep.mismatched.count > 0) else { return };
        let is_listed_whole = |list: &CappedList| list.first.len() as u64 == list.count;
        if later.unproved > 0 || !is_listed_whole(&later.mismatched) || !is_listed_whole(&deep.mismatched) {
            return;
        }
        let earlier: HashSet<&str> = deep.mismatched.first.iter().map(|finding| &*finding.key).collect();
        let remaining = later.mismatched.first.iter().filter(|finding| earlier.contains(&*finding.key));
        let first: Vec<Finding> = remaining.cloned().collect();
        if first != deep.mismatched.first {
            Arc::make_mut(deep).mismatched = CappedList { count: first.len() as u64, first };
        }
    }

    /// Combines the newest report with the newest deep one, and returns the number of differences that are gone.
    fn update_current(&mut self, now_ms: UnixMs) -> u64 {
        let Some((latest, report)) = &self.latest else { return 0 };
        let report = self.current.insert(Arc::clone(report));
        if let Some((_, deep)) = self.latest_deep.as_ref().filter(|(deep, _)| deep.id != latest.id) {
            // An incremental comparison can find mismatches before a deep one does.
            if deep.mismatched.count >= report.mismatched.count.max(1) {
                Arc::make_mut(report).mismatched = deep.mismatched.clone();
            }
            if deep.status != report.status {
                Arc::make_mut(report).status = deep.status.clone();
            }
        }
        self.first_seen.update(report, now_ms)
    }

    /// Invalidates the results from before this revision of the standby.
    pub fn invalidate_before(&mut self, revision: StandbyRevision) {
        self.valid_from = self.valid_from.max(revision);
    }

    /// Adopts the result that a previous monitor stored, unless this one has a valid result.
    pub fn adopt_stored(&mut self, verdict: &StoredResult) {
        if self.last(false).is_some() {
            return;
        }
        let report = Arc::new(verdict.report());
        let started_ms = verdict.ended_ms - verdict.took_ms;
        // ID 0 is free, because this process counts from 1.
        let result = CheckResult::new(0, started_ms, verdict.took_ms, false, &Ok(Arc::clone(&report)));
        if self.results.iter().all(|known| known.verdict == Consistency::Unknown) {
            self.results.push_front(result.clone());
        }
        self.latest = Some((result, report));
        self.update_current(started_ms);
    }

    /// The retained results, oldest first.
    pub fn results(&self) -> impl Iterator<Item = &CheckResult> {
        self.results.iter()
    }

    /// The newest report.
    pub fn latest(&self) -> Option<&Completed> {
        self.latest.as_ref()
    }

    /// The newest deep report.
    pub fn latest_deep(&self) -> Option<&Completed> {
        self.latest_deep.as_ref()
    }

    /// The ID, end time and report of the newest (or newest deep) comparison, unless it was invalidated.
    pub fn last(&self, deep: bool) -> Option<(u64, UnixMs, Arc<CheckReport>)> {
        let latest = if deep { self.latest_deep() } else { self.latest() };
        let latest = latest.filter(|(_, report)| report.at.standby_revision >= self.valid_from);
        latest.map(|(result, report)| (result.id, result.ended_ms(), Arc::clone(report)))
    }

    /// The comparison that began last, if it has failed.
    pub fn failure(&self) -> Option<&CheckResult> {
        self.attempt.as_ref().map(|(_, result)| result).filter(|result| result.verdict == Consistency::Unknown)
    }

    /// Whether the newest comparison, or the newest deep one, found values that differ.
    pub fn values_differ(&self) -> bool {
        self.has_deep_mismatches || self.latest.iter().any(|(_, report)| report.mismatched.count > 0)
    }

    /// The end time of the last comparison that produced a report.
    pub fn last_success_ms(&self) -> Option<UnixMs> {
        self.latest.iter().chain(&self.latest_deep).map(|(result, _)| result.ended_ms()).max()
    }

    /// Comparisons so far, by outcome and depth.
    pub fn count(&self, verdict: Consistency, deep: bool) -> u64 {
        self.counts.get(&(verdict, deep)).copied().unwrap_or(0)
    }

    /// All known differences: the newest report, with the values that only the newest deep one has compared.
    pub fn current(&self) -> Option<&Arc<CheckReport>> {
        self.current.as_ref()
    }

    /// The time at which a difference was first seen.
    pub fn first_seen_ms(&self, finding: &Finding) -> Option<UnixMs> {
        self.first_seen.by_hash.get(&self.first_seen.hash(finding)).copied()
    }

    /// The time at which the oldest remaining difference was first seen. Status-only differences are ignored.
    pub fn oldest_ms(&self) -> Option<UnixMs> {
        self.current()?.differences().filter_map(|finding| self.first_seen_ms(finding)).min()
    }

    /// Like [`History::oldest_ms`], for missed keys only.
    pub fn oldest_missed_ms(&self) -> Option<UnixMs> {
        self.current()?.missed.first.iter().filter_map(|finding| self.first_seen_ms(finding)).min()
    }
}

impl FirstSeen {
    /// Keeps the times of this report's differences, and returns how many others were resolved.
    fn update(&mut self, report: &CheckReport, now_ms: UnixMs) -> u64 {
        let before = std::mem::take(&mut self.by_hash);
        for finding in report.differences().chain(&report.status.first) {
            let hash = self.hash(finding);
            self.by_hash.insert(hash, before.get(&hash).copied().unwrap_or(now_ms));
        }
        before.keys().filter(|hash| !self.by_hash.contains_key(hash)).count() as u64
    }

    fn hash(&self, finding: &Finding) -> u64 {
        self.hasher.hash_one((finding.difference.name(), &finding.key))
    }
}

#[cfg(test)]
pub mod tests {
    use std::sync::LazyLock;

    use etcd_sync_core::etcd::cluster_id::ClusterId;
    use etcd_sync_core::link::drift::Drift;
    use etcd_sync_core::scope::{Scope, ScopeConfig};
    use etcd_sync_model::compare::check::{ComparedAt, Comparison, Difference, SurplusReason, Suspect, ValueDetails};

    use super::*;

    pub fn report(deep: bool, found: &[(&'static str, Difference)]) -> Arc<CheckReport> {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let mut comparison = Comparison::new(deep);
        for (key, difference) in found {
            let suspect = Suspect { key: (*key).into(), difference: *difference };
            comparison.confirm(&suspect, &scope, ValueDetails::default());
        }
        let at = ComparedAt { standby_revision: StandbyRevision(1), synchronizer: true, ..ComparedAt::default() };
        Arc::new(comparison.report(at))
    }

    static CLOCK: LazyLock<Instant> = LazyLock::new(Instant::now);

    pub fn add(history: &mut History, now_ms: u64, deep: bool, found: &[(&'static str, Difference)]) -> CheckResult {
        history.add(ended(now_ms, deep, Ok(report(deep, found)))).clone()
    }

    pub fn ended(now_ms: u64, deep: bool, report: CheckOutcome) -> FinishedComparison {
        let began = *CLOCK + Duration::from_millis(now_ms);
        FinishedComparison { began, started_ms: UnixMs(now_ms), took_ms: 1, deep, report }
    }

    pub const SURPLUS: Difference = Difference::Surplus(SurplusReason::Local);
    pub const CHANGED: Difference = Difference::Mismatched(Drift::Content);

    fn since(history: &History, kind: &str, key: &str) -> Option<u64> {
        let known = history.current()?;
        let mut all = known.differences().chain(&known.status.first);
        let found = all.find(|one| one.difference.name() == kind && &*one.key == key);
        history.first_seen_ms(found?).map(UnixMs::get)
    }

    #[test]
    fn first_seen_time_is_kept_until_the_difference_is_resolved() {
        let mut history = History::default();
        add(&mut history, 10, false, &[("/a", Difference::Missed)]);
        let second = add(&mut history, 20, false, &[("/a", Difference::Missed), ("/b", SURPLUS)]);
        assert_eq!((second.missed, second.surplus, second.healed), (1, 1, 0));
        assert_eq!((since(&history, "missed", "/a"), since(&history, "surplus", "/b")), (Some(10), Some(20)));
        assert_eq!(history.oldest_ms(), Some(UnixMs(10)));
        assert_eq!(add(&mut history, 30, false, &[("/b", SURPLUS)]).healed, 1);
        add(&mut history, 40, false, &[("/a", Difference::Missed)]);
        assert_eq!(since(&history, "missed", "/a"), Some(40));
    }

    #[test]
    fn value_differences_persist_until_a_later_comparison_finds_them_equal() {
        let mut history = History::default();
        add(&mut history, 10, true, &[("/v", CHANGED), ("/s", Difference::Mismatched(Drift::Status))]);
        assert_eq!(add(&mut history, 20, false, &[("/v", CHANGED)]).healed, 0);
        assert_eq!(since(&history, "mismatched", "/v"), Some(10));
        assert_eq!(history.oldest_ms(), Some(UnixMs(10)));
        assert_eq!(add(&mut history, 25, false, &[]).healed, 1);
        assert_eq!(since(&history, "mismatched", "/v"), None);
        assert!(history.values_differ(), "the list of results has the deep one until another one replaces it");
        assert_eq!(since(&history, "status", "/s"), Some(10), "only a deep comparison reads this value");
        assert_eq!(add(&mut history, 30, true, &[]).healed, 1);
        assert!(!history.values_differ());
        assert_eq!(history.oldest_ms(), None);
    }

    #[test]
    fn slow_comparison_does_not_restore_a_resolved_difference() {
        let mut history = History::default();
        add(&mut history, 10, false, &[("/a", Difference::Missed)]);
        add(&mut history, 30, false, &[]);
        add(&mut history, 20, true, &[("/a", Difference::Missed), ("/v", CHANGED)]);
        assert_eq!((since(&history, "missed", "/a"), since(&history, "mismatched", "/v")), (None, Some(20)));
        assert_eq!(history.latest().map(|(result, _)| result.id), Some(2));
    }

    #[test]
    fn failed_comparison_keeps_the_previous_differences() {
        let mut history = History::default();
        add(&mut history, 10, false, &[("/a", Difference::Missed)]);
        let failed_result = ended(20, false, Err(anyhow::anyhow!("the primary is away").into()));
        assert_eq!(history.add(failed_result).verdict, Consistency::Unknown);
        assert_eq!((history.last_success_ms(), since(&history, "missed", "/a")), (Some(UnixMs(11)), Some(10)));
        let last = |deep| history.last(deep).map(|(id, ended_ms, _)| (id, ended_ms));
        assert_eq!((last(false), last(true)), (Some((1, UnixMs(11))), None));
        assert_eq!(history.count(Consistency::Unknown, false), 1);
    }

    #[test]
    fn result_of_previous_monitor_is_served_until_replaced_or_invalidated() {
        let mut history = History::default();
        let on_record = StoredResult::of(&report(false, &[("/a", Difference::Missed)]), ClusterId(0xc1), UnixMs(9));
        history.add(ended(20, false, Err(anyhow::anyhow!("the primary is away").into())));
        for _ in 0..2 {
            history.adopt_stored(&on_record);
        }
        let last =
            |history: &History| history.last(false).map(|(id, ended_ms, report)| (id, ended_ms, report.missed.count));
        assert_eq!((last(&history), history.last_success_ms()), (Some((0, UnixMs(9), 1)), Some(UnixMs(9))));
        assert_eq!(history.results().map(|result| result.id).collect::<Vec<_>>(), [0, 1]);
        add(&mut history, 30, false, &[]);
        history.adopt_stored(&on_record);
        assert_eq!(last(&history), Some((2, UnixMs(31), 0)));
        history.invalidate_before(StandbyRevision(1));
        assert!(last(&history).is_some());
        history.invalidate_before(StandbyRevision(2));
        assert_eq!(last(&history), None);
    }

    #[test]
    fn oldest_results_are_evicted_at_the_history_limit() {
        let mut history = History::default();
        for now in 0..RESULTS_MAX as u64 + 5 {
            add(&mut history, now, false, &[]);
        }
        assert_eq!(history.results().count(), RESULTS_MAX);
        assert_eq!(history.results().next().map(|result| result.id), Some(6));
    }
}
