//! Runs one worker for each Subscription. kube's `Controller` cannot be used, because it skips objects that are missing.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common_kube::Cluster;
use common_runtime::flags::{Switch, duration};
use etcd_sync_fleet_api::apps::Reference;
use etcd_sync_fleet_api::flags;
use etcd_sync_fleet_core::distribution::names::RESERVED_NAMESPACE;
use etcd_sync_fleet_core::distribution::planner::Settings;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Semaphore;

use super::read::Reader;
use super::triggers::{self, Trigger};
use super::worker::Worker;
use crate::context::Hub;

/// The number of Subscriptions that are planned at once.
const CONCURRENCY: usize = 4;

/// The flags of distribution.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "distribution")]
#[command(next_help_heading = "Distribution")]
pub struct Args {
    /// Namespace in which the shadow API stores Manifests
    #[arg(long, value_name = "NAMESPACE", default_value = RESERVED_NAMESPACE, value_parser = flags::namespace)]
    pub reserved_namespace: String,
    /// Time for which a removal from a cluster waits for related edits
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration("0s", "10m"), hide_short_help = true)]
    uninstall_delay: Duration,
    /// Wait for an approval before uninstalling from most or all of a Subscription's clusters because they were deselected
    #[arg(long, switch = true, hide_short_help = true)]
    uninstall_brake: bool,
}

/// Reconciles Subscriptions whenever the cluster's role allows writes. A standby does not even deploy to its peer
/// cluster, because its replicated data can be incomplete. Never returns.
pub async fn run(args: &Args, hub: &Hub, parent: &Cluster) {
    if !hub.gates.deployer {
        return pending().await;
    }
    let settings = Settings { delay_ms: args.uninstall_delay.as_millis() as i64, has_brake: args.uninstall_brake };
    let services = hub.gates.multi_cluster_service;
    let reader = Reader { parent, reserved_namespace: &args.reserved_namespace, services, settings };
    hub.while_writable(async || run_workers(&reader).await).await;
}

async fn run_workers(reader: &Reader<'_>) {
    let slots = Semaphore::new(CONCURRENCY);
    let mut triggers = triggers::watch_all(reader);
    let mut workers = HashMap::<Reference, Arc<Worker>>::new();
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(finished) = running.next() => drop(workers.remove(&finished)),
            Some(trigger) = triggers.next() => match trigger {
                Trigger::Subscription(name) => {
                    let worker = workers.entry(name).or_insert_with_key(|name| {
                        let worker = Arc::new(Worker::default());
                        running.push(worker.clone().run(name.clone(), reader, &slots));
                        worker
                    });
                    worker.wake();
                }
                other => workers.values().filter(|worker| worker.is_affected(&other)).for_each(|worker| worker.wake()),
            },
        }
    }
}
