//! The step `drain`: waits until the standby has caught up.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use common_runtime::countdown::Countdown;
use common_text::span;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::Check;
use etcd_sync_model::journal::{Details, StepOutcome};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::{from_same_primary, is_streaming};

use crate::output::site::Site;
use crate::switch::Context;
use crate::switch::plan::decide::check_drained;

/// The longest tolerated time without a leader, which is normal during a leader change.
const NO_LEADER_MAX: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The pause between two reads of the other links' checkpoints.
const OTHER_LINKS_PAUSE: Duration = Duration::from_millis(100);

/// Waits until the checkpoints of all links have reached the primary's last revision.
pub async fn drain(context: &Context<'_>, drain_timeout: Duration) -> Result<StepOutcome> {
    let pair = &context.pair;
    let began = Instant::now();
    let deadline = began + drain_timeout;
    let head = PrimaryRevision(pair.primary.identity().await.context("the primary cannot be read")?.revision);
    let mut leader_seen_at = Instant::now();
    let _countdown = Countdown::start("waiting for the standby to catch up, at most", drain_timeout);
    loop {
        let record = context.record().await?;
        let checkpoint = record.checkpoint.get()?.context("this standby was never synchronized")?;
        if check_drained(&checkpoint, head).is_ok() {
            let accepts_stopped = Check::Filtered.is_in(&context.procedure.accept);
            let behind = await_other_links(pair, accepts_stopped, head, deadline).await?;
            if let Some(link) = behind.awaited {
                let message = format!(
                    "the pair {link} has not reached revision {head}, and the promotion would end it. Check \
                     `etcd-sync status --link {link}`, or increase --drain-timeout"
                );
                return Ok(StepOutcome::failed(Details::LinkBehind { link, target: head }, message));
            }
            let took = span(began.elapsed());
            let stopped = behind.stopped.iter().map(|link| format!("; the pair {link} is not streaming and is behind"));
            let message = format!("caught up to revision {head} in {took}{}", String::from_iter(stopped));
            return Ok(StepOutcome::done(Details::Drained { revision: head, links_behind: behind.stopped }, message));
        }
        if let Some(condition) = &record.condition {
            return Ok(StepOutcome::failed(Details::Paused, format!("replication is paused: {}", condition.paused)));
        }
        if !record.candidates.is_empty() {
            leader_seen_at = Instant::now();
        } else if leader_seen_at.elapsed() > NO_LEADER_MAX {
            let message = format!(
                "no synchronizer is running. Start `etcd-sync run`{}",
                Site::standby(context.config).after("for")
            );
            return Ok(StepOutcome::failed(Details::NoSynchronizer, message));
        }
        let phase = checkpoint.phase.name();
        let revision = checkpoint.revision;
        // Wait in short intervals, to notice a lost leader or a pause.
        pair.wait_for_checkpoint_write(record.revision + 1, deadline.min(Instant::now() + POLL_INTERVAL)).await?;
        if Instant::now() >= deadline {
            let message = format!(
                "the standby is at revision {revision} of {head} ({phase}) after {}. Check `etcd-sync status` and \
                 the synchronizer's log, or increase --drain-timeout",
                span(drain_timeout)
            );
            return Ok(StepOutcome::failed(
                Details::Behind { revision, target: head, phase: checkpoint.phase },
                message,
            ));
        }
    }
}

/// The other links that have not applied the primary's last revision.
#[derive(Default)]
struct LinksBehind {
    /// A link that the promotion must wait for.
    awaited: Option<String>,
    /// The links that did not stream, if the operator has accepted that.
    stopped: Vec<String>,
}

/// Waits until the other links from this primary have applied `head`. With `accepts_stopped`, only those that stream count.
async fn await_other_links(
    pair: &Pair,
    accepts_stopped: bool,
    head: PrimaryRevision,
    deadline: Instant,
) -> Result<LinksBehind> {
    let is_behind = |record: &ClusterSnapshot| {
        record.checkpoint.known().is_none_or(|at| at.phase != Phase::Streaming || at.applied() < head)
    };
    let mut awaited = BTreeSet::new();
    loop {
        let mut behind = LinksBehind::default();
        for (name, record) in from_same_primary(&pair.standby, &pair.keys).await? {
            if !accepts_stopped || is_streaming(&record) {
                awaited.insert(name.clone());
            }
            match (is_behind(&record), awaited.contains(&name)) {
                (true, true) => behind.awaited = Some(name),
                (true, false) => behind.stopped.push(name),
                (false, _) => {}
            }
        }
        if behind.awaited.is_none() || Instant::now() >= deadline {
            return Ok(behind);
        }
        tokio::time::sleep(OTHER_LINKS_PAUSE).await;
    }
}
