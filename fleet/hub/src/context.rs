//! The state that all parts of the hub share.

use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};

use common_runtime::lock;
use common_runtime::metrics::Registry;
use etcd_sync_fleet_api::{Gates, ManagedCluster};
use etcd_sync_fleet_core::heartbeat::Heartbeats;
use futures_util::FutureExt;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::runtime::reflector::Store;
use tokio::sync::watch;

const LEADER: (&str, &str) = ("etcd_sync_fleet_leader", "1 if this replica is the leader");
const WRITES: (&str, &str) = ("etcd_sync_fleet_writes_allowed", "1 if the cluster's role lets the hub write");
const ROLE_KNOWN: (&str, &str) = ("etcd_sync_fleet_role_known", "0 if the hub cannot tell its cluster's role");
const CLUSTERS: (&str, &str) = ("etcd_sync_fleet_clusters", "Registered clusters");

/// A handle to the hub's state. Every replica keeps it current, whether or not it leads.
#[derive(Clone)]
pub struct Hub {
    /// The client of the parent's API server.
    pub client: Client,
    /// The feature gates.
    pub gates: Gates,
    /// Whether this replica leads.
    pub leading: watch::Sender<bool>,
    /// Whether the cluster's role allows writes to synchronized objects.
    pub writable: watch::Sender<bool>,
    /// Signals a new list of clusters, a deleted cluster or a changed key.
    pub revocations: watch::Sender<()>,
    peer: Option<Arc<str>>,
    clusters: Store<ManagedCluster>,
    heartbeats: Arc<Mutex<Heartbeats>>,
    metrics: Arc<Registry>,
}

impl Hub {
    /// The state of a replica that does not lead and may not write yet.
    pub fn new(client: Client, gates: Gates, peer: Option<&str>, clusters: Store<ManagedCluster>) -> Hub {
        Hub {
            client,
            gates,
            leading: watch::Sender::new(false),
            writable: watch::Sender::new(false),
            revocations: watch::Sender::new(()),
            peer: peer.map(Arc::from),
            clusters,
            heartbeats: Arc::default(),
            metrics: Arc::new(Registry::new("etcd_sync_fleet_build_info", &[LEADER, WRITES, ROLE_KNOWN, CLUSTERS])),
        }
    }

    /// Returns the ManagedCluster with this ID, or the oldest if there are duplicates.
    pub fn cluster(&self, id: &str) -> Option<Arc<ManagedCluster>> {
        let found = self.clusters.state_filter(|cluster| cluster.spec.cluster_id == id).into_iter();
        found.min_by_key(|cluster| (cluster.metadata.creation_timestamp.clone(), cluster.metadata.uid.clone()))
    }

    /// All registered clusters, in no order.
    pub fn clusters(&self) -> Vec<Arc<ManagedCluster>> {
        self.clusters.state()
    }

    /// Whether the first list of clusters has arrived.
    pub fn is_synced(&self) -> bool {
        matches!(self.clusters.wait_until_ready().now_or_never(), Some(Ok(())))
    }

    /// Waits for the first list of clusters.
    pub async fn wait_until_synced(&self) {
        // Avoid `Store::wait_until_ready`, which wakes only one waiting task.
        let _ = self.revocations.subscribe().wait_for(|()| self.is_synced()).await;
    }

    /// The user name of a cluster's service account.
    pub fn user_name(&self, id: &str) -> Option<String> {
        self.cluster(id).map(|cluster| cluster.user_name())
    }

    /// Waits until `user` is no longer the service account of the cluster.
    pub async fn wait_until_revoked(&self, id: &str, user: &str) {
        // `self` holds the sender, so the channel stays open.
        let _ = self.revocations.subscribe().wait_for(|()| self.user_name(id).as_deref() != Some(user)).await;
    }

    /// The time of a cluster's last heartbeat. Leases are not synchronized, so a standby normally has none.
    pub fn last_heartbeat(&self, cluster: &ManagedCluster) -> Option<Timestamp> {
        self.heartbeats().last(cluster.metadata.namespace.as_deref()?)
    }

    /// Locks the record of heartbeats.
    pub fn heartbeats(&self) -> MutexGuard<'_, Heartbeats> {
        lock(&self.heartbeats)
    }

    /// Whether this replica leads.
    pub fn is_leader(&self) -> bool {
        *self.leading.borrow()
    }

    /// Whether this is the other cluster of the hub's own pair.
    pub fn is_peer(&self, id: &str) -> bool {
        self.peer.as_deref() == Some(id)
    }

    /// Whether the role allows writes to the objects of this cluster.
    pub fn may_write(&self, id: &str) -> bool {
        *self.writable.borrow() || self.is_peer(id)
    }

    /// Runs `work`, and starts it again whenever the role changes. It is told whether writes are allowed. Never returns.
    pub async fn restart_on_role_change(&self, work: impl AsyncFn(bool)) {
        let mut writable = self.writable.subscribe();
        loop {
            let may_write = *writable.borrow_and_update();
            tokio::select! {
                biased;
                _ = writable.changed() => {}
                () = Box::pin(work(may_write)).then(|()| pending()) => {}
            }
        }
    }

    /// Runs `work` whenever the role allows writes. Never returns.
    pub async fn while_writable(&self, work: impl AsyncFn()) {
        self.restart_on_role_change(async |may_write| {
            if may_write {
                work().await
            }
        })
        .await;
    }

    /// Records for the metrics whether the role is known.
    pub fn set_role_known(&self, is_known: bool) {
        self.metrics.gauge(ROLE_KNOWN.0, None, is_known.into());
    }

    /// The metrics of the process and of this state, in Prometheus' text format.
    pub fn render_metrics(&self) -> String {
        self.metrics.gauge(LEADER.0, None, self.is_leader().into());
        self.metrics.gauge(WRITES.0, None, (*self.writable.borrow()).into());
        if self.is_synced() {
            self.metrics.gauge(CLUSTERS.0, None, self.clusters.len() as f64);
        }
        self.metrics.render()
    }
}
