//! The agent's identity and credentials, which are stored in its namespace in the child.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use common_kube::Cluster;
use common_runtime::retry::Backoff;
use common_text::encoding;
use etcd_sync_fleet_api::cluster::Lease;
use etcd_sync_fleet_api::key::KeyPair;
use etcd_sync_fleet_api::{StateLog, Tolerant};
use etcd_sync_fleet_core::names;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use tokio::time::{sleep, timeout};
use tracing::info;

/// The timeout for requests to the child's API server. Kept short so that an outage does not block heartbeats.
const TIMEOUT: Duration = Duration::from_secs(5);

const CREDENTIAL_KEYS: [&str; 4] = ["apiserver-advertise-url", "ca.crt", "token", "namespace"];

/// Reads and writes the agent's Secrets in the child.
pub struct Storage {
    /// The name of the namespace.
    pub namespace: String,
    child: Cluster,
    secrets: Api<Tolerant<Secret>>,
}

/// The cluster's ID, which is not secret, and the key pair with which the agent proves that it owns this ID.
pub struct Identity {
    pub cluster_id: String,
    pub keys: KeyPair,
}

/// The content of the Secret `parent-cluster`. Values that are not known yet are empty.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The parent to which the other values belong.
    pub url: String,
    /// The pinned CA certificates, in PEM.
    pub ca: String,
    /// The token of the cluster's service account.
    pub token: String,
    /// The dedicated namespace.
    pub namespace: String,
}

impl Storage {
    pub fn new(child: Cluster, namespace: &str) -> Storage {
        Storage { namespace: namespace.to_owned(), secrets: Api::namespaced(child.client(), namespace), child }
    }

    /// Reads the identity and the credentials, and retries until that succeeds. The key pair is generated on first use.
    pub async fn load(&self) -> (Identity, Credentials) {
        let mut log = StateLog::default();
        let mut backoff = Backoff::exponential(Duration::from_millis(500), Duration::from_secs(5));
        loop {
            if let Some(loaded) = log.record(self.try_load().await) {
                return loaded;
            }
            sleep(backoff.next_pause()).await;
        }
    }

    /// Writes the Secret `parent-cluster`.
    pub async fn save(&self, Credentials { url, ca, token, namespace }: &Credentials) -> Result<()> {
        let values = [url, ca, token, namespace].map(String::as_bytes);
        let patch = Patch::Apply(secret(names::PARENT_SECRET, CREDENTIAL_KEYS.into_iter().zip(values)));
        let params = PatchParams::apply(names::FIELD_MANAGER).force();
        self.request("store the credentials", self.secrets.patch(names::PARENT_SECRET, &params, &patch)).await.map(drop)
    }

    /// Reads values from a Secret, without surrounding white space. Missing ones are empty.
    pub async fn read_text<const N: usize>(&self, name: &str, keys: [&str; N]) -> Result<[String; N]> {
        let data = self.read(name).await?.unwrap_or_default();
        let mut texts = keys.map(|_| String::new());
        for (key, text) in keys.into_iter().zip(&mut texts) {
            let Some(ByteString(bytes)) = data.get(key) else { continue };
            let decoded = encoding::decode(bytes)
                .with_context(|| format!("cannot read {key} in the Secret {}/{name}", self.namespace))?;
            *text = decoded.trim().to_owned();
        }
        Ok(texts)
    }

    async fn try_load(&self) -> Result<(Identity, Credentials)> {
        let leases = Api::<Lease>::namespaced(self.child.client(), &self.namespace);
        let lease = self.request("read the agent's Lease", leases.get(names::AGENT_LEASE)).await?;
        let identity = Identity { cluster_id: lease.uid().context("the Lease has no UID")?, keys: self.keys().await? };
        let [url, ca, token, namespace] = self.read_text(names::PARENT_SECRET, CREDENTIAL_KEYS).await?;
        info!(
            "this cluster has the ID {} and the key fingerprint {}",
            identity.cluster_id,
            identity.keys.public().fingerprint()
        );
        Ok((identity, Credentials { url, ca, token, namespace }))
    }

    async fn keys(&self) -> Result<KeyPair> {
        let name = names::KEY_SECRET;
        if let Some(mut data) = self.read(name).await? {
            let [public, private] = ["public-key", "private-key"].map(|key| data.remove(key).unwrap_or_default().0);
            return KeyPair::from_bytes(&public, &private).map_err(|error| {
                anyhow!(
                    "the Secret {}/{name} is damaged: {error}. Restore it, or delete it and have the new key approved",
                    self.namespace
                )
            });
        }
        let keys = KeyPair::generate()?;
        let (public, private) = keys.to_bytes();
        let new = secret(name, [("public-key", public), ("private-key", private)]);
        let secrets = Api::namespaced(self.child.client(), &self.namespace);
        self.request("store the agent's key", secrets.create(&PostParams::default(), &new)).await?;
        Ok(keys)
    }

    async fn read(&self, name: &str) -> Result<Option<BTreeMap<String, ByteString>>> {
        let found =
            self.request(&format!("read the Secret {}/{name}", self.namespace), self.secrets.get_opt(name)).await?;
        Ok(found.map(|secret| secret.object.and_then(|secret| secret.data).unwrap_or_default()))
    }

    async fn request<T>(&self, what: &str, response: impl Future<Output = kube::Result<T>>) -> Result<T> {
        let timeout_error = |_| anyhow!("child: cannot {what}: no response within {TIMEOUT:?}");
        Ok(timeout(TIMEOUT, self.child.request(what, response)).await.map_err(timeout_error)??)
    }
}

fn secret<'a>(name: &str, data: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Secret {
    Secret {
        metadata: ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() },
        data: Some(data.into_iter().map(|(key, value)| (key.to_owned(), ByteString(value.to_vec()))).collect()),
        ..Secret::default()
    }
}
