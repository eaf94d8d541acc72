//! One etcd process.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;

use crate::certs::Certs;
use crate::etcd::ClusterOptions;
use crate::http;
use crate::process::{GO_SAVE_CPU, Process};

/// Settings shared by all members.
#[derive(Debug)]
pub(super) struct ClusterSetup {
    pub options: ClusterOptions,
    pub folder: PathBuf,
    pub certs: Option<Certs>,
    /// The certificates of the members that start from now on, for their peers.
    pub peer_certs: Option<Certs>,
    pub token: String,
    /// The value of `--initial-cluster`, such as `m0=http://…,m1=…`.
    pub initial_cluster: String,
}

impl ClusterSetup {
    pub fn scheme(&self) -> &'static str {
        if self.certs.is_some() { "https" } else { "http" }
    }

    pub fn peer_scheme(&self) -> &'static str {
        if self.peer_certs.is_some() { "https" } else { "http" }
    }
}

/// One member. The process is behind a lock, so that fault injection needs only `&self`.
#[derive(Debug)]
pub(super) struct Member {
    pub name: String,
    pub client_port: u16,
    pub peer_port: u16,
    metrics_port: u16,
    /// Extra plaintext port of a TLS member, for the test client.
    plain_port: u16,
    /// The cluster to join, including this member. `None` for initial members.
    pub cluster_to_join: Option<String>,
    /// The client address that the member advertises, if it is not its own.
    pub advertised: Option<SocketAddr>,
    /// The certificate for clients, if it is not that of the other members. It has the same key.
    pub own_cert: Option<PathBuf>,
    process: Mutex<Option<Process>>,
}

impl Member {
    pub fn new(index: usize, ports: &[u16]) -> Member {
        let [client_port, peer_port, metrics_port, plain_port] = *ports else { panic!("a member has four ports") };
        let name = format!("m{index}");
        Member {
            name,
            client_port,
            peer_port,
            metrics_port,
            plain_port,
            cluster_to_join: None,
            advertised: None,
            own_cert: None,
            process: Mutex::default(),
        }
    }

    /// Creates a member that joins a running cluster.
    pub fn joining(name: String, ports: &[u16], others: &str, scheme: &str) -> Member {
        let mut member = Member { name, ..Member::new(0, ports) };
        member.cluster_to_join = Some(format!("{others},{}={}", member.name, member.peer_url(scheme)));
        member
    }

    pub fn data_dir(&self, setup: &ClusterSetup) -> PathBuf {
        setup.folder.join(format!("{}.data", self.name))
    }

    pub fn peer_url(&self, scheme: &str) -> String {
        format!("{scheme}://127.0.0.1:{}", self.peer_port)
    }

    /// The plaintext client URL.
    pub fn plain_url(&self, setup: &ClusterSetup) -> String {
        format!("http://127.0.0.1:{}", self.plain_client_port(setup))
    }

    fn plain_client_port(&self, setup: &ClusterSetup) -> u16 {
        if setup.certs.is_some() { self.plain_port } else { self.client_port }
    }

    fn log_file(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.log", self.name))
    }

    /// The last log lines, for error messages. etcd logs keys and sizes, never values.
    pub fn log_tail(&self, folder: &Path) -> String {
        let text = std::fs::read(self.log_file(folder)).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().rev().take(8).collect();
        lines.into_iter().rev().collect::<Vec<_>>().join("\n")
    }

    pub fn process(&self) -> MutexGuard<'_, Option<Process>> {
        self.process.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Starts the process, without waiting until it serves.
    pub fn spawn(&self, setup: &ClusterSetup) -> Result<()> {
        let log =
            File::options().create(true).append(true).open(self.log_file(&setup.folder)).context("open the log")?;
        let mut command = Command::new(setup.options.version.program("etcd")?);
        // Do not inherit proxy or ETCD_* variables.
        command.env_clear().args(self.args(setup)).current_dir(&setup.folder);
        if setup.options.save_cpu {
            command.envs(GO_SAVE_CPU);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        *self.process() = Some(Process::spawn(format!("etcd member {}", self.name), command)?);
        Ok(())
    }

    fn args(&self, setup: &ClusterSetup) -> Vec<String> {
        let options = &setup.options;
        let client = format!("{}://127.0.0.1:{}", setup.scheme(), self.client_port);
        // The plaintext listener needs no client certificate, and is not advertised.
        let listen = if setup.certs.is_some() { format!("{client},{}", self.plain_url(setup)) } else { client.clone() };
        let peer = self.peer_url(setup.peer_scheme());
        let advertised = self.advertised.map_or(client, |address| format!("{}://{address}", setup.scheme()));
        // A single member gets short timeouts, so that it elects itself at once. With several members on a busy
        // machine, short timeouts would cause endless elections.
        let (heartbeat, election) = if options.members == 1 { (25, 125) } else { (100, 1_000) };
        let mut args = vec![
            format!("--name={}", self.name),
            format!("--data-dir={}", self.data_dir(setup).display()),
            format!("--listen-client-urls={listen}"),
            format!("--advertise-client-urls={advertised}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--listen-metrics-urls=http://127.0.0.1:{}", self.metrics_port),
            format!("--initial-cluster={}", self.cluster_to_join.as_ref().unwrap_or(&setup.initial_cluster)),
            format!("--initial-cluster-token={}", setup.token),
            format!("--initial-cluster-state={}", if self.cluster_to_join.is_some() { "existing" } else { "new" }),
            format!("--heartbeat-interval={heartbeat}"),
            format!("--election-timeout={election}"),
            "--bcrypt-cost=4".to_owned(),
            "--logger=zap".to_owned(),
            "--log-outputs=stderr".to_owned(),
        ];
        if options.no_fsync {
            args.push("--unsafe-no-fsync".to_owned());
        }
        if let Some(bytes) = options.quota_bytes {
            args.push(format!("--quota-backend-bytes={bytes}"));
        }
        for (prefix, certs, own_cert) in
            [("", &setup.certs, self.own_cert.as_ref()), ("peer-", &setup.peer_certs, None)]
        {
            if let Some(certs) = certs {
                args.push(format!("--{prefix}cert-file={}", own_cert.unwrap_or(&certs.server_cert).display()));
                args.push(format!("--{prefix}key-file={}", certs.server_key.display()));
                args.push(format!("--{prefix}trusted-ca-file={}", certs.ca.display()));
                args.push(format!("--{prefix}client-cert-auth"));
            }
        }
        args.extend(options.extra_args.iter().cloned());
        args
    }

    /// Waits until the member serves linearizable reads.
    pub async fn await_health(&self, setup: &ClusterSetup, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.exited()? {
                bail!("etcd member {} ended ({status}):\n{}", self.name, self.log_tail(&setup.folder));
            }
            if self.healthy().await && self.serves_clients(setup).await {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let tail = self.log_tail(&setup.folder);
                bail!("etcd member {} is not healthy after {timeout:?}:\n{tail}", self.name);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// A member can be healthy before it has published its attributes. Until then, its clients hang.
    async fn serves_clients(&self, setup: &ClusterSetup) -> bool {
        http::get(self.plain_client_port(setup), "/version", &[], Duration::from_secs(2)).await.is_ok()
    }

    /// Queries `/health`.
    pub async fn healthy(&self) -> bool {
        // Ignore NOSPACE, because some tests trigger that alarm on purpose.
        let answer = http::get(self.metrics_port, "/health?exclude=NOSPACE", &[], Duration::from_secs(2)).await;
        answer.is_ok_and(|response| response.status == 200)
    }

    /// The exit status, or `None` while the process runs. Fails if it was never started.
    pub fn exited(&self) -> Result<Option<std::process::ExitStatus>> {
        self.process().as_mut().context("the member was never started")?.exited()
    }

    /// Whether the process is alive, even if paused.
    pub fn running(&self) -> bool {
        self.process().as_mut().is_some_and(|process| matches!(process.exited(), Ok(None)))
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.process().as_mut().context("the member was never started")?.signal(signal)
    }

    pub fn kill(&self) -> Result<()> {
        if let Some(process) = self.process().as_mut() {
            process.kill()?;
        }
        Ok(())
    }
}
