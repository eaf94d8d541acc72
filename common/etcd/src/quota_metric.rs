//! Reads a member's quota from its metrics.
//!
//! etcd has it in the status from 3.6 on, and before that only in its metrics. A member with
//! `--listen-client-http-urls`, as in k3s and RKE2, does not serve those at its client endpoint (k3s-io/k3s#8402).

use std::collections::HashMap;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use common_runtime::lock;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::time::{Instant, timeout};

use crate::http1;
use crate::pool::Member;

/// The start of the metric's line. Source: `NewBackendQuota` in etcd's server/etcdserver/quota.go.
const METRIC: &str = "etcd_server_quota_backend_bytes ";
const METRICS_TIMEOUT: Duration = Duration::from_secs(3);
const METRICS_BYTES_MAX: u64 = 8 << 20;

/// The age at which the metrics are read again, because a restart can change the quota.
const READING_AGE_MAX: Duration = Duration::from_secs(30);

/// The last attempt to read each member's metrics, by endpoint.
#[derive(Default)]
pub(crate) struct MetricReadings(Mutex<HashMap<String, Reading>>);

#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    /// The last value that was found. A failed attempt keeps it.
    quota_bytes: Option<i64>,
}

impl MetricReadings {
    pub(crate) async fn quota_bytes(&self, member: &Member) -> Option<i64> {
        let last = lock(&self.0).get(member.url()).copied();
        if let Some(last) = last.filter(|last| last.at.elapsed() < READING_AGE_MAX) {
            return last.quota_bytes;
        }
        let read = async { find_quota(http1::get(&member.dial, "/metrics").await?).await };
        let quota_bytes = match timeout(METRICS_TIMEOUT, read).await.map_err(io::Error::from).flatten() {
            Ok(bytes) => Some(bytes),
            Err(error) => {
                tracing::debug!(endpoint = member.url(), %error, "cannot read the quota from the member's metrics");
                lock(&self.0).get(member.url()).and_then(|last| last.quota_bytes)
            }
        };
        lock(&self.0).insert(member.url().to_owned(), Reading { at: Instant::now(), quota_bytes });
        quota_bytes
    }
}

/// Reads metrics up to the quota. The value 0 is no quota: the process has the metric, but runs no member.
async fn find_quota(metrics: impl AsyncRead + Unpin) -> io::Result<i64> {
    let mut metrics = BufReader::new(metrics.take(METRICS_BYTES_MAX));
    let mut line = String::new();
    while !line.starts_with(METRIC) {
        line.clear();
        if metrics.read_line(&mut line).await? == 0 {
            return Err(io::Error::other("the response has no such metric"));
        }
    }
    // A line without its end may lack the exponent.
    let value = line[METRIC.len()..].strip_suffix('\n').and_then(|value| value.parse::<f64>().ok());
    let bytes = value.map(|value| value as i64).filter(|bytes| *bytes != 0);
    bytes.ok_or_else(|| io::Error::other("the metric has no usable value"))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn only_a_complete_metric_gives_a_quota() {
        let found = |rest: &str| {
            let metrics = format!("HTTP/1.0 200 OK\r\n\r\n# TYPE etcd_server_quota_backend_bytes gauge\n{rest}");
            find_quota(metrics.as_bytes()).now_or_never().unwrap().ok()
        };
        assert_eq!(found("etcd_server_quota_backend_bytes 8.589934592e+09\nother 1\n"), Some(8 << 30));
        assert_eq!(found("etcd_server_quota_backend_bytes -1\n"), Some(-1));
        assert_eq!(found("etcd_server_quota_backend_bytes 8.58"), None);
        assert_eq!(found("etcd_server_quota_backend_bytes 0\n"), None);
        assert_eq!(found("etcd_server_quota_backend_bytes NaN\n"), None);
        assert_eq!(found("other 1\n"), None);
    }
}
