//! The comparisons: at their intervals, and for callers, who share them. A caller gets one that began after the call, so that
//! what was done before the call is seen by it; whoever calls while one is under way shares the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common_runtime::clock::now_ms;
use common_runtime::logging::DETAIL;
use common_runtime::retry::Backoff;
use etcd_sync_compare::check::Report;
use etcd_sync_store::link::compare::{Base, CompareOptions};
use etcd_sync_store::link::cuts::Cuts;
use etcd_sync_store::link::pace::{Pace, Paced};
use etcd_sync_store::link::pair::Pair;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, interval_at, timeout};
use tracing::{info, warn};

use crate::board::Board;
use crate::flags::MonitorConfig;
use crate::follow::{Following, mismatched};
use crate::history::{Ended, History};
use crate::keep::Keeper;
use crate::view::{CheckResult, Running, Verdict};

/// Between the first two comparisons, as long as there is no verdict; doubled each time.
const FIRST_PAUSE: Duration = Duration::from_secs(2);

/// How often open pages get the progress of a comparison.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Values that differ are compared again after so many intervals of the checks.
const CHECKS_BETWEEN_DEEP: u32 = 5;

/// Values take longer at the same pace: so many times the limit for keys.
const VALUES_TAKE: u32 = 6;

/// Longest wait for a moment at which the two can be compared.
const PATIENCE_MAX: Duration = Duration::from_secs(30);

/// Keys named in the log when they are new.
const LOGGED_MAX: usize = 100;

/// So often all keys are compared, although their changes are followed.
const FULL_INTERVAL: Duration = Duration::from_secs(3_600);

/// How a verdict is come by. Each way has a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// From the changes since all keys were compared; where that does not tell, as the next.
    Changes,
    /// All keys are read.
    Keys,
    /// All values too.
    Values,
}

/// What a caller gets.
#[derive(Clone, Debug)]
pub struct Checked {
    /// Number of the result.
    pub id: u64,
    /// When it ended, in Unix milliseconds.
    pub ended_ms: u64,
    /// Or why there is no verdict.
    pub report: Result<Arc<Report>, String>,
}

/// Where comparisons are asked for. Cheap to clone.
#[derive(Clone)]
pub struct Checks {
    lanes: [Calls; 3],
}

/// Any number of callers of one lane; none of them costs anything but its own connection.
#[derive(Clone)]
struct Calls {
    turns: watch::Sender<Turns>,
    ended: watch::Receiver<(u64, Option<Checked>)>,
}

/// The comparisons of a lane are numbered.
#[derive(Clone, Copy, Debug, Default)]
struct Turns {
    /// The last one that has begun.
    begun: u64,
    /// The last one that is needed.
    wanted: u64,
    /// The last one that somebody waits for, and not only the clock. Those before it should not take long.
    awaited: u64,
}

/// Compares for everybody who waits; keys and values have a lane each, and the pace lets keys pass.
struct Lane {
    way: Way,
    following: Following,
    config: Arc<MonitorConfig>,
    pair: Pair,
    board: Arc<Board>,
    pace: Arc<Pace>,
    /// Of the last comparison of any lane.
    cuts: watch::Sender<Cuts>,
    turns: watch::Sender<Turns>,
}

impl Checks {
    /// Begins to compare at the configured intervals.
    pub fn start(config: Arc<MonitorConfig>, pair: Pair, board: Arc<Board>) -> Checks {
        let pace = Arc::new(Pace::new(config.keys_per_second, config.bytes_per_second));
        let following = Following::start(Arc::clone(&config), pair.clone());
        let cuts = watch::Sender::default();
        let keeper = Keeper::default();
        let lane = |way| {
            let (ending, ended) = watch::channel((0, None));
            let turns = watch::Sender::default();
            let lane = Lane {
                way,
                following: following.clone(),
                config: Arc::clone(&config),
                pair: pair.clone(),
                board: Arc::clone(&board),
                pace: Arc::clone(&pace),
                cuts: cuts.clone(),
                turns: turns.clone(),
            };
            tokio::spawn(lane.work(keeper.clone(), ending));
            Calls { turns, ended }
        };
        let lanes = [Way::Changes, Way::Keys, Way::Values].map(lane);
        let checks = Checks { lanes };
        tokio::spawn(checks.clone().compare_keys(config.check_interval));
        tokio::spawn(checks.clone().compare_all_keys());
        tokio::spawn(checks.clone().compare_values(config, board));
        checks
    }

    /// Compares, or shares the next comparison. `None`: the monitor ends.
    pub async fn check(&self, way: Way) -> Option<Checked> {
        self.outcome(way, true).await
    }

    /// Compares all keys, or all values, for whoever does not wait for the outcome.
    pub fn begin(&self, deep: bool) {
        self.lanes[if deep { Way::Values } else { Way::Keys } as usize].want(true);
    }

    /// As [`Checks::check`], for the clock. Whether there is a verdict.
    async fn look(&self, way: Way) -> bool {
        self.outcome(way, false).await.is_some_and(|checked| checked.report.is_ok())
    }

    async fn outcome(&self, way: Way, awaited: bool) -> Option<Checked> {
        let ask = |way: Way| {
            let calls = &self.lanes[way as usize];
            calls.outcome(calls.want(awaited))
        };
        match ask(way).await {
            None if way == Way::Changes => ask(Way::Keys).await,
            checked => checked,
        }
    }

    async fn compare_all_keys(self) {
        loop {
            tokio::time::sleep(FULL_INTERVAL).await;
            self.look(Way::Keys).await;
        }
    }

    async fn compare_keys(self, every: Duration) {
        // It is installed together with the synchronizer: the first verdict is due when the first sync has ended.
        let mut backoff = Backoff::exponential(FIRST_PAUSE, 2 * every);
        while !self.look(Way::Changes).await
            && let pause = backoff.next_pause()
            && pause < every
        {
            tokio::time::sleep(pause).await;
        }
        let mut ticks = interval_at(tokio::time::Instant::now() + every, every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.look(Way::Changes).await;
        }
    }

    /// At their interval, and more often while some are known to differ: whether they still do must not stay unknown.
    async fn compare_values(self, config: Arc<MonitorConfig>, board: Arc<Board>) {
        let soon = config.check_interval * CHECKS_BETWEEN_DEEP;
        let every = config.deep_check_interval;
        let pause = every.map_or(soon, |every| every.min(soon));
        let mut looked: Option<Instant> = None;
        loop {
            let due = every.is_some_and(|every| looked.is_none_or(|looked| looked.elapsed() >= every));
            if due || board.history(History::values_differ) {
                looked = Some(Instant::now());
                self.look(Way::Values).await;
            }
            tokio::time::sleep(pause).await;
        }
    }
}

impl Calls {
    /// The number of the next comparison, which will now come.
    fn want(&self, awaited: bool) -> u64 {
        let mut next = 0;
        self.turns.send_modify(|turns| {
            next = turns.begun + 1;
            turns.wanted = next;
            if awaited {
                turns.awaited = next;
            }
        });
        next
    }

    async fn outcome(&self, number: u64) -> Option<Checked> {
        let mut ended = self.ended.clone();
        let outcome = ended.wait_for(|(ended, _)| *ended >= number).await.ok()?;
        outcome.1.clone()
    }
}

impl Lane {
    async fn work(self, keeper: Keeper, ending: watch::Sender<(u64, Option<Checked>)>) {
        let mut verdict = None;
        let mut turns = self.turns.subscribe();
        while turns.wait_for(|turns| turns.wanted > turns.begun).await.is_ok() {
            self.turns.send_modify(|turns| turns.begun += 1);
            let number = self.turns.borrow().begun;
            let (started_ms, began) = (now_ms(), Instant::now());
            let deep = self.way == Way::Values;
            let report = match self.way {
                Way::Changes => self.following.report().await.map(Ok),
                Way::Keys | Way::Values => {
                    let mut cuts = self.cuts.borrow().clone();
                    let compared = self.compare(number, started_ms, deep, &mut cuts).await;
                    if compared.is_ok() {
                        self.cuts.send_replace(cuts);
                    }
                    Some(self.follow(compared).await)
                }
            };
            let Some(report) = report.map(|report| report.map(Arc::new)) else {
                ending.send_replace((number, None));
                continue;
            };
            let took_ms = began.elapsed().as_millis() as u64;
            let result = self.board.ended(Ended { began, started_ms, took_ms, deep, report: report.clone() });
            if self.way != Way::Changes {
                self.board.running(deep, None);
            }
            log(&mut verdict, &result, report.as_deref().ok());
            let checked = Checked { id: result.id, ended_ms: started_ms + took_ms, report: report.clone() };
            ending.send_replace((number, Some(checked)));
            if let Ok(report) = &report
                && !deep
            {
                keeper.keep(&self.pair, report, started_ms + took_ms).await;
            }
        }
    }

    /// A verdict from the changes must not contradict a comparison.
    async fn follow(&self, compared: Result<(Report, Option<Base>), String>) -> Result<Report, String> {
        let (report, base) = compared.map_or_else(|why| (Err(why), None), |(report, base)| (Ok(report), base));
        let known = self.following.mismatched();
        if self.way == Way::Keys || report.iter().flat_map(mismatched).any(|key| !known.contains(&key)) {
            self.following.begin(base).await;
        }
        report
    }

    async fn compare(
        &self,
        number: u64,
        started_ms: u64,
        deep: bool,
        cuts: &mut Cuts,
    ) -> Result<(Report, Option<Base>), String> {
        // The file may have a new key since the last time.
        let encryption = self.config.shared.encryption().map_err(|error| error.to_string())?;
        let progress = (AtomicU64::new(0), AtomicU64::new(0));
        let limit = self.config.check_timeout * if deep { VALUES_TAKE } else { 1 };
        let options = CompareOptions {
            scope: &self.config.shared.scope,
            encryption: &encryption,
            deep,
            limit,
            patience: (limit / 2).min(PATIENCE_MAX),
            pace: Some(Paced { pace: &self.pace, urgent: !deep, awaited: &|| self.turns.borrow().awaited >= number }),
            progress: &|done, total| {
                progress.0.store(done, Ordering::Relaxed);
                progress.1.store(total, Ordering::Relaxed);
            },
        };
        let reports = self.board.history(|history| [false, true].map(|deep| history.last(deep)));
        let mut known = self.following.mismatched();
        known.extend(reports.into_iter().flatten().flat_map(|(.., report)| mismatched(&report).collect::<Vec<_>>()));
        let compared = timeout(limit, self.pair.compare_to_follow(&options, cuts, &known));
        tokio::pin!(compared);
        let mut ticks = interval(PROGRESS_INTERVAL);
        loop {
            tokio::select! {
                compared = &mut compared => return match compared {
                    Ok(compared) => compared.map(|(report, base)| (report, base.ok())).map_err(|error| error.to_string()),
                    Err(_) => Err(format!(
                        "the comparison did not end within {}: raise --check-timeout, --check-keys-per-second or --check-bytes-per-second",
                        humantime::format_duration(limit)
                    )),
                },
                _ = ticks.tick() => {
                    let (done, total) = (progress.0.load(Ordering::Relaxed), progress.1.load(Ordering::Relaxed));
                    self.board.running(deep, Some(Running { deep, started_ms, done, total }));
                }
            }
        }
    }
}

/// Says what has changed since the last comparison of its kind.
fn log(before: &mut Option<(Verdict, u64, u64, u64)>, result: &CheckResult, report: Option<&Report>) {
    let mismatched = result.mismatched.unwrap_or(0);
    let now = (result.verdict, result.missed, result.surplus, mismatched);
    if before.replace(now) == Some(now) {
        return;
    }
    let (missed, surplus, deep) = (result.missed, result.surplus, result.deep);
    match (&result.error, result.verdict) {
        (Some(error), _) => warn!(deep, %error, "check: no verdict"),
        (None, Verdict::Consistent) => info!(deep, keys = result.keys_compared, "check: consistent"),
        (None, _) => warn!(deep, missed, surplus, mismatched, "check: the two clusters differ"),
    }
    for finding in report.into_iter().flat_map(Report::differences).take(LOGGED_MAX) {
        info!(target: DETAIL, difference = finding.difference.name(), key = %finding.key, "differs");
    }
}
