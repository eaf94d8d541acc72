//! Large histories, and the traffic that shows whether a program has read one.

use std::time::Duration;

use anyhow::{Context, Result};

use super::Cluster;
use crate::exact::WAIT_TIMEOUT;
use crate::http;

/// The size of the history of [`Cluster::write_large_history`].
pub const LARGE_HISTORY_BYTES: u64 = (WRITES * VALUE_BYTES) as u64;

const WRITES: usize = 800;
const VALUE_BYTES: usize = 50 << 10;
const KEYS: usize = 5;

impl Cluster {
    /// Rewrites five keys below `prefix` with large values, and waits until running watches have received them.
    pub async fn write_large_history(&self, prefix: &str) -> Result<()> {
        let value = vec![b'x'; VALUE_BYTES];
        for index in 0..WRITES {
            self.put(format!("{prefix}{}", index % KEYS), &value).await?;
        }
        loop {
            let before = self.sent_bytes().await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.sent_bytes().await? - before < 10 * VALUE_BYTES as u64 {
                return Ok(());
            }
        }
    }

    /// The bytes that the first member has sent to clients since its start.
    pub async fn sent_bytes(&self) -> Result<u64> {
        Ok(self.metric("etcd_network_client_grpc_sent_bytes_total").await? as u64)
    }

    /// A metric of the first member.
    pub async fn metric(&self, name: &str) -> Result<f64> {
        let url = self.members[0].plain_url(&self.setup);
        let port = url.rsplit_once(':').context("the endpoint has no port")?.1.parse()?;
        let answer = http::get(port, "/metrics", &[], WAIT_TIMEOUT).await?;
        let value = answer.body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("etcd has no metric {name}"))?.parse()?)
    }
}
