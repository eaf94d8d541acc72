//! One cluster of the parent's pair, with its hub.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, HUB_USER, NAMESPACE, Program, Site, manifests};
use etcd_sync_harness::kube::{AuditEvent, PlaneOptions, objects, path};
use etcd_sync_pair::Side;
use rcgen::KeyPair;
use serde_json::{Value, json};

pub const TUNNEL: &str = "--feature-gates=SocketConnection=true";
const DEPLOYER: &str = "--feature-gates=Deployer=true";

pub struct Parent {
    pub hub: Program,
    pub site: Site,
    hub_flags: Vec<String>,
    installed: BTreeMap<String, Value>,
}

/// Starts a control plane without a controller manager. Its claims get no finalizer, because nothing would remove it.
pub async fn start_site(name: &str) -> Result<Site> {
    let apiserver_args = vec!["--disable-admission-plugins=StorageObjectInUseProtection".to_owned()];
    Site::start(name, PlaneOptions { controllers: false, apiserver_args, ..PlaneOptions::default() }).await
}

/// Starts a control plane with the manifests of both programs.
pub async fn install(name: &str) -> Result<Site> {
    let site = start_site(name).await?;
    site.api().create(&objects::namespace("cpaas-system")).await?;
    site.install_hub().await?;
    site.install_agent(NAMESPACE, &site.url(), BOOTSTRAP_TOKEN).await?;
    Ok(site)
}

/// Starts a synchronizer, and waits for the end of its first sync.
pub async fn synchronize(primary: &Site, standby: &Site) -> Result<Daemon> {
    let daemon = Daemon::start(&link_flags(primary, standby), &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok(daemon)
}

/// Runs a command of `etcd-sync`, which must complete.
pub async fn command(primary: &Site, standby: &Site, args: &[&str]) -> Result<Output> {
    let args = args.iter().map(|&arg| arg.to_owned()).chain(link_flags(primary, standby));
    let output = run_command(&args.collect::<Vec<_>>()).await?;
    ensure!(output.is_complete(), "{}{}", output.stdout, output.stderr);
    Ok(output)
}

/// The UID and resource version of each installed object.
pub async fn installation(site: &Site) -> Result<BTreeMap<String, Value>> {
    let mut found = BTreeMap::new();
    for file in [
        "deploy/hub",
        "deploy/agent",
        "deploy/templates/clusternet_agent_secret.yaml",
        "manifests/samples/cluster_bootstrap_token.yaml",
    ] {
        for object in manifests(file, &[])? {
            let is_synchronized =
                object["kind"] == "CustomResourceDefinition" || object["metadata"]["name"] == "clusternet-reserved";
            if object["kind"] != "Deployment" && !is_synchronized {
                let metadata = &site.api().need(&path(&object)?).await?["metadata"];
                // Ignore the resource version of an APIService, because the API server itself updates its status.
                let version = (object["kind"] != "APIService").then(|| &metadata["resourceVersion"]);
                found.insert(path(&object)?, json!([metadata["uid"], version]));
            }
        }
    }
    Ok(found)
}

impl Parent {
    /// Starts the hub. `installed` is the [`installation`] before any synchronization.
    pub async fn start(site: Site, installed: BTreeMap<String, Value>, more: &[&str]) -> Result<Parent> {
        let flags = [&[TUNNEL, DEPLOYER, "--heartbeat-timeout=5s"], more].concat();
        let hub = site.hub(&flags).await?;
        Ok(Parent { hub, site, hub_flags: flags.into_iter().map(Into::into).collect(), installed })
    }

    pub fn etcd(&self) -> &Cluster {
        etcd(&self.site)
    }

    /// Kills everything but etcd.
    pub fn kill(&self) -> Result<()> {
        self.site.plane.kill_apiserver()?;
        self.hub.kill()
    }

    /// Starts the programs after a `rejoin`. The API server signs and verifies tokens with `key` only.
    pub async fn restart_as_standby(&mut self, key: &KeyPair) -> Result<()> {
        let (_, file) = self.site.plane.certificate("tokens");
        fs::write(&file, key.serialize_pem())?;
        fs::write(file.with_extension("pub"), key.public_key_pem())?;
        self.site.plane.start_apiserver().await?;
        self.hub = self.site.hub(&self.hub_flags.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        Ok(())
    }

    pub fn signing_key(&self) -> Result<KeyPair> {
        Ok(KeyPair::from_pem(&fs::read_to_string(self.site.plane.certificate("tokens").1)?)?)
    }

    pub async fn accepts(&self, token: &str) -> Result<bool> {
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "metadata": {}, "spec": {"token": token}});
        Ok(self.site.api().create(&review).await?["status"]["authenticated"] == true)
    }

    /// The hub's attempts to write, except those to Leases and Events, which are never synchronized.
    pub fn hub_writes(&self) -> Result<Vec<AuditEvent>> {
        let is_write = |event: &AuditEvent| event.user == HUB_USER && !event.resource.ends_with("reviews");
        Ok(self.site.plane.audit()?.into_iter().filter(is_write).collect())
    }

    pub async fn ensure_installation_is_unchanged(&self) -> Result<()> {
        for (path, found) in installation(&self.site).await? {
            ensure!(self.installed[&path] == found, "{path} has changed");
        }
        Ok(())
    }
}

pub fn etcd(site: &Site) -> &Cluster {
    site.etcd.as_ref().expect("the site has started its own etcd")
}

fn link_flags(primary: &Site, standby: &Site) -> Vec<String> {
    [etcd(primary).flags(Side::Primary), etcd(standby).flags(Side::Standby)].concat()
}
