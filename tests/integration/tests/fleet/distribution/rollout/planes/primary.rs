//! A parent whose etcd and API server the standbys reach at a virtual IP.

use std::fs;
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::fleet::{Site, plane_options};
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions};
use etcd_sync_harness::sites::{API_PORT, ETCD_PORT, NAMESPACE};
use etcd_sync_harness::virtual_ip::VirtualIp;
use serde_json::{Value, json};

use super::cluster_api;
use super::node::Pods;
use crate::distribution::support::Parent;
use crate::gate;

pub struct Primary {
    pub parent: Parent,
    etcd: Cluster,
    vips: [VirtualIp; 3],
}

impl Primary {
    /// Starts the control plane, and a hub that may not write.
    pub async fn start(pods: Pods) -> Result<Primary> {
        let mut vips = std::array::from_fn(|_| VirtualIp::new());
        let addresses = Vec::from_iter(vips.iter().map(VirtualIp::address));
        let etcd =
            Cluster::start(ClusterOptions { tls: true, addresses: addresses.clone(), ..Default::default() }).await?;
        // The default ServiceAccounts that the standbys' controllers create would otherwise be surplus keys.
        let (controllers, controller_args) = (pods == Pods::All, vec!["--controllers=serviceaccount".into()]);
        let options = plane_options(PlaneOptions { controllers, controller_args, addresses, ..Default::default() });
        let plane = Arc::new(ControlPlane::start("parent", &etcd, options).await?);
        for vip in &mut vips {
            vip.open(ETCD_PORT, etcd.endpoint(0).trim_start_matches("https://").parse()?).await?;
            vip.open(API_PORT, plane.address().parse()?).await?;
        }
        let site = Arc::new(Site::over(&plane)?);
        site.install_hub().await?;
        // The first step checks the hub of a standby, and then removes the gate.
        site.api().create(&gate()).await?;
        let hub = site.start_hub(&[&cluster_api::kubeconfig_flag(&site).await?]).await?;
        Ok(Primary { parent: Parent { hub, site }, etcd, vips })
    }

    /// A different address for each standby, so that their Localizations differ.
    pub fn address(&self, standby: u8) -> IpAddr {
        self.vips[usize::from(standby)].address()
    }

    /// The Secrets that an administrator creates in a standby before the installation.
    pub async fn secrets(&self) -> Result<[Value; 3]> {
        let (site, certs) = (&self.parent.site, self.etcd.certs().context("etcd has no certificates")?);
        let metadata = json!({"namespace": "kube-public", "name": "reader"});
        site.create_missing(&[json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})]).await?;
        let (token, ca) = (site.api().token("kube-public", "reader").await?, site.plane.authority_file());
        let read = fs::read_to_string;
        let secrets = [
            ("etcd-sync-active-cluster-token", json!({"token": token, "ca.crt": read(&ca)?})),
            ("remote-etcd-ca", json!({"ca.crt": read(&certs.ca)?})),
            ("remote-etcd-client", json!({"tls.crt": read(&certs.client_cert)?, "tls.key": read(&certs.client_key)?})),
        ];
        Ok(secrets.map(|(name, data)| secret(NAMESPACE, name, data)))
    }
}

pub fn secret(namespace: &str, name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": namespace, "name": name}, "stringData": data})
}
