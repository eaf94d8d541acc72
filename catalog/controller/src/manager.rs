//! Watches PediaClusters and ClusterSyncResources, and keeps one task for each cluster.
//!
//! There is no finalizer, because it would block deletions on a standby and after an uninstallation. Instead, a stored feed
//! without a PediaCluster gets a task that deletes its rows.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use common_runtime::{Shutdown, retry};
use etcd_sync_catalog_core::feed::Source;
use etcd_sync_catalog_policy::FailureLog;
use futures_util::{Stream, StreamExt};
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::WatchStreamExt;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{self, Event};
use kube::{Api, ResourceExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::cluster::{self, DesiredCluster, Shared};

const RETRY_PAUSE: Duration = Duration::from_secs(2);
const ORPHAN_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum wait for the final status updates during shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

type Objects = BTreeMap<String, Arc<DynamicObject>>;

/// Runs the controller until `stop`. Dropping the future cancels all its tasks.
pub async fn run(shared: &Arc<Shared>, mut stop: Shutdown) {
    let mut cluster_updates = pin!(objects(&shared.local, cluster::pedia_clusters()));
    let mut list_updates = pin!(objects(&shared.local, cluster::cluster_sync_resources()));
    let mut clusters = None;
    let mut lists = None;
    let mut tasks =
        Tasks { shared: shared.clone(), stop: stop.clone(), running: JoinSet::new(), inputs: BTreeMap::new() };
    let mut orphans = interval(ORPHAN_INTERVAL);
    orphans.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            () = stop.requested() => break,
            Some(update) = list_updates.next() => lists = Some(update),
            Some(update) = cluster_updates.next() => clusters = Some(update),
            Some(Ok(name)) = tasks.running.join_next() => drop(tasks.inputs.remove(&name)),
            _ = orphans.tick(), if clusters.is_some() => {
                // A database that is down is reported by the feeds, and the next tick tries again.
                let feeds = shared.feeds.store.feeds().await.unwrap_or_default();
                for feed in feeds.iter().filter(|feed| feed.source == Source::Kubernetes) {
                    tasks.start(&feed.cluster, || desired(clusters.as_ref(), lists.as_ref(), &feed.cluster));
                }
            }
        }
        let desired = |name: &str| desired(clusters.as_ref(), lists.as_ref(), name);
        for (name, input) in &tasks.inputs {
            let new = desired(name);
            if *input.borrow() != new {
                input.send_replace(new);
            }
        }
        for name in clusters.iter().flat_map(Objects::keys) {
            tasks.start(name, || desired(name));
        }
    }
    let _ = timeout(STOP_TIMEOUT, async { while tasks.running.join_next().await.is_some() {} }).await;
}

struct Tasks {
    shared: Arc<Shared>,
    stop: Shutdown,
    running: JoinSet<String>,
    inputs: BTreeMap<String, watch::Sender<Option<DesiredCluster>>>,
}

impl Tasks {
    /// Starts a cluster's task, unless it has one.
    fn start(&mut self, name: &str, desired: impl FnOnce() -> Option<DesiredCluster>) {
        if self.inputs.contains_key(name) {
            return;
        }
        let (input, desired) = watch::channel(desired());
        self.inputs.insert(name.to_owned(), input);
        let shared = self.shared.clone();
        let name = name.to_owned();
        let stop = self.stop.clone();
        self.running.spawn(async move {
            cluster::run(&shared, &name, desired, stop).await;
            name
        });
    }
}

fn desired(clusters: Option<&Objects>, lists: Option<&Objects>, name: &str) -> Option<DesiredCluster> {
    Some(DesiredCluster::new(clusters?.get(name)?.clone(), |list| lists.map(|lists| lists.get(list).cloned())))
}

/// Yields all objects of a resource after each complete list and each change. Objects that are being deleted are omitted.
fn objects(local: &kube::Client, resource: ApiResource) -> impl Stream<Item = Objects> + use<> {
    let mut log = FailureLog::new(&resource);
    let events = watcher::watcher(Api::<DynamicObject>::all_with(local.clone(), &resource), watcher::Config::default());
    let events = events.modify(|object| {
        object.metadata.managed_fields = None;
        object.metadata.annotations = None;
    });
    let writer = Writer::new(resource);
    let store = writer.as_reader();
    events.reflect(writer).filter_map(move |event| {
        let update = match &event {
            Ok(Event::Init | Event::InitApply(_)) => None,
            Ok(_) => {
                let live = store.state().into_iter().filter(|object| object.metadata.deletion_timestamp.is_none());
                Some(Objects::from_iter(live.map(|object| (object.name_any(), object))))
            }
            Err(error) => {
                log.record(error);
                None
            }
        };
        let is_failure = event.is_err();
        async move {
            if is_failure {
                sleep(retry::jitter(RETRY_PAUSE)).await;
            }
            update
        }
    })
}
