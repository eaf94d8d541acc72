//! Real etcd clusters on loopback, with fault injection.
//!
//! Most methods take `&self`, so a test can kill a member while a writer uses the cluster.

mod access;
mod change;
mod host;
mod member;
mod options;
mod restore;
mod traffic;

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::certs::{Certs, openssl};
use crate::client::Client;
use crate::ports;

use member::{ClusterSetup, Member};
pub use options::{ClusterOptions, PASSWORD, USER};
pub use traffic::LARGE_HISTORY_BYTES;

/// Startup timeout for a member. Generous, because test machines are busy.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Start attempts, in case another process takes a port.
const START_ATTEMPTS: usize = 5;

/// A running cluster. Dropping it kills the members and removes their directory. Set `ETCD_SYNC_KEEP` to keep the data,
/// logs and certificates, and print their path.
#[derive(Debug)]
pub struct Cluster {
    members: Vec<Member>,
    setup: ClusterSetup,
    /// The harness's client, created on first use.
    client: Mutex<Option<Client>>,
    /// The member that the harness's own clients do not use.
    avoided: Option<usize>,
    // Declared last, so that it is dropped after the processes that write to it.
    folder: Option<TempDir>,
}

impl Cluster {
    /// Starts a cluster and waits until every member serves.
    pub async fn start(options: ClusterOptions) -> Result<Cluster> {
        let cluster = Cluster::retry_start(&options, None).await?;
        if options.auth {
            cluster.enable_auth().await?;
        }
        Ok(cluster)
    }

    /// Starts a cluster, from `snapshot` if given. Retries with new ports after a port conflict.
    async fn retry_start(options: &ClusterOptions, snapshot: Option<&std::path::Path>) -> Result<Cluster> {
        let mut attempt = 1;
        loop {
            let cluster = Cluster::prepare(options.clone())?;
            if let Some(snapshot) = snapshot {
                cluster.restore_data(snapshot, &[]).await?;
            }
            match cluster.start_members().await {
                Ok(()) => return Ok(cluster),
                Err(error) if attempt < START_ATTEMPTS && cluster.has_port_conflict() => {
                    eprintln!("start {attempt} of a cluster lost a port, trying others: {error:#}");
                }
                Err(error) => return Err(error.context("start an etcd cluster")),
            }
            attempt += 1;
        }
    }

    /// Chooses ports, and creates the directory and certificates, without starting the members.
    fn prepare(options: ClusterOptions) -> Result<Cluster> {
        ensure!(options.members >= 1, "a cluster has at least one member");
        let folder = tempfile::Builder::new().prefix("etcd-sync-cluster-").tempdir().context("make a folder")?;
        let ports = ports::free(4 * options.members)?;
        let mut members: Vec<Member> = ports.chunks(4).enumerate().map(|(i, ports)| Member::new(i, ports)).collect();
        for (member, address) in members.iter_mut().zip(&options.advertised) {
            member.advertised = Some(*address);
        }
        Cluster::write_password(folder.path())?;
        let certs = options.tls.then(|| Certs::create_at(folder.path(), &options.addresses)).transpose()?;
        let peer_certs = match &certs {
            None if options.peer_tls => Some(Certs::create(folder.path())?),
            certs => certs.clone(),
        };
        // etcd derives the cluster ID from the token and the peer addresses, so use the unique folder path as the
        // token.
        let token = options.token.clone().unwrap_or_else(|| folder.path().to_string_lossy().into_owned());
        let path = folder.path().to_owned();
        let mut setup =
            ClusterSetup { options, folder: path, certs, peer_certs, token, initial_cluster: String::new() };
        let peers = members.iter().map(|member| format!("{}={}", member.name, member.peer_url(setup.peer_scheme())));
        setup.initial_cluster = peers.collect::<Vec<_>>().join(",");
        Ok(Cluster { members, setup, client: Mutex::default(), avoided: None, folder: Some(folder) })
    }

    async fn start_members(&self) -> Result<()> {
        for member in &self.members {
            member.spawn(&self.setup)?;
        }
        for member in &self.members {
            member.await_health(&self.setup, START_TIMEOUT).await?;
        }
        Ok(())
    }

    fn has_port_conflict(&self) -> bool {
        self.members.iter().any(|member| member.log_tail(&self.setup.folder).contains("address already in use"))
    }

    /// How many members the cluster has, running or not.
    pub fn members(&self) -> usize {
        self.members.len()
    }

    /// `None` without TLS.
    pub fn certs(&self) -> Option<&Certs> {
        self.setup.certs.as_ref()
    }

    /// The data folder of a member.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.members[index].data_dir(&self.setup)
    }

    /// The process ID of a running member.
    pub fn process_id(&self, index: usize) -> Result<u32> {
        self.members[index].process().as_ref().map(|process| process.id()).context("the member does not run")
    }

    /// Sends SIGKILL. The data directory is kept.
    pub fn kill_member(&self, index: usize) -> Result<()> {
        self.members[index].kill()
    }

    /// Sends SIGSTOP. Connections stay open without responses, as in a network partition.
    pub fn pause_member(&self, index: usize) -> Result<()> {
        self.members[index].signal(Signal::SIGSTOP)
    }

    /// Sends SIGCONT.
    pub fn resume_member(&self, index: usize) -> Result<()> {
        self.members[index].signal(Signal::SIGCONT)
    }

    /// Restarts a member with the same ports and data, and waits until it is healthy. If the cluster has lost its
    /// quorum, use [`Cluster::restart_members`].
    pub async fn restart_member(&self, index: usize) -> Result<()> {
        self.restart_members(&[index]).await
    }

    /// Restarts a member with a certificate of its own, which expires after this many days.
    pub async fn shorten_certificate(&mut self, index: usize, days: u32) -> Result<()> {
        let folder = self.certs().and_then(|certs| certs.ca.parent()).context("the cluster has no TLS")?.to_owned();
        let name = format!("{}.crt", self.members[index].name);
        openssl(&folder, "x509 -x509toreq -in server.crt -key server.key -out server.csr").await?;
        std::fs::write(folder.join("server.ext"), "subjectAltName=DNS:localhost,IP:127.0.0.1")?;
        let sign = "x509 -req -in server.csr -extfile server.ext -CA ca.crt -CAkey ca.key -set_serial 1";
        openssl(&folder, &format!("{sign} -days {days} -out {name}")).await?;
        self.members[index].own_cert = Some(folder.join(name));
        self.restart_member(index).await
    }

    /// Restarts several members, then waits for all of them.
    pub async fn restart_members(&self, indexes: &[usize]) -> Result<()> {
        for &index in indexes {
            self.members[index].kill()?;
            self.members[index].spawn(&self.setup)?;
        }
        for &index in indexes {
            self.members[index].await_health(&self.setup, START_TIMEOUT).await.context("restart a member")?;
        }
        Ok(())
    }

    /// Sends SIGKILL to every member.
    pub fn kill_all(&self) -> Result<()> {
        self.members.iter().try_for_each(Member::kill)
    }

    pub async fn restart_all(&self) -> Result<()> {
        self.restart_members(&(0..self.members.len()).collect::<Vec<_>>()).await
    }

    /// Whether a member serves linearizable reads right now.
    pub async fn healthy(&self, index: usize) -> bool {
        self.members[index].healthy().await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Errors can be ignored, because dropping each handle kills its process again.
        let _ = self.kill_all();
        if std::env::var_os("ETCD_SYNC_KEEP").is_some()
            && let Some(folder) = self.folder.take()
        {
            eprintln!("ETCD_SYNC_KEEP: {}", folder.keep().display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::EtcdVersion;

    #[tokio::test]
    async fn port_conflict_is_detected() -> Result<()> {
        for version in [EtcdVersion::V3_5, EtcdVersion::V3_6] {
            let cluster = Cluster::prepare(ClusterOptions { version, ..ClusterOptions::three() })?;
            let _conflicting_listener = std::net::TcpListener::bind(("127.0.0.1", cluster.members[1].client_port))?;
            assert!(cluster.start_members().await.is_err());
            assert!(cluster.has_port_conflict());
        }
        Ok(())
    }
}
