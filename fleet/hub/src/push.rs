//! Deploys to the children that let the hub push, and looks up HelmCharts.

use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common_apiserver::proxy;
use etcd_sync_fleet_api::apps::hub_deploys;
use etcd_sync_fleet_api::{ManagedCluster, Tolerant};
use etcd_sync_fleet_core::names::{self, DEPLOYER_SECRET};
use etcd_sync_fleet_core::tunnel::Traffic;
use etcd_sync_fleet_deployer::{
    Access, Children, Deployer, Dial, Error, Helm, HelmArgs, Target, Targets, dial_directly, look_up_charts,
};
use futures_util::future::join3;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::Hub;
use crate::tunnel::Tunnels;

const COMPONENT: &str = "clusternet-hub";
/// The polling interval for the cached clusters and the tunnels.
const INTERVAL: Duration = Duration::from_millis(500);

/// Deploys to push-mode children if the feature gate `Deployer` is on. Restarts when the cluster's role changes. Never
/// returns.
pub async fn run(args: &HelmArgs, hub: &Hub, tunnels: &Tunnels) {
    if !hub.gates.deployer {
        return pending().await;
    }
    let helm = Helm::new(args);
    let children = PushChildren { hub: hub.clone(), tunnels: tunnels.clone() };
    hub.restart_on_role_change(async |is_writable| deploy(&children, &helm, is_writable).await).await;
}

async fn deploy(children: &PushChildren, helm: &Helm, is_writable: bool) {
    let parent = &children.hub.client;

    let (sender, targets) = watch::channel(Targets::new());
    let follow = async {
        loop {
            sender.send_if_modified(|targets| std::mem::replace(targets, children.targets()) != *targets);
            sleep(INTERVAL).await;
        }
    };
    let charts = async {
        if is_writable {
            look_up_charts(parent.clone(), COMPONENT, helm.clone()).await;
        }
    };
    let parent = parent.clone();
    let children = children.clone();
    let helm = helm.clone();
    let deployer = Deployer { parent, namespace: None, component: COMPONENT, targets, children, helm };
    let ((), (), ()) = join3(follow, charts, deployer.run()).await;
}

/// The children to which this hub pushes.
#[derive(Clone)]
struct PushChildren {
    hub: Hub,
    tunnels: Tunnels,
}

impl PushChildren {
    fn targets(&self) -> Targets {
        let target = |cluster: Arc<ManagedCluster>| {
            let id = &cluster.spec.cluster_id;
            (hub_deploys(&cluster)? && self.hub.may_write(id)).then(|| {
                let labels = names::labels(id, cluster.is_cluster_local());
                (cluster.namespace().unwrap_or_default(), Target { labels, has_tunnel: self.tunnels.is_connected(id) })
            })
        };
        self.hub.clusters().into_iter().filter_map(target).collect()
    }

    /// Returns the ManagedCluster in a dedicated namespace. Ignores one that duplicates an older cluster's ID, so that
    /// it cannot use that cluster's tunnel.
    fn cluster(&self, namespace: &str) -> Option<Arc<ManagedCluster>> {
        let is_in_namespace = |cluster: &Arc<ManagedCluster>| cluster.metadata.namespace.as_deref() == Some(namespace);
        self.hub
            .cluster(&self.hub.clusters().into_iter().find(is_in_namespace)?.spec.cluster_id)
            .filter(is_in_namespace)
    }

    fn dial_tunnel(&self, id: &str, address: String) -> Dial {
        let route = (self.tunnels.clone(), id.to_owned(), address);
        Arc::new(move || {
            let (tunnels, id, address) = route.clone();
            Box::pin(async move {
                Ok(Box::new(tunnels.connect(&id, &address, Traffic::Proxy).await.map_err(io::Error::other)?) as _)
            })
        })
    }
}

impl Children for PushChildren {
    /// Builds the connection settings from the child's HTTPS address, CA and token. A kubeconfig is not accepted,
    /// because it could read files or run programs on the hub.
    async fn access(&self, namespace: &str) -> Result<Access, Error> {
        let missing_field_error =
            |what: &str| Error::Unavailable(format!("the child has no valid {what}; check its agent's log"));
        let cluster = self.cluster(namespace).ok_or_else(|| missing_field_error("ManagedCluster"))?;
        let status = cluster.status.clone().unwrap_or_default();
        let url = status.apiserver_url.unwrap_or_default();
        let server = proxy::Target::parse(&url).filter(proxy::Target::is_tls);
        let server = server.ok_or_else(|| missing_field_error("HTTPS URL in status.apiserverURL"))?;
        let authorities = status.ca_certificate.ok_or_else(|| missing_field_error("CA in status.caCertificate"))?;

        let secrets = Api::<Tolerant<Secret>>::namespaced(self.hub.client.clone(), namespace);
        let secret = common_kube::request("parent", "read the child's token", secrets.get_opt(DEPLOYER_SECRET)).await?;
        let token = secret.and_then(|secret| String::from_utf8(secret.object?.data?.remove("token")?.0).ok());
        let token = token.ok_or_else(|| missing_field_error(&format!("token in the Secret {DEPLOYER_SECRET}")))?;

        let dial = if status.use_socket && self.hub.gates.socket_connection {
            self.dial_tunnel(&cluster.spec.cluster_id, server.address())
        } else {
            let (host, port) = server.host_and_port();
            dial_directly(host, port)
        };
        Ok(Access { url, server_name: None, authorities: Some(authorities.0), token, dial })
    }
}
