//! The controller of ClusterRegistrationRequests.

mod access;
mod args;
mod provision;
mod reconcile;
mod requests;
mod secret;

use std::pin::pin;
use std::sync::Arc;

pub use args::RegistrationArgs;
use common_kube::Cluster;
use etcd_sync_fleet_api::{ClusterRegistrationRequest, StateLog, WatchBackoff};
use futures_util::{StreamExt, stream};
use kube::Api;
use kube::runtime::{Controller, controller, watcher};
use reconcile::Reconciler;

use crate::cache::log_watch_error;
use crate::context::Hub;

/// The number of tokens that are renewed at once.
const CONCURRENCY: u16 = 16;

/// Serves the requests, and maintains the children's Secrets. Never returns.
pub async fn run(args: &RegistrationArgs, hub: &Hub, parent: &Cluster) {
    // The restart makes a promotion renew all tokens.
    let requests = hub.restart_on_role_change(async |_| run_controller(args, hub, parent).await);
    tokio::join!(requests, secret::run(hub));
}

async fn run_controller(args: &RegistrationArgs, hub: &Hub, parent: &Cluster) {
    let revocations = stream::unfold(hub.revocations.subscribe(), |mut receiver| async move {
        receiver.changed().await.ok().map(|()| ((), receiver))
    });
    let controller =
        Controller::new(Api::<ClusterRegistrationRequest>::all(hub.client.clone()), watcher::Config::default())
            .with_config(controller::Config::default().concurrency(CONCURRENCY))
            .trigger_backoff(WatchBackoff::default())
            .reconcile_all_on(revocations);
    let reconciler = Arc::new(Reconciler::new(args.clone(), hub.clone(), parent.clone(), controller.store()));
    let mut results = pin!(controller.run(
        |request, reconciler: Arc<Reconciler>| async move { Ok(reconciler.reconcile(&request).await) },
        |_, never: &!, _| match *never {},
        reconciler.clone(),
    ));
    let mut log = StateLog::default();
    while let Some(result) = results.next().await {
        match result {
            Err(controller::Error::QueueError(error)) => log_watch_error(&mut log, "registration requests", &error),
            Err(controller::Error::ObjectNotFound(deleted)) => reconciler.forget(&deleted.name),
            _ => _ = log.record_success(),
        }
    }
}
