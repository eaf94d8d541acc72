//! What an API server says about itself. It may help and is never needed: a failure is a fact like others.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use axum::http::Request;
use common_kube::{Access, ApiServer, Cluster, Error as ClusterError, client};
use common_text::causes;
use etcd_sync_cluster::{ApiServers, kinds};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::paused::Served;
use etcd_sync_planner::preflight::{ApiFact, Signer};
use kube::Client;
use serde_json::Value;

/// One that does not answer must not block a synchronization.
const TIMEOUT: Duration = Duration::from_secs(3);

/// What to do about flags or files that no client can be made of.
pub const UNUSABLE: &str = "fix the named file, or use another one. If no CA file is set, the system's CA \
                            certificates are used";

/// Asks for the version and for what is served.
pub async fn facts(cluster: Result<Option<Cluster>, ClusterError>) -> ApiFact {
    let cluster = match cluster {
        Ok(Some(cluster)) => cluster,
        Ok(None) => return ApiFact::NotAsked,
        Err(error) => return ApiFact::Failed { why: error.to_string(), fix: UNUSABLE.to_owned() },
    };
    let asked = tokio::time::timeout(TIMEOUT, ask(&cluster)).await;
    match asked.unwrap_or_else(|_| Err(anyhow::anyhow!("no answer within {TIMEOUT:?}"))) {
        Ok(fact) => fact,
        Err(error) => {
            let access = cluster.access();
            ApiFact::Failed {
                why: format!("{}: {}", access.url(), causes(error.as_ref())),
                fix: remedy(access, &error),
            }
        }
    }
}

/// In which versions the standby serves the resources of Kubernetes; `None`: it does not tell.
pub async fn built_in(servers: &ApiServers) -> Option<Served> {
    let ask = async { kinds::built_in(&servers.standby_cluster().await.ok()??).await.ok() };
    tokio::time::timeout(TIMEOUT, ask).await.ok()?
}

/// How the primary and the standby sign tokens. Every service account may ask that.
pub async fn signers(servers: &ApiServers) -> [Option<Signer>; 2] {
    let ask = async |cluster: Result<Option<Cluster>, ClusterError>| {
        tokio::time::timeout(TIMEOUT, signer(cluster.ok()??.client())).await.ok()?
    };
    tokio::join!(ask(servers.primary_cluster()), async { ask(servers.standby_cluster().await).await }).into()
}

async fn signer(client: Client) -> Option<Signer> {
    let get = |path| client.request::<Value>(Request::get(path).body(Vec::new()).expect("the path is one"));
    let (about, keys) = tokio::try_join!(get("/.well-known/openid-configuration"), get("/openid/v1/jwks")).ok()?;
    let keys = keys["keys"].as_array()?.iter().filter_map(|key| key["kid"].as_str().map(str::to_owned)).collect();
    Some(Signer { issuer: printable(about["issuer"].as_str()?.as_bytes()), keys })
}

/// Whether it answers at all, be it with a refusal.
pub async fn answers(server: &ApiServer) -> bool {
    let asked = async {
        match client(server) {
            Ok(client) => match client.apiserver_version().await {
                Err(error) => matches!(error, kube::Error::Api(_)),
                Ok(_) => true,
            },
            Err(_) => false,
        }
    };
    tokio::time::timeout(TIMEOUT, asked).await.unwrap_or(false)
}

async fn ask(cluster: &Cluster) -> Result<ApiFact> {
    let client = cluster.client();
    let version = client.apiserver_version().await?.git_version;
    // The version is for everybody, what is served is for those who are known.
    let serves = served(&client).await.ok();
    Ok(ApiFact::Answered { version, serves })
}

/// Every `apiVersion` that is served.
async fn served(client: &Client) -> Result<BTreeSet<String>, kube::Error> {
    let (core, groups) = tokio::try_join!(client.list_core_api_versions(), client.list_api_groups())?;
    let grouped = groups.groups.into_iter().flat_map(|group| group.versions).map(|version| version.group_version);
    Ok(core.versions.into_iter().chain(grouped).collect())
}

/// What to do about a server that does not answer.
pub fn remedy(access: &Access, error: &anyhow::Error) -> String {
    let (address, token, cacert) = match access {
        Access::Kubeconfig(_) => (
            "the server of --standby-kubeconfig",
            "the user of --standby-kubeconfig",
            "the CA certificates of --standby-kubeconfig",
        ),
        Access::Server(server) => match server.flag {
            Some("active-cluster-vip") => ("--primary-api-server", "--primary-api-token-file", "--primary-api-cacert"),
            Some(_) => ("--standby-api-server", "--standby-api-token-file", "--standby-api-cacert"),
            None => ("the pod's network", "the service account's token", "the service account's ca.crt"),
        },
    };
    let refused = matches!(error.downcast_ref::<kube::Error>(), Some(kube::Error::Api(status)) if matches!(status.code, 401 | 403));
    let text = format!("{error:#}").to_lowercase();
    if refused {
        format!("check {token}: the API server rejects the credentials")
    } else if text.contains("certificate") {
        format!(
            "check {cacert}. The CA must have signed the server's certificate, and that certificate must be valid \
             for this address"
        )
    } else {
        format!("check {address}, {token} and {cacert}. Replication continues without this API server")
    }
}
