//! Checks that the standby accepts the service account tokens that the primary issued.

use std::collections::BTreeSet;

use axum::http::Request;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_model::findings::{Check, Finding, WarningId};
use kube::Client;
use serde_json::Value;

use super::context::CopyContext;
use crate::api_server::TIMEOUT;
use crate::preflight::sources::api_servers::ClientResult;

/// How an API server signs the tokens of service accounts, from its OpenID documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signer {
    /// The first `--service-account-issuer`, which is also the default of `--api-audiences`.
    pub issuer: String,
    /// The IDs of the accepted public keys. An ID is a hash of its key.
    pub keys: BTreeSet<String>,
}

/// Reads the OpenID documents of both API servers. Every service account may read them.
pub async fn gather(context: &CopyContext<'_>) -> [Option<Signer>; 2] {
    if !context.has_primary {
        return [None, None];
    }
    let servers = context.clients.api_servers;
    let ask =
        async |cluster: ClientResult| tokio::time::timeout(TIMEOUT, signer(cluster.ok()??.client())).await.ok()?;
    tokio::join!(ask(servers.primary_cluster()), async { ask(servers.standby_cluster().await).await }).into()
}

/// Returns no finding unless both API servers publish their signing keys.
pub fn decide(signers: &[Option<Signer>; 2]) -> Vec<Finding> {
    let [Some(primary), Some(standby)] = signers else { return Vec::new() };
    let (id, problem, fix) = if !primary.keys.is_subset(&standby.keys) {
        (
            WarningId::MissingSigningKey,
            "lacks one of the primary's signing keys",
            "add the primary's sa.pub to the standby's API servers with one more --service-account-key-file".to_owned(),
        )
    } else if primary.issuer != standby.issuer {
        (
            WarningId::DifferentIssuer,
            "uses a different issuer",
            format!(
                "set --service-account-issuer={} on the standby's API servers, and add the same value to \
                 --api-audiences",
                primary.issuer
            ),
        )
    } else {
        return vec![Finding::pass(Check::Tokens, "the standby has the primary's signing keys and its issuer")];
    };
    let warning = id.about(&[]);
    let evidence = format!("service account tokens will get 401 after a switch, because the standby {problem}");
    vec![Finding::warn(Check::Tokens, warning, evidence, fix)]
}

async fn signer(client: Client) -> Option<Signer> {
    let get = |path| client.request::<Value>(Request::get(path).body(Vec::new()).expect("the path is valid"));
    let (discovery, keys) = tokio::try_join!(get("/.well-known/openid-configuration"), get("/openid/v1/jwks")).ok()?;
    let keys = keys["keys"].as_array()?.iter().filter_map(|key| key["kid"].as_str().map(str::to_owned)).collect();
    Some(Signer { issuer: printable(discovery["issuer"].as_str()?.as_bytes()), keys })
}
