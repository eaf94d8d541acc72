//! The open tunnels of this replica.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use common_apiserver::limits::RateLimiter;
use common_runtime::lock;
use etcd_sync_fleet_core::tunnel::{BURST_SECONDS, Registry, Traffic, TunnelId};
use etcd_sync_fleet_tunnel::{Buffers, Client, ConnectError, Connection, Stream, handshake};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::sync::oneshot;
use tracing::info;

use super::Args;
use super::error::TunnelError;
use crate::context::Hub;

/// A handle to the open tunnels.
#[derive(Clone)]
pub struct Tunnels {
    hub: Hub,
    buffers: Arc<Buffers>,
    registry: Arc<Mutex<Registry<Tunnel>>>,
    rate: Arc<RateLimiter>,
    per_second: u32,
}

impl Tunnels {
    /// Creates an empty registry. Tunnels are accepted while [`serve`](super::serve) runs and this replica is the
    /// leader.
    pub fn new(hub: Hub, args: &Args) -> Tunnels {
        let per_second = args.max_request_rate as u32;
        let rate = Arc::new(RateLimiter::new("cluster", per_second, per_second * BURST_SECONDS));
        Tunnels { hub, buffers: Buffers::start(), registry: Arc::default(), rate, per_second }
    }

    /// Answers an agent's upgrade request. The caller has checked that `user` is the cluster's service account, and the tunnel is
    /// closed when that is no longer true.
    pub async fn accept(&self, cluster_id: &str, user: &str, request: Request) -> Result<Response, TunnelError> {
        let response = handshake::response(&request)?;
        let unresponsive_tunnel = match self.current(cluster_id) {
            Some((id, current)) => (!current.answers_ping().await).then_some(id),
            None => None,
        };
        let (client, connection) = Client::new(&self.buffers).await.map_err(|_| ConnectError::Closed)?;
        let (_open, removed) = oneshot::channel();
        let id = lock(&self.registry).insert(cluster_id, unresponsive_tunnel, Tunnel { _open, client })?;
        let tunnels = self.clone();
        let cluster = cluster_id.to_owned();
        let user = user.to_owned();
        let upgrade = hyper::upgrade::on(request);
        tokio::spawn(async move {
            info!(cluster, "tunnel opened");
            let reason = tokio::select! {
                            // Check for removal first. Removing a tunnel also closes its idle connection, which would log a less
                            // specific reason.
                            biased;
                            () = tunnels.hub.wait_until_revoked(&cluster, &user) => "the cluster was deleted, or has a new key".into(),
                            _ = removed => if tunnels.hub.is_leader() {
            "a new tunnel replaced it".into()
            } else {
            "this replica is no longer the leader".into()
            },
                            reason = run(connection, upgrade) => reason,
                        };
            lock(&tunnels.registry).remove(&cluster, id);
            info!(cluster, reason, "tunnel closed");
        });
        Ok(response.map(|()| Body::empty()))
    }

    /// Counts one request of an authenticated caller against the cluster's rate limit.
    pub fn admit(&self, cluster_id: &str, traffic: Traffic) -> Result<(), TunnelError> {
        let admitted = self.rate.admit(&format!("{cluster_id} {traffic:?}"), Instant::now());
        admitted.map_err(|_| TunnelError::RateLimited(self.per_second))
    }

    /// Opens a stream to `host:port` in a cluster.
    pub async fn connect(&self, cluster_id: &str, target: &str, traffic: Traffic) -> Result<Stream, TunnelError> {
        let target = target.parse()?;
        let (_, client) = self.current(cluster_id).ok_or_else(|| TunnelError::NotConnected(cluster_id.to_owned()))?;
        Ok(match traffic {
            Traffic::Connect => client.connect(&target).await?,
            Traffic::Proxy => client.connect_unreserved(&target).await?,
        })
    }

    /// Whether a cluster has a tunnel to this replica.
    pub fn is_connected(&self, cluster_id: &str) -> bool {
        lock(&self.registry).get(cluster_id).is_some()
    }

    /// Closes all tunnels whenever this replica loses its Lease.
    pub(super) async fn follow_election(&self) {
        let mut leading = self.hub.leading.subscribe();
        leading.mark_changed();
        while leading.changed().await.is_ok() {
            let is_leader = *leading.borrow_and_update();
            lock(&self.registry).set_leading(is_leader);
        }
    }

    fn current(&self, cluster_id: &str) -> Option<(TunnelId, Client)> {
        lock(&self.registry).get(cluster_id).map(|(id, tunnel)| (id, tunnel.client.clone()))
    }
}

struct Tunnel {
    /// Dropping this closes the WebSocket. It must be dropped before the client.
    _open: oneshot::Sender<()>,
    client: Client,
}

/// Runs a tunnel, and returns the reason for its end.
async fn run(connection: Connection, upgrade: OnUpgrade) -> String {
    match upgrade.await {
        Ok(upgraded) => connection.run(TokioIo::new(upgraded)).await.to_string(),
        Err(error) => format!("the upgrade failed: {error}"),
    }
}
