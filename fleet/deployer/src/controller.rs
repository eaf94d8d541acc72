//! Decides when an object is reconciled. Only metadata is cached, and a changed status starts no work.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use common_runtime::lock;
use common_runtime::retry::{Backoff, jitter};
use etcd_sync_fleet_api::{MetadataOf, StateLog, WatchBackoff};
use etcd_sync_fleet_core::distribution::names::{CONFIRM_OLDER_ANNOTATION, requested_refresh};
use futures_util::{Stream, StreamExt};
use kube::runtime::controller::{self, Action};
use kube::runtime::{Controller, watcher};
use kube::{Api, ResourceExt};

use crate::error::{Error, Result};
use crate::parent::Kind;

const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The maximum retry delay after an unavailable API server, or a waiting or postponed attempt.
const TRANSIENT_RETRY_MAX: Duration = Duration::from_secs(20);
/// The maximum retry delay after any other temporary error. A rollout may be waiting for the next attempt.
const TEMPORARY_RETRY_MAX: Duration = Duration::from_secs(60);
/// A waiting attempt is retried after the elapsed time divided by this. Exponential backoff would accumulate across
/// dependent waits.
const WAIT_DIVISOR: u32 = 5;
/// Multiplies the retry delay after a rollback, because each attempt can restart pods.
const ROLLBACK_FACTOR: u32 = 12;

/// Reconciles the objects of one kind.
pub(crate) trait Reconciler<K>: Send + Sync + 'static {
    /// The pause after a success, and the longest pause after a failure.
    const RESYNC: Duration = Duration::from_secs(300);

    /// Whether a requested refresh starts an attempt at once.
    const REFRESHES: bool = false;

    /// Whether the namespace's cluster is connected, or `None` to skip its objects. A change triggers immediate
    /// reconciliation.
    fn state(&self, namespace: &str) -> Option<bool>;

    fn reconcile(&self, namespace: &str, name: &str) -> impl Future<Output = Result<()>> + Send;
}

/// Reconciles the objects of `api`. `changes` signals a new [`Reconciler::state`]. Never returns.
pub(crate) async fn run<K: Kind, R: Reconciler<K>>(
    api: Api<MetadataOf<K>>,
    changes: impl Stream<Item = ()> + Send + Sync + 'static,
    reconciler: Arc<R>,
) {
    let schedule = Arc::new(Schedule::default());
    let controller = Controller::new(api, watcher::Config::default());
    let mut results = pin!(controller.trigger_backoff(WatchBackoff::default()).reconcile_all_on(changes).run(
        move |object, schedule| reconcile_if_due(object, schedule, reconciler.clone()),
        |_, never: &!, _| match *never {},
        schedule.clone(),
    ));
    let mut log = StateLog::default();
    while let Some(result) = results.next().await {
        match result {
            Err(controller::Error::QueueError(watcher::Error::WatchError(status))) if status.code == 410 => {}
            Err(controller::Error::QueueError(error)) => {
                log.log_failure(format!("cannot watch {} in the parent: {error}", K::plural(&())));
            }
            Err(controller::Error::ObjectNotFound(deleted)) => {
                lock(&schedule).remove(&(deleted.namespace.unwrap_or_default(), deleted.name));
            }
            _ => _ = log.record_success(),
        }
    }
}

/// The next attempt for each namespace and name.
type Schedule = Mutex<HashMap<(String, String), Attempt>>;

struct Attempt {
    /// The UID, the generation, the [`Reconciler::state`] and the requested refresh or the confirmation.
    inputs: (Option<String>, Option<i64>, bool, Option<String>),
    due: Instant,
    /// The start of the first attempt after the last success.
    retries_started: Option<Instant>,
    backoff: Backoff,
}

async fn reconcile_if_due<K: Kind, R: Reconciler<K>>(
    object: Arc<MetadataOf<K>>,
    schedule: Arc<Schedule>,
    reconciler: Arc<R>,
) -> Result<Action, !> {
    let key = (object.namespace().unwrap_or_default(), object.name_any());
    let previous = lock(&schedule).remove(&key);
    let Some(state) = reconciler.state(&key.0) else { return Ok(Action::await_change()) };
    let annotations = object.annotations();
    let request = if R::REFRESHES {
        Some(requested_refresh(annotations))
    } else {
        annotations.get(CONFIRM_OLDER_ANNOTATION).cloned()
    };
    let inputs = (object.uid(), object.metadata.generation, state, request);
    let mut attempt = previous.filter(|previous| previous.inputs == inputs).unwrap_or_else(|| Attempt {
        inputs,
        due: Instant::now(),
        retries_started: None,
        backoff: Backoff::exponential(FIRST_RETRY, R::RESYNC),
    });
    if attempt.due <= Instant::now() {
        let first_attempt_at = *attempt.retries_started.get_or_insert_with(Instant::now);
        let pause = match reconciler.reconcile(&key.0, &key.1).await {
            Ok(()) => {
                attempt.backoff.reset();
                attempt.retries_started = None;
                jitter(R::RESYNC)
            }
            Err(Error::Unavailable(_) | Error::Postponed) => {
                attempt.backoff.next_pause().min(jitter(TRANSIENT_RETRY_MAX))
            }
            Err(Error::Waiting(_) | Error::Deferred(_)) => {
                jitter((first_attempt_at.elapsed() / WAIT_DIVISOR).clamp(FIRST_RETRY, TRANSIENT_RETRY_MAX))
            }
            Err(Error::RolledBack(..)) => attempt.backoff.next_pause() * ROLLBACK_FACTOR,
            Err(Error::Temporary(_)) => attempt.backoff.next_pause().min(jitter(TEMPORARY_RETRY_MAX)),
            Err(_) => attempt.backoff.next_pause(),
        };
        attempt.due = Instant::now() + pause;
    }
    let pause = attempt.due.saturating_duration_since(Instant::now());
    lock(&schedule).insert(key, attempt);
    Ok(Action::requeue(pause))
}
