//! Runs each controller as a local process while its Deployment has a pod. kwok does the rest of a kubelet's work.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Result;
use etcd_sync_harness::addresses::Addresses;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::NODE;
use etcd_sync_harness::process::{GO_SAVE_CPU, Process};
use etcd_sync_harness::{http, ports, tools};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use super::cluster_api::WebhookCertificate;
use super::{list, name_of, object};
use crate::fixture::Site;

pub const CLUSTER_API: Controller = Controller { namespace: "capi-system", name: "capi-controller-manager" };
pub const FLUX: Controller = Controller { namespace: "flux-system", name: "kustomize-controller" };
pub const CONTROLLERS: [Controller; 2] = [CLUSTER_API, FLUX];
/// The port of Cluster API's webhooks at its pod's address.
pub const WEBHOOK_PORT: u16 = 9443;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Starts a program in a new mount namespace, with the file from which it reads the namespace of its Lease.
/// Arguments: the pod's namespace, the name of the process, the command.
const START_SCRIPT: &str = r#"
account=/var/run/secrets/kubernetes.io/serviceaccount
mount -n -t tmpfs tmpfs /var/run && mkdir -p $account && printf %s "$1" >$account/namespace && exec -a "$2" "${@:3}"
"#;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Controller {
    pub namespace: &'static str,
    pub name: &'static str,
}

impl Controller {
    pub fn deployment(self) -> Value {
        let labels = json!({"app": self.name});
        let pod = json!({"nodeName": NODE, "containers": [{"name": "manager", "image": "example.test/manager"}]});
        let template = json!({"metadata": {"labels": labels}, "spec": pod});
        let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
        object("apps/v1", "Deployment", self.namespace, self.name, spec)
    }
}

/// The process of one pod.
struct Container {
    pod: String,
    health_port: u16,
    process: Process,
}

/// The kubelet of one site. Dropping it kills its processes.
pub struct Kubelet<'a> {
    site: Site<'a>,
    containers: RefCell<BTreeMap<Controller, Container>>,
    folder: PathBuf,
    certificate: &'a WebhookCertificate,
    /// The address of the site's pods. An EndpointSlice cannot have a loopback address.
    pod_address: Ipv4Addr,
    /// The port on which the site's manager listens. It listens on all addresses, so each site needs its own.
    webhook_port: u16,
    _addresses: Addresses,
}

impl<'a> Kubelet<'a> {
    pub fn new(site: Site<'a>, folder: &Path, certificate: &'a WebhookCertificate) -> Result<Kubelet<'a>> {
        let folder = folder.join(format!("kubelet-{}", site.name));
        fs::create_dir(&folder)?;
        let pod_address = Ipv4Addr::new(198, 51, 100, site.address.octets()[3]);
        let mut addresses = Addresses::default();
        addresses.add(pod_address.into())?;
        let webhook_port = ports::free(1)?[0];
        let containers = RefCell::default();
        Ok(Kubelet { site, containers, folder, certificate, pod_address, webhook_port, _addresses: addresses })
    }

    pub async fn run(&self) -> Result<()> {
        tokio::try_join!(self.run_pods(), self.forward_webhooks()).map(drop)
    }

    /// Waits until both controllers are ready, which they are also as followers.
    pub async fn await_ready(&self) -> Result<()> {
        for controller in CONTROLLERS {
            let what = format!("{} is ready on site {}", controller.name, self.site.name);
            await_true(&what, WAIT_TIMEOUT, || async { Ok(self.is_ready(controller).await) }).await?;
        }
        Ok(())
    }

    pub async fn await_stopped(&self) -> Result<()> {
        await_true("the controllers have stopped", WAIT_TIMEOUT, || async { Ok(self.containers.borrow().is_empty()) })
            .await
    }

    /// Kills the controllers. They start again when the API server answers.
    pub fn kill_processes(&self) {
        self.containers.borrow_mut().clear();
    }

    /// The last lines of the controllers' logs, for messages.
    pub fn tail(&self) -> String {
        let tails = CONTROLLERS.map(|controller| {
            let log = fs::read_to_string(self.log_file(controller)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(15)..].join("\n");
            format!("--- site {}: {} ---\n{last}\n", self.site.name, controller.name)
        });
        tails.concat()
    }

    async fn run_pods(&self) -> Result<()> {
        loop {
            for controller in CONTROLLERS {
                let collection = format!("/api/v1/namespaces/{}/pods", controller.namespace);
                // Processes keep running while the API server is stopped.
                let Ok(pods) = list(self.site.plane, &collection).await else { continue };
                let pod = pods.iter().find(|pod| pod["metadata"]["deletionTimestamp"].is_null());
                self.reconcile(controller, pod.map(name_of).transpose()?)?;
                if let Some(pod) = pod
                    && pod["status"]["podIP"].is_null()
                    && self.is_ready(controller).await
                {
                    let status = json!({"status": {"podIP": self.pod_address, "podIPs": [{"ip": self.pod_address}]}});
                    // After an error, the next round finds the pod without an address again.
                    let _ =
                        self.site.plane.api().patch(&format!("{collection}/{}/status", name_of(pod)?), &status).await;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts, restarts or kills the controller's process.
    fn reconcile(&self, controller: Controller, pod: Option<&str>) -> Result<()> {
        let mut containers = self.containers.borrow_mut();
        if let Some(container) = containers.get_mut(&controller)
            && pod == Some(&container.pod)
            && container.process.exited()?.is_none()
        {
            return Ok(());
        }
        containers.remove(&controller);
        if let Some(pod) = pod {
            containers.insert(controller, self.start(controller, pod)?);
        }
        Ok(())
    }

    fn start(&self, controller: Controller, pod: &str) -> Result<Container> {
        let health_port = ports::free(1)?[0];
        let process_name = format!("{}@{}", controller.name, self.site.name);
        let mut command = Command::new("unshare");
        command.args(["--mount", "bash", "-c", START_SCRIPT, "start", controller.namespace, &process_name]);
        if controller == CLUSTER_API {
            command.arg(tools::cluster_api()?.join("cluster-api"));
            command.args(["--leader-elect", "--diagnostics-address=0"]);
            command.arg(format!("--webhook-port={}", self.webhook_port));
            command.arg("--webhook-cert-dir").arg(&self.certificate.directory);
        } else {
            command.arg(tools::flux()?.join("kustomize-controller"));
            command.args(["--enable-leader-election", "--metrics-addr=0"]);
        }
        command.arg(format!("--health-addr=127.0.0.1:{health_port}"));
        command.env_clear().envs(GO_SAVE_CPU).env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("KUBECONFIG", self.site.plane.kubeconfig_file()).env("TMPDIR", &self.folder);
        let log = File::options().create(true).append(true).open(self.log_file(controller))?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        Ok(Container { pod: pod.to_owned(), health_port, process: Process::spawn(process_name, command)? })
    }

    async fn is_ready(&self, controller: Controller) -> bool {
        let port = self.containers.borrow().get(&controller).map(|container| container.health_port);
        let Some(port) = port else { return false };
        http::get(port, "/readyz", &[], PROBE_TIMEOUT).await.is_ok_and(|response| response.status == 200)
    }

    /// Connects the webhooks' port at the pod's address to the site's manager.
    async fn forward_webhooks(&self) -> Result<()> {
        let listener = TcpListener::bind((self.pod_address, WEBHOOK_PORT)).await?;
        let manager = (Ipv4Addr::LOCALHOST, self.webhook_port);
        loop {
            let (mut client, _) = listener.accept().await?;
            tokio::spawn(async move {
                let mut server = TcpStream::connect(manager).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    }

    fn log_file(&self, controller: Controller) -> PathBuf {
        self.folder.join(format!("{}.log", controller.name))
    }
}
