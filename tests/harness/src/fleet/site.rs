//! A control plane that is a parent, a child, or both.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::cluster_info::cluster_info;
use super::manifests::{create_missing, manifests};
use super::program::{LaunchConfig, Program};
use crate::daemon::{Output, run_program};
use crate::etcd::{Cluster, ClusterOptions};
use crate::exact::WAIT_TIMEOUT;
use crate::kube::{Api, ControlPlane, PlaneOptions, objects, path};
use crate::{ports, tools};

/// The namespace of the shipped manifests.
pub const NAMESPACE: &str = "clusternet-system";
/// The token of the shipped sample.
pub const BOOTSTRAP_TOKEN: &str = "07401b.f395accd246ae52d";
/// The user name of the hub's service account.
pub const HUB_USER: &str = "system:serviceaccount:clusternet-system:etcd-sync-hub";
/// The path of the ManagedClusters of all namespaces.
pub const MANAGED_CLUSTERS: &str = "/apis/clusters.clusternet.io/v1beta1/managedclusters";
/// The path of the Sockets.
pub const SOCKETS: &str = "/apis/proxies.clusternet.io/v1alpha1/sockets";

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

/// A control plane for hubs and agents.
#[derive(Debug)]
pub struct Site {
    pub plane: Arc<ControlPlane>,
    /// Set if the site started its own etcd.
    pub etcd: Option<Cluster>,
    folder: TempDir,
}

/// A child cluster's registration in its parent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    pub id: String,
    /// The dedicated namespace.
    pub namespace: String,
    /// The name of the ManagedCluster.
    pub name: String,
    /// The API path of the ManagedCluster.
    pub path: String,
}

/// Adds API aggregation and bootstrap tokens, which a parent needs.
pub fn plane_options(mut options: PlaneOptions) -> PlaneOptions {
    options.aggregation = true;
    options.apiserver_args.insert(0, "--enable-bootstrap-token-auth=true".to_owned());
    options
}

impl Site {
    /// Starts an etcd and an API server without a controller manager, and installs the hub's manifests.
    pub async fn parent() -> Result<Site> {
        let site = Site::start("parent", PlaneOptions { controllers: false, ..PlaneOptions::default() }).await?;
        site.install_hub().await?;
        Ok(site)
    }

    /// Starts an etcd and a control plane with [`plane_options`], and installs nothing.
    pub async fn start(name: &str, options: PlaneOptions) -> Result<Site> {
        let etcd = Cluster::start(ClusterOptions::default()).await?;
        let plane = Arc::new(ControlPlane::start(name, &etcd, plane_options(options)).await?);
        Ok(Site { etcd: Some(etcd), ..Site::over(&plane)? })
    }

    /// Uses a running control plane.
    pub fn over(plane: &Arc<ControlPlane>) -> Result<Site> {
        let folder = tempfile::Builder::new().prefix("etcd-sync-fleet-").tempdir().context("make a folder")?;
        Ok(Site { plane: Arc::clone(plane), etcd: None, folder })
    }

    /// The administrator's client.
    pub fn api(&self) -> &Api {
        self.plane.api()
    }

    pub fn url(&self) -> String {
        format!("https://{}", self.plane.address())
    }

    /// Creates the objects that do not exist, except Deployments, and waits until the CRDs among them are served.
    pub async fn create_missing(&self, objects: &[Value]) -> Result<()> {
        create_missing(self.api(), objects).await
    }

    /// Creates the objects of `deploy/hub` and [`BOOTSTRAP_TOKEN`], and publishes the CA as kubeadm and a controller manager do.
    pub async fn install_hub(&self) -> Result<()> {
        let mut root_ca = objects::config_map("kube-public", "kube-root-ca.crt", &[]);
        root_ca["data"] = json!({"ca.crt": std::fs::read_to_string(self.plane.authority_file())?});
        self.create_missing(&[objects::namespace("kube-public"), root_ca]).await?;
        self.create_missing(&cluster_info(&self.plane, Some(BOOTSTRAP_TOKEN))?).await?;
        self.create_missing(&manifests("deploy/hub", &[])?).await?;
        self.create_missing(&manifests("manifests/samples/cluster_bootstrap_token.yaml", &[])?).await
    }

    /// Creates a namespace with the objects of `deploy/agent`, and creates or changes the registration Secret.
    pub async fn install_agent(&self, namespace: &str, parent_url: &str, token: &str) -> Result<()> {
        let replacements =
            [(NAMESPACE, namespace), ("${PARENTURL}", parent_url), ("${REGTOKEN}", token), ("${CAHASH}", "")];
        let secret = manifests("deploy/templates/clusternet_agent_secret.yaml", &replacements)?.remove(0);
        self.create_missing(&[objects::namespace(namespace), secret.clone()]).await?;
        self.api().patch(&path(&secret)?, &secret).await?;
        self.create_missing(&manifests("deploy/agent", &replacements)?).await
    }

    /// Starts a hub, and waits until the API server forwards requests to it.
    pub async fn hub(&self, args: &[&str]) -> Result<Program> {
        let hub = self.start_hub(args).await?;
        self.route(&hub).await?;
        Ok(hub)
    }

    /// Starts a replica of the hub under its service account, and returns at once.
    pub async fn start_hub(&self, args: &[&str]) -> Result<Program> {
        let ports = ports::free(2)?;
        let mut launch = self.launch(tools::etcd_sync_hub()?, "etcd-sync-hub", NAMESPACE, args).await?;
        launch.port = ports[0];
        launch.secure_port = ports[1];
        launch.env.extend([
            ("ETCD_SYNC_LISTEN", format!("127.0.0.1:{}", launch.port)),
            ("ETCD_SYNC_BIND_ADDRESS", "127.0.0.1".to_owned()),
            ("ETCD_SYNC_SECURE_PORT", launch.secure_port.to_string()),
        ]);
        Program::start(launch)
    }

    /// Points the APIServices to a replica, as the hub's Service does for the leader, and waits until that replica answers.
    pub async fn route(&self, hub: &Program) -> Result<()> {
        // Use an ExternalName Service, because Endpoints cannot have loopback addresses.
        let spec = json!({"type": "ExternalName", "externalName": "localhost"});
        let metadata = json!({"namespace": NAMESPACE, "name": "loopback"});
        self.create_missing(&[json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})])
            .await?;
        if self.api().get(&format!("{API_SERVICES}/v1alpha1.shadow")).await?.is_some() {
            self.route_group(hub, "shadow").await?;
        }
        self.route_group(hub, "proxies.clusternet.io").await
    }

    async fn route_group(&self, hub: &Program, group: &str) -> Result<()> {
        let api_service = format!("{API_SERVICES}/v1alpha1.{group}");
        let root = format!("/apis/{group}/v1alpha1");
        hub.await_until("the APIService is available", || async {
            tokio::net::TcpStream::connect(("127.0.0.1", hub.secure_port())).await?;
            // The API server probes a changed APIService at once, and an unchanged one only after a back-off.
            let metadata = json!({"annotations": {"routed": format!("{:?}", Instant::now())}});
            // Outside a pod, a hub does not publish its certificate.
            let service = json!({"name": "loopback", "port": hub.secure_port()});
            let spec = json!({"service": service, "insecureSkipTLSVerify": true, "caBundle": null});
            self.api().patch(&api_service, &json!({"metadata": metadata, "spec": spec})).await?;
            let discovery = self.api().request("GET", &root, None);
            let answer = tokio::time::timeout(Duration::from_secs(3), discovery).await??;
            Ok((answer.status != 200).then(|| format!("{}: {}", answer.status, answer.text())))
        })
        .await
    }

    /// Installs and starts an agent that registers this cluster with [`BOOTSTRAP_TOKEN`] and pins the parent's CA. Returns at once.
    pub async fn agent(&self, namespace: &str, parent: &Site, args: &[&str]) -> Result<Program> {
        self.install_agent(namespace, &parent.url(), BOOTSTRAP_TOKEN).await?;
        let mut launch = self.launch(tools::etcd_sync_agent()?, "etcd-sync-agent", namespace, args).await?;
        launch.env.push(("ETCD_SYNC_CLUSTER_REG_CA_FILE", parent.plane.authority_file().display().to_string()));
        Program::start(launch)
    }

    /// Starts a replica of an installed agent under its service account, and returns at once.
    pub async fn start_agent(&self, namespace: &str, args: &[&str]) -> Result<Program> {
        Program::start(self.launch(tools::etcd_sync_agent()?, "etcd-sync-agent", namespace, args).await?)
    }

    /// Waits for the Lease of an agent in this cluster, and returns its UID.
    pub async fn cluster_id(&self, agent: &Program) -> Result<String> {
        let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases/clusternet-agent", agent.namespace());
        agent.await_until("the agent has a Lease", || async { self.api().need(&lease).await.map(|_| None) }).await?;
        text(&self.api().need(&lease).await?, "uid")
    }

    /// The ManagedCluster of a cluster ID.
    pub async fn managed_cluster(&self, id: &str) -> Result<Value> {
        let list = self.api().need(MANAGED_CLUSTERS).await?;
        let found = list["items"].as_array().into_iter().flatten().find(|cluster| cluster["spec"]["clusterId"] == id);
        found.cloned().with_context(|| format!("no ManagedCluster has the ID {id}"))
    }

    /// Waits until the ManagedCluster of an agent in `child` is Ready in this parent.
    pub async fn await_ready(&self, child: &Site, agent: &Program) -> Result<Registered> {
        let id = child.cluster_id(agent).await?;
        let is_ready = |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        let ready = agent.await_until("the ManagedCluster is Ready", || async {
            let conditions = self.managed_cluster(&id).await?["status"]["conditions"].clone();
            Ok((!conditions.as_array().into_iter().flatten().any(is_ready)).then(|| conditions.to_string()))
        });
        ready.await?;
        let cluster = self.managed_cluster(&id).await?;
        Ok(Registered {
            id,
            namespace: text(&cluster, "namespace")?,
            name: text(&cluster, "name")?,
            path: path(&cluster)?,
        })
    }

    /// Runs an `etcd-sync-hub` command to completion, as the administrator.
    pub async fn hub_command(&self, args: &[&str]) -> Result<Output> {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        let kubeconfig = self.plane.kubeconfig_file().display().to_string();
        run_program(&tools::etcd_sync_hub()?, &args, &[("ETCD_SYNC_KUBECONFIG", &kubeconfig)], WAIT_TIMEOUT).await
    }

    /// Writes a kubeconfig for this cluster with a bearer token.
    pub fn kubeconfig(&self, token: &str) -> Result<PathBuf> {
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "it",
            "clusters": [{"name": "it", "cluster": {"server": self.url(), "certificate-authority": self.plane.authority_file()}}],
            "users": [{"name": "it", "user": {"token": token}}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        });
        let (file, path) = tempfile::NamedTempFile::new_in(self.folder.path())?.keep()?;
        serde_json::to_writer(file, &config)?;
        Ok(path)
    }

    /// Builds a program's launch settings as environment variables, so that a test's flags override them.
    async fn launch(&self, file: PathBuf, account: &str, namespace: &str, args: &[&str]) -> Result<LaunchConfig> {
        let kubeconfig = self.kubeconfig(&self.api().token(namespace, account).await?)?;
        Ok(LaunchConfig {
            file,
            name: format!("{account} in {namespace} of {}", self.plane.address()),
            namespace: namespace.to_owned(),
            args: args.iter().map(|&arg| arg.to_owned()).collect(),
            env: vec![("ETCD_SYNC_KUBECONFIG", kubeconfig.display().to_string())],
            port: 0,
            secure_port: 0,
        })
    }
}

fn text(object: &Value, field: &str) -> Result<String> {
    Ok(object["metadata"][field].as_str().with_context(|| format!("an object has no {field}"))?.to_owned())
}
