//! Uses toxiproxy to simulate the latency and bandwidth between two sites.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::compare::await_until;
use crate::etcd::Cluster;
use crate::exact::WAIT_TIMEOUT;
use crate::process::Process;
use crate::{http, ports, tools};

/// Timeout for requests to toxiproxy's API.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A toxiproxy server with one proxy. Killed on drop.
#[derive(Debug)]
pub struct Toxiproxy {
    process: Process,
    api: u16,
    port: u16,
}

/// Latency and bandwidth of a network path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetworkProfile {
    pub round_trip: Duration,
    /// Downstream bandwidth per connection. Each watch has its own connection.
    pub bytes_per_second: u64,
}

impl NetworkProfile {
    /// Negligible latency and no effective bandwidth limit.
    pub const NEAR: NetworkProfile = NetworkProfile { round_trip: Duration::ZERO, bytes_per_second: 1_000_000_000 };
}

impl Toxiproxy {
    /// Starts a proxy to the first member of a cluster.
    pub async fn in_front_of(cluster: &Cluster, network: NetworkProfile) -> Result<Toxiproxy> {
        let endpoint = cluster.endpoint(0);
        let port = endpoint.rsplit(':').next().and_then(|port| port.parse().ok()).context("an endpoint has a port")?;
        Toxiproxy::start(port, network).await
    }

    /// Starts a proxy to a port on 127.0.0.1.
    pub async fn start(to: u16, network: NetworkProfile) -> Result<Toxiproxy> {
        let [api, port] = ports::free(2)?[..] else { anyhow::bail!("two ports were asked for") };
        let mut command = Command::new(tools::toxiproxy()?);
        command.env_clear().args(["-host=127.0.0.1", &format!("-port={api}")]).env("LOG_LEVEL", "error");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let proxy = Toxiproxy { process: Process::spawn("toxiproxy", command)?, api, port };
        await_until("toxiproxy answers", WAIT_TIMEOUT, || async {
            Ok(http::get(api, "/version", &[], TIMEOUT).await.err().map(|error| format!("{error:#}")))
        })
        .await?;
        let listen = format!("127.0.0.1:{port}");
        proxy
            .post("/proxies", &json!({"name": "path", "listen": listen, "upstream": format!("127.0.0.1:{to}")}))
            .await?;
        let half = u64::try_from((network.round_trip / 2).as_millis())?;
        for stream in ["upstream", "downstream"] {
            proxy.toxic("latency", stream, json!({"latency": half, "jitter": 0})).await?;
        }
        proxy.toxic("bandwidth", "downstream", json!({"rate": network.bytes_per_second / 1_000})).await?;
        Ok(proxy)
    }

    /// Bytes forwarded in both directions, measured as the process's total writes.
    pub fn bytes_forwarded(&self) -> Result<u64> {
        let counters = std::fs::read_to_string(format!("/proc/{}/io", self.process.id()))?;
        Ok(counters
            .lines()
            .find_map(|line| line.strip_prefix("wchar: "))
            .context("the kernel does not count")?
            .parse()?)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Limits the upstream bandwidth per connection.
    pub async fn limit_upstream(&self, bytes_per_second: u64) -> Result<()> {
        self.toxic("bandwidth", "upstream", json!({"rate": bytes_per_second / 1_000})).await
    }

    /// Closes all connections and refuses new ones, until [`Toxiproxy::open`].
    pub async fn close(&self) -> Result<()> {
        self.post("/proxies/path", &json!({"enabled": false})).await
    }

    /// Silently drops all traffic, until [`Toxiproxy::open`].
    pub async fn silence(&self) -> Result<()> {
        for stream in ["upstream", "downstream"] {
            self.toxic("timeout", stream, json!({"timeout": 0})).await?;
        }
        Ok(())
    }

    /// Undoes [`Toxiproxy::close`] or [`Toxiproxy::silence`], for new connections only.
    pub async fn open(&self) -> Result<()> {
        for stream in ["upstream", "downstream"] {
            let toxic = format!("/proxies/path/toxics/timeout_{stream}");
            let response = http::delete(self.api, &toxic, TIMEOUT).await?;
            ensure!(response.status < 300 || response.status == 404, "{toxic}: {}: {}", response.status, response.body);
        }
        self.post("/proxies/path", &json!({"enabled": true})).await
    }

    async fn toxic(&self, kind: &str, stream: &str, attributes: Value) -> Result<()> {
        let toxic = json!({"type": kind, "stream": stream, "attributes": attributes});
        self.post("/proxies/path/toxics", &toxic).await
    }

    async fn post(&self, path: &str, body: &Value) -> Result<()> {
        let response = http::post(self.api, path, &body.to_string(), TIMEOUT).await?;
        ensure!(response.status < 300, "toxiproxy answers {path} with {}: {}", response.status, response.body);
        Ok(())
    }
}
