//! Reads how an API server signs the tokens of service accounts.

use std::collections::BTreeSet;

use axum::http::Request;
use common_kube::Cluster;
use etcd_sync_core::etcd::kv::printable;
use serde_json::Value;
use tokio::time::timeout;

use crate::api_server::TIMEOUT;

/// The content of an API server's OpenID documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signer {
    /// The first `--service-account-issuer`, which is also the default of `--api-audiences`.
    pub issuer: String,
    /// The IDs of the accepted public keys. An ID is a hash of its key.
    pub keys: BTreeSet<String>,
}

/// Reads the documents, which every service account may do. `None` if the API server does not return them.
pub async fn read(cluster: &Cluster) -> Option<Signer> {
    let client = cluster.client();
    let get = |path| client.request::<Value>(Request::get(path).body(Vec::new()).expect("the path is valid"));
    let documents = async { tokio::try_join!(get("/.well-known/openid-configuration"), get("/openid/v1/jwks")) };
    let (discovery, keys) = timeout(TIMEOUT, documents).await.ok()?.ok()?;
    let keys = keys["keys"].as_array()?.iter().filter_map(|key| key["kid"].as_str().map(str::to_owned)).collect();
    Some(Signer { issuer: printable(discovery["issuer"].as_str()?.as_bytes()), keys })
}
