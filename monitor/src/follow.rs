//! Runs the incremental comparison between full ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::from_printable;
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_pair::compare::exact::Baseline;
use etcd_sync_pair::compare::follow::Follower;
use etcd_sync_pair::pair::Pair;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::info;

use crate::flags::MonitorConfig;

/// Time limit for comparing new changes. After it, a full comparison runs, which can report the cause of the delay.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(10);

/// A handle to the incremental comparison task. Cheap to clone.
#[derive(Clone)]
pub struct IncrementalChecker {
    requests: mpsc::Sender<Request>,
    mismatched: watch::Receiver<BTreeSet<Bytes>>,
}

enum Request {
    Begin(Option<Box<Baseline>>),
    Report(oneshot::Sender<CheckReport>),
}

struct Task {
    config: Arc<MonitorConfig>,
    pair: Pair,
    requests: mpsc::Receiver<Request>,
    /// The keys whose values differed in the last result.
    mismatched: watch::Sender<BTreeSet<Bytes>>,
}

impl IncrementalChecker {
    pub fn start(config: Arc<MonitorConfig>, pair: Pair) -> IncrementalChecker {
        let (sender, requests) = mpsc::channel(1);
        let (found, mismatched) = watch::channel(BTreeSet::new());
        tokio::spawn(Task { config, pair, requests, mismatched: found }.run());
        IncrementalChecker { requests: sender, mismatched }
    }

    /// The keys whose values differed in the last result. A comparison of keys alone would miss them.
    pub fn mismatched(&self) -> BTreeSet<Bytes> {
        self.mismatched.borrow().clone()
    }

    /// Restarts from this baseline, or stops if there is none.
    pub async fn begin(&self, base: Option<Baseline>) {
        // Sending fails only during the shutdown.
        let _ = self.requests.send(Request::Begin(base.map(Box::new))).await;
    }

    /// The current result; `None` if a full comparison is needed.
    pub async fn report(&self) -> Option<CheckReport> {
        let (sender, report) = oneshot::channel();
        self.requests.send(Request::Report(sender)).await.ok()?;
        report.await.ok()
    }
}

impl Task {
    async fn run(mut self) {
        while let Some(request) = self.requests.recv().await {
            let Request::Begin(Some(base)) = request else { continue };
            if let Err(why) = self.follow(*base).await {
                info!(%why, "the next check compares all keys");
            }
        }
    }

    async fn follow(&mut self, base: Baseline) -> Result<()> {
        let mut follower = self.begin(base).await?;
        let mut encryption = self.config.shared.encryption()?;
        loop {
            let request = follower.receive_until(self.requests.recv()).await?;
            let caller = match request.map(|request| request.context("the monitor is shutting down")).transpose()? {
                None => None,
                Some(Request::Report(caller)) => Some(caller),
                Some(Request::Begin(None)) => return Ok(()),
                Some(Request::Begin(Some(base))) => {
                    follower = self.begin(*base).await?;
                    continue;
                }
            };
            let began = Instant::now();
            encryption =
                encryption.reload_if_changed(self.config.shared.encryption_config.as_deref())?.unwrap_or(encryption);
            follower.advance(&encryption, ADVANCE_TIMEOUT.min(self.config.args.check_timeout)).await?;
            let report = follower.report(began);
            self.mismatched.send_replace(mismatched(&report).collect());
            // The caller may have disconnected.
            if let Some(caller) = caller {
                let _ = caller.send(report);
            }
        }
    }

    async fn begin(&self, base: Baseline) -> Result<Follower> {
        Ok(Follower::begin(self.pair.clone(), Arc::clone(&self.config.shared.scope), base, now_ms()).await?)
    }
}

/// The keys whose values differ.
pub fn mismatched(report: &CheckReport) -> impl Iterator<Item = Bytes> {
    report.mismatched.first.iter().filter_map(|finding| from_printable(&finding.key))
}
