//! Two platform sites with one encryption configuration. Each has a virtual IP in front of etcd and the API server,
//! certificates for that address, and a node with kubeadm's files.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::compare::await_until;
use crate::etcd::{Cluster, ClusterOptions};
use crate::exact::WAIT_TIMEOUT;
use crate::kube::objects::{APPS, namespace};
use crate::kube::pod::Node;
use crate::kube::{ControlPlane, KubePair, PairOptions, path};
use crate::virtual_ip::VirtualIp;

/// The namespace of the platform's installation.
pub const NAMESPACE: &str = "cpaas-system";
pub const ETCD_PORT: u16 = 2379;
pub const API_PORT: u16 = 6443;
/// The Secret with a token of the primary.
pub const TOKEN_SECRET: &str = "primary-token";
/// Path of the encryption configuration on a control plane node.
pub const ENCRYPTION_FILE: &str = "/etc/kubernetes/encryption-provider.conf";

const ENCRYPTION: &str = "\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets, configmaps]
  providers:
  - secretbox: {keys: [{name: key1, secret: b2xkIG9sZCBvbGQgb2xkIG9sZCBvbGQgb2xkIG9sZC4=}]}
  - identity: {}
";

/// The virtual IP and node of a control plane.
#[derive(Debug)]
pub struct Site {
    /// Forwards to the site's etcd and API server.
    pub vip: VirtualIp,
    /// The node, which uses the virtual IP as its address.
    pub node: Node,
    // The node's files.
    _folder: TempDir,
}

#[derive(Debug)]
pub struct Sites {
    /// The control planes and their etcds.
    pub pair: KubePair,
    pub primary: Site,
    pub standby: Site,
}

impl Sites {
    /// Starts two sites with the installation prerequisites in place.
    pub async fn start() -> Result<Sites> {
        let sites = Sites::bare().await?;
        sites.prepare().await?;
        Ok(sites)
    }

    /// Starts two sites without the installation prerequisites.
    pub async fn bare() -> Result<Sites> {
        Sites::at([VirtualIp::new(), VirtualIp::new()]).await
    }

    /// Like [`Sites::bare`], with the given virtual IPs.
    pub async fn at(vips: [VirtualIp; 2]) -> Result<Sites> {
        Sites::with(vips, PairOptions::new()).await
    }

    /// Like [`Sites::at`], with custom control plane options.
    pub async fn with(vips: [VirtualIp; 2], options: PairOptions) -> Result<Sites> {
        let etcd = |vip: &VirtualIp| ClusterOptions { tls: true, addresses: vec![vip.address()], ..Default::default() };
        let mut options = PairOptions { primary_etcd: etcd(&vips[0]), standby_etcd: etcd(&vips[1]), ..options };
        for (plane, vip) in [&mut options.primary, &mut options.standby].into_iter().zip(&vips) {
            plane.addresses = vec![vip.address()];
            plane.encryption = Some(ENCRYPTION.into());
            // Require authentication for every request.
            plane.apiserver_args = vec!["--anonymous-auth=false".to_owned()];
        }
        let pair = KubePair::start(options).await?;
        let [one, other] = vips;
        let primary = Site::create(&pair.primary, &pair.link.primary, one).await?;
        let standby = Site::create(&pair.standby, &pair.link.standby, other).await?;
        pair.primary.api().create(&namespace(APPS)).await?;
        for plane in [&pair.primary, &pair.standby] {
            plane.api().create(&namespace(NAMESPACE)).await?;
        }
        Ok(Sites { pair, primary, standby })
    }

    /// Creates the prerequisite Secrets, with credentials for the primary's etcd and API server.
    pub async fn prepare(&self) -> Result<()> {
        primary_secrets(&self.pair).await?;
        let token = account_token(&self.pair).await?;
        secret(&self.pair, TOKEN_SECRET, &token).await
    }

    /// Swaps the primary and the standby.
    pub fn swap_roles(&mut self) {
        let KubePair { primary, standby, link, .. } = &mut self.pair;
        std::mem::swap(primary, standby);
        std::mem::swap(&mut link.primary, &mut link.standby);
        std::mem::swap(&mut self.primary, &mut self.standby);
    }

    /// The minimal Helm values that the platform's form provides.
    pub fn minimal_values(&self) -> String {
        format!(
            "active_cluster_vip: {}\nactive_cluster_token_secret_ref: {TOKEN_SECRET}\nencryption: {{hostFile: {ENCRYPTION_FILE}}}\n",
            self.primary.vip.address()
        )
    }
}

impl Site {
    async fn create(plane: &ControlPlane, etcd: &Cluster, mut vip: VirtualIp) -> Result<Site> {
        vip.open(ETCD_PORT, member(etcd)?).await?;
        vip.open(API_PORT, plane.address().parse()?).await?;
        let folder = tempfile::tempdir()?;
        let pki = folder.path().join("pki/etcd");
        let certs = etcd.certs().context("the etcd has certificates")?;
        let files = [
            ("ca.crt", &certs.ca),
            ("ca.key", &certs.ca_key),
            ("server.crt", &certs.server_cert),
            ("server.key", &certs.server_key),
            ("healthcheck-client.crt", &certs.client_cert),
            ("healthcheck-client.key", &certs.client_key),
        ];
        let files = files.map(|(name, from)| (pki.join(name), from.clone()));
        let encryption = folder.path().join("encryption-provider.conf");
        fs::create_dir_all(&pki)?;
        for (to, from) in files.into_iter().chain([(encryption, plane.encryption_file()?)]) {
            fs::copy(from, &to)?;
            fs::set_permissions(&to, fs::Permissions::from_mode(0o600))?;
        }
        let node = Node {
            address: vip.address(),
            folders: vec![
                ("/etc/kubernetes/pki/etcd".to_owned(), pki),
                ("/etc/kubernetes".to_owned(), folder.path().to_owned()),
            ],
        };
        Ok(Site { vip, node, _folder: folder })
    }

    /// Reopens the etcd port of the virtual IP.
    pub async fn open_etcd(&mut self, etcd: &Cluster) -> Result<()> {
        self.vip.open(ETCD_PORT, member(etcd)?).await
    }
}

/// Creates the Secrets with credentials for the primary's etcd.
pub async fn primary_secrets(pair: &KubePair) -> Result<()> {
    let certs = pair.link.primary.certs().context("the primary has certificates")?;
    let read = |file: &Path| fs::read(file).with_context(|| format!("{file:?}"));
    secret(pair, "remote-etcd-ca", &[("ca.crt", read(&certs.ca)?)]).await?;
    let client = [("tls.crt", read(&certs.client_cert)?), ("tls.key", read(&certs.client_key)?)];
    secret(pair, "remote-etcd-client", &client).await
}

/// Makes a Secret on the standby, in the release's namespace.
pub async fn secret(pair: &KubePair, name: &str, files: &[(&str, Vec<u8>)]) -> Result<()> {
    let data: BTreeMap<&str, String> = files.iter().map(|(key, content)| (*key, STANDARD.encode(content))).collect();
    let metadata = json!({ "name": name, "namespace": NAMESPACE });
    let object = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data });
    pair.standby.api().create(&object).await.map(drop)
}

/// The token and CA of an unprivileged service account on the primary, as Secret data.
async fn account_token(pair: &KubePair) -> Result<Vec<(&'static str, Vec<u8>)>> {
    let api = pair.primary.api();
    let metadata = json!({ "name": "reader", "namespace": "kube-public" });
    api.create(&json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata })).await?;
    let annotations = json!({ "kubernetes.io/service-account.name": "reader" });
    let metadata = json!({ "name": "reader-token", "namespace": "kube-public", "annotations": annotations });
    let kind = "kubernetes.io/service-account-token";
    let created_secret =
        api.create(&json!({ "apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata })).await?;
    let api_path = path(&created_secret)?;
    await_until("the Secret of the service account is filled", WAIT_TIMEOUT, || async {
        let data = &api.need(&api_path).await?["data"];
        Ok((!data["token"].is_string() || !data["ca.crt"].is_string()).then(|| "it is empty".to_owned()))
    })
    .await?;
    let object = api.need(&api_path).await?;
    ["token", "ca.crt"].into_iter().map(|key| Ok((key, decoded(&object, key)?))).collect()
}

/// Decodes one entry of a Secret.
pub fn decoded(secret: &Value, key: &str) -> Result<Vec<u8>> {
    Ok(STANDARD.decode(secret["data"][key].as_str().with_context(|| format!("no {key}"))?)?)
}

fn member(etcd: &Cluster) -> Result<SocketAddr> {
    Ok(etcd.endpoint(0).trim_start_matches("https://").parse()?)
}
