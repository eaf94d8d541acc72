//! Loopback addresses for test Services and pods.

use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::isolation;

/// Addresses added to the loopback interface. Removed on drop.
#[derive(Debug, Default)]
pub struct Addresses(Vec<IpAddr>);

impl Addresses {
    /// Adds an address. Requires CAP_NET_ADMIN and Linux's `ip`.
    pub fn add(&mut self, address: IpAddr) -> Result<()> {
        isolation::require("its own addresses")?;
        let output = ip("replace", address).output().context("run `ip` (package iproute2), to add an address")?;
        if !output.status.success() {
            bail!(
                "this test needs {address} on the loopback interface, but `ip` says: {}. \
                 Run it as root or with CAP_NET_ADMIN (in a container: --cap-add NET_ADMIN), with IPv6 switched on",
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        self.0.push(address);
        Ok(())
    }

    pub fn has(&self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }
}

impl Drop for Addresses {
    fn drop(&mut self) {
        for address in &self.0 {
            // Drop cannot report errors, and a leftover address is harmless.
            let _ = ip("del", *address).output();
        }
    }
}

fn ip(action: &str, address: IpAddr) -> Command {
    let mut command = Command::new("ip");
    let bits = if address.is_ipv4() { 32 } else { 128 };
    command.args(["address", action, &format!("{address}/{bits}"), "dev", "lo"]);
    if address.is_ipv6() && action != "del" {
        // Skip duplicate address detection, which would delay binding.
        command.arg("nodad");
    }
    command
}
