//! Reads how an API server signs the tokens of service accounts.

use std::collections::BTreeSet;

use axum::http::Request;
use common_kube::Cluster;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_model::findings::Unreadable;
use etcd_sync_model::read_error::ReadError;
use serde_json::Value;

use super::api_servers::query;
use crate::api_server::TIMEOUT;

/// The content of an API server's OpenID documents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signer {
    /// The first `--service-account-issuer`, which is also the default of `--api-audiences`.
    pub issuer: String,
    /// The IDs of the accepted public keys. An ID is a hash of its key.
    pub keys: BTreeSet<String>,
}

/// Reads the documents, which every service account may do. `None` if the API server publishes none, as is the case if its
/// issuer is not a URL.
pub async fn read(cluster: &Cluster) -> Result<Option<Signer>, Unreadable> {
    let client = cluster.client();
    let get = |path| client.request::<Value>(Request::get(path).body(Vec::new()).expect("the path is valid"));
    let documents = async {
        match tokio::try_join!(get("/.well-known/openid-configuration"), get("/openid/v1/jwks")) {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            documents => documents.map(Some),
        }
    };
    let Some((discovery, keys)) = query(cluster, TIMEOUT, documents).await? else { return Ok(None) };
    let (Some(issuer), Some(keys)) = (discovery["issuer"].as_str(), keys["keys"].as_array()) else {
        return Err(ReadError::Failed(format!("{}: its OpenID documents are invalid", cluster.access().url())).into());
    };
    let keys = keys.iter().filter_map(|key| key["kid"].as_str().map(str::to_owned)).collect();
    Ok(Some(Signer { issuer: printable(issuer.as_bytes()), keys }))
}
