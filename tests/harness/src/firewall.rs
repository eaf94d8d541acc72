//! Tells the connections of some processes from those of others, like a firewall between hosts.

use std::fs;
use std::net::SocketAddr;

/// The processes that may use a [`VirtualIp`](crate::virtual_ip::VirtualIp).
#[derive(Clone, Debug, Default)]
pub enum Firewall {
    #[default]
    Open,
    Blocks(Vec<u32>),
    AllowsOnly(Vec<u32>),
}

impl Firewall {
    /// Whether the IPv4 connection from `client` to the port `server` may pass.
    pub(crate) fn allows(&self, client: SocketAddr, server: u16) -> bool {
        let is_from = |processes: &[u32]| {
            socket_of(client.port(), server).is_some_and(|socket| processes.iter().any(|id| has_file(*id, &socket)))
        };
        match self {
            Firewall::Open => true,
            Firewall::Blocks(processes) => socket_of(client.port(), server).is_some() && !is_from(processes),
            Firewall::AllowsOnly(processes) => is_from(processes),
        }
    }
}

/// The name of the client's socket among a process's files.
fn socket_of(client: u16, server: u16) -> Option<String> {
    let table = fs::read_to_string("/proc/self/net/tcp").ok()?;
    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
    table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, _, _, _, _, _, _, inode, ..]
            if has_port(local, client) && has_port(remote, server) && inode != "0" =>
        {
            Some(format!("socket:[{inode}]"))
        }
        _ => None,
    })
}

fn has_file(process: u32, name: &str) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == name))
}
