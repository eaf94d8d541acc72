//! The `kubernetes` feed, which copies the selected resources of a PediaCluster into the database.
//!
//! Every session starts with complete lists, so the feed stores no resource versions to resume from.

mod columns;
mod definitions;
mod discovery;
mod health;
mod plan;
mod resource;
mod retired;
mod session;
mod shared;
mod state;
mod stop;
mod target;
mod writer;

use std::future::pending;
use std::time::Duration;

use common_runtime::retry::Backoff;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_store::{Batch, Space, Store};
use futures_util::future::join;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

pub use self::plan::{GroupSelection, Selection};
use self::resource::Context;
pub use self::shared::Shared;
use self::shared::now_ms;
pub use self::state::{Health, Phase, Progress, State};
use self::stop::Stop;
use self::writer::Writer;
use crate::remote::{Endpoint, Remote};

/// A session ends after its cluster has been unreachable for this long. A shorter outage does not cause new lists.
const UNREACHABLE_MAX: Duration = Duration::from_secs(12);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
const DATABASE_RETRY: Duration = Duration::from_secs(2);

/// Follows a cluster, and keeps `state` up to date.
pub async fn run(
    shared: &Shared,
    name: &str,
    endpoint: &Endpoint,
    selection: &Selection,
    state: &watch::Sender<State>,
) -> ! {
    match Remote::new(endpoint, &shared.local) {
        Ok(remote) => {
            join(health::monitor(&remote, name, state), retry(shared, name, &remote, selection, state)).await.0
        }
        Err(error) => {
            let problem = error.to_string();
            warn!(cluster = name, "{problem}");
            mark_stopped(&shared.store, name, &problem).await;
            state.send_modify(|state| state.health = Health::Rejected(problem));
            pending().await
        }
    }
}

/// Records why the stored rows of a PediaCluster are no longer updated. If this fails, they are soon reported as stale.
pub async fn mark_stopped(store: &Store, name: &str, problem: &str) {
    if let Err(error) = save_problem(store, name, problem).await {
        warn!(cluster = name, "cannot save the feed's state: {error}");
    }
}

async fn save_problem(store: &Store, name: &str, problem: &str) -> Result<(), etcd_sync_catalog_store::Error> {
    let stored =
        store.feeds().await?.into_iter().find(|feed| feed.cluster == name && feed.source == Source::Kubernetes);
    let Some(feed) = stored.map(|feed| Feed { problem: Some(problem.to_owned()), ..feed }) else { return Ok(()) };
    store.apply(Batch { feed: &feed, changes: &[], kinds: &[], now_ms: now_ms() }).await
}

/// Runs one session after another, with growing pauses.
async fn retry(shared: &Shared, name: &str, remote: &Remote, selection: &Selection, state: &watch::Sender<State>) -> ! {
    let mut backoff = Backoff::exponential(Duration::from_secs(1), BACKOFF_MAX);
    loop {
        let started = Instant::now();
        let Err(stop) = attempt(shared, name, remote, selection, state).await;
        warn!(cluster = name, "the feed stopped: {stop}");
        let phase = match &stop {
            Stop::Failed(problem) => Phase::Failed(problem.clone()),
            Stop::Unreachable => Phase::Waiting,
            Stop::NoSpace | Stop::Limit(_) => Phase::Stopped(stop.to_string()),
        };
        state.send_modify(|state| state.phase = phase);
        let problem = state.borrow().problem().unwrap_or_default();
        // Retry at a fixed interval while the database is down, so that the feed continues soon after a database
        // failover.
        while save_problem(&shared.store, name, &problem).await.is_err() {
            sleep(DATABASE_RETRY).await;
        }
        if started.elapsed() > BACKOFF_MAX * 2 {
            backoff.reset();
        }
        match stop {
            Stop::Limit(_) => pending().await,
            Stop::NoSpace => {
                while shared.store.space() != Space::Enough {
                    sleep(Duration::from_secs(1)).await;
                }
                state.send_modify(|state| state.phase = Phase::Waiting);
            }
            Stop::Failed(_) | Stop::Unreachable => {}
        }
        sleep(backoff.next_pause()).await;
    }
}

async fn attempt(
    shared: &Shared,
    name: &str,
    remote: &Remote,
    selection: &Selection,
    state: &watch::Sender<State>,
) -> Result<!, Stop> {
    let writer = Writer::open(shared, name, state).await?;
    let lists = Semaphore::new(shared.limits.worker_number as usize);
    let context = Context { shared, name, remote, writer: &writer, state, lists, rediscover: Notify::new() };
    let follow = async {
        let mut updates = state.subscribe();
        let _ = updates.wait_for(|state| state.health == Health::Healthy).await;
        tokio::select! {
            result = session::run(&context, selection) => result,
            () = lasting_outage(updates) => Err(Stop::Unreachable),
        }
    };
    tokio::select! {
        result = writer.keep_committing() => result,
        result = follow => result,
    }
}

async fn lasting_outage(mut state: watch::Receiver<State>) {
    let is_down = |state: &State| matches!(state.health, Health::NotReachable(_) | Health::Rejected(_));
    loop {
        let _ = state.wait_for(is_down).await;
        if timeout(UNREACHABLE_MAX, state.wait_for(|state| !is_down(state))).await.is_err() {
            return;
        }
    }
}
