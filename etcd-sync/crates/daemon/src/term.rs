//! One term of leadership: runs sessions, and pauses or waits between them.

use std::time::Duration;

use common_etcd::Error;
use common_etcd::election::Leadership;
use common_runtime::retry::Backoff;
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::fence::{Fence, Fenced};
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_pair::observe::is_replicating_in_reverse;
use etcd_sync_session::{CarryOver, Ended, SessionRefusal};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{info, warn};

use super::drive::SessionOutcome;
use super::pause::{self, ResumeTriggers};
use super::time::clocks;
use super::{Daemon, RETRY_FIRST, RETRY_MAX, TermEnd, role};

/// Lower bound when the size limit of transactions is reduced.
const TXN_BYTES_MIN: usize = 16 * 1024;
/// Lower bound for data operations per transaction. The checkpoint adds one, and the fence compares three keys.
///
/// The standby's `--max-txn-ops` must therefore be at least 9.
const TXN_OPS_MIN: usize = 8;

impl Daemon {
    /// Runs sessions until the leadership ends.
    pub(super) async fn lead(&mut self, leadership: &Leadership) -> TermEnd {
        let fence = Fence {
            keys: self.keys.clone(),
            leader_key: leadership.key().clone(),
            epoch: StandbyRevision(leadership.epoch()),
        };
        let undo_log = self.start_undo_log(&fence);
        self.resume_guards(&fence);
        // The set stops the task at the end of the term.
        let mut tasks = JoinSet::new();
        let endpoints = Sides { primary: &self.config.primary, standby: &self.config.standby };
        tasks.spawn(self.task_context(&fence).record_addresses(endpoints.map(|etcd| etcd.endpoints().to_vec())));
        self.term.send_replace(Some(fence.clone()));
        let end = self.run_sessions(leadership, fence).await;
        self.term.send_replace(None);
        self.guard_task.shutdown().await;
        if matches!(end, TermEnd::Stopped) {
            self.flush_undo_log(undo_log).await;
        }
        end
    }

    async fn run_sessions(&mut self, leadership: &Leadership, fence: Fence) -> TermEnd {
        // Even with jitter, the back-off must exceed `RETRY_FIRST`, because only longer waits start the repair task
        // below.
        let mut force_copy = false;
        let mut backoff = Backoff::exponential(2 * RETRY_FIRST, RETRY_MAX);
        tokio::spawn(role::log_other_links(self.standby.clone(), self.keys.clone()));
        self.carry_over = CarryOver::first();
        let mut repair = JoinSet::new();
        loop {
            let triggers = ResumeTriggers::read(&self.standby, &self.keys).await;
            let began = Instant::now();
            let (outcome, phase) = self.session(leadership, &fence, force_copy, &mut repair).await;
            let paused = pause::interval(phase, began.elapsed());
            if phase == Some(Phase::Streaming) {
                // Reaching the streaming phase completes a forced copy and ends the back-off.
                force_copy = false;
                backoff.reset();
            }
            let request = match &outcome {
                SessionOutcome::Ended(Ended::Refused(refusal)) => {
                    refusal.approval_request(self.primary_cluster, clocks().unix_ms, &self.run.holder)
                }
                _ => None,
            };
            let wait = match outcome {
                SessionOutcome::Stopped => return TermEnd::Stopped,
                SessionOutcome::LeadershipLost | SessionOutcome::Ended(Ended::Fenced(Fenced::Epoch)) => {
                    return TermEnd::Lost;
                }
                SessionOutcome::Failed(_) if self.standby.replaced().is_some() => return TermEnd::Lost,
                SessionOutcome::Ended(Ended::Restart { force_copy: force, reason: why }) => {
                    info!(why, copy = force, "restarting replication");
                    force_copy |= force;
                    RETRY_FIRST
                }
                SessionOutcome::Ended(Ended::ShrinkTransactions) => {
                    let bytes = (self.session.limits.bytes / 2).max(TXN_BYTES_MIN);
                    warn!(bytes, "the standby rejected a transaction as too large; reducing the size limit");
                    self.session.limits.bytes = bytes;
                    RETRY_FIRST
                }
                SessionOutcome::Ended(Ended::Fenced(fenced)) => {
                    self.pause(&fence, PauseReason::Promoted, &fenced.to_string(), None).await;
                    paused
                }
                SessionOutcome::Ended(Ended::Refused(
                    ref refusal @ SessionRefusal::Undecryptable { ref encrypted, .. },
                )) => match self.await_key(leadership, &fence, refusal, encrypted, phase).await {
                    Some(over) => return over,
                    None => RETRY_FIRST,
                },
                SessionOutcome::Ended(Ended::Refused(_))
                    if is_replicating_in_reverse(&self.pair()).await.unwrap_or(false) =>
                {
                    self.mark_serving_users(&fence).await;
                    paused
                }
                SessionOutcome::Ended(Ended::Refused(refusal)) => {
                    self.pause(&fence, refusal.reason(), &refusal.to_string(), request.as_ref()).await;
                    let is_approved = match request {
                        Some(request) if request.topic == Topic::Brake => self.release_brake(&fence, &request).await,
                        _ => false,
                    };
                    if is_approved { RETRY_FIRST } else { paused }
                }
                SessionOutcome::Paused(reason, why) => {
                    self.pause(&fence, reason, &why, None).await;
                    paused
                }
                SessionOutcome::Failed(failure @ Error::NoSpace { .. }) => {
                    self.pause(&fence, PauseReason::NoSpace, &failure.to_string(), None).await;
                    paused
                }
                SessionOutcome::Failed(Error::TooManyOps { .. }) if self.session.limits.ops > TXN_OPS_MIN => {
                    let ops = (self.session.limits.ops / 2).max(TXN_OPS_MIN);
                    warn!(ops, "the standby rejected a transaction with too many operations; reducing the limit");
                    self.session.limits.ops = ops;
                    RETRY_FIRST
                }
                SessionOutcome::Failed(failure) if failure.is_transient() => {
                    warn!(error = %failure, "restarting replication");
                    backoff.next_pause()
                }
                SessionOutcome::Failed(failure) => {
                    self.pause(&fence, PauseReason::Failed, &failure.to_string(), None).await;
                    paused
                }
            };
            while repair.try_join_next().is_some() {}
            if repair.is_empty() && wait > RETRY_FIRST {
                repair.spawn(self.task_context(&fence).repair(None, Duration::ZERO));
            }
            tokio::select! {
                () = self.stop.requested() => return TermEnd::Stopped,
                () = leadership.lost() => return TermEnd::Lost,
                () = pause::wait(&self.standby, &self.keys, triggers, wait) => {}
            }
        }
    }
}
