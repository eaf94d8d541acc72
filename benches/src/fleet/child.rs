//! A simulated agent. It registers, holds a real tunnel, and writes as often as a real agent, without a process of its own.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use etcd_sync_fleet_api::ClusterRegistrationRequest;
use etcd_sync_fleet_api::key::KeyPair;
use etcd_sync_fleet_tunnel::{handshake, serve};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{SOCKETS, Site};
use etcd_sync_harness::kube::{Api, path};
use hyper_util::rt::TokioIo;
use k8s_openapi::ByteString;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The interval of heartbeats and of the Link's updates.
pub const INTERVAL: Duration = Duration::from_secs(10);

pub struct Child {
    id: String,
    name: String,
    tasks: JoinSet<Result<!>>,
}

impl Child {
    /// Registers and connects. The parent's API server also serves as the child's.
    pub async fn start(parent: &Site, number: usize) -> Result<Child> {
        let id = format!("00000000-0000-4000-8000-{number:012}");
        let name = format!("edge-{number}");
        let mut child = Child { id, name, tasks: JoinSet::new() };
        let token = child.register(parent.api()).await?;
        child.open_tunnel(parent, &token).await?;
        child.start_reports(parent).await?;
        Ok(child)
    }

    /// Sends a request through the tunnel, and fails if the child has stopped working.
    pub async fn verify(&mut self, parent: &Site) -> Result<()> {
        if let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        parent.api().need(&format!("{SOCKETS}/{}/proxy/direct/version", self.id)).await.map(drop)
    }

    async fn register(&self, api: &Api) -> Result<String> {
        let key = KeyPair::generate()?;
        let (annotation, public_key) = key.public().annotation();
        let request = json!({
            "apiVersion": "clusters.clusternet.io/v1beta1", "kind": "ClusterRegistrationRequest",
            "metadata": {"name": format!("clusternet-{}", self.id), "annotations": {annotation: public_key}},
            "spec": {"clusterId": self.id, "clusterName": self.name, "clusterNamespace": self.name, "syncMode": "Pull"},
        });
        api.create(&request).await?;
        let token = async || {
            let found: ClusterRegistrationRequest = serde_json::from_value(api.need(&path(&request)?).await?)?;
            let status = found.status.context("no status")?;
            status.token.with_context(|| format!("no token: {:?}", status.error_message))
        };
        let approved = await_true("the request is approved", WAIT_TIMEOUT, || async {
            sleep(Duration::from_millis(300)).await;
            token().await.map(|_| true)
        });
        approved.await?;
        Ok(key.decrypt(&self.id, &token().await?.0)?)
    }

    async fn open_tunnel(&mut self, parent: &Site, token: &str) -> Result<()> {
        let client = common_kube::Cluster::from_kubeconfig("parent", &parent.kubeconfig(token)?).await?.client();
        let request = handshake::request(&self.id)?;
        let response = client.send(request.clone().map(|()| Body::empty())).await?;
        handshake::verify(&request, &response).with_context(|| format!("open a tunnel: {}", response.status()))?;
        let tunnel = serve(TokioIo::new(hyper::upgrade::on(response).await?), vec![parent.plane.address().parse()?]);
        self.tasks.spawn(async move { bail!("a tunnel was closed: {}", tunnel.await) });
        Ok(())
    }

    async fn start_reports(&mut self, parent: &Site) -> Result<()> {
        let api = parent.api();
        let name = &self.name;
        let plane = parent.plane.clone();
        let status = json!({"status": {
            "useSocket": true, "apiserverURL": parent.url(), "caCertificate": ByteString(std::fs::read(plane.authority_file())?),
            "conditions": [{"type": "Ready", "status": "True", "reason": "Simulated", "message": "", "lastTransitionTime": Timestamp::now()}],
        }});
        api.patch(
            &format!("/apis/clusters.clusternet.io/v1beta1/namespaces/{name}/managedclusters/{name}/status"),
            &status,
        )
        .await?;
        let metadata = |object| json!({"namespace": name, "name": object, "labels": {"clusters.clusternet.io/cluster-id": self.id}});
        let lease =
            json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata("clusternet-agent")});
        let link = json!({
            "apiVersion": "fleet.etcd-sync.io/v1alpha1", "kind": "Link", "metadata": metadata("etcd-sync"),
            "spec": {"link": "default", "primary": "primary", "standby": name},
        });
        let lease = path(&api.create(&lease).await?)?;
        let link = path(&api.create(&link).await?)? + "/status";
        self.tasks.spawn(async move {
            loop {
                let now = Timestamp::now();
                plane.api().patch(&lease, &json!({"spec": {"renewTime": MicroTime(now)}})).await?;
                let status = json!({"status": {
                    "role": "standby", "phase": "streaming", "leader": "etcd-sync-0", "lagSeconds": 0, "lagRevisions": 2,
                    "headroomSeconds": 420, "missed": 0, "surplus": 0, "mismatched": 0, "waiting": 4,
                    "verdict": "Consistent", "observedAt": now, "verdictAt": now,
                }});
                plane.api().patch(&link, &status).await?;
                sleep(INTERVAL).await;
            }
        });
        Ok(())
    }
}
