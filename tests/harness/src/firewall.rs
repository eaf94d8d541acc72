//! Tells the connections of some processes from those of others, like a firewall between hosts.

use std::fs;
use std::net::SocketAddr;

use tokio::task::spawn_blocking;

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
    pub(crate) async fn allows(self, client: SocketAddr, server: u16) -> bool {
        let (processes, are_allowed) = match self {
            Firewall::Open => return true,
            Firewall::Blocks(processes) => (processes, false),
            Firewall::AllowsOnly(processes) => (processes, true),
        };
        // The kernel needs about 10 ms to list the sockets. On the test's thread, a client that keeps reconnecting
        // would stall every other forwarded port.
        let is_listed = spawn_blocking(move || {
            let socket = socket_of(client.port(), server)?;
            Some(processes.iter().any(|id| has_file(*id, &socket)))
        });
        is_listed.await.is_ok_and(|is_listed| is_listed == Some(are_allowed))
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
