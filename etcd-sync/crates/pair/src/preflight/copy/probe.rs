//! Creates and deletes a test Secret through the standby's API server. The stored value shows which encryption key that
//! server uses.

use std::time::Duration;

use bytes::Bytes;
use common_kube::Error;
use etcd_sync_config::ApiServers;
use etcd_sync_model::read_error::ReadError;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{DeleteParams, ObjectMeta, PostParams};
use tokio::time::Instant;

use super::CopyObservation;
use super::encryption::{Probe, lacks_proof};
use crate::preflight::options::Clients;
use crate::preflight::sources::samples::{Sample, sample};
use crate::read::read_within;

/// The API request timeout, so that a hung server cannot block replication.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The minimum time between test Secrets. A paused link repeats the preflight every few seconds.
const INTERVAL: Duration = Duration::from_secs(30);

/// The Secret that shows what new values are encrypted with.
const PROBE: &str = "etcd-sync-encryption-probe";

/// Creates the test Secret, and caches the result.
#[derive(Debug, Default)]
pub struct Prober {
    last: Option<(Instant, Result<Sample, ReadError>)>,
}

#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error(transparent)]
    Api(#[from] Error),
    #[error(transparent)]
    Etcd(#[from] common_etcd::Error),
    #[error("the address of the standby's API server is not set")]
    NoAddress,
    #[error("the test Secret did not appear in the standby's etcd, so this API server belongs to another cluster")]
    NotStored,
}

impl Prober {
    /// Adds a test Secret to the standby's samples, if they give no proof.
    pub async fn add_test_secret(&mut self, clients: Clients<'_>, seen: &mut CopyObservation) {
        let input = seen.encryption.get_mut().filter(|input| input.probe == Probe::Pending && lacks_proof(input));
        let Some(input) = input else { return };
        let result = match self.last.take().filter(|(at, _)| at.elapsed() < INTERVAL) {
            Some(last) => last,
            None => (Instant::now(), read_within(TIMEOUT, probe(clients, &namespace(clients.api_servers))).await),
        };
        match self.last.insert(result).1.clone() {
            Ok(sample) => {
                input.probe = Probe::Created;
                input.standby_samples.push(sample);
            }
            Err(why) => input.probe = Probe::Failed(why.to_string()),
        }
    }
}

/// The pod's namespace. Outside a pod it is `kube-system`, which always exists and is never synchronized.
fn namespace(servers: &ApiServers) -> String {
    let token = servers.standby.as_ref().and_then(|server| server.token_file.as_ref());
    let from_file = token.and_then(|token| std::fs::read_to_string(token.with_file_name("namespace")).ok());
    from_file
        .map(|name| name.trim().to_owned())
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| "kube-system".to_owned())
}

/// Creates an empty Secret, samples its stored value, and deletes it.
async fn probe(clients: Clients<'_>, namespace: &str) -> Result<Sample, ProbeError> {
    let cluster = clients.api_servers.standby_cluster().await?.ok_or(ProbeError::NoAddress)?;
    let api: Api<Secret> = Api::namespaced(cluster.client(), namespace);
    let what = format!("create and delete the Secret {namespace}/{PROBE}");
    let delete = async || match api.delete(PROBE, &DeleteParams::default()).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        deleted => deleted.map(drop),
    };
    // Remove a leftover from an interrupted run.
    cluster.request(&what, delete()).await?;
    let metadata = ObjectMeta { name: Some(PROBE.to_owned()), ..ObjectMeta::default() };
    cluster.request(&what, api.create(&PostParams::default(), &Secret { metadata, ..Secret::default() })).await?;
    let stored = read_stored(clients, namespace).await;
    cluster.request(&what, delete()).await?;
    stored
}

/// Reads the test Secret from the standby's etcd.
async fn read_stored(clients: Clients<'_>, namespace: &str) -> Result<Sample, ProbeError> {
    for prefix in clients.scope.kubernetes_prefixes() {
        let key = Bytes::from(format!("{prefix}secrets/{namespace}/{PROBE}"));
        if let Some(kv) = clients.standby.get(&key).await?.0 {
            clients.encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
            return sample(prefix, &kv, true, clients.encryption).ok_or(ProbeError::NotStored);
        }
    }
    Err(ProbeError::NotStored)
}
