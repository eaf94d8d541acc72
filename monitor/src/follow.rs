//! Verdicts between two comparisons of all keys, from the changes of both sides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_runtime::clock::now_ms;
use etcd_sync_compare::check::Report;
use etcd_sync_core::etcd::kv::from_printable;
use etcd_sync_store::link::compare::Base;
use etcd_sync_store::link::follow::Follower;
use etcd_sync_store::link::pair::Pair;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::info;

use crate::flags::MonitorConfig;

/// A verdict that takes longer is left to a comparison of all keys, which can tell why.
const PATIENCE: Duration = Duration::from_secs(10);

/// The task that follows. Cheap to clone.
#[derive(Clone)]
pub struct Following {
    calls: mpsc::Sender<Call>,
    mismatched: watch::Receiver<BTreeSet<Bytes>>,
}

enum Call {
    Begin(Option<Box<Base>>),
    Report(oneshot::Sender<Report>),
}

struct Task {
    config: Arc<MonitorConfig>,
    pair: Pair,
    calls: mpsc::Receiver<Call>,
    /// As of the last verdict.
    mismatched: watch::Sender<BTreeSet<Bytes>>,
}

impl Following {
    /// It follows nothing yet.
    pub fn start(config: Arc<MonitorConfig>, pair: Pair) -> Following {
        let (sender, calls) = mpsc::channel(1);
        let (found, mismatched) = watch::channel(BTreeSet::new());
        tokio::spawn(Task { config, pair, calls, mismatched: found }.run());
        Following { calls: sender, mismatched }
    }

    /// Keys whose values differed in the last verdict: keys alone would not show that again.
    pub fn mismatched(&self) -> BTreeSet<Bytes> {
        self.mismatched.borrow().clone()
    }

    /// From now on it follows the changes behind this comparison; nothing behind one that has failed, or cannot be followed.
    pub async fn begin(&self, base: Option<Base>) {
        // It fails only when the monitor ends.
        let _ = self.calls.send(Call::Begin(base.map(Box::new))).await;
    }

    /// The verdict now; `None`: all keys must be compared for it.
    pub async fn report(&self) -> Option<Report> {
        let (sender, report) = oneshot::channel();
        self.calls.send(Call::Report(sender)).await.ok()?;
        report.await.ok()
    }
}

impl Task {
    async fn run(mut self) {
        while let Some(call) = self.calls.recv().await {
            let Call::Begin(Some(base)) = call else { continue };
            if let Err(why) = self.follow(*base).await {
                info!(%why, "the next check compares all keys");
            }
        }
    }

    async fn follow(&mut self, base: Base) -> Result<()> {
        let mut follower = self.begin(base).await?;
        let mut encryption = self.config.shared.encryption()?;
        loop {
            let call = follower.receive_until(self.calls.recv()).await?;
            let caller = match call.map(|call| call.context("the monitor ends")).transpose()? {
                None => None,
                Some(Call::Report(caller)) => Some(caller),
                Some(Call::Begin(None)) => return Ok(()),
                Some(Call::Begin(Some(base))) => {
                    follower = self.begin(*base).await?;
                    continue;
                }
            };
            let began = Instant::now();
            encryption = encryption.renewed(self.config.shared.encryption_config.as_deref())?.unwrap_or(encryption);
            follower.advance(&encryption, PATIENCE.min(self.config.check_timeout)).await?;
            let report = follower.report(began);
            self.mismatched.send_replace(mismatched(&report).collect());
            // Who has gone away needs none.
            if let Some(caller) = caller {
                let _ = caller.send(report);
            }
        }
    }

    async fn begin(&self, base: Base) -> Result<Follower> {
        Ok(Follower::begin(self.pair.clone(), Arc::clone(&self.config.shared.scope), base, now_ms()).await?)
    }
}

/// The keys whose values differ.
pub fn mismatched(report: &Report) -> impl Iterator<Item = Bytes> {
    report.mismatched.first.iter().filter_map(|finding| from_printable(&finding.key))
}
