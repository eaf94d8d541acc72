//! Addresses of this machine that a test needs for itself: those of Services and of pods.

use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context, Result, bail};

/// Addresses of the loopback interface for as long as this lives, on a panic too.
#[derive(Debug, Default)]
pub struct Addresses(Vec<IpAddr>);

impl Addresses {
    /// One more. Takes CAP_NET_ADMIN and Linux's `ip`; the error says so.
    pub fn add(&mut self, address: IpAddr) -> Result<()> {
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

    /// Whether it was added.
    pub fn has(&self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }
}

impl Drop for Addresses {
    fn drop(&mut self) {
        for address in &self.0 {
            // An error has nobody to go to; the address leads nowhere.
            let _ = ip("del", *address).output();
        }
    }
}

fn ip(action: &str, address: IpAddr) -> Command {
    let mut command = Command::new("ip");
    let bits = if address.is_ipv4() { 32 } else { 128 };
    command.args(["address", action, &format!("{address}/{bits}"), "dev", "lo"]);
    if address.is_ipv6() && action != "del" {
        // At once: until the kernel has looked for another owner, nobody can listen on it.
        command.arg("nodad");
    }
    command
}
