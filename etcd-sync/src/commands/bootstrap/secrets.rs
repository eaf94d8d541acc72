//! Manages the Secrets of the chart's pods.

use std::collections::BTreeMap;
use std::fmt;

use common_kube::{Cluster, Error};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{ListParams, ObjectMeta, PostParams};
use zeroize::Zeroizing;

use crate::kubernetes::list::list_all;

/// The ownership label. A Secret without it is never replaced or deleted.
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "etcd-sync-bootstrap");

/// Cluster API's label for the objects of a cluster.
const CLUSTER_NAME: &str = "cluster.x-k8s.io/cluster-name";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    Created,
    Updated,
    Unchanged,
    /// The Secret was not changed, because the caller prefers its existing content.
    Kept,
    /// The Secret lacks the ownership label, and was not changed.
    Foreign,
}

impl fmt::Display for WriteOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WriteOutcome::Created => "created",
            WriteOutcome::Updated => "renewed",
            WriteOutcome::Unchanged => "unchanged",
            WriteOutcome::Kept => "unchanged: its content is preferred to the files on this node",
            WriteOutcome::Foreign => {
                "unchanged, because this chart did not create it; delete it to have it created again"
            }
        })
    }
}

/// The data of a Secret.
pub type Content = BTreeMap<String, ByteString>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSecret {
    pub content: Content,
    /// Whether this program created the Secret. Any other is used unchanged.
    pub is_managed: bool,
}

/// Reads a Secret, if it exists.
pub async fn read(cluster: &Cluster, namespace: &str, name: &str) -> Result<Option<StoredSecret>, Error> {
    let api: Api<Secret> = Api::namespaced(cluster.client(), namespace);
    let found = cluster.request(&format!("read the Secret {namespace}/{name}"), api.get_opt(name)).await?;
    Ok(found.map(|secret| StoredSecret {
        is_managed: is_managed(&secret.metadata),
        content: secret.data.unwrap_or_default(),
    }))
}

/// Sets keys of the token's Secret, whoever created it, and keeps its others. Creates a missing Secret.
pub async fn merge(
    cluster: &Cluster,
    namespace: &str,
    name: &str,
    files: BTreeMap<String, Vec<u8>>,
) -> Result<WriteOutcome, Error> {
    let api: Api<Secret> = Api::namespaced(cluster.client(), namespace);
    let error_context = format!("write the Secret {namespace}/{name}");
    let found = cluster.request(&error_context, api.get_opt(name)).await?;
    let mut secret = found.clone().unwrap_or_else(|| new_secret(name));
    let data = secret.data.get_or_insert_default();
    // If all that is secret in it comes from the chart, it goes with the release.
    if files.contains_key("token") && data.keys().all(|key| key == "token" || key == "ca.crt") {
        secret.metadata.labels.get_or_insert_default().insert(MANAGED_BY.0.to_owned(), MANAGED_BY.1.to_owned());
    }
    data.extend(files.into_iter().map(|(key, file)| (key, ByteString(file))));
    let params = PostParams::default();
    match found {
        Some(found) if found == secret => Ok(WriteOutcome::Unchanged),
        Some(_) => {
            cluster.request(&error_context, api.replace(name, &params, &secret)).await.map(|_| WriteOutcome::Updated)
        }
        None => cluster.request(&error_context, api.create(&params, &secret)).await.map(|_| WriteOutcome::Created),
    }
}

/// A PEM certificate and its key. `Debug` is omitted, so that the key cannot be logged.
pub struct TlsPair {
    /// The Secret's display name.
    pub secret_name: String,
    pub cert: Vec<u8>,
    pub key: Zeroizing<Vec<u8>>,
}

impl TlsPair {
    /// Reads a `kubernetes.io/tls` Secret; `None` if the certificate or key is missing.
    pub fn of(secret_name: String, content: &Content) -> Option<TlsPair> {
        let part = |name: &str| Some(content.get(name)?.0.clone()).filter(|part| !part.is_empty());
        Some(TlsPair { secret_name, cert: part("tls.crt")?, key: Zeroizing::new(part("tls.key")?) })
    }
}

/// The etcd CAs that Cluster API stores for its managed clusters, including a self-managed one. Of other Secrets, only
/// metadata is read.
pub async fn etcd_authorities(cluster: &Cluster) -> Result<Vec<TlsPair>, Error> {
    let api = Api::<Secret>::all(cluster.client());
    let what = "list the Secrets of Cluster API";
    let request = async |page: ListParams| cluster.request(what, api.list_metadata(&page.labels(CLUSTER_NAME))).await;
    let named = list_all(request, |secret| {
        let namespace = secret.metadata.namespace?;
        let name = secret.metadata.name?;
        let cluster_name = secret.metadata.labels?.remove(CLUSTER_NAME)?;
        (name == format!("{cluster_name}-etcd")).then_some((namespace, name))
    })
    .await?;
    let mut found = Vec::new();
    for (namespace, name) in named {
        let secret = read(cluster, &namespace, &name).await?;
        found.extend(secret.and_then(|secret| TlsPair::of(format!("{namespace}/{name}"), &secret.content)));
    }
    Ok(found)
}

/// Writes files to a Secret. Existing content is kept if `is_preferred` accepts it. `kind` is the type of a new Secret.
pub async fn write(
    cluster: &Cluster,
    namespace: &str,
    (name, kind): (&str, &str),
    files: BTreeMap<String, Vec<u8>>,
    is_preferred: impl Fn(&Content) -> bool,
) -> Result<WriteOutcome, Error> {
    let api: Api<Secret> = Api::namespaced(cluster.client(), namespace);
    let data: Content = files.into_iter().map(|(name, file)| (name, ByteString(file))).collect();
    let error_context = format!("write the Secret {namespace}/{name}");
    match cluster.request(&error_context, api.get_opt(name)).await? {
        None => {
            let secret = Secret { data: Some(data), type_: Some(kind.to_owned()), ..new_secret(name) };
            cluster.request(&error_context, api.create(&PostParams::default(), &secret)).await?;
            Ok(WriteOutcome::Created)
        }
        Some(found) if !is_managed(&found.metadata) => Ok(WriteOutcome::Foreign),
        Some(found) if found.data.as_ref() == Some(&data) => Ok(WriteOutcome::Unchanged),
        Some(found) if found.data.as_ref().is_some_and(&is_preferred) => Ok(WriteOutcome::Kept),
        Some(found) => {
            let secret = Secret { data: Some(data), ..found };
            cluster.request(&error_context, api.replace(name, &PostParams::default(), &secret)).await?;
            Ok(WriteOutcome::Updated)
        }
    }
}

fn new_secret(name: &str) -> Secret {
    let labels = BTreeMap::from([(MANAGED_BY.0.to_owned(), MANAGED_BY.1.to_owned())]);
    let metadata = ObjectMeta { name: Some(name.to_owned()), labels: Some(labels), ..ObjectMeta::default() };
    Secret { metadata, ..Secret::default() }
}

pub fn is_managed(metadata: &ObjectMeta) -> bool {
    metadata.labels.as_ref().and_then(|all| all.get(MANAGED_BY.0)).map(String::as_str) == Some(MANAGED_BY.1)
}
