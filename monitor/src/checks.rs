//! Schedules periodic and on-demand comparisons. A caller gets a comparison that began after its request, so that it
//! reflects all earlier writes. Callers that arrive during a comparison share the next one, which is incremental if possible.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use common_runtime::clock::now_ms;
use common_runtime::logging::DETAIL;
use common_runtime::retry::Backoff;
use common_text::UnixMs;
use etcd_sync_config::reads::pace::{ReadLimiter, ReadThrottle};
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_pair::compare::exact::{Baseline, CompareOptions};
use etcd_sync_pair::pair::Pair;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, interval_at, timeout};
use tracing::{info, warn};

use crate::board::StatusBoard;
use crate::flags::MonitorConfig;
use crate::follow::{IncrementalChecker, mismatched};
use crate::history::{FinishedComparison, History};
use crate::view::{CheckOutcome, CheckResult, Consistency, Running};

/// The initial back-off until the first comparison succeeds.
const FIRST_PAUSE: Duration = Duration::from_secs(2);

/// How often a comparison's progress is sent to open dashboards.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// While values differ, a deep comparison runs after this many check intervals.
const CHECKS_BETWEEN_DEEP: u32 = 5;

/// The time limit of a deep comparison, as a multiple of `--check-timeout`.
const DEEP_TIMEOUT_FACTOR: u32 = 6;

/// Longest wait for a comparable pair of revisions.
const CHECKPOINT_WAIT_MAX: Duration = Duration::from_secs(30);

/// Maximum number of differing keys to log when the result changes.
const LOGGED_MAX: usize = 100;

/// How often a full comparison runs in addition to the incremental ones.
const FULL_INTERVAL: Duration = Duration::from_secs(3_600);

/// The method of a comparison. Each has its own worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckMode {
    /// Uses the changes since the last full comparison. If that is inconclusive, all keys are read.
    Incremental,
    /// All keys are read.
    Keys,
    /// All keys and values are read.
    Values,
}

/// The outcome of a requested comparison.
#[derive(Clone, Debug)]
pub struct CompletedCheck {
    /// The result's ID in the history.
    pub id: u64,
    pub ended_ms: UnixMs,
    pub report: CheckOutcome,
}

/// A handle for requesting comparisons. Cheap to clone.
#[derive(Clone)]
pub struct Checks {
    workers: [WorkerHandle; 3],
}

/// A handle to one worker. Callers are not queued, so each costs only its own connection.
#[derive(Clone)]
struct WorkerHandle {
    sequence: watch::Sender<Sequence>,
    ended: watch::Receiver<(u64, Option<CompletedCheck>)>,
}

/// Sequence numbers of a worker's comparisons.
#[derive(Clone, Copy, Debug, Default)]
struct Sequence {
    /// The last comparison that has started.
    begun: u64,
    /// The last comparison that was requested.
    requested: u64,
    /// The last comparison that a client waits for. It and earlier ones may use the rate limiter's burst.
    last_awaited_by_client: u64,
}

/// Runs the comparisons of one mode. The rate limiter gives key comparisons priority over deep ones.
struct Worker {
    mode: CheckMode,
    incremental: IncrementalChecker,
    config: Arc<MonitorConfig>,
    pair: Pair,
    board: Arc<StatusBoard>,
    pace: Arc<ReadLimiter>,
    sequence: watch::Sender<Sequence>,
}

impl Checks {
    /// Begins to compare at the configured intervals.
    pub fn start(config: Arc<MonitorConfig>, pair: Pair, board: Arc<StatusBoard>) -> Checks {
        let pace = Arc::new(ReadLimiter::new(config.args.check_keys_per_second, config.args.check_bytes_per_second));
        let incremental = IncrementalChecker::start(Arc::clone(&config), pair.clone());
        let worker = |mode| {
            let (results, ended) = watch::channel((0, None));
            let sequence = watch::Sender::default();
            let worker = Worker {
                mode,
                incremental: incremental.clone(),
                config: Arc::clone(&config),
                pair: pair.clone(),
                board: Arc::clone(&board),
                pace: Arc::clone(&pace),
                sequence: sequence.clone(),
            };
            tokio::spawn(worker.work(results));
            WorkerHandle { sequence, ended }
        };
        let workers = [CheckMode::Incremental, CheckMode::Keys, CheckMode::Values].map(worker);
        let checks = Checks { workers };
        tokio::spawn(checks.clone().compare_keys(config.args.check_interval));
        tokio::spawn(checks.clone().compare_all_keys(config.deep_check_interval()));
        tokio::spawn(checks.clone().compare_values(config, board));
        checks
    }

    /// Requests a comparison and waits for it. `None` if the monitor is shutting down.
    pub async fn check(&self, mode: CheckMode) -> Option<CompletedCheck> {
        self.outcome(mode, true).await
    }

    /// Requests a full or deep comparison without waiting for it.
    pub fn begin(&self, deep: bool) {
        let worker = &self.workers[if deep { CheckMode::Values } else { CheckMode::Keys } as usize];
        worker.request(worker.begun() + 1, true);
    }

    /// Runs a periodic comparison, and returns whether it produced a report.
    async fn check_on_schedule(&self, mode: CheckMode) -> bool {
        self.outcome(mode, false).await.is_some_and(|checked| checked.report.is_ok())
    }

    async fn outcome(&self, mode: CheckMode, awaited: bool) -> Option<CompletedCheck> {
        let worker = &self.workers[mode as usize];
        let checked = worker.outcome(worker.begun() + 1, awaited).await;
        if checked.is_some() || mode != CheckMode::Incremental {
            return checked;
        }
        // A running comparison of keys began too early for this caller, but may give the incremental one a baseline.
        let keys = &self.workers[CheckMode::Keys as usize];
        let running = keys.begun();
        keys.outcome(running, awaited).await;
        match worker.outcome(worker.begun() + 1, awaited).await {
            None => keys.outcome(running + 1, awaited).await,
            checked => checked,
        }
    }

    /// Finds changes that the incremental comparison has missed. Before 3.7, etcd reads all values to list the keys, so
    /// deep comparisons take over this task if they are frequent enough.
    async fn compare_all_keys(self, deep_interval: Option<Duration>) {
        let relies_on_deep = deep_interval.is_some_and(|every| every <= FULL_INTERVAL);
        let mut deep_results = self.workers[CheckMode::Values as usize].ended.clone();
        loop {
            tokio::time::sleep(FULL_INTERVAL).await;
            while relies_on_deep && deep_results.changed().await.is_ok() {
                let (_, deep) = deep_results.borrow_and_update().clone();
                let incremental = self.outcome(CheckMode::Incremental, false).await;
                if !have_same_key_differences(deep, incremental) {
                    break;
                }
            }
            self.check_on_schedule(CheckMode::Keys).await;
        }
    }

    async fn compare_keys(self, every: Duration) {
        // The monitor is installed with the synchronizer, so retry quickly until the first sync has ended.
        let mut backoff = Backoff::exponential(FIRST_PAUSE, 2 * every);
        while !self.check_on_schedule(CheckMode::Incremental).await
            && let pause = backoff.next_pause()
            && pause < every
        {
            tokio::time::sleep(pause).await;
        }
        let mut ticks = interval_at(tokio::time::Instant::now() + every, every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.check_on_schedule(CheckMode::Incremental).await;
        }
    }

    /// Runs deep comparisons at their interval, and more often while values are known to differ.
    async fn compare_values(self, config: Arc<MonitorConfig>, board: Arc<StatusBoard>) {
        let short_interval = config.args.check_interval * CHECKS_BETWEEN_DEEP;
        let deep_interval = config.deep_check_interval();
        let pause = deep_interval.map_or(short_interval, |every| every.min(short_interval));
        let mut last_run: Option<Instant> = None;
        loop {
            let due = deep_interval.is_some_and(|every| last_run.is_none_or(|last_run| last_run.elapsed() >= every));
            if due || board.history(History::values_differ) {
                last_run = Some(Instant::now());
                self.check_on_schedule(CheckMode::Values).await;
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// Whether both comparisons have succeeded, and count the same numbers of missed and surplus keys.
fn have_same_key_differences(one: Option<CompletedCheck>, other: Option<CompletedCheck>) -> bool {
    let [one, other] = [one, other].map(|check| check?.report.ok().map(|it| (it.missed.count, it.surplus.count)));
    one.is_some() && one == other
}

impl WorkerHandle {
    fn begun(&self) -> u64 {
        self.sequence.borrow().begun
    }

    /// Requests the comparison with this sequence number, which may have begun already.
    fn request(&self, number: u64, awaited: bool) {
        self.sequence.send_modify(|sequence| {
            sequence.requested = sequence.requested.max(number);
            if awaited {
                sequence.last_awaited_by_client = sequence.last_awaited_by_client.max(number);
            }
        });
    }

    /// Requests a comparison, and waits for its result or a later one.
    async fn outcome(&self, number: u64, awaited: bool) -> Option<CompletedCheck> {
        self.request(number, awaited);
        let mut ended = self.ended.clone();
        let outcome = ended.wait_for(|(ended, _)| *ended >= number).await.ok()?;
        outcome.1.clone()
    }
}

impl Worker {
    async fn work(self, results: watch::Sender<(u64, Option<CompletedCheck>)>) {
        let mut verdict = None;
        let mut sequence = self.sequence.subscribe();
        while sequence.wait_for(|sequence| sequence.requested > sequence.begun).await.is_ok() {
            self.sequence.send_modify(|sequence| sequence.begun += 1);
            let number = self.sequence.borrow().begun;
            let started_ms = now_ms();
            let began = Instant::now();
            let deep = self.mode == CheckMode::Values;
            let report = match self.mode {
                CheckMode::Incremental => self.incremental.report().await.map(Ok),
                CheckMode::Keys | CheckMode::Values => {
                    let compared = self.compare(number, started_ms, deep).await;
                    Some(self.reset_incremental_baseline(compared).await)
                }
            };
            let Some(report) = report.map(|report| report.map(Arc::new).map_err(Arc::new)) else {
                results.send_replace((number, None));
                continue;
            };
            let took_ms = began.elapsed().as_millis() as u64;
            let finished = FinishedComparison { began, started_ms, took_ms, deep, report: report.clone() };
            let result = self.board.record_result(finished);
            if self.mode != CheckMode::Incremental {
                self.board.set_progress(deep, None);
            }
            log(&mut verdict, &result, report.as_deref().ok());
            let checked = CompletedCheck { id: result.id, ended_ms: result.ended_ms(), report: report.clone() };
            results.send_replace((number, Some(checked)));
            if let Ok(report) = &report
                && !deep
            {
                self.board.result_writer.store(&self.pair, report, result.ended_ms()).await;
            }
        }
    }

    /// Resets the incremental comparison's baseline, so that it cannot contradict this result.
    async fn reset_incremental_baseline(
        &self,
        compared: Result<(CheckReport, Option<Baseline>)>,
    ) -> Result<CheckReport> {
        let (report, base) = compared.map_or_else(|error| (Err(error), None), |(report, base)| (Ok(report), base));
        let differing = self.incremental.mismatched();
        if self.mode == CheckMode::Keys || report.iter().flat_map(mismatched).any(|key| !differing.contains(&key)) {
            self.incremental.begin(base).await;
        }
        report
    }

    async fn compare(&self, number: u64, started_ms: UnixMs, deep: bool) -> Result<(CheckReport, Option<Baseline>)> {
        // Reload the encryption configuration, because a key may have been added.
        let encryption = self.config.shared.encryption()?;
        let progress = (AtomicU64::new(0), AtomicU64::new(0));
        let limit = self.config.args.check_timeout * if deep { DEEP_TIMEOUT_FACTOR } else { 1 };
        let options = CompareOptions {
            scope: &self.config.shared.scope,
            encryption: &encryption,
            deep,
            known_equal: None,
            limit,
            checkpoint_wait: (limit / 2).min(CHECKPOINT_WAIT_MAX),
            pace: Some(ReadThrottle {
                limiter: &self.pace,
                urgent: !deep,
                awaited: &|| self.sequence.borrow().last_awaited_by_client >= number,
            }),
            progress: &|done, total| {
                progress.0.store(done, Ordering::Relaxed);
                progress.1.store(total, Ordering::Relaxed);
            },
        };
        let reports = self.board.history(|history| [false, true].map(|deep| history.last(deep)));
        // The comparison learns the number of keys only range by range.
        let last_total = reports.iter().flatten().map(|(.., report)| report.compared).max().unwrap_or(0);
        let mut differing = self.incremental.mismatched();
        differing
            .extend(reports.into_iter().flatten().flat_map(|(.., report)| mismatched(&report).collect::<Vec<_>>()));
        let compared = timeout(limit, Box::pin(self.pair.compare(&options, &differing, &|_| {})));
        tokio::pin!(compared);
        let mut ticks = interval(PROGRESS_INTERVAL);
        loop {
            tokio::select! {
                compared = &mut compared => return match compared {
                    Ok(compared) => Ok(compared.map(|(report, base)| (report, base.ok()))?),
                    Err(_) => Err(anyhow!(
                        "the comparison did not end within {}: raise --check-timeout, --check-keys-per-second or --check-bytes-per-second",
                        humantime::format_duration(limit)
                    )),
                },
                _ = ticks.tick() => {
                    let done = progress.0.load(Ordering::Relaxed);
                    let total = progress.1.load(Ordering::Relaxed).max(last_total);
                    self.board.set_progress(deep, Some(Running { deep, started_ms, done, total }));
                }
            }
        }
    }
}

/// Logs a result if it differs from the worker's previous one.
fn log(before: &mut Option<(Consistency, u64, u64, u64)>, result: &CheckResult, report: Option<&CheckReport>) {
    let mismatched = result.mismatched.unwrap_or(0);
    let now = (result.verdict, result.missed, result.surplus, mismatched);
    if before.replace(now) == Some(now) {
        return;
    }
    let missed = result.missed;
    let surplus = result.surplus;
    let deep = result.deep;
    match (&result.error, result.verdict) {
        (Some(error), _) => warn!(deep, %error, "check: the clusters could not be compared"),
        (None, Consistency::Consistent) => info!(deep, keys = result.keys_compared, "check: consistent"),
        (None, _) => warn!(deep, missed, surplus, mismatched, "check: the two clusters differ"),
    }
    for finding in report.into_iter().flat_map(CheckReport::differences).take(LOGGED_MAX) {
        info!(target: DETAIL, difference = finding.difference.name(), key = %finding.key, "differs");
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn check_during_a_full_comparison_needs_another_only_without_a_baseline() {
        for has_baseline in [true, false] {
            let results = [(); 3].map(|()| watch::Sender::new((0, None)));
            let handle = |ended| WorkerHandle { sequence: watch::Sender::default(), ended };
            let checks = Checks { workers: results.each_ref().map(|results| handle(results.subscribe())) };
            let [incremental, keys, _] = &checks.workers;
            let result =
                |id| Some(CompletedCheck { id, ended_ms: UnixMs::ZERO, report: Err(Arc::new(anyhow!("any"))) });
            keys.sequence.send_modify(|sequence| sequence.begun = 1);
            incremental.sequence.send_modify(|sequence| sequence.begun = 1);
            results[0].send_replace((2, None));

            let mut check = Box::pin(checks.check(CheckMode::Incremental));
            assert!(check.as_mut().now_or_never().is_none());
            assert_eq!(keys.sequence.borrow().last_awaited_by_client, 1);

            results[1].send_replace((1, result(1)));
            results[0].send_replace((3, result(2).filter(|_| has_baseline)));
            let id = check.as_mut().now_or_never().flatten().map(|checked| checked.id);
            assert_eq!(id, has_baseline.then_some(2));
            assert_eq!(keys.sequence.borrow().requested, if has_baseline { 1 } else { 2 });
        }
    }
}
