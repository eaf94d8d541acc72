//! Keeps the preflight's comparison up to date, so that a switchover does not read all keys while the writers are stopped.

use std::sync::Arc;
use std::time::Duration;

use common_runtime::clock::now_ms;
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_pair::cluster::history_size;
use etcd_sync_pair::compare::exact::Baseline;
use etcd_sync_pair::compare::follow::{FollowError, Follower};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use super::Context;
use crate::checks::compare_values;

/// The time limit for comparing one batch of changes.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A comparison that follows the changes of both clusters. Dropping it ends its watches.
pub struct IncrementalComparison(Result<Task, FollowError>);

/// The task that follows changes. It runs in the background, because a prompt can block the command's own thread for
/// longer than etcd keeps its history.
struct Task {
    finish: oneshot::Sender<()>,
    handle: JoinHandle<Result<CheckReport, FollowError>>,
}

impl IncrementalComparison {
    /// Starts to follow the changes after a comparison of all values. `bytes_before` is the space that the primary's
    /// database used before that comparison.
    pub fn start(context: &Context<'_>, base: Result<Baseline, FollowError>, bytes_before: Option<u64>) -> Self {
        Self(base.inspect_err(log_fallback).map(|base| Task::spawn(context, base, bytes_before)))
    }

    /// Compares all values again if the follower has failed or the comparison was interrupted, and returns the new report.
    /// Call it while the primary still accepts writes.
    pub async fn restart_if_lost(&mut self, context: &Context<'_>) -> Option<CheckReport> {
        match &self.0 {
            Ok(task) if task.handle.is_finished() => {}
            Err(FollowError::Interrupted) => {}
            _ => return None,
        }
        info!("comparing all keys again before the writers are stopped");
        let Context { pair, scope, encryption, procedure, .. } = context;
        let bytes_before = history_size::bytes_in_use(&pair.primary).await;
        let (report, base) = Box::pin(compare_values(pair, scope, encryption, procedure.readiness.timeout))
            .await
            .inspect_err(|error| warn!(%error, "the comparison failed; the step compare repeats it"))
            .ok()?;
        *self = Self::start(context, base, bytes_before);
        Some(report)
    }

    /// Returns the result at the current checkpoint. After an error, the caller must compare all keys.
    pub async fn finish(self) -> Result<CheckReport, FollowError> {
        let Task { finish, handle } = self.0?;
        // A task that has already ended returns its reason below.
        let _ = finish.send(());
        handle.await.unwrap_or(Err(FollowError::Inconclusive("the incremental comparison failed")))
    }
}

impl Default for IncrementalComparison {
    fn default() -> Self {
        Self(Err(FollowError::Inconclusive("there is no earlier comparison")))
    }
}

impl Task {
    fn spawn(context: &Context<'_>, base: Baseline, bytes_before: Option<u64>) -> Task {
        let pair = context.pair.clone();
        let scope = Arc::clone(&context.config.scope);
        let encryption = context.encryption.clone();
        let limit = ADVANCE_TIMEOUT.min(context.procedure.timeout);
        let (finish, mut requested) = oneshot::channel();
        let follow = async move {
            // The primary still serves users, and the follower's watch starts where the comparison began.
            let revisions = pair.primary.identity().await?.revision - base.primary_revision().get();
            if !history_size::is_short(&pair.primary, revisions, bytes_before).await {
                return Err(FollowError::Inconclusive(
                    "the primary's history since the comparison may be too long to read",
                ));
            }
            let mut follower = Follower::begin(pair, scope, base, now_ms()).await?;
            loop {
                match follower.receive_until(&mut requested).await? {
                    None => follower.advance(&encryption, limit).await?,
                    Some(Ok(())) => return follower.finish(&encryption, limit).await.map(Some),
                    Some(Err(_)) => return Ok(None),
                }
            }
        };
        let logged =
            async { follow.await.inspect_err(log_fallback)?.ok_or(FollowError::Inconclusive("the command has ended")) };
        Task { finish, handle: tokio::spawn(logged) }
    }
}

fn log_fallback(reason: &FollowError) {
    warn!(%reason, "changes cannot be followed, so all keys will be compared again");
}
