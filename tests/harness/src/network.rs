//! A network namespace whose programs reach only the servers that are forwarded to it. It needs CAP_NET_ADMIN and Linux's `ip`.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::etcd::Cluster;
use crate::isolation;
use crate::virtual_ip::forward;

/// A network namespace, connected to the test's by a veth pair.
pub struct Network {
    name: String,
    host_interface: String,
    /// The address of the veth interface on the test's side.
    pub address: IpAddr,
    forwards: std::sync::Mutex<JoinSet<()>>,
}

impl Network {
    /// Creates the namespace and the link.
    pub fn new() -> Result<Network> {
        isolation::require("its own network interfaces")?;
        let id = std::process::id() % 4_096;
        let name = format!("etcd-sync-{id}");
        let outside = format!("es{id}o");
        let net = format!("10.{}.{}", 200 + id / 256, id % 256);
        let inside = format!("es{id}i");
        let network = Network {
            name: name.clone(),
            host_interface: outside.clone(),
            address: format!("{net}.1").parse()?,
            forwards: Default::default(),
        };
        let here = format!("{net}.1/24");
        let there = format!("{net}.2/24");
        ip(&["netns", "add", &name])?;
        ip(&["link", "add", &outside, "type", "veth", "peer", "name", &inside, "netns", &name])?;
        ip(&["address", "add", &here, "dev", &outside])?;
        ip(&["link", "set", &outside, "up"])?;
        ip(&["-n", &name, "address", "add", &there, "dev", &inside])?;
        ip(&["-n", &name, "link", "set", &inside, "up"])?;
        ip(&["-n", &name, "link", "set", "lo", "up"])?;
        Ok(network)
    }

    /// Forwards a port to the cluster's first member, and returns the URL to use inside the namespace.
    pub async fn forward(&self, cluster: &Cluster) -> Result<String> {
        Ok(format!("http://{}", self.forward_to(cluster.endpoint(0).trim_start_matches("http://").parse()?).await?))
    }

    /// Forwards a port on the test's side of the veth pair to `to`, and returns the address to use inside the namespace.
    pub async fn forward_to(&self, to: SocketAddr) -> Result<SocketAddr> {
        let listener = TcpListener::bind((self.address, 0)).await.context("listen on the link")?;
        let address = listener.local_addr()?;
        self.forwards.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).spawn(forward(listener, to));
        Ok(address)
    }

    /// Writes a script that runs `program` inside the namespace.
    pub fn wrapper(&self, folder: &Path, program: &Path) -> Result<std::path::PathBuf> {
        let path = folder.join("inside");
        std::fs::write(&path, format!("#!/bin/sh\nexec ip netns exec {} '{}' \"$@\"\n", self.name, program.display()))?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))?;
        Ok(path)
    }

    /// Takes the link down.
    pub fn cut(&self) -> Result<()> {
        ip(&["link", "set", &self.host_interface, "down"])
    }

    /// Brings the link up again.
    pub fn reconnect(&self) -> Result<()> {
        ip(&["link", "set", &self.host_interface, "up"])
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // This also deletes the namespace's end of the link.
        let _ = ip(&["netns", "delete", &self.name]);
        let _ = ip(&["link", "delete", &self.host_interface]);
    }
}

fn ip(args: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(args).stdin(Stdio::null()).output();
    let output = output.context("run `ip`: install the package iproute2")?;
    if output.status.success() {
        Ok(())
    } else {
        bail!("ip {}: {} (it takes CAP_NET_ADMIN)", args.join(" "), String::from_utf8_lossy(&output.stderr).trim())
    }
}
