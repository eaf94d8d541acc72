//! The resource Socket. An agent opens its tunnel on the Socket of its cluster, and other clients see it while it is open.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use common_apiserver::auth::User;
use common_apiserver::discovery::resource_list;
use common_apiserver::path::is_watch;
use common_apiserver::status::{Result, Status, document, quoted};
use etcd_sync_fleet_api::ManagedCluster;
use http::StatusCode;
use http::header::{ACCEPT, UPGRADE};
use serde_json::{Value, json};

use crate::context::Hub;
use crate::tunnel::{TunnelError, Tunnels};

/// The API group of Sockets.
pub const GROUP: &str = "proxies.clusternet.io";
/// The version of [`GROUP`].
pub const VERSION: &str = "v1alpha1";

/// The registered clusters and their tunnels.
pub struct Sockets {
    pub hub: Hub,
    pub tunnels: Tunnels,
}

/// The discovery document of the group's version.
pub fn resources() -> Response {
    let sockets = json!({
        "name": "sockets", "singularName": "socket", "shortNames": ["ss"], "namespaced": false, "kind": "Socket",
        "verbs": ["get", "list"],
    });
    let proxy = json!({
        "name": "sockets/proxy", "singularName": "", "namespaced": false, "kind": "Socket",
        "verbs": ["create", "delete", "get", "patch", "update"],
    });
    resource_list(GROUP, VERSION, vec![sockets, proxy])
}

impl Sockets {
    /// Refuses requests until the hub knows which clusters are registered.
    pub fn require_synced(&self) -> Result<()> {
        if self.hub.is_synced() {
            Ok(())
        } else {
            Err(Status::unavailable("the hub has not read the ManagedClusters yet; see its log"))
        }
    }

    /// The cluster that a Socket belongs to.
    pub fn cluster(&self, id: &str) -> Result<Arc<ManagedCluster>> {
        if !self.hub.gates.socket_connection {
            return Err(Status::unavailable(
                "tunnels are off; start the hub with --feature-gates=SocketConnection=true",
            ));
        }
        self.require_synced()?;
        let not_found_error =
            || Status::not_found(GROUP, "sockets", id, "; `kubectl get mcls -A` shows the registered cluster IDs");
        self.hub.cluster(id).ok_or_else(not_found_error)
    }

    /// Accepts an agent's WebSocket, or describes an open tunnel.
    pub async fn get(&self, id: &str, user: &User, request: Request) -> Result<Response> {
        let cluster = self.cluster(id)?;
        if !request.headers().contains_key(UPGRADE) {
            if !self.tunnels.is_connected(id) {
                return Err(Status::not_found(
                    GROUP,
                    "sockets",
                    id,
                    ", because the agent is not connected; see its log",
                ));
            }
            return Ok(document(&if wants_table(&request) { table([&cluster]) } else { socket(&cluster) }));
        }
        // RBAC is not enough: any user who may read all resources could otherwise receive the cluster's traffic.
        if user.name != cluster.user_name() {
            return Err(Status::forbidden(format!(
                "User {} cannot open this tunnel; only the service account of the cluster {} can",
                quoted(&user.name),
                quoted(id)
            )));
        }
        Ok(self.tunnels.accept(id, &user.name, request).await?)
    }

    /// Lists the open tunnels.
    pub fn list(&self, request: &Request) -> Result<Response> {
        self.require_synced()?;
        let query = request.uri().query();
        if is_watch(query) {
            return Err(Status::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "Sockets cannot be watched; watch ManagedClusters",
            ));
        }
        let mut parameters = query.unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
        if parameters.any(|(name, value)| matches!(name, "labelSelector" | "fieldSelector") && !value.is_empty()) {
            return Err(Status::bad_request(
                "Sockets do not support selectors; list all, or get one by its cluster ID",
            ));
        }
        let clusters = self.hub.clusters().into_iter().map(|cluster| (cluster.spec.cluster_id.clone(), cluster));
        let connected = BTreeMap::from_iter(clusters.filter(|(id, _)| self.tunnels.is_connected(id)));
        if wants_table(request) {
            return Ok(document(&table(connected.values())));
        }
        let items = Vec::from_iter(connected.values().map(|cluster| socket(cluster)));
        let api_version = format!("{GROUP}/{VERSION}");
        Ok(document(&json!({"kind": "SocketList", "apiVersion": api_version, "metadata": {}, "items": items})))
    }
}

impl From<TunnelError> for Status {
    fn from(error: TunnelError) -> Status {
        match error.status() {
            StatusCode::TOO_MANY_REQUESTS => Status::too_many_requests(error.to_string()),
            code => Status::new(code, error.to_string()),
        }
    }
}

fn socket(cluster: &ManagedCluster) -> Value {
    json!({"kind": "Socket", "apiVersion": format!("{GROUP}/{VERSION}"), "metadata": {"name": cluster.spec.cluster_id}})
}

fn wants_table(request: &Request) -> bool {
    request
        .headers()
        .get(ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("as=Table"))
}

fn table<'a>(clusters: impl IntoIterator<Item = &'a Arc<ManagedCluster>>) -> Value {
    let columns = [("Name", "name"), ("Cluster", "")];
    let columns = columns.map(|(name, format)| json!({"name": name, "type": "string", "format": format}));
    let rows =
        Vec::from_iter(clusters.into_iter().map(
            |cluster| json!({"cells": [cluster.spec.cluster_id, cluster.metadata.name], "object": socket(cluster)}),
        ));
    json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}, "columnDefinitions": columns, "rows": rows})
}
