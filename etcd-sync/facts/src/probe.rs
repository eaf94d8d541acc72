//! A small Secret, made through the standby's API server and deleted again: how its etcd holds it tells which encryption is in use there.

use std::time::Duration;

use bytes::Bytes;
use etcd_sync_cluster::{ApiServers, secrets};
use etcd_sync_planner::preflight::{Facts, Probe, Sample, lacks_proof};
use tokio::time::{Instant, timeout};

use super::preflight::{Pair, sample};

/// An API server that hangs must not block a synchronization for longer.
const PATIENCE: Duration = Duration::from_secs(10);

/// A paused link checks every few seconds; the Secret is made once in so long.
const INTERVAL: Duration = Duration::from_secs(30);

/// Makes the Secret, and knows what the last one has shown.
#[derive(Debug, Default)]
pub struct Prober {
    last: Option<(Instant, Result<Sample, String>)>,
}

impl Prober {
    /// Adds to the facts what the Secret shows, where they need it.
    pub async fn complete(&mut self, pair: Pair<'_>, facts: &mut Facts) {
        if facts.probe != Probe::LeftToRun || !lacks_proof(facts) {
            return;
        }
        let seen = match self.last.take().filter(|(at, _)| at.elapsed() < INTERVAL) {
            Some(last) => last,
            None => {
                let seen = timeout(PATIENCE, probe(pair, &namespace(pair.api_servers))).await;
                (Instant::now(), seen.unwrap_or_else(|_| Err(format!("no answer within {PATIENCE:?}"))))
            }
        };
        match self.last.insert(seen).1.clone() {
            Ok(sample) => {
                facts.probe = Probe::Made;
                facts.standby_samples.push(sample);
            }
            Err(why) => facts.probe = Probe::Failed(why),
        }
    }
}

/// The pod's own; from outside of the cluster one that is always there and never synchronized.
fn namespace(servers: &ApiServers) -> String {
    let token = servers.standby.as_ref().and_then(|server| server.token_file.as_ref());
    let beside = token.and_then(|token| std::fs::read_to_string(token.with_file_name("namespace")).ok());
    beside
        .map(|name| name.trim().to_owned())
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| "kube-system".to_owned())
}

async fn probe(pair: Pair<'_>, namespace: &str) -> Result<Sample, String> {
    let cluster = pair.api_servers.standby_cluster().await.map_err(|error| error.to_string())?;
    let cluster = cluster.ok_or("the address of the standby's API server is not set")?;
    let stored = secrets::with_probe(&cluster, namespace, look(pair, namespace)).await;
    stored.map_err(|error| error.to_string())?
}

/// What the standby's etcd holds of it.
async fn look(pair: Pair<'_>, namespace: &str) -> Result<Sample, String> {
    for prefix in pair.scope.kubernetes_prefixes() {
        let key = Bytes::from(format!("{prefix}secrets/{namespace}/{}", secrets::PROBE));
        if let Some(kv) = pair.standby.get(&key).await.map_err(|error| error.to_string())?.0 {
            pair.encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
            return sample(prefix, &kv, true, pair.encryption)
                .ok_or_else(|| "the test Secret's key is not that of a Kubernetes object".to_owned());
        }
    }
    Err("the test Secret did not appear in the standby's etcd, so this API server belongs to another cluster"
        .to_owned())
}
