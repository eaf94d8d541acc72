//! The task of one PediaCluster: it validates the spec, runs the feed, and writes the status.

mod address;
mod settings;
mod spec;
mod status;

use std::future::pending;
use std::time::Duration;

use common_runtime::Shutdown;
use common_runtime::retry::Backoff;
use etcd_sync_catalog_core::feed::Source;
use futures_util::future::join;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

pub use self::address::{Address, AddressError, PediaClusters};
use self::settings::{Failure, InvalidCluster, Settings};
pub use self::spec::{DesiredCluster, cluster_sync_resources, pedia_clusters};
use self::status::{StatusWriter, Validation};
use crate::args::Gates;
use crate::feed::{self, State};

/// Polling interval for credential Secrets. Watching would require permission to list all Secrets in the namespace.
const VALIDATE_INTERVAL: Duration = Duration::from_secs(10);

/// The inputs that all clusters share.
pub struct Shared {
    /// The local API server.
    pub local: kube::Client,
    /// The namespace of the Secrets.
    pub namespace: String,
    /// The names of the pair's clusters.
    pub pair_names: Vec<String>,
    pub gates: Gates,
    /// The inputs of the feeds.
    pub feeds: feed::Shared,
}

/// Follows a PediaCluster. Returns after `stop`, or after the object is gone and its rows are deleted.
pub async fn run(shared: &Shared, name: &str, mut input: watch::Receiver<Option<DesiredCluster>>, mut stop: Shutdown) {
    loop {
        let Some(desired) = input.borrow_and_update().clone() else {
            return tokio::select! {
                () = forget(shared, name) => {}
                () = stop.requested() => {}
            };
        };
        let validation = watch::Sender::new(None);
        let state = watch::Sender::new(State::default());
        let mut status = StatusWriter::new(shared.local.clone(), name, &desired);
        let work = join(
            validate_and_feed(shared, name, input.clone(), &validation, &state),
            status.follow(validation.subscribe(), state.subscribe()),
        );
        let is_replaced = |new: &Option<DesiredCluster>| new.as_ref().is_none_or(|new| !new.is_same_object(&desired));
        let is_stopped = tokio::select! {
            biased;
            () = stop.requested() => true,
            is_closed = async { input.wait_for(is_replaced).await.is_err() } => is_closed,
            (never, _) = work => match never {},
        };
        if is_stopped {
            let validation = validation.borrow().clone();
            return status.write_shutdown(validation).await;
        }
    }
}

/// Runs the feed with the current settings. It restarts only if they change.
async fn validate_and_feed(
    shared: &Shared,
    name: &str,
    mut input: watch::Receiver<Option<DesiredCluster>>,
    validation: &watch::Sender<Option<Validation>>,
    state: &watch::Sender<State>,
) -> ! {
    let (mut generation, mut current) = validate(shared, name, &mut input).await;
    loop {
        state.send_replace(State::default());
        validation.send_replace(Some(Validation::new(generation, &current)));
        let work = async {
            match &current {
                Ok(settings) => feed::run(&shared.feeds, name, &settings.endpoint, &settings.selection, state).await,
                Err(refusal) => {
                    warn!(cluster = name, problem = ?refusal.message, "the PediaCluster is invalid");
                    feed::mark_stopped(&shared.feeds.store, name, "its PediaCluster is invalid").await;
                    pending().await
                }
            }
        };
        let change = async {
            loop {
                tokio::select! {
                    Ok(()) = input.changed() => {}
                    () = sleep(VALIDATE_INTERVAL) => {}
                }
                let (generation, new) = validate(shared, name, &mut input).await;
                if new != current {
                    return (generation, new);
                }
                validation.send_replace(Some(Validation::new(generation, &current)));
            }
        };
        (generation, current) = tokio::select! {
            never = work => match never {},
            new = change => new,
        };
    }
}

/// Validates the newest spec. Retries while the local API server or the database is failing.
async fn validate(
    shared: &Shared,
    name: &str,
    input: &mut watch::Receiver<Option<DesiredCluster>>,
) -> (Option<i64>, Result<Settings, InvalidCluster>) {
    let mut backoff = Backoff::exponential(Duration::from_secs(1), VALIDATE_INTERVAL);
    loop {
        let Some(desired) = input.borrow_and_update().clone() else { return pending().await };
        if !desired.is_complete() {
            // A closed channel means that this task is being cancelled.
            if input.changed().await.is_err() {
                return pending().await;
            }
            continue;
        }
        match settings::resolve(shared, name, &desired).await {
            Ok(settings) => return (desired.generation(), Ok(settings)),
            Err(Failure::Refused(refusal)) => return (desired.generation(), Err(refusal)),
            Err(problem) => warn!(cluster = name, "cannot validate the PediaCluster: {problem}"),
        }
        sleep(backoff.next_pause()).await;
    }
}

/// Deletes a cluster's data, unless it belongs to a cluster of the pair.
async fn forget(shared: &Shared, name: &str) {
    let store = &shared.feeds.store;
    let mut backoff = Backoff::exponential(Duration::from_secs(1), Duration::from_secs(60));
    loop {
        let attempt = async {
            if store.feeds().await?.iter().any(|feed| feed.cluster == name && feed.source == Source::Kubernetes) {
                let rows = store.forget(name).await?;
                info!(cluster = name, rows, "deleted the data of a removed PediaCluster");
            }
            Ok::<_, etcd_sync_catalog_store::Error>(())
        };
        match attempt.await {
            Ok(()) => return,
            Err(error) => warn!(cluster = name, "cannot delete the data of a removed PediaCluster: {error}"),
        }
        sleep(backoff.next_pause()).await;
    }
}
