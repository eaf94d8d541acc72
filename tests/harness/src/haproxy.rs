//! HAProxy in TCP mode in front of etcd. It accepts connections even if all members are down.

use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::bind::find_program;
use crate::compare::await_until;
use crate::etcd::Cluster;
use crate::exact::WAIT_TIMEOUT;
use crate::ports;
use crate::process::Process;

const STATS_SOCKET: &str = "stats.sock";

/// A running HAProxy. Killed on drop.
#[derive(Debug)]
pub struct Haproxy {
    _process: Process,
    folder: TempDir,
    port: u16,
}

impl Haproxy {
    /// Starts HAProxy with a health check for each member.
    pub async fn in_front_of(cluster: &Cluster) -> Result<Haproxy> {
        let [port] = ports::free(1)?[..] else { anyhow::bail!("one port was asked for") };
        let servers = cluster.endpoints().into_iter().enumerate().map(|(index, endpoint)| {
            let address = endpoint.rsplit('/').next().unwrap_or_default().to_owned();
            format!("  server member-{index} {address} check inter 500ms fall 2 rise 1\n")
        });
        let folder = tempfile::tempdir()?;
        let config = format!(
            "global\n  stats socket {}\n\
             defaults\n  mode tcp\n  timeout connect 2s\n  timeout client 1m\n  timeout server 1m\n\
             listen etcd\n  bind 127.0.0.1:{port}\n  balance roundrobin\n{}",
            folder.path().join(STATS_SOCKET).display(),
            servers.collect::<String>()
        );
        let file = folder.path().join("haproxy.cfg");
        std::fs::write(&file, config).context("write its configuration")?;
        let mut command = Command::new(find_program("haproxy")?);
        command.args(["-db", "-f"]).arg(&file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = Process::spawn("haproxy", command)?;
        await_until("haproxy listens", WAIT_TIMEOUT, || async {
            Ok(tokio::net::TcpStream::connect(("127.0.0.1", port)).await.err().map(|error| error.to_string()))
        })
        .await?;
        Ok(Haproxy { _process: process, folder, port })
    }

    /// Waits until the health checks have marked exactly `count` members as down.
    pub async fn await_members_down(&self, count: usize) -> Result<()> {
        await_until("haproxy knows which members are down", WAIT_TIMEOUT, || async {
            let mut socket = UnixStream::connect(self.folder.path().join(STATS_SOCKET)).await?;
            socket.write_all(b"show stat\n").await?;
            let mut table = String::new();
            socket.read_to_string(&mut table).await?;
            let down = table.lines().filter(|row| row.starts_with("etcd,member-") && row.contains(",DOWN")).count();
            Ok((down != count).then(|| format!("{down} are down")))
        })
        .await
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The client URL, with the members' scheme.
    pub fn endpoint(&self, cluster: &Cluster) -> String {
        let scheme = cluster.endpoint(0).split(':').next().unwrap_or_default().to_owned();
        format!("{scheme}://127.0.0.1:{}", self.port)
    }
}
