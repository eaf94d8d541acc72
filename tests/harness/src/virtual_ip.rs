//! A loopback address with port forwarding. Simulates a load balancer's virtual IP or a node.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::addresses::Addresses;
use crate::firewall::Firewall;
use crate::{isolation, ports};

/// An address with forwarded ports, which are closed on drop.
#[derive(Debug)]
pub struct VirtualIp {
    address: IpAddr,
    _added: Addresses,
    open: BTreeMap<u16, JoinHandle<()>>,
    /// It applies to the ports that are opened afterwards.
    pub firewall: Firewall,
}

impl VirtualIp {
    /// Picks one of 16 million loopback addresses, so that well-known ports are free.
    pub fn new() -> VirtualIp {
        let [a, b, c, ..] = RandomState::new().hash_one(std::process::id()).to_be_bytes();
        // Avoid 127.0.*, where local DNS resolvers may listen.
        VirtualIp {
            address: Ipv4Addr::new(127, a.max(1), b, c.clamp(1, 254)).into(),
            _added: Addresses::default(),
            open: BTreeMap::new(),
            firewall: Firewall::Open,
        }
    }

    /// Adds a unique local IPv6 address to the interface, because IPv6 has only one loopback address.
    pub fn v6() -> Result<VirtualIp> {
        let address =
            Ipv6Addr::from_bits(0xfd << 120 | u128::from(RandomState::new().hash_one(std::process::id()))).into();
        let mut added = Addresses::default();
        added.add(address)?;
        Ok(VirtualIp { address, _added: added, open: BTreeMap::new(), firewall: Firewall::Open })
    }

    /// Adds a fixed address to the loopback interface of the test's network namespace.
    pub fn at(address: IpAddr) -> Result<VirtualIp> {
        let mut added = Addresses::default();
        added.add(address)?;
        Ok(VirtualIp { address, _added: added, open: BTreeMap::new(), firewall: Firewall::Open })
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Forwards connections to one of its ports, until [`VirtualIp::close`].
    pub async fn open(&mut self, port: u16, to: SocketAddr) -> Result<()> {
        if !ports::CANDIDATES.contains(&port) {
            isolation::require("a fixed port")?;
        }
        let listener = TcpListener::bind((self.address, port)).await;
        let listener = listener.with_context(|| format!("listen on {}:{port}", self.address))?;
        self.open.insert(port, tokio::spawn(forward_through(self.firewall.clone(), listener, to)));
        Ok(())
    }

    /// Closes the port and its existing connections.
    pub async fn close(&mut self, port: u16) {
        if let Some(task) = self.open.remove(&port) {
            task.abort();
            // Wait until the listener and its connections are dropped.
            let _ = task.await;
        }
    }
}

impl Default for VirtualIp {
    fn default() -> Self {
        VirtualIp::new()
    }
}

impl Drop for VirtualIp {
    fn drop(&mut self) {
        self.open.values().for_each(JoinHandle::abort);
    }
}

/// Forwards connections. Aborting the task closes them.
pub async fn forward(listener: TcpListener, to: SocketAddr) {
    forward_through(Firewall::Open, listener, to).await;
}

async fn forward_through(firewall: Firewall, listener: TcpListener, to: SocketAddr) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, from)) = listener.accept().await {
        let firewall = firewall.clone();
        connections.spawn(async move {
            // On an error, the client sees a closed connection.
            if firewall.allows(from, client.local_addr()?.port()).await {
                let mut server = TcpStream::connect(to).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await?;
            }
            std::io::Result::Ok(())
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn port_is_forwarded_until_closed() -> Result<()> {
        let mut vip = VirtualIp::new();
        let there = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let port = ports::free(1)?[0];
        vip.open(port, there.local_addr()?).await?;
        let mut here = TcpStream::connect((vip.address(), port)).await?;
        let (mut other, _) = there.accept().await?;
        other.write_all(b"hello").await?;
        let mut received = [0; 5];
        here.read_exact(&mut received).await?;
        assert_eq!(&received, b"hello");
        vip.close(port).await;
        assert!(matches!(here.read(&mut received).await, Ok(0) | Err(_)));
        assert!(TcpStream::connect((vip.address(), port)).await.is_err());
        Ok(())
    }
}
