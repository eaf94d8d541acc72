//! Validates a PediaCluster, and turns it into the settings of its feed.

use etcd_sync_catalog_core::feed::{Alias, Source};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;

use super::Shared;
use super::spec::{DesiredCluster, SecretKey, Spec};
use crate::args::Gates;
use crate::feed::Selection;
use crate::remote::{self, Credentials, Endpoint};

/// The settings of a feed.
#[derive(PartialEq)]
pub struct Settings {
    pub endpoint: Endpoint,
    pub selection: Selection,
}

/// The reason and message of the condition `Validated` for an invalid PediaCluster.
#[derive(Clone, Debug, PartialEq)]
pub struct InvalidCluster {
    pub reason: &'static str,
    pub message: String,
}

/// The client and namespace for reading the Secrets in `authenticationFrom`.
pub struct Secrets<'a> {
    pub local: &'a kube::Client,
    pub namespace: &'a str,
}

/// The reason why a PediaCluster has no settings.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{}", .0.message)]
    Refused(InvalidCluster),
    /// The database has failed. Like the next failure, this is temporary.
    #[error(transparent)]
    Store(#[from] etcd_sync_catalog_store::Error),
    #[error(transparent)]
    Secret(Box<common_kube::Error>),
}

/// Validates a PediaCluster.
pub async fn resolve(shared: &Shared, name: &str, desired: &DesiredCluster) -> Result<Settings, Failure> {
    check_name(shared, name).await?;
    let spec = desired.spec().ok_or_else(|| invalid("the spec does not match the schema of the CRD"))?;
    let secrets = Secrets { local: &shared.local, namespace: &shared.namespace };
    let endpoint = endpoint(&secrets, shared.gates, &spec).await?;
    let selection = selection(shared.gates, spec, desired).map_err(Failure::Refused)?;
    Ok(Settings { endpoint, selection })
}

async fn check_name(shared: &Shared, name: &str) -> Result<(), Failure> {
    let feeds = shared.feeds.store.feeds().await?;
    let is_taken = [Alias::Primary, Alias::Standby].iter().any(|alias| alias.name() == name)
        || shared.pair_names.iter().any(|pair_name| pair_name == name)
        || feeds.iter().any(|feed| feed.cluster == name && feed.source != Source::Kubernetes);
    if is_taken {
        Err(invalid(format!("the name {name:?} belongs to a cluster of the pair. Choose another name")))
    } else {
        Ok(())
    }
}

/// The API server and the credentials that a spec names.
pub async fn endpoint(secrets: &Secrets<'_>, gates: Gates, spec: &Spec) -> Result<Endpoint, Failure> {
    let data = |field: &Option<ByteString>| field.as_ref().map(|data| data.0.clone()).filter(|data| !data.is_empty());
    let mut kubeconfig = data(&spec.kubeconfig);
    let mut credentials = Credentials {
        ca: data(&spec.ca_data),
        token: data(&spec.token_data),
        cert: data(&spec.cert_data),
        key: data(&spec.key_data),
        ..Credentials::default()
    };
    if let Some(from) = spec.authentication_from.as_ref().filter(|_| kubeconfig.is_none() && !credentials.has_user()) {
        if !gates.cluster_authentication_from_secret {
            return Err(invalid(needs_gate("spec.authenticationFrom", "ClusterAuthenticationFromSecret")));
        }
        kubeconfig = secret(secrets, from.kubeconfig.as_ref()).await?;
        if kubeconfig.is_none() {
            credentials.ca = secret(secrets, from.ca.as_ref()).await?.or(credentials.ca);
            credentials.token = secret(secrets, from.token.as_ref()).await?;
            credentials.cert = secret(secrets, from.cert.as_ref()).await?;
            credentials.key = secret(secrets, from.key.as_ref()).await?;
        }
    }
    if let Some(kubeconfig) = kubeconfig {
        return remote::parse_kubeconfig(&kubeconfig).map_err(invalid);
    }
    let Some(url) = spec.apiserver.as_deref().filter(|url| !url.is_empty()) else {
        return Err(invalid("set spec.kubeconfig, or spec.apiserver with credentials"));
    };
    if !credentials.has_user() {
        return Err(invalid("spec.apiserver needs tokenData, or certData and keyData, or authenticationFrom"));
    }
    if url.starts_with('/') {
        return Endpoint::through_hub(url, credentials).map_err(invalid);
    }
    Endpoint::new(url, credentials).map_err(invalid)
}

async fn secret(secrets: &Secrets<'_>, source: Option<&SecretKey>) -> Result<Option<Vec<u8>>, Failure> {
    let Some(SecretKey { name, key }) = source else { return Ok(None) };
    // Validate the name, because it becomes part of a URL that is requested with the catalog's own credentials.
    if !remote::is_name(name) {
        return Err(invalid("spec.authenticationFrom has an invalid Secret name"));
    }
    let api = Api::<Secret>::namespaced(secrets.local.clone(), secrets.namespace);
    let path = secrets.namespace;
    let found =
        match common_kube::request("local cluster", &format!("read the Secret {path}/{name}"), api.get(name)).await {
            Ok(found) => found,
            Err(error) if error.is_transient() => return Err(Failure::Secret(Box::new(error))),
            Err(error) => return Err(invalid(error)),
        };
    match found.data.and_then(|mut data| data.remove(key)).filter(|value| !value.0.is_empty()) {
        Some(value) => Ok(Some(value.0)),
        None => Err(invalid(format!("the Secret {path}/{name} has no value for the key {key:?}"))),
    }
}

fn selection(gates: Gates, spec: Spec, desired: &DesiredCluster) -> Result<Selection, InvalidCluster> {
    let groups = [spec.sync_resources, desired.listed_resources().map_err(invalid_selection)?].concat();
    if spec.sync_all_custom_resources && !gates.allow_sync_all_custom_resources {
        return Err(invalid_selection(needs_gate("spec.syncAllCustomResources", "AllowSyncAllCustomResources")));
    }
    if groups.iter().any(|entry| entry.group == "*") && !gates.allow_sync_all_resources {
        return Err(invalid_selection(needs_gate("the group \"*\"", "AllowSyncAllResources")));
    }
    let selection = Selection {
        groups,
        all_custom_resources: spec.sync_all_custom_resources,
        ignore_leases: gates.ignore_sync_lease,
    };
    selection.check_size().map_err(invalid_selection)?;
    Ok(selection)
}

fn needs_gate(subject: &str, gate: &str) -> String {
    format!("{subject} needs a feature gate. Start the catalog with --feature-gates={gate}=true")
}

fn invalid_selection(message: impl ToString) -> InvalidCluster {
    InvalidCluster { reason: "InvalidSyncResources", message: message.to_string() }
}

fn invalid(message: impl ToString) -> Failure {
    Failure::Refused(InvalidCluster { reason: "InvalidConfig", message: message.to_string() })
}
